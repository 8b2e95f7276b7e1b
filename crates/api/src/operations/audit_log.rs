//! Reading the audit log.

use futures::{Stream, StreamExt as _};
use onrush_catalog::AuditQuery;
use onrush_types::CodedError;

use super::{DEFAULT_TAIL, acquire_permit};
use crate::{Api, ApiError, Operation};

impl Api {
    /// Lines of all nodes' audit logs, while the caller has the permission. The stream holds a permit for log readers.
    pub(crate) async fn audit(
        &self,
        query: AuditQuery,
    ) -> Result<impl Stream<Item = Result<Result<String, CodedError>, ApiError>> + Send + use<>, ApiError> {
        self.allow(None, Operation::ReadAuditLog)?;
        let permit = acquire_permit(&self.log_readers, "log readers")?;
        let tail = if query.tail == 0 { DEFAULT_TAIL } else { query.tail.min(self.config.max_log_tail) };
        let lines = self.deps.control.audit(AuditQuery { tail, ..query }).await;
        let lines = lines.map(move |line| {
            let _held = &permit;
            line
        });
        Ok(self.stream_log(lines, None, Operation::ReadAuditLog))
    }
}
