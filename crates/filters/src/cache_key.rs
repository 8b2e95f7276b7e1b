//! The key by which `cache` and `coalesce` recognise identical requests, and which requests may share a reply at all.

use std::time::Duration;

use bytesize::ByteSize;
use http::{
    HeaderMap, HeaderName, HeaderValue, Method,
    header::{CONTENT_ENCODING, CONTENT_TYPE, COOKIE, VARY},
    request::Parts,
    uri::PathAndQuery,
};
use onrush_invoke::{
    Body, CacheOptions, CallTarget, CoalesceOptions, SharingKey, SharingOptions, SharingScope,
    headers::is_credential_header,
};
use onrush_types::Digest;

use crate::{
    dropped_parts::{CookiePolicy, QueryPatterns},
    filter::{
        FieldError,
        waiting_room::{TICKET_HEADER, TicketId},
    },
    parameter_types::{FilterScope, HeaderParameter, OneOrMany},
};

/// The largest value of `largest`.
const MAX_LARGEST: u64 = 64 << 20;
const DEFAULT_LARGEST: u64 = 8 << 20;

/// With more headers in the key, hardly any two requests are identical.
const MAX_VARY: usize = 16;

/// Functions build absolute links from these. A client can set them only through a trusted proxy.
const FORWARDED: [HeaderName; 4] = [
    HeaderName::from_static("x-forwarded-host"),
    HeaderName::from_static("x-forwarded-port"),
    HeaderName::from_static("x-forwarded-prefix"),
    HeaderName::from_static("x-forwarded-proto"),
];

/// The parameters that `cache` and `coalesce` have in common. Both filters use the same key: where one sets no value,
/// the other's holds.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct KeyOptions {
    vary: Option<Vec<HeaderName>>,
    scope: Option<FilterScope>,
    largest: Option<u64>,
    body: Option<bool>,
    host: Option<bool>,
    cookies: Option<CookiePolicy>,
    drop_query: Option<QueryPatterns>,
}

impl KeyOptions {
    pub(crate) fn build(
        vary: Option<OneOrMany<HeaderParameter>>,
        scope: Option<FilterScope>,
        largest: Option<ByteSize>,
        body: Option<bool>,
        host: Option<bool>,
    ) -> Result<Self, Vec<FieldError>> {
        let mut vary: Option<Vec<_>> = vary.map(|names| names.0.into_iter().map(|name| name.0).collect());
        if let Some(names) = &mut vary {
            if names.len() > MAX_VARY || names.contains(&VARY) {
                let reason = format!("expected names of request headers, at most {MAX_VARY}");
                return Err(vec![FieldError::new("vary", reason)]);
            }
            names.sort_unstable_by(|one, other| one.as_str().cmp(other.as_str()));
            names.dedup();
        }
        let largest = largest.map(|size| size.as_u64());
        if largest.is_some_and(|size| !(1..=MAX_LARGEST).contains(&size)) {
            return Err(vec![FieldError::new("largest", "must be between 1 byte and 64MiB")]);
        }
        Ok(Self { vary, scope, largest, body, host, cookies: None, drop_query: None })
    }

    /// Adds `cookies` and `drop-query`.
    pub(crate) fn with_dropped(
        self,
        cookies: Option<CookiePolicy>,
        drop_query: Option<OneOrMany<String>>,
    ) -> Result<Self, Vec<FieldError>> {
        let drop_query = drop_query.map(|patterns| QueryPatterns::build(&patterns.0)).transpose();
        Ok(Self { cookies, drop_query: drop_query.map_err(|error| vec![error])?, ..self })
    }

    /// The fields that both filters set, to different values.
    pub(crate) fn conflicts(&self, other: &Self) -> Vec<&'static str> {
        fn differ<T: PartialEq>(one: Option<&T>, other: Option<&T>) -> bool {
            one.zip(other).is_some_and(|(one, other)| one != other)
        }
        let table = [
            ("vary", differ(self.vary.as_ref(), other.vary.as_ref())),
            ("scope", differ(self.scope.as_ref(), other.scope.as_ref())),
            ("largest", differ(self.largest.as_ref(), other.largest.as_ref())),
            ("body", differ(self.body.as_ref(), other.body.as_ref())),
            ("host", differ(self.host.as_ref(), other.host.as_ref())),
            ("cookies", differ(self.cookies.as_ref(), other.cookies.as_ref())),
            ("drop-query", differ(self.drop_query.as_ref(), other.drop_query.as_ref())),
        ];
        table.into_iter().filter(|(_, differ)| *differ).map(|(name, _)| name).collect()
    }
}

