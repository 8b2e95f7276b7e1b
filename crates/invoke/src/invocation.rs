//! One call of a function: its target, deadline and request.

use http::HeaderName;
use onrush_types::{FunctionName, InvocationId, NodeId, Revision, VersionNumber};

use crate::{Body, Deadline, EventCall, SharingOptions, headers::ATTEMPT};

/// Request header with the protocol that the client wants to upgrade to, such as `websocket`. It replaces HTTP's own
/// `Upgrade`, which is hop-by-hop. A reply with status 101 accepts the upgrade; the two bodies then carry the bytes
/// of the new protocol, the request's those of the client and the reply's those of the function. Clients cannot set
/// this header.
pub const UPGRADE: HeaderName = HeaderName::from_static("x-onrush-upgrade");

/// A version of a function. The gateway has resolved aliases and `latest` to it, once per call.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct CallTarget {
    /// The function.
    pub function: FunctionName,
    /// The version of the function.
    pub version: VersionNumber,
    /// The catalog revision used by the gateway. A worker with an older catalog waits briefly, then refuses the call
    /// as `behind`.
    pub revision: Revision,
    /// What a node may do that has not prepared the version yet. By default the call waits there.
    pub fallback: Fallback,
    /// The worker on whose share of the function's `concurrency` the call runs, if that is another one. Set by the
    /// router.
    pub lender: Option<NodeId>,
}

impl CallTarget {
    /// A version that calls wait for where it is not ready.
    pub const fn new(function: FunctionName, version: VersionNumber, revision: Revision) -> Self {
        let fallback = Fallback { earlier_version: false, other_node: false };
        Self { function, version, revision, fallback, lender: None }
    }
}

/// What may happen to a call on a node where its version is not ready.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Fallback {
    /// The call asked for the newest version: an earlier one that is ready may run it. Never set for a call that
    /// names a version.
    pub earlier_version: bool,
    /// Another node may be ready: the worker refuses the call with `behind` instead of letting it wait. Set by the
    /// router.
    pub other_node: bool,
}

/// A call of a function.
#[derive(Debug)]
pub struct Invocation {
    /// Identifies the call in replies, logs and traces.
    pub id: InvocationId,
    /// The function and version to call.
    pub target: CallTarget,
    /// When the call must end.
    pub deadline: Deadline,
    /// 1 for the first attempt. A worker refuses later ones only at its hard limit.
    pub attempt: u8,
    /// Set if the call may share a reply with identical ones.
    pub sharing: Option<Box<SharingOptions>>,
    /// Set if the request's body is an event.
    pub event: Option<Box<EventCall>>,
    /// The request as the function sees it. Its URI is absolute.
    pub request: http::Request<Body>,
}

impl Invocation {
    /// Whether this is an attempt of an asynchronous call, for which no client waits.
    pub fn is_background(&self) -> bool {
        self.request.headers().contains_key(ATTEMPT)
    }
}
