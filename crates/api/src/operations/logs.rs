//! Reading the logs of functions, and the samples of their calls.

use futures::{Stream, StreamExt as _, stream};
use onrush_catalog::{LogLineStream, LogQuery};
use onrush_stats::FunctionSamples;
use onrush_types::{CodedError, FunctionName, InvocationId, LogLine, LogStream, VersionNumber};

use super::{acquire_permit, is_built_in, no_function};
use crate::{Api, ApiError, Operation, views::CallSamplesView};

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
        check_period(&query)?;
        let catalog = self.catalog(false).await?;
        // The log of a removed function stays until it expires.
        if !is_built_in(function)
            && !catalog.functions.contains_key(function)
            && !catalog.retired.contains_key(function)
        {
            return Err(no_function(function));
        }
        let permit = acquire_permit(&self.log_readers, "log readers")?;
        let namespace = function.namespace.clone();
        // Lines of a removed function are not those of its successor, such as the next preview of that name.
        let predecessor = catalog.retired.get(function).filter(|_| catalog.functions.contains_key(function));
        let former_versions = VersionNumber(1)..=predecessor.map(|retired| retired.version).unwrap_or_default();
        let notice = self.limit_followed_tail(&mut query);
        let lines = stream::iter(notice.map(Ok)).chain(self.deps.control.logs(query).await?);
        let lines = lines.filter(move |line| {
            let _held = &permit;
            std::future::ready(!line.as_ref().is_ok_and(|line| former_versions.contains(&line.version)))
        });
        Ok(self.stream_log(lines, Some(&namespace), Operation::ReadLogs))
    }

    /// The slowest and the failed calls of a function on all nodes.
    pub(crate) async fn call_samples(&self, function: &FunctionName) -> Result<CallSamplesView, ApiError> {
        self.allow(Some(&function.namespace), Operation::ReadLogs)?;
        let catalog = self.catalog(false).await?;
        if !catalog.functions.contains_key(function) {
            return Err(no_function(function));
        }
        let _permit = acquire_permit(&self.stats_readers, "readers of numbers")?;
        let reports = self.deps.reports.collect_samples(function).await;
        let missing = catalog.nodes.iter().filter(|(id, node)| node.roles.worker && !reports.contains_key(id));
        let missing_nodes = missing.map(|(_, node)| node.name.to_string()).collect();

        let removed_version = catalog.retired.get(function).map(|retired| retired.version).unwrap_or_default();
        let mut all = FunctionSamples::default();
        let calls = reports.into_values().flat_map(|samples| samples.slowest.into_iter().chain(samples.failed));
        calls.filter(|call| call.version > removed_version).for_each(|call| all.add(call));
        let [slowest, failed] = [all.slowest, all.failed].map(|calls| calls.into_iter().map(Into::into).collect());
        Ok(CallSamplesView { slowest, failed, missing_nodes })
    }

    /// New lines would be lost while a long history is sent. Returns the line that tells the reader of the limit.
    fn limit_followed_tail(&self, query: &mut LogQuery) -> Option<LogLine> {
        let limit = self.config.max_log_tail;
        if !query.follow || query.tail <= limit {
            return None;
        }
        query.tail = limit;
        Some(LogLine {
            at_ms: query.since_ms,
            node: self.deps.node.to_string(),
            function: query.function.clone(),
            version: VersionNumber::default(),
            invocation: None,
            stream: LogStream::Platform,
            text: format!(
                "a followed log starts with at most {limit} lines of each node; without following, it has all"
            ),
        })
    }

    /// Existing log lines of one call from all nodes, at most `tail` per node. Without a permission check.
    pub async fn call_logs(
        &self,
        function: FunctionName,
        invocation: InvocationId,
        tail: u32,
    ) -> Result<LogLineStream, ApiError> {
        let query = LogQuery { invocation: Some(invocation), ..LogQuery::newest(function, tail) };
        Ok(self.deps.control.logs(query).await?)
    }
}

fn check_period(query: &LogQuery) -> Result<(), ApiError> {
    match query.until_ms {
        Some(_) if query.follow => {
            Err(ApiError::bad_request("a followed log has no end: leave out `until` or `follow`"))
        }
        Some(until_ms) if until_ms <= query.since_ms => {
            Err(ApiError::bad_request("`until` must be later than `since`"))
        }
        _ => Ok(()),
    }
}
