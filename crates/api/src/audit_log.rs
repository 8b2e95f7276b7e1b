//! The audit log of a node, and the format of its records.

pub(crate) mod change; // names of changes
mod journal; // the audit log of one node
mod local; // changes without a request
mod log_writer; // lines in files of bounded size
pub(crate) mod record; // one line

use std::{net::IpAddr, sync::Mutex};

use onrush_types::{Code, Revision};

use self::change::AuditedChange;
pub(crate) use self::log_writer::WriteError;
pub use self::{
    journal::{AuditForwarder, AuditLog},
    local::LocalChange,
};

/// What is known about a request while it runs.
#[derive(Debug, Default)]
pub(crate) struct AuditContext {
    pub(crate) from: Option<IpAddr>,
    pub(crate) request_line: String,
    pub(crate) details: Mutex<AuditDetails>,
}

#[derive(Debug, Default, Clone)]
pub(crate) struct AuditDetails {
    pub(crate) principal: Option<String>,
    pub(crate) claimed_identity: Option<String>,
    pub(crate) change: Option<AuditedChange>,
    pub(crate) revision: Option<Revision>,
    /// Why the change was refused, if its operation has built the response itself.
    pub(crate) refusal: Option<Code>,
    /// The request has its record, or continuing work will write it.
    pub(crate) is_recorded: bool,
}
