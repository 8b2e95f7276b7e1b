//! Why a request failed, and whether it may have taken effect.

use std::collections::BTreeMap;

use fallible_iterator::FallibleIterator as _;
use http::{HeaderValue, Response, StatusCode, header};
use onrush_invoke::Body;
use onrush_types::{Code, CodedError};
use postgres_protocol::message::backend::ErrorResponseBody;
use serde_json::{Value, json};

/// The fields of PostgreSQL's errors, with the names that node-postgres gives them.
const FIELD_NAMES: [(u8, &str); 17] = [
    (b'V', "severity"),
    (b'C', "code"),
    (b'M', "message"),
    (b'D', "detail"),
    (b'H', "hint"),
    (b'P', "position"),
    (b'p', "internalPosition"),
    (b'q', "internalQuery"),
    (b'W', "where"),
    (b's', "schema"),
    (b't', "table"),
    (b'c', "column"),
    (b'd', "dataType"),
    (b'n', "constraint"),
    (b'F', "file"),
    (b'L', "line"),
    (b'R', "routine"),
];

pub(crate) const FAILED_STATEMENT: &str = "statement";

/// An error can quote a value of any size.
const MAX_FIELD_BYTES: usize = 8 << 10;

/// A failed request. Unless `may_have_committed` is set, it has changed nothing.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct SqlError {
    /// The kind of failure.
    pub code: Code,
    /// For people. It may quote values of the request, so it is not logged.
    pub message: String,
    /// The request was sent, and its end was not seen.
    pub may_have_committed: bool,
    /// The further fields of PostgreSQL's error, such as `code` and `constraint`.
    pub fields: BTreeMap<String, String>,
}

impl SqlError {
    /// An error that PostgreSQL has not reported.
    pub fn new(code: Code, message: impl Into<String>) -> Self {
        let may_have_committed = code == Code::OutcomeUnknown;
        Self { code, message: message.into(), may_have_committed, fields: BTreeMap::new() }
    }

    pub(crate) fn bad_request(message: impl Into<String>) -> Self {
        Self::new(Code::BadRequest, message)
    }

    pub(crate) fn unavailable(message: impl Into<String>) -> Self {
        Self::new(Code::Unavailable, message)
    }

    pub(crate) fn from_server(body: &ErrorResponseBody) -> Self {
        let mut fields = BTreeMap::new();
        let mut received = body.fields();
        while let Ok(Some(field)) = received.next() {
            if let Some((_, name)) = FIELD_NAMES.iter().find(|(tag, _)| *tag == field.type_()) {
                let value = field.value_bytes();
                let value = String::from_utf8_lossy(&value[..value.len().min(MAX_FIELD_BYTES)]);
                fields.insert((*name).to_owned(), value.into_owned());
            }
        }
        let message = fields.remove("message").unwrap_or_default();
        let code = classify(fields.get("code").map_or("", String::as_str));
        Self { fields, ..Self::new(code, message) }
    }

    /// PostgreSQL's code, such as `23505`.
    pub fn sqlstate(&self) -> Option<&str> {
        self.field("code")
    }

    /// The error with PostgreSQL's code, detail and hint in its text.
    pub fn describe(&self) -> CodedError {
        let mut why = self.message.clone();
        why.extend(self.sqlstate().map(|code| format!(" (SQLSTATE {code})")));
        why.extend(["detail", "hint"].into_iter().filter_map(|key| Some(format!("; {key}: {}", self.field(key)?))));
        CodedError::new(self.code, why)
    }

    /// For a [session](crate::SqlRequest::session), the index of the statement that has failed.
    pub fn failed_statement(&self) -> Option<usize> {
        self.field(FAILED_STATEMENT)?.parse().ok()
    }

    /// A field of PostgreSQL's error, such as `detail`.
    pub fn field(&self, name: &str) -> Option<&str> {
        self.fields.get(name).map(String::as_str)
    }

    /// The error in the shape that Neon's driver reads. The response's extensions have the [`Code`].
    pub fn into_response(self) -> Response<Body> {
        let mut document = json!(self.fields);
        document["code"] = self.sqlstate().filter(|_| !self.may_have_committed).unwrap_or(self.code.name()).into();
        document["reason"] = self.code.name().into();
        document["message"] = Value::String(self.message);
        if self.may_have_committed {
            document["outcome"] = "unknown".into();
        }

        let properties = self.code.properties();
        let mut response = json_response(Body::from(document.to_string()));
        *response.status_mut() = match StatusCode::from_u16(properties.http) {
            Ok(status) if status != StatusCode::CONFLICT => status,
            _ => StatusCode::BAD_REQUEST,
        };
        if properties.retryable {
            response.headers_mut().insert(header::RETRY_AFTER, 1.into());
        }
        response.extensions_mut().insert(self.code);
        response
    }
}

pub(crate) fn json_response(body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

/// By appendix A of PostgreSQL's manual.
fn classify(sqlstate: &str) -> Code {
    match (sqlstate, sqlstate.get(..2).unwrap_or_default()) {
        ("57014", _) => Code::DeadlineExceeded,
        ("08007" | "40003", _) => Code::OutcomeUnknown,
        (_, "23" | "40") => Code::Conflict,
        (_, "53" | "57" | "58") => Code::Unavailable,
        _ => Code::BadRequest,
    }
}
