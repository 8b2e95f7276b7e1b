//! Requests to the REST API, for bodies of any size. They use the same connection as gRPC, which verifies a private
//! cluster by the token.

use http::{HeaderValue, Method, Request, header::AUTHORIZATION};
use http_body_util::{BodyExt as _, Limited};
use onrush_types::{Code, DEFAULT_NAMESPACE, Label, StoreName};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::{Body, Response};
use serde::Deserialize;
use tower::ServiceExt as _;

use crate::{ApiClient, ClientError};

/// Characters that are not encoded in the path of a request.
const PATH_ENCODE_SET: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'_').remove(b'.').remove(b'~');

/// Errors are shorter.
const MAX_ERROR_BYTES: usize = 64 << 10;

/// The body of an error.
#[derive(Deserialize)]
struct ErrorDocument {
    code: String,
    message: String,
}

impl ApiClient {
    /// Sends a request whose URI is only a path.
    ///
    /// # Errors
    /// No node answers, or the node refuses the request.
    pub async fn send(&self, request: Request<Body>) -> Result<Response, ClientError> {
        let response = self.forward(request).await?;
        if response.status().is_success() { Ok(response) } else { Err(read_error(response).await) }
    }

    /// Like [`Self::send`], but returns the response whatever its status is.
    ///
    /// # Errors
    /// No node answers.
    pub async fn forward(&self, request: Request<Body>) -> Result<Response, ClientError> {
        let mut request = request.map(tonic::body::Body::new);
        if let Some(token) = &self.token.0
            && let Ok(token) = HeaderValue::from_bytes(token.as_encoded_bytes())
        {
            request.headers_mut().insert(AUTHORIZATION, token);
        }
        let sent = self.channel.clone().oneshot(request).await;
        let response = sent.map_err(|error| tonic::Status::from_error(Box::new(error)))?;
        Ok(response.map(|body| Body::wrap_stream(body.into_data_stream())).into())
    }
}

pub(crate) fn new_request(method: Method, path: &str, body: Body) -> Result<Request<Body>, ClientError> {
    Request::builder().method(method).uri(path).body(body).map_err(ClientError::invalid_argument)
}

/// Parses `NAME[.NAMESPACE]`.
pub(crate) fn parse_store(text: &str) -> Result<StoreName, ClientError> {
    let namespace = DEFAULT_NAMESPACE.parse::<Label>().map_err(ClientError::invalid_argument)?;
    StoreName::parse_in(text, &namespace).map_err(ClientError::invalid_argument)
}

/// The path of a key. `kind` is `keys` or `objects`.
pub(crate) fn key_path(kind: &str, store: &StoreName, key: &str) -> Result<String, ClientError> {
    if key.is_empty() {
        return Err(ClientError::invalid_argument("the key must not be empty"));
    }
    Ok(format!("/v1/{kind}/{store}/{}", utf8_percent_encode(key, PATH_ENCODE_SET)))
}

async fn read_error(response: Response) -> ClientError {
    let status = response.status();
    let body = Limited::new(Body::from(response), MAX_ERROR_BYTES).collect().await;
    let document = body.ok().and_then(|body| serde_json::from_slice::<ErrorDocument>(&body.to_bytes()).ok());
    let code = document.as_ref().and_then(|document| Code::from_name(&document.code));
    let code = code.or_else(|| Code::ALL.into_iter().find(|code| code.properties().http == status.as_u16()));
    let message = document.map_or_else(|| format!("the node answered {status}"), |document| document.message);
    ClientError::new(code.unwrap_or(Code::Internal), message)
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn keys_are_encoded_in_paths() {
        let store = parse_store("photos.shop").unwrap();
        let path = key_path("objects", &store, "cats/a b?.jpg").unwrap();
        assert_eq!(path, "/v1/objects/photos.shop/cats/a%20b%3F.jpg");
        assert_matches!(key_path("objects", &store, ""), Err(ClientError::InvalidArgument(_)));
    }

    #[tokio::test]
    async fn an_error_has_the_code_and_the_message_of_the_node() {
        let read = async |status: u16, body: &'static str| {
            let response = http::Response::builder().status(status).body(body).unwrap();
            let ClientError::Failed { code, message } = read_error(response.into()).await else { panic!() };
            (code, message)
        };
        let document = r#"{"code":"too_large","message":"the object is too large"}"#;
        assert_eq!(read(413, document).await, (Code::TooLarge, "the object is too large".to_owned()));
        assert_eq!(read(404, "<html>").await, (Code::NotFound, "the node answered 404 Not Found".to_owned()));
    }
}