/// How a route shares replies, from the settings of `cache` and `coalesce`.
#[derive(Debug)]
pub(crate) struct SharingPlan {
    vary: Vec<HeaderName>,
    scope: SharingScope,
    largest: u64,
    body: bool,
    host: bool,
    pub(crate) drops_cookies: bool,
    drop_query: QueryPatterns,
    cache: Option<CacheOptions>,
    coalesce: Option<CoalesceOptions>,
    /// A digest of what the route adds to requests, because replies may depend on it.
    salt: [u8; 32],
}

/// An extension of a request: the path and query that its client asked for.
#[derive(Clone)]
struct ClientPath(PathAndQuery);

/// A request as the function sees it, and its target.
#[derive(Debug)]
pub struct ShareRequest<'a> {
    /// Method, URI and headers.
    pub parts: &'a Parts,
    /// The request's body.
    pub body: &'a Body,
    /// The function and version that answers.
    pub target: &'a CallTarget,
    /// The digest of that version's code.
    pub digest: &'a Digest,
    /// Whether that version may run the call twice.
    pub idempotent: bool,
    /// Time limit of an execution that several calls share.
    pub timeout: Duration,
}

/// Whether a request may share a reply with identical ones.
#[derive(Debug)]
pub enum ShareDecision {
    /// The route has neither `cache` nor `coalesce`.
    Disabled,
    /// This request is not shareable. The value is for `Cache-Status` (RFC 9211).
    Bypass(HeaderValue),
    /// It may, in this way.
    Share(Box<SharingOptions>),
}

impl ShareDecision {
    /// The options of a shareable request, or the value for `Cache-Status` if it is not shareable.
    pub fn into_options(self) -> (Option<Box<SharingOptions>>, Option<HeaderValue>) {
        match self {
            Self::Disabled => (None, None),
            Self::Bypass(reason) => (None, Some(reason)),
            Self::Share(sharing) => (Some(sharing), None),
        }
    }
}

impl SharingPlan {
    pub(crate) fn new(
        cache: Option<(&CacheOptions, &KeyOptions)>,
        coalesce: Option<(&CoalesceOptions, &KeyOptions)>,
        salt: [u8; 32],
    ) -> Option<Self> {
        let cache_options = cache.map(|(_, options)| options);
        let coalesce_options = coalesce.map(|(_, options)| options);
        let one = cache_options.or(coalesce_options)?;
        let other = coalesce_options.unwrap_or(one);
        Some(Self {
            vary: one.vary.clone().or_else(|| other.vary.clone()).unwrap_or_default(),
            scope: one.scope.or(other.scope).unwrap_or_default().into(),
            largest: one.largest.or(other.largest).unwrap_or(DEFAULT_LARGEST),
            body: one.body.or(other.body).unwrap_or(false),
            host: one.host.or(other.host).unwrap_or(true),
            drops_cookies: one.cookies.or(other.cookies) == Some(CookiePolicy::Drop),
            drop_query: one.drop_query.clone().or_else(|| other.drop_query.clone()).unwrap_or_default(),
            cache: cache.map(|(caching, _)| caching.clone()),
            coalesce: coalesce.map(|(coalesce, _)| coalesce.clone()),
            salt,
        })
    }

    pub(crate) fn varies_by(&self, name: &HeaderName) -> bool {
        self.vary.contains(name)
    }

    pub(crate) fn varies_by_added_header(&self) -> bool {
        self.vary.iter().any(onrush_invoke::headers::is_added_header)
    }

    /// Removes what the function must not see, from a request whose method can be shared.
    pub(crate) fn drop_parts(&self, parts: &mut Parts, target: &mut PathAndQuery) {
        if !self.body && !matches!(parts.method, Method::GET | Method::HEAD) {
            return;
        }
        if self.drops_cookies {
            parts.headers.remove(COOKIE);
        }
        if let Some(shorter) = self.drop_query.remove_from(target) {
            *target = shorter;
        }
        // A reply that contains the id would reach other clients.
        if !parts.extensions.is_empty() && !self.varies_by(&TICKET_HEADER) {
            parts.extensions.remove::<TicketId>();
        }
    }

