//! Which media types a browser may show without a sandbox. Pure.

/// Types that no browser runs as a document with scripts of the serving origin. PDF viewers isolate scripts themselves,
/// and show nothing in a sandbox.
const HARMLESS_TYPES: &[&str] = &[
    "application/json",
    "application/octet-stream",
    "application/pdf",
    "audio/aac",
    "audio/flac",
    "audio/mp4",
    "audio/mpeg",
    "audio/ogg",
    "audio/wav",
    "audio/webm",
    "image/apng",
    "image/avif",
    "image/bmp",
    "image/gif",
    "image/heic",
    "image/heif",
    "image/jpeg",
    "image/jxl",
    "image/png",
    "image/tiff",
    "image/vnd.microsoft.icon",
    "image/webp",
    "image/x-icon",
    "text/plain",
    "video/mp4",
    "video/ogg",
    "video/quicktime",
    "video/webm",
];

/// Whether every browser reads this `content-type` as one of the harmless types.
pub(crate) fn is_harmless(content_type: &str) -> bool {
    let essence = content_type.split(';').next().unwrap_or_default().trim_ascii();
    !may_be_list(content_type) && HARMLESS_TYPES.iter().any(|harmless| harmless.eq_ignore_ascii_case(essence))
}

/// Whether a browser may read this `content-type` as several types, of which it takes the last. A comma is safe in a
/// plainly quoted parameter, as in `codecs="vp8, opus"` (parsers disagree about escapes and stray quotes), and in a
/// parameter that no slash follows, as in the `codecs=vp8,opus` of browsers' recordings.
pub(crate) fn may_be_list(content_type: &str) -> bool {
    let Some((first, others)) = content_type.split_once(',') else { return false };
    if first.contains(';') && !others.contains('/') {
        return false;
    }

    let is_plainly_quoted = |parameter: &str| {
        let Some((name, quoted)) = parameter.trim_ascii().split_once("=\"") else { return false };
        !name.contains(',') && quoted.ends_with('"')
    };
    let has_odd_quoting = |part: &str| part.contains('\\') || !matches!(part.matches('"').count(), 0 | 2);
    let mut parts = content_type.split(';');
    parts.any(|part| has_odd_quoting(part) || (part.contains(',') && !is_plainly_quoted(part)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_listed_types_are_harmless() {
        for harmless in [
            "image/png",
            "IMAGE/Jpeg",
            "text/plain ; charset=utf-8",
            "video/webm; codecs=\"vp8, opus\"",
            "video/webm;codecs=vp8,opus",
        ] {
            assert!(is_harmless(harmless), "{harmless}");
        }
        for other in [
            "",
            "text/html",
            "image/svg+xml",
            "text/xsl",
            "image/unknown",
            "image/png text/html",
            "multipart/x-mixed-replace; boundary=a",
            "image/png,text/html",
            "image/png;a=b,text/html",
            "video/webm;codecs=vp8,opus,text/html",
            "image/png;a=\"b\",text/html",
            "image/png;a=\"b\",text/html;c=\"d\"",
            "image/png;a=\"b\\\",text/html;c=\"",
            "image/png;a=\";b=\",text/html\"",
            "image/png;a=\"b,text/html",
        ] {
            assert!(!is_harmless(other), "{other}");
        }
    }
}
