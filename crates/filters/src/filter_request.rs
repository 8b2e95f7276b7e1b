//! A request as filters see it, and how they end it.

use std::net::IpAddr;

use bytes::Bytes;
use http::{HeaderName, HeaderValue, Response, request::Parts};
use onrush_invoke::InvokeError;

/// A request on its way through the filters.
#[derive(Debug, Clone, Copy)]
pub struct FilterRequest<'a> {
    /// Method, URI and headers.
    pub parts: &'a Parts,
    /// The client's address, as far as trusted proxies report it. In canonical form: IPv4, not IPv4-mapped IPv6.
    pub client: IpAddr,
    /// Set if that address is a proxy's, and not the client's.
    pub proxy: Option<UnknownProxy>,
    /// A random number.
    pub chance: u64,
}

/// A proxy beyond which the client's address is unknown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UnknownProxy {
    /// The gateway's peer forwards the request, and is not trusted.
    Peer,
    /// A trusted proxy reports no valid address.
    Silent,
    /// The client of the trusted proxies forwards the request itself. It may be the proxy of a client's own network.
    Remote,
}

/// The end of a request that the filters do not let through.
#[derive(Debug)]
pub enum FilterRejection {
    /// The request is refused.
    Refused {
        /// The reason.
        error: InvokeError,
        /// An additional header of the response.
        header: Option<Box<(HeaderName, HeaderValue)>>,
        /// The name of the filter that refused it; `None` if it was not a filter.
        by: Option<&'static str>,
    },
    /// A filter answers the request itself. A body is in the extension [`AnswerBody`].
    Answered(Box<Response<()>>),
}

/// The body of a filter's own response.
#[derive(Debug, Clone, Default)]
pub struct AnswerBody {
    /// Sent unless `page` replaces it.
    pub content: Bytes,
    /// The path of an HTML file among the function's assets, to be sent through [`Self::fill`].
    pub page: Option<String>,
    pub(crate) placeholders: Vec<(&'static str, String)>,
    /// Appended to each page.
    pub(crate) script: String,
}

impl AnswerBody {
    /// A page with its placeholders replaced. One that is not UTF-8 only gets the script.
    pub fn fill(&self, page: &[u8]) -> Bytes {
        let Ok(text) = str::from_utf8(page) else { return [page, self.script.as_bytes()].concat().into() };
        let text = self.placeholders.iter().fold(text.to_owned(), |text, (name, value)| text.replace(name, value));
        (text + &self.script).into()
    }
}

impl From<InvokeError> for FilterRejection {
    fn from(error: InvokeError) -> Self {
        Self::Refused { error, header: None, by: None }
    }
}

impl FilterRejection {
    /// Adds the name of the filter that refused the request.
    pub(crate) fn by(self, filter: &'static str) -> Self {
        match self {
            Self::Refused { error, header, .. } => Self::Refused { error, header, by: Some(filter) },
            Self::Answered(_) => self,
        }
    }
}
