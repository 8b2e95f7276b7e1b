//! The host that a request is for.

use http::{Version, header::HOST, request::Parts, uri::Authority};
use onrush_invoke::InvokeError;
use onrush_types::Code;

/// The host that the request is for: the authority of its URI, else the `Host` header.
///
/// # Errors
/// `bad_request` if that header is missing, repeated or invalid.
pub fn request_authority(parts: &Parts) -> Result<Authority, InvokeError> {
    if let Some(authority) = parts.uri.authority() {
        return Ok(authority.clone());
    }
    let mut hosts = parts.headers.get_all(HOST).iter();
    match (hosts.next(), hosts.next()) {
        (Some(host), None) if !host.as_bytes().contains(&b'@') => Authority::try_from(host.as_bytes())
            .map_err(|_| bad_request("invalid Host header: expected HOST or HOST:PORT")),
        (None, _) if parts.version <= Version::HTTP_10 => Ok(Authority::from_static("localhost")),
        (None, _) => Err(bad_request("missing Host header")),
        _ => Err(bad_request("invalid Host header: expected exactly one, without user information")),
    }
}

fn bad_request(message: &'static str) -> InvokeError {
    InvokeError::refused(Code::BadRequest, message)
}
