//! Why there is no picture.

use http::{
    HeaderValue, Response, StatusCode,
    header::{CACHE_CONTROL, CONTENT_TYPE},
};
use onrush_invoke::{Body, InvokeError, headers::ERROR_ORIGIN};
use onrush_types::{Code, Origin};
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone)]
pub(crate) enum PictureError {
    /// The source or the options are at fault.
    Refused(Refusal),
    /// The cluster is, and a retry may succeed.
    Failed(InvokeError),
}

/// A refusal, as the component, a host and a client get it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Refusal {
    #[serde(default, skip_serializing)]
    pub(crate) status: u16,
    pub(crate) code: String,
    pub(crate) message: String,
}

impl Refusal {
    pub(crate) fn new(status: StatusCode, code: &str, message: impl Into<String>) -> Self {
        Self { status: status.as_u16(), code: code.to_owned(), message: message.into() }
    }

    /// With the status and the name of one of the platform's codes.
    pub(crate) fn of_code(code: Code, message: impl Into<String>) -> Self {
        Self { status: code.properties().http, code: code.name().to_owned(), message: message.into() }
    }

    pub(crate) fn invalid_option(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "invalid_option", message)
    }

    pub(crate) fn not_a_picture(message: impl Into<String>) -> Self {
        Self::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, "not_a_picture", message)
    }

    /// Reads the body of [`Self::into_response`].
    pub(crate) fn read(status: StatusCode, body: &[u8]) -> Result<Self, InvokeError> {
        let refusal: Self =
            serde_json::from_slice(body).map_err(|_| internal(format!("unexpected status {status}")))?;
        Ok(Self { status: status.as_u16(), ..refusal })
    }

    pub(crate) fn into_response(self) -> Response<Body> {
        let mut response = Response::new(Body::whole(serde_json::to_vec(&self).unwrap_or_default()));
        *response.status_mut() = StatusCode::from_u16(self.status).unwrap_or(StatusCode::UNPROCESSABLE_ENTITY);
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        headers.insert(ERROR_ORIGIN, HeaderValue::from_static(Origin::Platform.name()));
        response
    }
}

impl PictureError {
    /// Refusals are responses, because their codes are more specific than those of [`InvokeError`].
    pub(crate) fn into_response(self) -> Result<Response<Body>, InvokeError> {
        match self {
            Self::Refused(refusal) => Ok(refusal.into_response()),
            Self::Failed(error) => Err(error),
        }
    }
}

impl From<Refusal> for PictureError {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<InvokeError> for PictureError {
    fn from(error: InvokeError) -> Self {
        Self::Failed(error)
    }
}

pub(crate) fn internal(what: impl std::fmt::Display) -> InvokeError {
    InvokeError::interrupted(Code::Internal, format!("the picture service failed: {what}"))
}
