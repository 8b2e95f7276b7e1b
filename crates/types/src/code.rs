//! The closed list of error codes. One match gives a code its name, its HTTP and gRPC status and whether a retry makes
//! sense; it has no `_ =>` arm, so that the compiler asks for each new code.

use serde::{Deserialize, Serialize};

/// What went wrong: the `code` of error responses.
///
/// The first paragraph of each variant's doc comment is its text in `docs/reference/errors.md`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Code {
    /// The request is invalid, and can never succeed as it was sent.
    BadRequest,
    /// Credentials are missing or wrong.
    Unauthenticated,
    /// The credentials lack the permission.
    Forbidden,
    /// The function, version, node or route does not exist.
    NotFound,
    /// The state has changed since the client read it, or the name is taken.
    Conflict,
    /// A body, header list or artifact exceeds its limit.
    TooLarge,
    /// The client exceeds its own limit.
    ///
    /// The platform does not retry on another node.
    RateLimited,
    /// Queues are full, or the deadline cannot be met. Nothing ran.
    Overloaded,
    /// The call timed out.
    DeadlineExceeded,
    /// There is no quorum, or no node accepts the call. Nothing ran.
    Unavailable,
    /// The request was sent to a node that failed, and may have taken effect. Repeat it only if that is harmless.
    OutcomeUnknown,
    /// The node has not yet applied a change that the call needs. Nothing ran.
    ///
    /// Its catalog is older than the call's revision; another worker may take the call.
    Behind,
    /// The function trapped, crashed or sent an invalid response. The status is 500 with `onrush serve`.
    FunctionFailed,
    /// A bug in Onrush.
    Internal,
}

/// Name, statuses and retry rule of a code.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CodeProperties {
    /// The `code` of JSON errors.
    pub name: &'static str,
    /// HTTP status.
    pub http: u16,
    /// gRPC status number.
    pub grpc: i32,
    /// Whether the same request may succeed later.
    pub retryable: bool,
}

impl Code {
    /// Whether a binding with this error would serve the request with more room: in a queue, a pool or a quota.
    pub const fn is_lack_of_capacity(self) -> bool {
        matches!(self, Self::Overloaded | Self::RateLimited)
    }

    /// All codes, in declaration order.
    pub const ALL: [Self; 14] = [
        Self::BadRequest,
        Self::Unauthenticated,
        Self::Forbidden,
        Self::NotFound,
        Self::Conflict,
        Self::TooLarge,
        Self::RateLimited,
        Self::Overloaded,
        Self::DeadlineExceeded,
        Self::Unavailable,
        Self::OutcomeUnknown,
        Self::Behind,
        Self::FunctionFailed,
        Self::Internal,
    ];

    /// Name, statuses and retry rule of this code.
    pub const fn properties(self) -> CodeProperties {
        const fn row(name: &'static str, http: u16, grpc: i32, retryable: bool) -> CodeProperties {
            CodeProperties { name, http, grpc, retryable }
        }
        match self {
            Self::BadRequest => row("bad_request", 400, 3, false),
            Self::Unauthenticated => row("unauthenticated", 401, 16, false),
            Self::Forbidden => row("forbidden", 403, 7, false),
            Self::NotFound => row("not_found", 404, 5, false),
            Self::Conflict => row("conflict", 409, 10, false),
            Self::TooLarge => row("too_large", 413, 11, false),
            Self::RateLimited => row("rate_limited", 429, 8, true),
            Self::Overloaded => row("overloaded", 503, 14, true),
            Self::DeadlineExceeded => row("deadline_exceeded", 504, 4, false),
            Self::Unavailable => row("unavailable", 503, 14, true),
            Self::OutcomeUnknown => row("outcome_unknown", 502, 2, false),
            Self::Behind => row("behind", 503, 14, true),
            Self::FunctionFailed => row("function_failed", 502, 2, false),
            Self::Internal => row("internal", 500, 13, false),
        }
    }

    /// The name in error responses.
    pub const fn name(self) -> &'static str {
        self.properties().name
    }

    /// The code with this name.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|code| code.name() == name)
    }
}

impl std::fmt::Display for Code {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}

/// Which side failed: sent to clients as `x-onrush-error-origin`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Origin {
    /// The platform, or the request to it.
    Platform,
    /// The function's own code.
    Function,
}

impl Origin {
    /// The name in headers and JSON.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Platform => "platform",
            Self::Function => "function",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_code_is_listed_once_and_found_by_its_name() {
        for code in Code::ALL {
            assert_eq!(Code::from_name(code.name()), Some(code));
            assert_eq!(serde_json::to_value(code).unwrap(), code.name());
        }
        let names: std::collections::BTreeSet<_> = Code::ALL.iter().map(|c| c.name()).collect();
        assert_eq!(names.len(), Code::ALL.len());
    }

    #[test]
    fn all_statuses_are_errors() {
        for code in Code::ALL {
            assert!((400..600).contains(&code.properties().http), "{code}");
            assert!((1..=16).contains(&code.properties().grpc), "{code}");
        }
    }
}
