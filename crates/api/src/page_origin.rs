//! The origin of a page, as browsers send it and as the settings list it.

use http::{Uri, uri::Authority};
use serde::{Deserialize, Serialize};

/// The scheme, host and port of a page, such as `http://onrush.example.com:7070`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct PageOrigin {
    pub(crate) is_https: bool,
    /// In lower case.
    pub(crate) host: String,
    port: u16,
}

impl PageOrigin {
    /// Whether the value of a `Host` header names this origin. It has no scheme, because a proxy may have ended TLS.
    pub(crate) fn is_at(&self, authority: &Authority) -> bool {
        authority.host().eq_ignore_ascii_case(&self.host)
            && authority.port_u16().unwrap_or(default_port(self.is_https)) == self.port
    }
}

impl TryFrom<String> for PageOrigin {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let parse = || {
            let uri = text.parse::<Uri>().ok().filter(|uri| uri.path() == "/" && uri.query().is_none())?;
            let is_https = uri.scheme_str().filter(|scheme| matches!(*scheme, "http" | "https"))? == "https";
            let host = uri.host().filter(|host| !host.contains('*'))?.to_ascii_lowercase();
            Some(Self { is_https, host, port: uri.port_u16().unwrap_or(default_port(is_https)) })
        };
        parse().ok_or_else(|| format!("invalid origin {text:?}: expected one such as http://onrush.example.com:7070"))
    }
}

impl From<PageOrigin> for String {
    fn from(PageOrigin { is_https, host, port }: PageOrigin) -> Self {
        format!("{}://{host}:{port}", if is_https { "https" } else { "http" })
    }
}

const fn default_port(is_https: bool) -> u16 {
    if is_https { 443 } else { 80 }
}
