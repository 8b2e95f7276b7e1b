//! Replies to clients.

use serde_json::{Value, json};
use wasip2::http::types::{Fields, OutgoingResponse, ResponseOutparam};

use super::body;
use crate::error::Error;

/// A complete reply.
pub struct Reply {
    status: u16,
    headers: Vec<(String, Vec<u8>)>,
    body: String,
}

impl Reply {
    pub fn new(status: u16, media_type: &str, body: String) -> Self {
        let length = body.len().to_string();
        Self { status, headers: Vec::new(), body }
            .with_header("content-type", media_type)
            .with_header("content-length", &length)
            .with_header("x-content-type-options", "nosniff")
    }

    pub fn json(document: &Value) -> Self {
        Self::new(200, "application/json", document.to_string())
    }

    /// Also logs the errors that are not the client's.
    pub fn from_error(error: &Error) -> Self {
        let (status, code) = error.status_and_code();
        if status >= 500 || matches!(error, Error::QuotaExceeded(_)) {
            eprintln!("{error}");
        }
        Self { status, ..Self::json(&json!({ "code": code, "message": error.to_string() })) }
    }

    pub fn with_header(mut self, name: &str, value: &str) -> Self {
        self.headers.push((name.to_owned(), value.into()));
        self
    }

    pub fn send(self, out: ResponseOutparam) {
        let response = OutgoingResponse::new(Fields::from_list(&self.headers).expect("no header is from a client"));
        response.set_status_code(self.status).expect("the status is valid");
        let outgoing = response.body().expect("the body is taken once");
        ResponseOutparam::set(out, Ok(response));
        body::write(outgoing, self.body.as_bytes());
    }
}