    /// Makes the client's path a part of the key, if several such paths could otherwise have one entry. A purge could
    /// not find that entry by all of them. The URI must still be the client's.
    pub(crate) fn keep_client_path(&self, parts: &mut Parts, is_rewritten: bool) {
        if let Some(path) = parts.uri.path_and_query().filter(|_| is_rewritten || !self.host) {
            let path = self.drop_query.remove_from(path).unwrap_or_else(|| path.clone());
            parts.extensions.insert(ClientPath(path));
        }
    }

    /// Whether requests with a body may share replies.
    pub(crate) fn includes_body(&self) -> bool {
        self.body
    }

    pub(crate) fn share(&self, request: &ShareRequest<'_>) -> ShareDecision {
        // The handshake of a WebSocket that the gateway would hold; it has the URL of a page.
        if request.parts.headers.contains_key("grip-transport") {
            return ShareDecision::Bypass(HeaderValue::from_static("onrush; fwd=bypass"));
        }
        let is_read_only = matches!(request.parts.method, Method::GET | Method::HEAD);
        let is_repeatable = request.idempotent && self.body;
        if !is_read_only && !is_repeatable {
            return ShareDecision::Bypass(HeaderValue::from_static("onrush; fwd=method"));
        }
        let bypass = ShareDecision::Bypass(HeaderValue::from_static("onrush; fwd=bypass"));
        if request.parts.headers.keys().any(|name| is_credential_header(name) && !self.varies_by(name)) {
            return bypass;
        }
        let Some(body) = request.body.as_whole().filter(|body| body.is_empty() || self.body) else { return bypass };
        ShareDecision::Share(Box::new(SharingOptions {
            key: self.key(request, &body),
            scope: self.scope,
            coalesce: self.coalesce.clone(),
            cache: self.cache.clone(),
            largest: self.largest,
            timeout: Some(request.timeout),
            client_path: client_path(request.parts).cloned(),
            is_for_any_host: !self.host,
            compression: None,
        }))
    }

    /// Hashes everything that the reply may depend on. Each part is prefixed with its length, which makes the encoding
    /// unambiguous.
    fn key(&self, request: &ShareRequest<'_>, body: &[u8]) -> SharingKey {
        let mut encoded = Vec::with_capacity(512);
        let mut append = |bytes: &[u8]| {
            encoded.extend((bytes.len() as u64).to_le_bytes());
            encoded.extend(bytes);
        };
        let target = request.target;
        let parts = request.parts;
        append(target.function.namespace.as_str().as_bytes());
        append(target.function.name.as_str().as_bytes());
        append(&target.version.0.to_le_bytes());
        append(&request.digest.0);
        append(&self.salt);
        // A HEAD is answered from the reply to a GET.
        let method = if parts.method == Method::HEAD { &Method::GET } else { &parts.method };
        append(method.as_str().as_bytes());
        append(parts.uri.path_and_query().map_or("/", http::uri::PathAndQuery::as_str).as_bytes());
        if let Some(path) = client_path(parts) {
            append(path.as_str().as_bytes());
        }
        if self.host {
            append(parts.uri.scheme_str().unwrap_or_default().as_bytes());
            append(parts.uri.authority().map_or("", http::uri::Authority::as_str).as_bytes());
            for name in FORWARDED {
                append_values(&parts.headers, &name, &mut append);
            }
        }
        if self.body {
            // The same bytes mean something else under another media type or encoding.
            for name in [CONTENT_ENCODING, CONTENT_TYPE] {
                append_header(&parts.headers, &name, &mut append);
            }
        }
        for name in &self.vary {
            append_header(&parts.headers, name, &mut append);
        }
        // Always the last part, so that it is not mistaken for another one.
        let body_digest = (!body.is_empty()).then(|| blake3::hash(body));
        append(body_digest.as_ref().map_or(&[][..], |digest| digest.as_bytes()));
        SharingKey(blake3::hash(&encoded).into())
    }
}

fn client_path(parts: &Parts) -> Option<&PathAndQuery> {
    parts.extensions.get().map(|ClientPath(path)| path)
}

/// Appends a header's name, the number of its values, and the values. The name, because another route to the same
/// function may vary by another header.
fn append_header(headers: &HeaderMap, name: &HeaderName, append: &mut impl FnMut(&[u8])) {
    append(name.as_str().as_bytes());
    append_values(headers, name, append);
}

/// Appends the number of a header's values, and the values.
fn append_values(headers: &HeaderMap, name: &HeaderName, append: &mut impl FnMut(&[u8])) {
    let values = headers.get_all(name);
    append(&(values.iter().count() as u64).to_le_bytes());
    for value in values {
        append(value.as_bytes());
    }
}

#[cfg(test)]
mod tests;
