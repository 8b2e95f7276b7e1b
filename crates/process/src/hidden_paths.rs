//! PHP's built-in server sends any file of its document root, also `.env` and `.htpasswd`, and has no setting against
//! that. So the node answers requests for hidden paths itself.

/// Whether a command line, with its words separated by NUL, starts that server.
pub(crate) fn is_php_server(command_line: &str) -> bool {
    let mut words = command_line.split('\0');
    let program = words.next().and_then(|path| path.rsplit('/').next()).unwrap_or_default();
    // Short options may be combined, as in `-nS`.
    let is_server_option = |word: &str| match word.strip_prefix("--") {
        Some(long) => long.starts_with("server"),
        None => word.starts_with('-') && word.contains('S'),
    };
    program.starts_with("php") && words.any(is_server_option)
}

/// Whether a segment starts with a dot, other than `.well-known`. PHP decodes the path before it splits it.
pub(crate) fn is_hidden(path: &str) -> bool {
    let mut decoded = Vec::with_capacity(path.len());
    let mut rest = path.as_bytes();
    while let [first, tail @ ..] = rest {
        let escaped = tail.get(..2).filter(|digits| *first == b'%' && digits.iter().all(u8::is_ascii_hexdigit));
        let escaped = escaped.and_then(|digits| u8::from_str_radix(str::from_utf8(digits).ok()?, 16).ok());
        decoded.push(escaped.unwrap_or(*first));
        rest = if escaped.is_some() { &tail[2..] } else { tail };
    }
    let mut segments = decoded.split(|byte| *byte == b'/');
    segments.any(|segment| segment.starts_with(b".") && !matches!(segment, b"." | b".." | b".well-known"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_spelling_of_a_hidden_path_is_recognised() {
        for path in ["/.env", "//a/.b/c", "/%2Eenv", "/a%2f%2eenv", "/.well-known/../.env", "/.well-known/.a", "/..a"] {
            assert!(is_hidden(path), "{path}");
        }
        for path in ["/", "/a.b/c.php", "/./a/../b", "/.well-known/security.txt", "/%252eenv", "/a%", "/%+2"] {
            assert!(!is_hidden(path), "{path}");
        }
    }

    #[test]
    fn only_the_built_in_server_of_php_is_recognised() {
        let is_server = |line: &str| is_php_server(&line.replace(' ', "\0"));
        for line in ["php -d a=b -S 127.0.0.1:80 -t .", "/usr/bin/php8.2 -nS0:80", "php --server 0:80"] {
            assert!(is_server(line), "{line}");
        }
        for line in ["php server.php", "php-fpm -F", "python3 -S php", ""] {
            assert!(!is_server(line), "{line}");
        }
    }
}
