//! The error of all operations, which becomes a gRPC status or a JSON document.

use std::time::Duration;

use axum::{
    Extension,
    response::{IntoResponse, Response},
};
use http::{StatusCode, header};
use onrush_catalog::{ArtifactError, CommitError};
use onrush_kv::StoreError;
use onrush_runtime::PrepareError;
use onrush_trust::AuthError;
use onrush_types::{Code, CodedError};
use serde::Serialize;
use serde_json::{Value, json};
use utoipa::ToSchema;

/// The body of an error response.
#[derive(Serialize, ToSchema)]
pub(crate) struct ErrorDocument<'a> {
    /// The kind of error, for programs, such as `not_found`.
    pub(crate) code: &'a str,
    /// What is wrong and what to do, for people.
    pub(crate) message: &'a str,
}

/// Why a request failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ApiError {
    /// The error code for clients.
    pub code: Code,
    /// What is wrong, and what to do about it.
    pub message: String,
    wait: Option<Duration>,
    is_outdated: bool,
}

impl ApiError {
    /// An error with this code and message.
    pub fn new(code: Code, message: impl Into<String>) -> Self {
        Self { code, message: message.into(), wait: None, is_outdated: false }
    }

    /// An error for a request that can never succeed.
    pub fn bad_request(message: impl Into<String>) -> Self {
        Self::new(Code::BadRequest, message)
    }

    /// Whether the conflict is due to the state that the client has read: it was changed since.
    pub const fn is_outdated(&self) -> bool {
        self.is_outdated
    }

    /// Marks the error as caused by outdated state; see [`ApiError::is_outdated`].
    pub(crate) fn outdated(self) -> Self {
        Self { is_outdated: true, ..self }
    }

    /// The value of `Retry-After` in seconds, if a retry can succeed.
    pub(crate) fn retry_after(&self) -> Option<u64> {
        self.wait.map(retry_after_seconds).or(self.code.properties().retryable.then_some(1))
    }

    /// The JSON document of the error.
    pub(crate) fn document(&self) -> Value {
        json!(ErrorDocument { code: self.code.name(), message: &self.message })
    }
}

/// The value of `Retry-After` for a wait: whole seconds, rounded up, so that clients do not come back too early.
pub fn retry_after_seconds(wait: Duration) -> u64 {
    (wait.as_secs() + u64::from(wait.subsec_nanos() > 0)).max(1)
}

/// Whether the client of a request expects errors as a gRPC status.
pub(crate) fn is_grpc(headers: &http::HeaderMap) -> bool {
    headers.get(http::header::CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
}

macro_rules! coded {
    ($($error:ty),*) => {
        $(impl From<$error> for ApiError {
            fn from(error: $error) -> Self {
                Self::new(error.code(), error.to_string())
            }
        })*
    };
}

coded!(CommitError, PrepareError);

impl From<ArtifactError> for ApiError {
    fn from(error: ArtifactError) -> Self {
        match error {
            ArtifactError::Missing(_) => {
                Self::new(Code::NotFound, format!("{error}; upload it first, then deploy it again"))
            }
            other @ (ArtifactError::Rejected(_)
            | ArtifactError::TooLarge(_)
            | ArtifactError::Unavailable(_)
            | ArtifactError::Internal(_)) => Self::new(other.code(), other.to_string()),
        }
    }
}

impl From<StoreError> for ApiError {
    fn from(error: StoreError) -> Self {
        let converted = Self::new(error.code(), error.to_string());
        match error {
            StoreError::Conflict(_) => converted.outdated(),
            StoreError::Failed { .. } => converted,
        }
    }
}

impl From<CodedError> for ApiError {
    fn from(error: CodedError) -> Self {
        Self::new(error.code, error.why)
    }
}

impl From<AuthError> for ApiError {
    fn from(error: AuthError) -> Self {
        Self { wait: error.retry_after, ..Self::new(error.code, error.why) }
    }
}

/// Conflicts are `Aborted` if reading the state again and repeating the change can help, else `FailedPrecondition`.
impl From<ApiError> for tonic::Status {
    fn from(error: ApiError) -> Self {
        let needs_other_state = error.code == Code::Conflict && !error.is_outdated;
        let status = onrush_proto::code_status(error.code, error.message);
        if needs_other_state {
            return Self::with_metadata(tonic::Code::FailedPrecondition, status.message(), status.metadata().clone());
        }
        status
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let meaning = self.code.properties();
        let wait = self.retry_after();
        let status = StatusCode::from_u16(meaning.http).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let body = axum::Json(self.document());
        // For the audit log, because several codes share a status.
        let code = Extension(self.code);
        let mut response = (status, code, body).into_response();
        if let Some(wait) = wait {
            response.headers_mut().insert(header::RETRY_AFTER, wait.into());
        }
        response
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grpc_clients_learn_whether_repeating_a_change_can_help() {
        let conflict = || ApiError::new(Code::Conflict, "taken");
        for (error, expected) in [
            (conflict(), tonic::Code::FailedPrecondition),
            (conflict().outdated(), tonic::Code::Aborted),
            (ApiError::bad_request("no"), tonic::Code::InvalidArgument),
        ] {
            let code = error.code;
            let status = tonic::Status::from(error);
            assert_eq!((status.code(), onrush_proto::status_code(&status)), (expected, code));
        }
    }

    #[test]
    fn retry_after_is_rounded_up() {
        for (ms, seconds) in [(0, 1), (300, 1), (1_000, 1), (1_900, 2), (2_000, 2)] {
            assert_eq!(retry_after_seconds(Duration::from_millis(ms)), seconds, "{ms} ms");
        }
    }
}
