//! Streams that end when the caller loses the permission to read them.

use std::{sync::Arc, time::Duration};

use futures::{Stream, StreamExt as _, stream};
use onrush_types::{Code, Label};
use tokio::time::timeout;

use super::{CALLER, Caller, Operation};
use crate::{Api, ApiError};

/// How often the expiry of a token is checked. A revocation changes the catalog and is noticed at once.
const EXPIRY_CHECK: Duration = Duration::from_secs(10);

struct StreamedOperation {
    namespace: Option<Label>,
    operation: Operation,
}

/// Passes items on until `lost` completes with the reason, which becomes the last item.
fn stream_until<S>(
    items: S,
    lost: impl Future<Output = ApiError> + Send,
) -> impl Stream<Item = Result<S::Item, ApiError>> + Send
where
    S: Stream<Item: Send> + Send,
{
    let start = Some((Box::pin(items), Box::pin(lost)));
    stream::unfold(start, |state| async move {
        let (mut items, mut lost) = state?;
        tokio::select! {
            biased;
            why = &mut lost => Some((Err(why), None)),
            item = items.next() => item.map(|item| (Ok(item), Some((items, lost)))),
        }
    })
}

impl Api {
    /// Passes items on while the caller has the permission. The last item is the reason why the stream ends early.
    pub(crate) fn stream_while_allowed<S>(
        &self,
        lines: S,
        namespace: Option<&Label>,
        operation: Operation,
    ) -> impl Stream<Item = Result<S::Item, ApiError>> + Send + use<S>
    where
        S: Stream<Item: Send> + Send,
    {
        stream_until(lines, self.permission_lost(StreamedOperation { namespace: namespace.cloned(), operation }))
    }

    /// The same for lines of a log. They also end when the node stops, which a reader that follows them would hold up.
    pub(crate) fn stream_log<S>(
        &self,
        lines: S,
        namespace: Option<&Label>,
        operation: Operation,
    ) -> impl Stream<Item = Result<S::Item, ApiError>> + Send + use<S>
    where
        S: Stream<Item: Send> + Send,
    {
        let lost = self.permission_lost(StreamedOperation { namespace: namespace.cloned(), operation });
        let stopping = self.stopping.clone();
        stream_until(lines, async move {
            let stopped = || ApiError::new(Code::Unavailable, "this node is stopping");
            stopping.run_until_cancelled(lost).await.unwrap_or_else(stopped)
        })
    }

    /// Passes items on while the caller's token is valid, whatever it allows.
    pub(crate) fn stream_while_known<S>(
        &self,
        items: S,
    ) -> impl Stream<Item = Result<S::Item, ApiError>> + Send + use<S>
    where
        S: Stream<Item: Send> + Send,
    {
        self.stream_while_allowed(items, None, Operation::ReadCluster)
    }

    /// Completes when the caller no longer has the permission, or no longer a valid token.
    fn permission_lost(&self, streamed: StreamedOperation) -> impl Future<Output = ApiError> + Send + use<> {
        let caller = CALLER.try_with(Clone::clone);
        let authenticator = Arc::clone(&self.deps.authenticator);
        let clock = Arc::clone(&self.deps.clock);
        let mut catalog = self.deps.store.watch();
        async move {
            let Ok(Caller::Client { credentials, .. }) = caller else {
                return std::future::pending::<ApiError>().await;
            };
            loop {
                let current = catalog.borrow_and_update().clone();
                match authenticator.authenticate(&current, &credentials, clock.latest_ms()) {
                    Ok(principal) => {
                        let caller = Caller::Client { principal, credentials: Arc::clone(&credentials) };
                        if !caller.may(streamed.namespace.as_ref(), streamed.operation) {
                            let why = format!("the token no longer allows {} here", streamed.operation.requirement());
                            return ApiError::new(Code::Forbidden, why);
                        }
                    }
                    Err(error) => return ApiError::from(error),
                }
                if let Ok(Err(_)) = timeout(EXPIRY_CHECK, catalog.changed()).await {
                    // The node is stopping and ends its streams itself.
                    return std::future::pending().await;
                }
            }
        }
    }
}
