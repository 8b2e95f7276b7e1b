//! The listener on port 80: answers HTTP-01 challenges, and redirects everything else to HTTPS.
//!
//! The answer to a challenge is its token and the account's thumbprint (RFC 8555, 8.1), so a gateway needs no state of
//! an order. It proves the host only to the owner of that account.

use std::sync::Arc;

use axum::{
    Router,
    extract::Request,
    response::{IntoResponse as _, Redirect, Response},
};
use http::{StatusCode, header, uri::Authority};

const CHALLENGE_PATH: &str = "/.well-known/acme-challenge/";

/// Returns the thumbprint of the account's key, once there is an account.
pub(crate) type Thumbprint = Arc<dyn Fn() -> Option<String> + Send + Sync>;

pub(crate) fn router(thumbprint: Thumbprint, https_port: u16) -> Router {
    Router::new().fallback(move |request: Request| {
        let path = request.uri().path();
        std::future::ready(match key_authorization(path, &thumbprint) {
            Some(answer) => answer.into_response(),
            None if path.starts_with(CHALLENGE_PATH) => (StatusCode::NOT_FOUND, "unknown challenge\n").into_response(),
            None => redirect(&request, https_port),
        })
    })
}

/// The answer to the challenge at this path; none for other paths, and without an account.
pub(crate) fn key_authorization(path: &str, thumbprint: &Thumbprint) -> Option<String> {
    let token = path.strip_prefix(CHALLENGE_PATH)?;
    // The token is echoed, so it must not be markup.
    let is_token = !token.is_empty() && token.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    thumbprint().filter(|_| is_token).map(|thumbprint| format!("{token}.{thumbprint}"))
}

fn redirect(request: &Request, https_port: u16) -> Response {
    let host = request.headers().get(header::HOST).and_then(|host| Authority::try_from(host.as_bytes()).ok());
    let Some(authority) = request.uri().authority().or(host.as_ref()) else {
        return (StatusCode::BAD_REQUEST, "the request has no valid Host header\n").into_response();
    };
    let port = if https_port == 443 { String::new() } else { format!(":{https_port}") };
    let path = request.uri().path_and_query().map(|path| path.as_str()).filter(|path| path.starts_with('/'));
    Redirect::permanent(&format!("https://{}{port}{}", authority.host(), path.unwrap_or("/"))).into_response()
}

#[cfg(test)]
mod tests {
    use axum::body::{Body, to_bytes};
    use tower::ServiceExt as _;

    use super::*;

    /// The status, and the location or else the body.
    async fn get(https_port: u16, host: &str, path: &str) -> (u16, String) {
        let request = Request::get(path).header(header::HOST, host).body(Body::empty()).unwrap();
        let response = router(Arc::new(|| Some("print".to_owned())), https_port).oneshot(request).await.unwrap();
        let (head, body) = response.into_parts();
        let body = to_bytes(body, 1_000).await.unwrap();
        let text = head.headers.get(header::LOCATION).map_or(&body[..], |location| location.as_bytes());
        (head.status.as_u16(), String::from_utf8_lossy(text).into_owned())
    }

    #[tokio::test]
    async fn challenges_are_answered_and_the_rest_is_redirected() {
        assert_eq!(get(443, "a.test", "/.well-known/acme-challenge/t-_1").await, (200, "t-_1.print".to_owned()));
        assert_eq!(get(443, "a.test", "/.well-known/acme-challenge/%3Cb%3E").await.0, 404);
        assert_eq!(get(443, "a.test:80", "/cart?id=1").await, (308, "https://a.test/cart?id=1".to_owned()));
        assert_eq!(get(8443, "user@a.test", "//b.test").await, (308, "https://a.test:8443//b.test".to_owned()));
        assert_eq!(get(443, "a b", "/").await.0, 400);
    }
}
