//! Builds the batch that ends a call, including its follow-up calls and the writes of observers.

use std::sync::Arc;

use onrush_kv::Write;
use onrush_types::{AsyncPolicy, FunctionName, InvocationId};

use crate::{
    CallQueue, RowEviction,
    changes::{accept_writes, end_writes},
    follow_up::{FollowUpContext, follow_up_calls},
    record::{CallPolicy, EndedCall, StoredRequest},
};

/// A feature that reacts to the end of a call, such as a workflow that starts its next step. Its writes commit
/// atomically with the end of the call, so they take effect exactly once.
pub trait EndObserver: Send + Sync + 'static {
    /// The writes to add when this call ends; empty for calls that the feature does not own. If a condition fails, the
    /// whole batch fails and is retried later.
    fn writes_on_end(&self, id: InvocationId, ended: &EndedCall) -> Vec<Write>;

    /// How the feature's rows count against their namespaces, if it has any.
    fn row_eviction(&self) -> Option<&dyn RowEviction> {
        None
    }
}

impl CallQueue {
    /// Ends a call that was last written at `revision`, and accepts its follow-up calls.
    pub(crate) fn writes_on_end(
        &self,
        id: InvocationId,
        ended: &EndedCall,
        revision: u64,
        request: Option<&StoredRequest>,
    ) -> Vec<Write> {
        let retention = self.config.retention();
        let catalog = Arc::clone(&self.deps.catalog.borrow());
        let context = FollowUpContext { request, catalog: &catalog, config: &self.config };

        let mut writes = end_writes(id, ended, revision, &retention);
        for next in follow_up_calls(id, ended, &context) {
            writes.extend(accept_writes(&next, &retention));
        }

        for observer in &self.deps.end_observers {
            writes.extend(observer.writes_on_end(id, ended));
        }
        writes
    }

    /// The policy for calls that come from a trigger, and so have no client overrides.
    pub(crate) fn policy_of_function(&self, function: &FunctionName) -> CallPolicy {
        let catalog = self.deps.catalog.borrow();
        let own = catalog.functions.get(function).map(|function| &function.latest.spec.async_policy);
        self.config.call_policy(own.unwrap_or(&AsyncPolicy::default()), &AsyncPolicy::default())
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use onrush_catalog::{CatalogStore as _, fake::FakeStore};
    use onrush_kv::fake::FakeKeyValueStore;

    use super::*;
    use crate::{
        Config,
        attempt::limit_headers,
        batch_writer::{MAX_BATCH, value_bytes},
        bodies::MAX_INLINE_BYTES,
        fake::{call_record, queue},
        record::{CallEnd, StoredBody, StoredResponse},
    };

    /// Otherwise it could never be written.
    #[test]
    fn the_largest_end_fits_into_a_batch() {
        let queue = queue(Config::default(), &Arc::new(FakeKeyValueStore::default()), FakeStore::new().watch());
        let url = || Some("https://a.example/done".to_owned());
        let mut call = call_record("mail");
        call.policy = CallPolicy { is_event: true, callback: url(), on_success: url(), ..CallPolicy::default() };
        // In JSON, each of these bytes takes six.
        let body = StoredBody::Inline(vec![1; MAX_INLINE_BYTES].into());
        let headers = (0..1_000).map(|number| (format!("x-{number}"), Bytes::from(vec![b'x'; 1_000])));
        let headers = limit_headers(headers.collect());
        let answer = StoredResponse {
            status: 200,
            headers,
            body: body.clone(),
            is_event_error: false,
            node: "node-1".to_owned(),
        };
        let ended = EndedCall { call, end: CallEnd::Finished, ended_ms: 1, answer: Some(answer), why: String::new() };
        let request = StoredRequest {
            method: "POST".to_owned(),
            uri: "http://mail/".to_owned(),
            headers: Vec::new(),
            event_arn: None,
            body,
        };
        let writes = queue.writes_on_end(InvocationId::new(), &ended, 1, Some(&request));
        assert!(value_bytes(&writes) < MAX_BATCH.bytes, "{} bytes", value_bytes(&writes));
    }
}
