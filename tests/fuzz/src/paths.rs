//! What logs and statistics keep of a path is short and printable, and has no credential.

use onrush_stats::redact_path;

/// Looks like no credential, so only its place can give it away.
const SECRET: &str = "opensesame";

pub(crate) fn check(input: &[u8]) {
    let text = String::from_utf8_lossy(input).replace(SECRET, "");
    if text.contains(SECRET) {
        return;
    }
    for end in ["?", "#", ";", "%3F", "/token/", "/a/password="] {
        let kept = redact_path(&format!("/{text}{end}{SECRET}"), usize::MAX);
        assert!(!kept.contains(SECRET), "{kept}");
        assert!(kept.len() <= 103 && kept.chars().all(|sign| matches!(sign, ' '..='~' | '…')), "{kept}");
    }
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let seeds =
        ["photos/3f9a8c7e1b2d4f60a1/ä%C3%A4.jpg", "to/li%40a.example/react@18.2.0", "https://u:p@a.example/Key=1"];
    seeds.map(|seed| seed.as_bytes().to_vec()).to_vec()
}
