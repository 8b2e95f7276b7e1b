//! Recognises the names that bundlers give to files: `main.3f9a8c1b.js`, `index-BxK3_a9Z.css`. Pure.

use crate::media_type::{FileKind, file_kind, is_code};

/// The length of the hashes of Vite and esbuild. Those of Vite may contain `-` and `_`.
const USUAL_LENGTH: usize = 8;

/// Whether the path is that of a script, style sheet, font, picture or JSON file with a hash in its name. A doubtful
/// name counts only for code: a picture or JSON is more often private, and a page survives without it.
pub(crate) fn has_hashed_name(path: &str) -> bool {
    let Some(kind @ (FileKind::Code | FileKind::Resource)) = file_kind(path) else { return false };
    let name = path.rsplit('/').next().unwrap_or_default();
    let stem = name.rsplit_once('.').map_or(name, |(stem, _)| stem);
    let is_hash = |word: &str| is_random(word, kind, !stem.starts_with(word));
    stem.split(['.', '-', '_']).any(is_hash) || stem.split('.').filter_map(find_last_word).any(is_hash)
}

/// Whether the path is that of a script, style sheet or font with a hash in its name.
pub fn is_built_code(path: &str) -> bool {
    is_code(path) && has_hashed_name(path)
}

/// The last characters of a part of a name, if they start after a separator or are all of it.
fn find_last_word(part: &str) -> Option<&str> {
    let (start, word) = part.split_at_checked(part.len().checked_sub(USUAL_LENGTH)?)?;
    (start.is_empty() || start.ends_with(['-', '_'])).then_some(word)
}

/// Words, dates and numbers rarely change between lower case, upper case and digits.
fn is_random(word: &str, kind: FileKind, follows_name: bool) -> bool {
    let bytes = word.as_bytes();
    let is_change = |pair: &&[u8]| {
        pair[0].is_ascii_digit() != pair[1].is_ascii_digit()
            || (!pair[0].is_ascii_uppercase() && pair[1].is_ascii_uppercase())
    };
    let changes = bytes.windows(2).filter(is_change).count();
    let is_lenient = kind == FileKind::Code && follows_name;

    if bytes.iter().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f')) {
        let is_date = bytes.len() < 12 && (word.contains("feb") || word.contains("dec"));
        return !is_date && bytes.len() >= 6 && changes >= if is_lenient { 1 } else { 2 };
    }
    if bytes.len() < USUAL_LENGTH || !bytes.iter().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(byte)) {
        return false;
    }
    let is_usual = bytes.len() == USUAL_LENGTH && bytes.iter().any(u8::is_ascii_uppercase);
    match (is_usual, is_lenient) {
        (true, true) => changes >= 1 || bytes.iter().all(u8::is_ascii_uppercase),
        (true, false) if kind == FileKind::Code => changes >= 2,
        _ => changes >= 3.max(bytes.len() / 3),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_names_of_bundlers_have_a_hash_and_those_of_people_have_none() {
        let of_bundlers = "index-BxK3_a9Z.js index-DiwrgTda.css index-C-p9Xq_L.js main.3f9a8c1b.chunk.js BxK3a9Zq.js \
                           chunk-5ZQ7XK2M.js chunk-HXQWKZPA.js page-0123456789abcdef.js base.55e7cbb9ba48.css \
                           app.abc123.js logo-BxK3a9Zq.png data.a1b2c3d4.json e4af272ccee01ff0-s.p.woff2";
        let of_people = "export.json app.js app-1.js app-internal.js jquery-3.7.1.min.js my-app-2026.js settings.js \
                         report-20260104.json pay-20dec2025.json customers2026.json Q3Report.json IMG_20260104.jpg \
                         DSC01234.JPG scan-JohnSmith.png photo-Passport.png ü-ääää.js report-3f9a8c1b.pdf \
                         3f9a8c1b/app.js page-3f9a8c1b.html";
        for (names, expected) in [(of_bundlers, true), (of_people, false)] {
            for name in names.split_whitespace() {
                assert_eq!(has_hashed_name(&format!("/assets/{name}")), expected, "{name}");
            }
        }
    }
}
