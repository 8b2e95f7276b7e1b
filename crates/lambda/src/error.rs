//! Errors of the Lambda API. SDKs turn their names into exceptions; messages are AWS's own where AWS has one.

use std::time::Duration;

use serde_json::{Value, json};

/// Which exception an SDK raises.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorKind {
    /// No such function, version, alias or setting.
    ResourceNotFound,
    /// The resource exists already, or another resource depends on it.
    ResourceConflict,
    /// A value that this operation cannot accept.
    InvalidParameterValue,
    /// A value that breaks a constraint of the service model.
    Validation,
    /// The payload is not valid JSON.
    InvalidRequestContent,
    /// A call that continues a loop.
    RecursiveInvocation,
    /// A payload over the limit for invocations.
    RequestTooLarge,
    /// Another document over its limit.
    RequestEntityTooLarge,
    /// No capacity for the call at the moment.
    TooManyRequests,
    /// The resource has changed since the client read it.
    PreconditionFailed,
    /// The function has the maximum number of published versions.
    CodeStorageExceeded,
    /// The platform failed before the request took effect, so a retry is safe.
    Service,
    /// No provisioned concurrency, which has an exception of its own.
    ProvisionedConcurrencyConfigNotFound,
    /// No such operation.
    UnknownOperation,
    /// The client is known but lacks the permission.
    AccessDenied,
    /// No signature.
    MissingAuthenticationToken,
    /// A signature without one of its parts.
    IncompleteSignature,
    /// An access key that this cluster did not issue.
    UnrecognizedClient,
    /// The signature is wrong, or its date is outside the accepted window.
    InvalidSignature,
}

/// How an error is written in a response.
struct ErrorFormat {
    name: &'static str,
    status: u16,
    /// The member that holds the message: SDKs look for it by its exact spelling.
    member: &'static str,
    /// The member `Type`: `User` or `Service`.
    fault_type: Option<&'static str>,
}

impl ErrorKind {
    const fn format(self) -> ErrorFormat {
        const fn row(
            name: &'static str,
            status: u16,
            member: &'static str,
            fault_type: Option<&'static str>,
        ) -> ErrorFormat {
            ErrorFormat { name, status, member, fault_type }
        }
        const USER: Option<&str> = Some("User");
        match self {
            Self::ResourceNotFound => row("ResourceNotFoundException", 404, "Message", USER),
            Self::ResourceConflict => row("ResourceConflictException", 409, "message", USER),
            Self::InvalidParameterValue => row("InvalidParameterValueException", 400, "message", USER),
            Self::Validation => row("ValidationException", 400, "message", None),
            Self::InvalidRequestContent => row("InvalidRequestContentException", 400, "message", USER),
            Self::RecursiveInvocation => row("RecursiveInvocationException", 400, "Message", USER),
            Self::RequestTooLarge => row("RequestTooLargeException", 413, "message", USER),
            Self::RequestEntityTooLarge => row("RequestEntityTooLargeException", 413, "message", None),
            Self::TooManyRequests => row("TooManyRequestsException", 429, "message", USER),
            Self::PreconditionFailed => row("PreconditionFailedException", 412, "message", USER),
            Self::CodeStorageExceeded => row("CodeStorageExceededException", 400, "message", USER),
            Self::Service => row("ServiceException", 500, "Message", Some("Service")),
            Self::ProvisionedConcurrencyConfigNotFound => {
                row("ProvisionedConcurrencyConfigNotFoundException", 404, "message", USER)
            }
            Self::UnknownOperation => row("UnknownOperationException", 404, "message", None),
            Self::AccessDenied => row("AccessDeniedException", 403, "Message", None),
            Self::MissingAuthenticationToken => row("MissingAuthenticationTokenException", 403, "message", None),
            Self::IncompleteSignature => row("IncompleteSignatureException", 400, "message", None),
            Self::UnrecognizedClient => row("UnrecognizedClientException", 403, "message", None),
            Self::InvalidSignature => row("InvalidSignatureException", 403, "message", None),
        }
    }
}

/// An error response of the Lambda API.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct LambdaError {
    /// Which exception it is.
    pub kind: ErrorKind,
    /// What is wrong, and what to do about it.
    pub message: String,
    /// The member `Reason`: which concurrency limit was reached.
    pub reason: Option<&'static str>,
    /// When a retry is worthwhile.
    pub retry_after: Option<Duration>,
}

impl LambdaError {
    /// An error without a reason and without a retry time.
    pub fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self { kind, message: message.into(), reason: None, retry_after: None }
    }

    /// A value that this operation cannot accept.
    pub fn invalid_parameter(message: impl Into<String>) -> Self {
        Self::new(ErrorKind::InvalidParameterValue, message)
    }

    /// A value that breaks a constraint. `member` and `rule` are spelled as in the service model.
    pub fn constraint_violation(value: &str, member: &str, rule: &str) -> Self {
        let shown: String = value.chars().take(300).collect();
        let why =
            format!("1 validation error detected: Value '{shown}' at '{member}' failed to satisfy constraint: {rule}");
        Self::new(ErrorKind::Validation, why)
    }

    /// The function, version or alias does not exist.
    pub fn function_not_found(arn: &str) -> Self {
        Self::new(ErrorKind::ResourceNotFound, format!("Function not found: {arn}"))
    }

    /// The exception's name: the header `x-amzn-errortype`.
    pub const fn name(&self) -> &'static str {
        self.kind.format().name
    }

    /// The HTTP status.
    pub const fn status(&self) -> u16 {
        self.kind.format().status
    }

    /// The response body.
    pub fn document(&self) -> Value {
        let ErrorFormat { member, fault_type, .. } = self.kind.format();
        let mut document = json!({ member: self.message });
        if let Some(fault_type) = fault_type {
            document["Type"] = fault_type.into();
        }
        if let Some(reason) = self.reason {
            document["Reason"] = reason.into();
        }
        document
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_message_is_in_the_member_that_sdks_read() {
        let missing = LambdaError::function_not_found("arn:f");
        assert_eq!((missing.name(), missing.status()), ("ResourceNotFoundException", 404));
        assert_eq!(missing.document(), json!({ "Message": "Function not found: arn:f", "Type": "User" }));
        let full =
            LambdaError { reason: Some("Limit"), ..LambdaError::new(ErrorKind::TooManyRequests, "Rate Exceeded.") };
        assert_eq!(full.document(), json!({ "message": "Rate Exceeded.", "Type": "User", "Reason": "Limit" }));
        assert_eq!(LambdaError::constraint_violation("r1", "role", "x").document().as_object().unwrap().len(), 1);
    }
}
