//! A record of the audit log: one line with a JSON document.

use std::{
    net::IpAddr,
    time::{Duration, UNIX_EPOCH},
};

use axum::response::Response;
use onrush_types::Code;
use serde::{Deserialize, Serialize};
use tonic::Status;
use utoipa::ToSchema;

use super::{AuditContext, AuditDetails};

/// The outcome of a change that has not ended.
pub(crate) const BEGUN: &str = "begun";
/// The outcome of a change that took effect.
pub(crate) const DONE: &str = "done";

/// A line of the audit log.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = AuditLine)]
pub(crate) struct AuditRecord<'a> {
    /// The time by the node's clock.
    #[schema(format = DateTime, required = false)]
    at: String,
    /// The node that wrote the line.
    #[schema(required = false)]
    node: &'a str,
    /// The same for the two lines of a change.
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<&'a str>,
    /// The client, such as `token:NAME`; null if it did not authenticate.
    #[serde(rename = "who")]
    principal: Option<&'a str>,
    /// The name of a token that was used with a wrong secret.
    #[serde(rename = "claims", skip_serializing_if = "Option::is_none")]
    claimed_identity: Option<&'a str>,
    /// The address of the connection.
    #[schema(value_type = Option<String>)]
    from: Option<IpAddr>,
    /// The kind of change, such as `deploy`.
    #[serde(skip_serializing_if = "Option::is_none")]
    change: Option<&'static str>,
    /// The object of the change.
    #[serde(skip_serializing_if = "Option::is_none")]
    on: Option<&'a str>,
    /// Method and path of the request.
    #[serde(rename = "asked")]
    #[schema(required = false)]
    request_line: &'a str,
    /// The id of the request.
    #[serde(skip_serializing_if = "Option::is_none")]
    request: Option<String>,
    /// `begun`, `done`, or an error code.
    #[schema(required = false)]
    outcome: &'a str,
    /// The revision of the catalog that contains the change.
    #[serde(skip_serializing_if = "Option::is_none")]
    revision: Option<u64>,
}

impl<'a> AuditRecord<'a> {
    pub(crate) fn new(
        at_ms: u64,
        node: &'a str,
        context: &'a AuditContext,
        details: &'a AuditDetails,
        id: Option<&'a str>,
        outcome: &'a str,
    ) -> Self {
        let change = details.change.as_ref();
        Self {
            at: format_timestamp(at_ms),
            node,
            id,
            principal: details.principal.as_deref(),
            claimed_identity: details.claimed_identity.as_deref().filter(|_| details.principal.is_none()),
            from: context.from,
            change: change.map(|change| change.what),
            on: change.map(|change| change.on.as_str()),
            request_line: &context.request_line,
            request: change.and_then(|change| change.request).map(|request| request.to_string()),
            outcome,
            revision: details.revision.map(|revision| revision.0),
        }
    }

    /// Whether the request was refused before a change began.
    pub(crate) fn is_refusal(&self) -> bool {
        self.id.is_none() && self.outcome != DONE
    }
}

/// The members of a record that readers of the log need.
#[derive(Debug, Deserialize)]
pub(crate) struct RecordHeader {
    pub(crate) at: String,
    #[serde(default)]
    pub(crate) id: Option<String>,
    pub(crate) outcome: String,
}

impl RecordHeader {
    /// As [`AuditRecord::is_refusal`].
    pub(crate) fn is_refusal(&self) -> bool {
        self.id.is_none() && self.outcome != DONE
    }
}

/// The last millisecond of the year 9999, which is the latest that the format supports.
const MAX_TIMESTAMP_MS: u64 = 253_402_300_799_999;

/// Formats a time so that the texts sort by time.
pub(crate) fn format_timestamp(ms: u64) -> String {
    humantime::format_rfc3339_millis(UNIX_EPOCH + Duration::from_millis(ms.min(MAX_TIMESTAMP_MS))).to_string()
}

/// The outcome of a request that began no change.
pub(crate) fn outcome(response: &Response) -> &'static str {
    if let Some(status) = Status::from_header_map(response.headers()) {
        return if status.code() == tonic::Code::Ok { DONE } else { onrush_proto::status_code(&status).name() };
    }
    if let Some(code) = response.extensions().get::<Code>() {
        return code.name();
    }
    let status = response.status().as_u16();
    let nearest = Code::ALL.into_iter().find(|code| code.properties().http == status);
    match nearest {
        _ if status < 400 => DONE,
        Some(code) => code.name(),
        None if status < 500 => Code::BadRequest.name(),
        None => Code::Internal.name(),
    }
}
