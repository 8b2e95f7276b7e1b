//! Entry points for fuzzing: purges. They panic if a guarantee is violated.

use onrush_types::Label;

use super::{
    selection::{PurgeSelection, Selector},
    subject::CacheSubject,
};

/// Input: a purge in JSON, or one URL. An accepted purge reaches other nodes unchanged, and drops what it names.
pub fn check_purge(input: &[u8]) {
    let selection = PurgeSelection::from_json(input).unwrap_or_else(|_| {
        let urls = vec![String::from_utf8_lossy(input).into_owned()];
        PurgeSelection { prefixes: urls.clone(), urls, ..PurgeSelection::default() }
    });
    let Ok(selectors) = selection.clone().into_selectors() else { return };
    let sent = serde_json::to_vec(&selectors).ok();
    let received: Option<Vec<Selector>> = sent.and_then(|json| serde_json::from_slice(&json).ok());
    assert_eq!(received.as_ref(), Some(&selectors));

    let Ok(function) = "f".parse::<Label>() else { return };
    for (url, selector) in selection.urls.iter().chain(&selection.prefixes).zip(&selectors) {
        assert!(selector.matches(&CacheSubject::new(&function).with_url(url)), "{selector:?} misses {url:?}");
    }
}

/// Inputs to start from.
pub fn purge_seeds() -> Vec<Vec<u8>> {
    let seeds = [
        r#"{"urls":["https://A.example:443/a/../b%2f?x=1&y=%C3%A4"],"prefixes":["/a/"],"tags":["Photo-7"],"functions":["f"]}"#,
        "http://u@[::1]:8080//ä/%2e/?b=2&a=1#f",
        "a.example/a b",
    ];
    seeds.map(|seed| seed.as_bytes().to_vec()).to_vec()
}
