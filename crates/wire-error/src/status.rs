//! Error codes as gRPC statuses.

use onrush_types::Code;
use tonic::{Code as Grpc, Status};

use crate::long_message::shorten;

/// The metadata key of the exact code's name.
const CODE_KEY: &str = "onrush-code";

/// A status with this code. A long message is shortened.
pub fn code_status(code: Code, message: impl Into<String>) -> Status {
    let mut status = Status::new(Grpc::from(code.properties().grpc), shorten(message.into()));
    if let Ok(value) = code.name().parse() {
        status.metadata_mut().insert(CODE_KEY, value);
    }
    status
}

/// The code that a node has given to a status; none if the status comes from the transport.
pub fn exact_code(status: &Status) -> Option<Code> {
    status.metadata().get(CODE_KEY)?.to_str().ok().and_then(Code::from_name)
}

/// Whether a node has sent this status, even with a code that this build does not know.
pub fn has_code(status: &Status) -> bool {
    status.metadata().contains_key(CODE_KEY)
}

/// The code of a status. A status that does not come from Onrush gets the nearest one.
pub fn status_code(status: &Status) -> Code {
    exact_code(status).unwrap_or_else(|| match status.code() {
        Grpc::InvalidArgument | Grpc::OutOfRange | Grpc::FailedPrecondition => Code::BadRequest,
        Grpc::Unauthenticated => Code::Unauthenticated,
        Grpc::PermissionDenied => Code::Forbidden,
        Grpc::NotFound => Code::NotFound,
        Grpc::AlreadyExists | Grpc::Aborted => Code::Conflict,
        Grpc::ResourceExhausted => Code::Overloaded,
        Grpc::DeadlineExceeded | Grpc::Cancelled => Code::DeadlineExceeded,
        Grpc::Unavailable => Code::Unavailable,
        Grpc::Ok | Grpc::Unknown | Grpc::Internal | Grpc::DataLoss | Grpc::Unimplemented => Code::Internal,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_read_back() {
        for code in Code::ALL {
            assert_eq!(status_code(&code_status(code, "x")), code);
        }
    }
}
