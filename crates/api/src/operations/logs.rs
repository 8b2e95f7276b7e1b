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
        mut query: LogQuery,
    ) -> Result<impl Stream<Item = Result<Result<LogLine, CodedError>, ApiError>> + Send + use<>, ApiError> {
        let function = &query.function;
        self.allow(Some(&function.namespace), Operation::ReadLogs)?;
        let catalog = self.catalog(false).await?;
        // The log of a removed function stays until it expires.
        if !catalog.functions.contains_key(function) && !catalog.retired.contains_key(function) {
            return Err(no_function(function));
        }
        let permit = acquire_permit(&self.log_readers, "log readers")?;
        let namespace = function.namespace.clone();
        query.tail = query.tail.min(self.config.max_log_tail);
        let lines = self.parts.control.logs(query).await?;
        let lines = lines.inspect(move |_| {
            let _held = &permit;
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
        let query = LogQuery { invocation: Some(invocation), ..LogQuery::newest(function, tail) };
        Ok(self.parts.control.logs(query).await?)
    }
}
