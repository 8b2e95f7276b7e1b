//! The parts of `/cdn-cgi/image/OPTIONS/SOURCE`, as the loaders of frameworks write it. Pure.

use std::borrow::Cow;

use http::{Uri, uri::Authority};
use onrush_store_api::SignedObjects;
use onrush_types::Code;
use percent_encoding::percent_decode_str;
use url::{Position, Url};

use crate::error::Refusal;

const MARKER: &str = "/cdn-cgi/image/";

/// Sources are remembered by their URL.
const MAX_URL_BYTES: usize = 4_096;

/// The URL of a variant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PictureUrl<'u> {
    pub(crate) options: &'u str,
    source: &'u str,
    query: Option<&'u str>,
}

impl<'u> PictureUrl<'u> {
    /// `None` for other URLs.
    pub fn find(uri: &'u Uri) -> Option<Self> {
        // Each request of a gateway is checked, and `contains` is much cheaper than `split_once`.
        let path = Some(uri.path()).filter(|path| path.contains(MARKER))?;
        let (_, rest) = path.split_once(MARKER)?;
        let (options, source) = rest.split_once('/').unwrap_or((rest, ""));
        Some(Self { options, source, query: uri.query() })
    }

    /// The path and query of the source, if it is on the host of the request.
    pub fn local_source(&self, authority: &Authority) -> Option<Uri> {
        local_target(&self.source(authority, "").ok()?, authority)
    }

    /// The absolute URL of the source. `prefix` is what the paths of the function begin with.
    pub(crate) fn source(&self, authority: &Authority, prefix: &str) -> Result<Url, Refusal> {
        let source = self.source.trim_start_matches('/');
        let is_encoded = ["http%3a", "https%3a", "%2f"].iter().any(|start| starts_with_ignoring_case(source, start));
        let source = if is_encoded { percent_decode_str(source).decode_utf8_lossy() } else { Cow::Borrowed(source) };
        // unpic writes a source's query into the path, with only the question mark encoded.
        let source = match source.rsplit_once("%3F").filter(|(_, query)| query.contains('=')) {
            Some((path, query)) if self.query.is_none() && !is_encoded => Cow::Owned(format!("{path}?{query}")),
            _ => Cow::Borrowed(&*source),
        };
        let source = source.trim_start_matches('/');
        let query = self.query.filter(|_| !source.contains('?')).map(|query| format!("?{query}")).unwrap_or_default();

        let text = if starts_with_ignoring_case(source, "http:/") || starts_with_ignoring_case(source, "https:/") {
            // `Url` also reads `https:/host`, which is left where a proxy merges slashes.
            format!("{source}{query}")
        } else {
            let target = format!("/{source}{query}");
            let is_complete = target.starts_with("/function/")
                || target.parse::<Uri>().is_ok_and(|uri| SignedObjects::is_signed(&uri));
            format!("http://{authority}{}{target}", if is_complete { "" } else { prefix })
        };
        let url = Url::parse(&text).ok().filter(|_| !source.is_empty());
        url.ok_or_else(|| {
            let why = "invalid source: expected /cdn-cgi/image/OPTIONS/SOURCE, where SOURCE is a path or a URL";
            Refusal::of_code(Code::BadRequest, why)
        })
    }
}

/// The path and query of a URL, if its host is `authority`.
pub(crate) fn local_target(url: &Url, authority: &Authority) -> Option<Uri> {
    let explicit = |port: Option<u16>| port.filter(|port| !matches!(port, 80 | 443));
    let is_local = matches!(url.scheme(), "http" | "https")
        && url.host_str().is_some_and(|host| host.eq_ignore_ascii_case(authority.host()))
        && explicit(url.port()) == explicit(authority.port_u16());
    url[Position::BeforePath..Position::AfterQuery].parse().ok().filter(|_| is_local)
}

/// Refuses a source with a long URL, and one that is a variant itself, which could lead back to the request.
pub(crate) fn check_source(url: &Url) -> Result<(), Refusal> {
    if url.as_str().len() > MAX_URL_BYTES {
        return Err(Refusal::of_code(Code::TooLarge, format!("the source's URL is longer than {MAX_URL_BYTES} bytes")));
    }
    if percent_decode_str(url.path()).decode_utf8_lossy().contains(MARKER) {
        return Err(Refusal::of_code(
            Code::BadRequest,
            "the source is itself below /cdn-cgi/image/: name the original",
        ));
    }
    Ok(())
}

fn starts_with_ignoring_case(text: &str, start: &str) -> bool {
    text.get(..start.len()).is_some_and(|front| front.eq_ignore_ascii_case(start))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn source(target: &str, prefix: &str) -> Result<String, Refusal> {
        let uri = target.parse().unwrap();
        PictureUrl::find(&uri).unwrap().source(&Authority::from_static("shop.test"), prefix).map(String::from)
    }

    #[test]
    fn sources_are_read_as_loaders_write_them() {
        for (written, expected) in [
            ("photos/a.jpg", "http://shop.test/photos/a.jpg"),
            ("/photos/a%20b.jpg?v=2", "http://shop.test/photos/a%20b.jpg?v=2"),
            ("%2Fphotos%2Fa.jpg", "http://shop.test/photos/a.jpg"),
            ("https://cdn.test/a.jpg?v=2", "https://cdn.test/a.jpg?v=2"),
            ("https:/cdn.test/a.jpg", "https://cdn.test/a.jpg"),
            ("https%3A%2F%2Fcdn.test%2Fa.jpg%3Fv%3D2", "https://cdn.test/a.jpg?v=2"),
            ("photo%3Fid=7&sig=a%20b", "http://shop.test/photo?id=7&sig=a%20b"),
            ("why%3F.jpg", "http://shop.test/why%3F.jpg"),
            ("a%3Fb=c.jpg?sig=1", "http://shop.test/a%3Fb=c.jpg?sig=1"),
            ("//cdn.test/a.jpg", "http://shop.test/cdn.test/a.jpg"),
        ] {
            assert_eq!(source(&format!("/cdn-cgi/image/w=1/{written}"), "").as_deref(), Ok(expected));
        }
        assert!(source("/cdn-cgi/image/w=1/", "").is_err() && source("/cdn-cgi/image/w=1", "").is_err());
        assert_eq!(PictureUrl::find(&Uri::from_static("/cdn-cgi/images/a.jpg")), None);
    }

    #[test]
    fn a_call_by_name_keeps_its_prefix() {
        for written in ["a.jpg", "function/web/a.jpg"] {
            let found = source(&format!("/function/web/cdn-cgi/image/w=1/{written}"), "/function/web");
            assert_eq!(found.as_deref(), Ok("http://shop.test/function/web/a.jpg"));
        }
    }

    #[test]
    fn only_the_host_of_the_request_is_local() {
        let local = |url: &str| local_target(&url.parse().unwrap(), &Authority::from_static("Shop.test:443"));
        assert_eq!(local("https://shop.test/a?b#c"), Some(Uri::from_static("/a?b")));
        for url in ["https://shop.test:8443/a", "https://shop.test.example/a", "ftp://shop.test/a"] {
            assert_eq!(local(url), None, "{url}");
        }
    }
}
