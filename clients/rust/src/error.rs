//! Why a connection or a request failed.

use std::{error::Error, fmt::Display};

use onrush_proto::{peers::never_connected, status_code};
use onrush_types::Code;
use tonic::Status;

/// Why a connection or a request failed. Programs match on [`ClientError::code`]; the text is for people.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The address of the API is invalid.
    #[error("api: {0}")]
    InvalidAddress(String),
    /// The token is malformed. The text never quotes it.
    #[error("token: {0}")]
    InvalidToken(String),
    /// The file of the certificate authority cannot be read, or has no certificate.
    #[error("ca: {0}")]
    InvalidAuthority(String),
    /// The address begins with `https://`, but there is no token.
    #[error("a private cluster requires a token")]
    TokenRequired,
    /// The token is from an identity provider, and there is no certificate authority.
    #[error("a token of an identity provider does not identify the cluster: set `ca` to the cluster's ca.pem")]
    AuthorityRequired,
    /// A name, a key or another argument is invalid. Nothing was sent.
    #[error("{0}")]
    InvalidArgument(String),
    /// No node accepted the connection.
    #[error("no node answers at {api} ({why})")]
    Unreachable {
        /// The URL of the API.
        api: String,
        /// The error of the connection.
        why: String,
    },
    /// The node refused a gRPC request, or the connection failed during a request.
    #[error("{}", describe_status(.0))]
    Grpc(Status),
    /// The node refused a REST request, or its response is incomplete.
    #[error("{message}")]
    Failed {
        /// The error code, as in the API.
        code: Code,
        /// What is wrong and what to do.
        message: String,
    },
}

impl ClientError {
    /// The error code, as in the API.
    pub fn code(&self) -> Code {
        match self {
            Self::InvalidAddress(_)
            | Self::InvalidToken(_)
            | Self::InvalidAuthority(_)
            | Self::TokenRequired
            | Self::AuthorityRequired
            | Self::InvalidArgument(_) => Code::BadRequest,
            Self::Unreachable { .. } => Code::Unavailable,
            Self::Grpc(status) if never_connected(status) => Code::Unavailable,
            // Only statuses of the transport have a source. The node may have received the request.
            Self::Grpc(status) if status.source().is_some() => Code::OutcomeUnknown,
            Self::Grpc(status) => status_code(status),
            Self::Failed { code, .. } => *code,
        }
    }

    pub(crate) fn new(code: Code, message: impl Into<String>) -> Self {
        Self::Failed { code, message: message.into() }
    }

    pub(crate) fn invalid_argument(why: impl Display) -> Self {
        Self::InvalidArgument(why.to_string())
    }

    pub(crate) fn invalid_response(why: impl Display) -> Self {
        Self::new(Code::Internal, format!("invalid response of the node: {why}"))
    }
}

impl From<Status> for ClientError {
    fn from(status: Status) -> Self {
        Self::Grpc(status)
    }
}

fn describe_status(status: &Status) -> String {
    match status.source() {
        Some(source) => format!("{} ({})", status.message(), innermost_message(source)),
        None => status.message().to_owned(),
    }
}

/// The text of the innermost error, which is the most specific one.
pub(crate) fn innermost_message(error: &(dyn Error + 'static)) -> String {
    match error.source() {
        Some(source) => innermost_message(source),
        None => error.to_string(),
    }
}
