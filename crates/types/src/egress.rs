//! `egress`: which hosts a function may call. The runtime decides which addresses behind those names are allowed.

use std::{net::Ipv6Addr, str::FromStr};

/// The ports of well-known schemes. Entries with another scheme name their port.
const DEFAULT_PORTS: [(&str, &[u16]); 13] = [
    ("https", &[443]),
    ("http", &[80]),
    ("postgres", &[5432]),
    ("postgresql", &[5432]),
    ("mysql", &[3306]),
    ("mongodb", &[27017]),
    ("redis", &[6379]),
    ("rediss", &[6379]),
    ("amqp", &[5672]),
    ("amqps", &[5671]),
    ("nats", &[4222]),
    ("smtp", &[25, 587]),
    ("smtps", &[465]),
];

/// One entry of `egress`: `https://api.example.com`, `https://*.example.com:8443`, `postgres://db.example.com`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EgressRule {
    protocol: Protocol,
    host: HostPattern,
    /// Empty means every port.
    ports: Vec<u16>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Protocol {
    Http,
    Https,
    /// Programs connect by themselves, so the platform does not know what they send.
    Other,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum HostPattern {
    /// `*`.
    Any,
    /// `*.example.com`, stored as `.example.com`.
    Subdomains(String),
    /// `example.com`, or an address.
    Exact(String),
}

impl EgressRule {
    /// Parses an entry of a WebAssembly function.
    ///
    /// # Errors
    /// The same as of [`str::parse`], and for schemes other than HTTP.
    pub fn parse_http(text: &str) -> Result<Self, String> {
        match text.split_once("://") {
            Some((scheme, _)) if Protocol::of_scheme(scheme) == Protocol::Other => {
                Err(format!("{scheme:?} is not served: WebAssembly functions call http and https"))
            }
            Some(_) | None => text.parse(),
        }
    }

    /// Whether the entry allows an HTTP request. An IPv6 host is in brackets, as in a URL.
    pub fn allows(&self, https: bool, host: &str, port: u16) -> bool {
        let protocol = if https { Protocol::Https } else { Protocol::Http };
        self.protocol == protocol && self.allows_connection(host, port)
    }

    /// Whether the entry allows a connection, whatever is sent over it. An IPv6 host is in brackets.
    pub fn allows_connection(&self, host: &str, port: u16) -> bool {
        let host_matches = || {
            let host = normalize_host(host);
            match &self.host {
                HostPattern::Any => true,
                HostPattern::Subdomains(suffix) => {
                    host.strip_suffix(suffix.as_str()).is_some_and(|front| !front.is_empty())
                }
                HostPattern::Exact(name) => host == *name,
            }
        };
        (self.ports.is_empty() || self.ports.contains(&port)) && host_matches()
    }

    /// Whether the entry is for HTTP requests.
    pub fn is_http(&self) -> bool {
        self.protocol != Protocol::Other
    }

    /// Whether its host has a `*`.
    pub const fn has_pattern(&self) -> bool {
        !matches!(self.host, HostPattern::Exact(_))
    }

    /// The host and its ports, if the entry has neither a `*` for hosts nor for ports.
    pub fn exact_host(&self) -> Option<(&str, &[u16])> {
        match &self.host {
            HostPattern::Exact(name) if !self.ports.is_empty() => Some((name.as_str(), self.ports.as_slice())),
            HostPattern::Exact(_) | HostPattern::Any | HostPattern::Subdomains(_) => None,
        }
    }
}

impl Protocol {
    fn of_scheme(scheme: &str) -> Self {
        match scheme {
            "https" => Self::Https,
            "http" => Self::Http,
            _ => Self::Other,
        }
    }
}

impl FromStr for EgressRule {
    /// What is wrong and what is allowed.
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (scheme, rest) = text.split_once("://").ok_or(
            "write scheme://host or scheme://host:port, such as https://api.example.com or https://*.example.com:8443",
        )?;
        let is_scheme_byte = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"+-.".contains(&byte);
        if scheme.is_empty() || !scheme.bytes().all(is_scheme_byte) {
            return Err(format!("{scheme:?} is not a scheme: use lower-case letters, as in https or tcp"));
        }
        let authority = rest.trim_suffix('/');
        if authority.contains(['/', '?', '#', '@']) {
            return Err("expected a host and an optional port, without a path, query or user".to_owned());
        }
        let (host, port) = match authority.rfind(':').filter(|at| authority.rfind(']').is_none_or(|end| end < *at)) {
            Some(at) => (&authority[..at], Some(&authority[at + 1..])),
            None => (authority, None),
        };
        let ports = match port {
            None => {
                let known = DEFAULT_PORTS.iter().find(|(known, _)| *known == scheme);
                let (_, ports) =
                    known.ok_or_else(|| format!("{scheme:?} has no default port: write {scheme}://host:port"))?;
                ports.to_vec()
            }
            Some("*") => Vec::new(),
            Some(port) => {
                vec![
                    parse_port(port)
                        .ok_or_else(|| format!("invalid port {port:?}: expected 1 to 65535, or * for all"))?,
                ]
            }
        };
        Ok(Self { protocol: Protocol::of_scheme(scheme), host: parse_host(host)?, ports })
    }
}

fn parse_port(port: &str) -> Option<u16> {
    let digits = port.bytes().all(|byte| byte.is_ascii_digit());
    port.parse().ok().filter(|port| digits && *port > 0)
}

