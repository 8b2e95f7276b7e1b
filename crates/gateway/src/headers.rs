//! What the gateway reads from the head of a request, and the head that the function sees.
//! [`onrush_invoke::headers`] decides which headers pass.

use std::{net::IpAddr, time::Duration};

use http::{
    HeaderMap, HeaderName, Uri, Version,
    header::{HOST, TRANSFER_ENCODING},
    request::Parts,
    uri::{Authority, PathAndQuery, Scheme},
};
pub(crate) use onrush_invoke::headers::{ERROR_ORIGIN, INVOCATION, NODE, remove_reply_headers};
use onrush_invoke::{
    InvokeError,
    headers::{ForwardedRequest, append_via, keep_client_headers, rewrite_request_headers},
};
use onrush_route_table::{FunctionUri, request_authority};
use onrush_types::Code;

use crate::client_connection::ClientConnection;

pub(crate) const TIMEOUT: HeaderName = HeaderName::from_static("x-onrush-timeout");

fn bad_request(message: impl Into<String>) -> InvokeError {
    InvokeError::refused(Code::BadRequest, message)
}

/// The client's own timeout: `x-onrush-timeout`, in milliseconds (`250`) or with units (`1s 500ms`). It ends only
/// the client's wait.
pub(crate) fn client_timeout(headers: &HeaderMap) -> Result<Option<Duration>, InvokeError> {
    let Some(value) = headers.get(TIMEOUT) else { return Ok(None) };
    let text = value.to_str().unwrap_or_default();
    let parsed = text.parse().map(Duration::from_millis).ok().or_else(|| humantime::parse_duration(text).ok());
    let positive = parsed.filter(|timeout| !timeout.is_zero());
    positive.map(Some).ok_or_else(|| {
        bad_request(
            "invalid x-onrush-timeout: expected milliseconds or a number with a unit, such as 250 or 2s, and not 0",
        )
    })
}

/// The error for a transfer coding other than `chunked`. The function would get the body as it is, and without the
/// header that names its coding.
pub(crate) fn unknown_transfer_coding(headers: &HeaderMap) -> Option<InvokeError> {
    let values = headers.get_all(TRANSFER_ENCODING).iter();
    let mut codings = values.flat_map(|value| value.as_bytes().split(|byte| *byte == b',')).map(<[u8]>::trim_ascii);
    let unknown = codings.find(|coding| !coding.is_empty() && !coding.eq_ignore_ascii_case(b"chunked"))?;
    let unknown = String::from_utf8_lossy(unknown);
    Some(bad_request(format!("unsupported transfer coding {unknown:?}: expected only chunked, or a content-length")))
}

/// Creates the head that the function sees: an absolute URI with this path, and only headers that pass the gateway.
/// `client_address` is what [`resolve_client_address`](crate::client_address::resolve_client_address) returns.
pub(crate) fn rewrite_request(
    parts: &mut Parts,
    function_uri: FunctionUri,
    client: &ClientConnection,
    client_address: IpAddr,
) -> Result<(), InvokeError> {
    let authority = request_authority(parts)?;
    let headers = &mut parts.headers;
    headers.remove(HOST);
    let request = ForwardedRequest {
        peer: Some(&client.address_header),
        reported_client: client.is_trusted.then_some(client_address),
        is_encrypted: client.uses_tls(),
        authority: &authority,
        removed_prefix: function_uri.removed_prefix.as_ref(),
    };
    let scheme = rewrite_request_headers(headers, &request);
    append_via(headers, parts.version);
    parts.uri = absolute_uri(scheme, authority, function_uri.path_and_query)?;
    parts.version = Version::HTTP_11;
    Ok(())
}

/// The part of [`rewrite_request`] that says what a direct client asks for: the URI, the removed prefix, and its own
/// headers. [`rewrite_request`] has the same result with and without it.
pub(crate) fn address_direct_request(
    parts: &mut Parts,
    function_uri: &FunctionUri,
    client: &ClientConnection,
) -> Result<(), InvokeError> {
    let authority = request_authority(parts)?;
    parts.headers.remove(HOST);
    keep_client_headers(&mut parts.headers, function_uri.removed_prefix.as_ref());
    let scheme = if client.uses_tls() { Scheme::HTTPS } else { Scheme::HTTP };
    parts.uri = absolute_uri(scheme, authority, function_uri.path_and_query.clone())?;
    Ok(())
}

fn absolute_uri(scheme: Scheme, authority: Authority, path_and_query: PathAndQuery) -> Result<Uri, InvokeError> {
    let mut uri = http::uri::Parts::default();
    uri.scheme = Some(scheme);
    uri.authority = Some(authority);
    uri.path_and_query = Some(path_and_query);
    Uri::from_parts(uri).map_err(|_| bad_request("invalid request target: expected a path"))
}

#[cfg(test)]
mod tests;
