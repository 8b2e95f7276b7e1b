//! What makes a stored reply or a running execution invalid before it expires: a write to its URI, or a purge.

use std::sync::Arc;

use http::{HeaderMap, HeaderName, uri::PathAndQuery};
use onrush_invoke::{Invocation, SharingOptions};

use crate::{
    purge::{CacheSubject, PurgeWatch, Purges},
    written_uris::{REMOVED_PREFIX, UriVersion, WrittenUris},
};

/// The host that the client of a trusted proxy asked for.
const FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");

#[derive(Clone)]
pub(crate) struct Validity {
    uri: UriVersion,
    purges: Arc<PurgeWatch>,
}

impl Validity {
    /// For an execution that starts now.
    pub(crate) fn observe(uris: &WrittenUris, purges: &Purges, call: &Invocation, sharing: &SharingOptions) -> Self {
        let watch = purges.mark(&call.target.function.namespace).watch(describe_call(call, sharing));
        Self { uri: uris.observe(&call.request), purges: Arc::new(watch) }
    }

    #[cfg(test)]
    pub(crate) fn lasting() -> Self {
        let name = "test".parse().unwrap();
        let purges = Arc::new(Purges::new().mark(&name).watch(CacheSubject::new(&name)));
        Self { uri: WrittenUris::default().observe(&http::Request::new(())), purges }
    }

    /// For the execution's reply, whose tags may have been purged while it ran.
    pub(crate) fn for_reply(&self, reply: &HeaderMap) -> Self {
        Self { uri: self.uri.clone(), purges: Arc::new(self.purges.with_tags(reply)) }
    }

    pub(crate) fn is_outdated(&self) -> bool {
        self.uri.is_outdated() || self.purges.is_purged()
    }

    /// Whether a call that arrived at this position of the purges must not get the reply.
    pub(crate) fn was_purged_at(&self, position: u64) -> bool {
        self.purges.was_purged_at(position)
    }

    /// Approximate memory in bytes.
    pub(crate) fn size(&self) -> usize {
        self.purges.size()
    }
}

/// The URLs that clients and the function know the call by.
fn describe_call(call: &Invocation, sharing: &SharingOptions) -> CacheSubject {
    let uri = call.request.uri();
    let header = |name: HeaderName| call.request.headers().get(name).and_then(|value| value.to_str().ok());
    let origins: Vec<_> = match uri.host().filter(|_| !sharing.is_for_any_host) {
        Some(host) => {
            let forwarded = header(FORWARDED_HOST).and_then(|hosts| hosts.split(',').next());
            [host].into_iter().chain(forwarded).map(|host| format!("http://{}", host.trim())).collect()
        }
        None => vec![String::new()],
    };

    let own_path = uri.path_and_query().map_or("/", PathAndQuery::as_str);
    let prefixed = header(REMOVED_PREFIX).map(|prefix| format!("{prefix}{own_path}"));
    let paths = [Some(own_path), prefixed.as_deref(), sharing.client_path.as_ref().map(PathAndQuery::as_str)];
    let mut subject = CacheSubject::new(&call.target.function.name);
    for path in paths.into_iter().flatten() {
        for origin in &origins {
            subject = subject.with_url(&format!("{origin}{path}"));
        }
    }
    subject
}
