//! Changes that are made on the node itself, without a request to the API.

use onrush_types::{RequestId, Revision};

use super::{
    AuditContext, AuditDetails, AuditLog, AuditedChange,
    record::{AuditRecord, BEGUN, DONE},
};

/// A change that a user of the machine asks for.
#[derive(Debug, Clone)]
pub struct LocalChange {
    /// The node that carries it out.
    pub node: String,
    /// The id of the user.
    pub uid: u32,
    /// The command that the user ran.
    pub command: &'static str,
    /// What is changed, as in `token reset`.
    pub change: &'static str,
    /// The name of what is changed.
    pub on: String,
    /// Common to both lines of the change.
    pub request: RequestId,
}

impl AuditLog {
    /// Records that this change begins. Returns when the record is on the disk; after an error the change must not
    /// begin.
    ///
    /// # Errors
    /// Why it could not be written.
    pub async fn begin_local(&self, change: &LocalChange, at_ms: u64) -> Result<(), String> {
        self.write_local(change, BEGUN, None, at_ms).await?;
        self.flush().await.map_err(|error| error.to_string())
    }

    /// Records that this change took effect, with its revision if that is known.
    ///
    /// # Errors
    /// Why it could not be written.
    pub async fn end_local(&self, change: &LocalChange, revision: Option<Revision>, at_ms: u64) -> Result<(), String> {
        self.write_local(change, DONE, revision, at_ms).await
    }

    async fn write_local(
        &self,
        local: &LocalChange,
        outcome: &str,
        revision: Option<Revision>,
        at_ms: u64,
    ) -> Result<(), String> {
        let details = AuditDetails {
            principal: Some(format!("uid:{}", local.uid)),
            change: Some(AuditedChange::new(local.change, &local.on, Some(local.request))),
            revision,
            ..AuditDetails::default()
        };
        let context = AuditContext { request_line: local.command.to_owned(), ..AuditContext::default() };
        let id = local.request.to_string();
        let record = AuditRecord::new(at_ms, &local.node, &context, &details, Some(&id), outcome);
        self.write(&record).await.map_err(|error| error.to_string())
    }
}
