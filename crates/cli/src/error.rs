//! Why a command failed, as text or JSON, and its exit code.

use std::io;

use http::StatusCode;
use onrush_project::ProjectError;
use onrush_proto::peers::never_connected;
use onrush_types::Code;

use crate::{args::OutputFormat, output};

/// Why a command failed.
#[derive(Debug)]
pub(crate) enum CliError {
    /// The command failed: exit code 1.
    Failed {
        /// The error code, as in the API.
        code: Code,
        /// What is wrong and what to do.
        message: String,
    },
    /// No node answers, for this reason. `ConnectionOptions::explain` adds the address and what to do.
    Unreachable(String),
    /// The command was used incorrectly: exit code 2.
    Usage(String),
    /// Standard output was closed (`onrush logs -f | head -1`). This is not a failure.
    OutputClosed,
}

impl CliError {
    pub(crate) fn new(code: Code, message: impl Into<String>) -> Self {
        Self::Failed { code, message: message.into() }
    }

    /// Invalid input, such as a file.
    pub(crate) fn bad_request(message: impl Into<String>) -> Self {
        Self::new(Code::BadRequest, message)
    }

    /// A failure on this machine.
    pub(crate) fn internal(message: impl Into<String>) -> Self {
        Self::new(Code::Internal, message)
    }

    /// What is wrong.
    pub(crate) fn message(&self) -> &str {
        match self {
            Self::Failed { message, .. } | Self::Usage(message) | Self::Unreachable(message) => message,
            Self::OutputClosed => "standard output was closed",
        }
    }

    /// Prints the error to standard error.
    pub(crate) fn print(&self, format: OutputFormat) {
        let (code, message) = match self {
            Self::Failed { code, message } => (*code, message.as_str()),
            Self::Unreachable(why) => (Code::Unavailable, why.as_str()),
            Self::Usage(message) => (Code::BadRequest, message.as_str()),
            Self::OutputClosed => return,
        };
        let message = message.trim_end();
        match format {
            OutputFormat::Json => output::print_note(serde_json::json!({ "code": code, "message": message })),
            OutputFormat::Table => output::print_note(format_args!("error: {message}")),
        }
    }

    /// 1 for failures, 2 for wrong usage.
    pub(crate) fn exit_code(&self) -> u8 {
        match self {
            Self::OutputClosed => 0,
            Self::Failed { .. } | Self::Unreachable(_) => 1,
            Self::Usage(_) => 2,
        }
    }
}

impl From<tonic::Status> for CliError {
    fn from(status: tonic::Status) -> Self {
        if let Some(error) = http_status(&status).and_then(proxy_error) {
            return error;
        }
        let reason = format!("{} {}", status.message(), innermost_source(&status));
        let message = match status.message() {
            _ if reason.contains("UnknownIssuer") => {
                "the server's certificate does not belong to the cluster of --token or --ca. It is another cluster, \
                 or a proxy that ends TLS itself; in front of a private cluster, a proxy must forward TCP. Check \
                 --api, --token and --ca (ONRUSH_API, ONRUSH_TOKEN, ONRUSH_CA)"
                    .to_owned()
            }
            _ if reason.contains("InvalidContentType") => {
                "this cluster runs with --insecure and uses no tokens: remove --token and ONRUSH_TOKEN".to_owned()
            }
            message if message.contains("error reading a body") => {
                let why = "the connection broke off during the response; a change may have taken effect, and a command \
                           may have done a part of its work";
                return Self::new(Code::OutcomeUnknown, why);
            }
            _ if is_foreign_response(&status) => {
                "the response is not from the API of a cluster with --insecure. If the cluster is private, add its \
                 token: --token or ONRUSH_TOKEN. Otherwise check the port: the API's default is 7070, while 8080 is \
                 the gateway and 7071 is for other nodes. If only this command fails, the node runs an older onrush"
                    .to_owned()
            }
            _ if never_connected(&status) => return Self::Unreachable(innermost_source(&status)),
            "" => format!("the node returned the gRPC status {} without a message", status.code()),
            // A TLS listener may close a plain-text connection before or after it sent an alert.
            "transport error" => format!(
                "the connection broke off ({}). A private cluster requires a token: --token or ONRUSH_TOKEN. If the \
                 node has stopped instead, a change may have taken effect, and a command may have done a part of its \
                 work",
                innermost_source(&status)
            ),
            message => message.to_owned(),
        };
        Self::new(onrush_proto::status_code(&status), message)
    }
}

