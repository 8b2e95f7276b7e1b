//! What the cache of routes needs of its node.

use std::{sync::Arc, time::Duration};

use bytesize::ByteSize;
use futures::future::BoxFuture;
use http::Response;
use onrush_invoke::{Body, CallTarget, Compression};
use tracing::warn;

use super::CacheContext;
use crate::{execution::SharedCall, purge::Purges};

/// The least time between two warnings in the node's log.
pub(super) const WARNING_INTERVAL: Duration = Duration::from_secs(10);

type FunctionLog = dyn Fn(&CallTarget, &str) + Send + Sync;

/// The parts of a node that its caches of routes use.
#[derive(Clone)]
pub struct CacheDependencies {
    /// The node's purges.
    pub purges: Arc<Purges>,
    /// Does what the filter `compress` does to a response.
    pub compress: fn(Compression, Response<Body>) -> BoxFuture<'static, Response<Body>>,
    /// Adds a line to the log of a function.
    pub log: Arc<FunctionLog>,
}

impl CacheContext {
    /// Names a reply above the route's `largest`. The query is left out, because it may have secrets.
    pub(crate) fn report_too_large(&self, call: &SharedCall) {
        let path = call.sharing.client_path.as_ref().map_or(call.uri.path(), |path| path.path());
        let largest = ByteSize(call.sharing.largest);
        let text = format!(
            "the response for {path} is too large to be cached or shared: the limit is {largest}. Raise `largest` in \
             the route's filter, or make the response smaller"
        );
        (self.deps.log)(&call.target, &text);

        if self.too_large_log.admit().is_some() {
            warn!(function = %call.target.function, path, %largest, "response too large to be cached or shared");
        }
    }
}
