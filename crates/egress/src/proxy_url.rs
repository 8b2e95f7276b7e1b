//! HTTP proxies in settings.

use std::fmt;

use http::{Uri, uri::Scheme};
use hyper_util::client::proxy::matcher::Matcher;
use serde::{Deserialize, Serialize};

/// `http://[USER:PASSWORD@]HOST[:PORT]`. Neither `Debug` nor errors show the password.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct ProxyUrl(String);

impl ProxyUrl {
    pub(crate) fn matcher(&self) -> Matcher {
        Matcher::builder().all(self.0.as_str()).build_lossy()
    }
}

impl TryFrom<String> for ProxyUrl {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        const EXPECTED: &str = "expected http://HOST:PORT, or http://USER:PASSWORD@HOST:PORT with percent-encoding";
        let url: Uri = text.parse().map_err(|_| EXPECTED)?;
        let (Some(host), Some(authority)) = (url.host(), url.authority()) else { return Err(EXPECTED) };
        let address = authority.as_str().split_once('@').map_or(authority.as_str(), |(_, address)| address);
        let has_address = !host.is_empty() && !address.contains('@') && (address == host || url.port().is_some());
        let is_valid = url.scheme() == Some(&Scheme::HTTP) && has_address && url.path() == "/" && url.query().is_none();
        if is_valid { Ok(Self(text)) } else { Err(EXPECTED) }
    }
}

impl fmt::Debug for ProxyUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.matcher().fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_is_either_used_or_refused() {
        for text in ["http://proxy:3128", "HTTP://Proxy/", "http://[::1]:8080", "http://me:secret@proxy:3128"] {
            let proxy = ProxyUrl::try_from(text.to_owned()).unwrap();
            assert!(proxy.matcher().intercept(&Uri::from_static("https://a.example/")).is_some(), "{text}");
            assert!(!format!("{proxy:?}").contains("secret"));
        }
        let invalid = ["", "proxy:3128", "https://p", "socks5://p", "http://:1", "http://p:x", "http://p/a.pac"];
        for text in invalid.into_iter().chain(["http://p:65536", "http://me:a@b@p:1"]) {
            assert!(ProxyUrl::try_from(text.to_owned()).is_err(), "{text}");
        }
    }
}
