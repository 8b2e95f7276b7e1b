//! Entry points for fuzzing: the URLs of variants. They panic if a guarantee is violated.

use http::{Uri, uri::Authority};

use crate::{
    PictureUrl,
    options::{Options, Output},
    picture_url::check_source,
};

/// Input: what follows `/cdn-cgi/image/`. Options reach another node unchanged, and a source is a URL of HTTP.
pub fn check_url(input: &[u8]) {
    // The binding sends several lists, and any text.
    check_options(&String::from_utf8_lossy(input));
    let Ok(uri) = Uri::try_from([b"/cdn-cgi/image/", input].concat()) else { return };
    let Some(url) = PictureUrl::find(&uri) else { return };
    check_options(url.options);

    let authority = Authority::from_static("a.example");
    let Ok(source) = url.source(&authority, "/function/f") else { return };
    assert!(matches!(source.scheme(), "http" | "https"), "{source}");
    check_source(&source).ok();
    let local = url.local_source(&authority);
    assert!(local.is_none() || source.host_str() == Some("a.example"), "{source} counts as local");
}

fn check_options(text: &str) {
    Options::parse_url(text).ok();
    crate::card::Template::read(text.to_owned().into()).ok();
    let Ok(Options { output, .. }) = Options::parse(text) else { return };
    let sent = serde_json::to_vec(&output).ok();
    let received: Option<Output> = sent.and_then(|json| serde_json::from_slice(&json).ok());
    assert_eq!(received, Some(output));
}

/// Inputs to start from.
pub fn url_seeds() -> Vec<Vec<u8>> {
    let seeds = [
        "width=400,height=300,dpr=1.5,fit=cover,gravity=0.5x0.25,quality=80,format=auto/a/b.jpg?v=1",
        "rotate=90,flip=hv,trim=1;2;3;4,blur=5,background=%23ff0000,anim=false/https%3A%2F%2Fb.example%2Fa.png",
        "w=9,onerror=redirect/https:/a.example/a.png%3Fv=1",
        "width=10/height=10,fit=pad",
    ];
    seeds.map(|seed| seed.as_bytes().to_vec()).to_vec()
}