/// The innermost error, which is the most specific one.
fn innermost_source(status: &tonic::Status) -> String {
    let mut reason = std::error::Error::source(status);
    while let Some(inner) = reason.and_then(std::error::Error::source) {
        reason = Some(inner);
    }
    reason.map_or_else(|| status.code().to_string(), ToString::to_string)
}

/// The HTTP status of a response that was not gRPC, such as `502 Bad Gateway`. tonic has it only in the message.
pub(crate) fn http_status(status: &tonic::Status) -> Option<StatusCode> {
    let prefixes = ["while receiving response with status: ", "mapped from HTTP status code "];
    let (_, code) = prefixes.iter().find_map(|prefix| status.message().split_once(prefix))?;
    code.split(' ').next()?.parse().ok()
}

/// The error for HTTP statuses that only a proxy returns, because nodes always answer gRPC requests with gRPC.
fn proxy_error(status: StatusCode) -> Option<CliError> {
    let (code, what) = if status == StatusCode::PAYLOAD_TOO_LARGE {
        (Code::TooLarge, "the request is larger than it forwards: raise its limit (nginx: client_max_body_size)")
    } else if status.is_server_error() {
        (Code::Unavailable, "it reaches no node. Check the nodes, or try again in a moment if one is restarting")
    } else {
        return None;
    };
    let message = format!(
        "a proxy answered with HTTP status {status}: {what}. With --api (ONRUSH_API) you can connect to a node directly"
    );
    Some(CliError::new(code, message))
}

/// Whether the response is from a gateway, which does not use gRPC, or from a peer listener, which does not have the
/// API's services.
fn is_foreign_response(status: &tonic::Status) -> bool {
    let not_grpc = status.message().contains("protocol error") || status.message().contains("invalid compression flag");
    not_grpc || (status.code() == tonic::Code::Unimplemented && status.message().is_empty())
}

impl From<ProjectError> for CliError {
    fn from(error: ProjectError) -> Self {
        Self::new(error.code(), error.to_string())
    }
}

impl From<anyhow::Error> for CliError {
    fn from(error: anyhow::Error) -> Self {
        Self::internal(format!("{error:#}"))
    }
}

/// For standard input and output. Errors of files need the file's name as well.
impl From<io::Error> for CliError {
    fn from(error: io::Error) -> Self {
        if error.kind() == io::ErrorKind::BrokenPipe {
            return Self::OutputClosed;
        }
        Self::internal(error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn responses_of_a_proxy_are_not_taken_for_a_wrong_token() {
        let decoded = |status: &str| {
            let message = format!(
                "protocol error: received message with invalid compression flag: 60 (valid flags are 0 and 1) while \
                 receiving response with status: {status}"
            );
            tonic::Status::internal(message)
        };
        let inferred = tonic::Status::unavailable("grpc-status header missing, mapped from HTTP status code 504");
        for (status, code, expected) in [
            (decoded("502 Bad Gateway"), Code::Unavailable, "502 Bad Gateway: it reaches no node"),
            (inferred, Code::Unavailable, "504 Gateway Timeout"),
            (decoded("413 Payload Too Large"), Code::TooLarge, "client_max_body_size"),
            (decoded("404 Not Found"), Code::Internal, "check the port"),
        ] {
            let CliError::Failed { code: found, message } = CliError::from(status) else { panic!("{expected}") };
            assert!(found == code && message.contains(expected), "{found:?}: {message}");
        }
    }
}
