//! Reading the logs of functions.

use futures::{Stream, StreamExt as _};
use onrush_catalog::{LogLineStream, LogQuery};
use onrush_types::{CodedError, FunctionName, InvocationId, LogLine};

use super::{acquire_permit, no_function};
use crate::{Api, ApiError, Operation};

/// Number of existing lines per node, unless the request says otherwise.
pub const DEFAULT_TAIL: u32 = 100;

impl Api {
    /// Lines of a function's log from all nodes, while the caller has the permission. The stream holds a permit for
    /// log readers.
    pub async fn logs(
        &self,
        function: FunctionName,
        tail: u32,
        follow: bool,
    ) -> Result<impl Stream<Item = Result<Result<LogLine, CodedError>, ApiError>> + Send + use<>, ApiError> {
        self.allow(Some(&function.namespace), Operation::ReadLogs)?;
        if !self.catalog(false).await?.functions.contains_key(&function) {
            return Err(no_function(&function));
        }
        let permit = acquire_permit(&self.log_readers, "log readers")?;
        let namespace = function.namespace.clone();
        let query = LogQuery { function, tail: tail.min(self.config.max_log_tail), follow, invocation: None };
        let lines = self.parts.control.logs(query).await?;
        let lines = lines.map(move |line| {
            let _held = &permit;
            line
        });
        Ok(self.stream_while_allowed(lines, Some(&namespace), Operation::ReadLogs))
    }

    /// Existing log lines of one call from all nodes, at most `tail` per node. Without a permission check.
    pub async fn call_logs(
        &self,
        function: FunctionName,
        invocation: InvocationId,
        tail: u32,
    ) -> Result<LogLineStream, ApiError> {
        let query = LogQuery { function, tail, follow: false, invocation: Some(invocation) };
        Ok(self.parts.control.logs(query).await?)
    }
}
