//! Replies for requests that are not calls yet, and lack the headers that the platform adds.
//!
//! Only the common cases are decided here. All others take the path of a call.

use http::request::Parts;
use onrush_invoke::{Deadline, Invocation, Reply, SharingOptions};
use tokio::sync::watch;

use super::{CachingInvoke, may_share, wait_for_outcome};
use crate::{cache_status::ForwardReason, conditional::is_shareable, flight::FlightState};

/// An extension of a request that has waited for an execution and got no reply. Its call goes on with that execution,
/// so that a failure or a reply for the leader only has the same effect as for any other call.
#[derive(Clone)]
struct JoinedFlight(watch::Receiver<FlightState>);

/// The execution that a call's request has waited for. A retry starts anew.
pub(super) fn take_joined_flight(call: &mut Invocation) -> Option<watch::Receiver<FlightState>> {
    let JoinedFlight(watcher) = call.request.extensions_mut().remove()?;
    (call.attempt == 1).then_some(watcher)
}

impl CachingInvoke {
    pub(super) fn find_early(&self, sharing: &SharingOptions, request: &Parts) -> Option<Reply> {
        let Parts { method, headers, .. } = request;
        if sharing.scope != self.scope || sharing.cache.is_none() || !may_share(sharing, headers) {
            return None;
        }
        let reply = self.context.replies.find_early(sharing.key, headers)?;
        self.serve_if_fresh(&reply, sharing, method, headers)
    }

    /// Joins an execution. Not with a cache, where a stale reply may have to be served instead, and where only the
    /// first calls of a burst wait.
    pub(super) fn join_early(&self, sharing: &SharingOptions, request: &Parts) -> Option<watch::Receiver<FlightState>> {
        if sharing.scope != self.scope || sharing.cache.is_some() || !is_shareable(&request.headers) {
            return None;
        }
        self.context.flights.join(sharing.key, sharing.coalesce.as_ref()?)
    }

    pub(super) async fn wait_early(
        &self,
        mut watcher: watch::Receiver<FlightState>,
        request: &mut Parts,
        deadline: Deadline,
    ) -> Option<Reply> {
        let arrived_at = self.context.deps.purges.position();
        if let Ok(FlightState::Replied(reply)) = deadline.bound(wait_for_outcome(&mut watcher)).await
            && !reply.varies_by_added_header()
            && reply.is_for(&request.headers, arrived_at)
        {
            return Some(self.collapsed(&reply, &request.method, &request.headers, ForwardReason::Miss));
        }
        request.extensions.insert(JoinedFlight(watcher));
        None
    }
}