fn parse_host(host: &str) -> Result<HostPattern, String> {
    if host == "*" {
        return Ok(HostPattern::Any);
    }
    if host.starts_with('[') {
        let address = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or_default();
        address.parse::<Ipv6Addr>().map_err(|_| format!("{host:?} is not an IPv6 address"))?;
        return Ok(HostPattern::Exact(normalize_host(host)));
    }
    let wildcard = host.strip_prefix("*.");
    let name = wildcard.unwrap_or(host);
    if name.contains('*') {
        return Err(format!("{host:?}: a '*' is the whole host or its first label, as in *.example.com"));
    }
    let is_label = |label: &str| {
        let has_valid_bytes = label.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_'));
        has_valid_bytes && (1..=63).contains(&label.len())
    };
    if name.len() > 253 || !name.trim_suffix('.').split('.').all(is_label) {
        return Err(format!("{host:?} is not a host name; write international names as xn--..."));
    }
    let name = normalize_host(name);
    Ok(if wildcard.is_some() { HostPattern::Subdomains(format!(".{name}")) } else { HostPattern::Exact(name) })
}

/// Lower case without the trailing dot of the root; an IPv6 address in its shortest form.
fn normalize_host(host: &str) -> String {
    let address = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    match address.and_then(|address| address.parse::<Ipv6Addr>().ok()) {
        Some(address) => format!("[{address}]"),
        None => host.trim_suffix('.').to_ascii_lowercase(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a rule allows a URL with scheme, host and port, such as `https://a.example:1`.
    fn allowed(rule: &str, url: &str) -> bool {
        let rule: EgressRule = rule.parse().unwrap();
        let (scheme, rest) = url.split_once("://").unwrap();
        let (host, port) = rest.rsplit_once(':').unwrap();
        rule.allows(scheme == "https", host, port.parse().unwrap())
    }

    #[test]
    fn an_entry_matches_by_scheme_host_and_port() {
        for (rule, url, expected) in [
            ("https://a.example", "https://a.example:443", true),
            ("https://a.example/", "https://A.Example.:443", true),
            ("https://a.example", "https://a.example:8443", false),
            ("https://a.example", "http://a.example:443", false),
            ("https://a.example", "https://b.a.example:443", false),
            ("http://a.example:8080", "http://a.example:8080", true),
            ("http://a.example:*", "http://a.example:1", true),
            ("https://*.example", "https://a.example:443", true),
            ("https://*.example", "https://b.a.example:443", true),
            ("https://*.example", "https://example:443", false),
            ("https://*.example", "https://badexample:443", false),
            ("https://*.example", "https://.example:443", false),
            ("https://*", "https://whoever.example:443", true),
            ("https://*", "https://whoever.example:444", false),
            ("http://10.0.0.7", "http://10.0.0.7:80", true),
            ("http://[::1]:81", "http://[0:0:0:0:0:0:0:1]:81", true),
            ("http://[::1]", "http://[::2]:80", false),
        ] {
            assert_eq!(allowed(rule, url), expected, "{rule} {url}");
        }
    }

    #[test]
    fn other_protocols_have_their_default_ports_or_name_one() {
        for (rule, expected) in [
            ("postgres://db.example", Some(("db.example", &[5432][..]))),
            ("smtp://Mail.example", Some(("mail.example", &[25, 587][..]))),
            ("tcp://10.0.0.7:9000", Some(("10.0.0.7", &[9000][..]))),
            ("https://a.example", Some(("a.example", &[443][..]))),
            ("tcp://a.example:*", None),
            ("redis://*.example", None),
        ] {
            assert_eq!(rule.parse::<EgressRule>().unwrap().exact_host(), expected, "{rule}");
        }
        let rule: EgressRule = "redis://*.example".parse().unwrap();
        assert!(rule.allows_connection("a.example", 6379) && !rule.allows_connection("a.example", 443));
        assert!(!rule.allows(true, "a.example", 6379) && !rule.allows(false, "a.example", 6379), "it is not for HTTP");
    }

    #[test]
    fn webassembly_functions_have_http_only() {
        assert!(EgressRule::parse_http("https://a.example").is_ok());
        assert!(EgressRule::parse_http("redis://a.example").unwrap_err().contains("\"redis\""));
    }

    #[test]
    fn invalid_entries_are_refused_with_a_reason() {
        for (text, word) in [
            ("a.example", "scheme://host"),
            ("", "scheme://host"),
            ("ftp://a.example", "\"ftp\" has no default port"),
            ("TCP://a.example:1", "lower-case"),
            ("://a.example:1", "not a scheme"),
            ("https://a.example/path", "without a path"),
            ("https://user@a.example", "or user"),
            ("https://a.example:0", "invalid port"),
            ("https://a.example:+80", "invalid port"),
            ("https://a.example:", "invalid port"),
            ("https://a.*.example", "first label"),
            ("https://a*.example", "first label"),
            ("https://*.", "not a host name"),
            ("https://", "not a host name"),
            ("https://a..example", "not a host name"),
            ("https://ä.example", "xn--"),
            ("https://[::1", "not an IPv6"),
            ("https://[a]", "not an IPv6"),
        ] {
            let why = text.parse::<EgressRule>().unwrap_err();
            assert!(why.contains(word), "{text:?}: {why}");
        }
    }
}
