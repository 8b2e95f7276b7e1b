//! The `Join` service: what a node answers about itself before it belongs to a cluster, and the requests for
//! admission afterwards.

use std::sync::{Arc, OnceLock};

use onrush_catalog::CatalogStore;
use onrush_proto::internal::{
    AdmitReply, AdmitRequest, HelloReply, HelloRequest, TimeReport,
    join_server::{Join, JoinServer},
};
use onrush_seams::{Entropy, WallClock};
use onrush_trust::{PrivateNetwork, TokenCatchUp};
use onrush_types::{ClusterId, ClusterView, NodeId};
use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};
use tokio::sync::watch;
use tonic::{Request, Response, Status};

use crate::{
    DataDir, DataDirError, Handshakes, NodeIdentity,
    admission::{NodeAdmission, not_ready},
    conversion::mark_as_converting_build,
    join_messages::write_cluster,
};

/// The maximum size of a request for admission.
pub(crate) const MAX_REQUEST_BYTES: usize = 16 << 10;

/// What this process answers about itself. Shared by the services and by the components that learn more about the
/// node.
pub struct JoinContext {
    nonce: [u8; 16],
    seeds_hash: [u8; 32],
    identity: Mutex<KnownIdentity>,
    wait_reason: watch::Sender<String>,
    admission: OnceLock<NodeAdmission>,
    handshakes: OnceLock<Arc<Handshakes>>,
    time_reporter: OnceLock<Box<dyn Fn() -> TimeReport + Send + Sync>>,
    /// The node that members of a cluster expect at this address, while this process belongs to none.
    expected_node: watch::Sender<Option<NodeId>>,
}

/// The node's identity, as far as it is known.
#[derive(Clone, Default)]
struct KnownIdentity {
    cluster: Option<ClusterId>,
    node: NodeId,
    name: String,
    replaces: Option<ClusterId>,
}

impl JoinContext {
    /// Begins with the identity in the data directory. Must be created before the services are served: if a member
    /// appeared to be new for a moment, others could form a second cluster.
    ///
    /// # Errors
    /// An unreadable file.
    pub fn new(dir: &DataDir, seeds: &[String], entropy: &dyn Entropy) -> Result<Arc<Self>, DataDirError> {
        let mut nonce = [0; 16];
        nonce[..8].copy_from_slice(&entropy.next_u64().to_be_bytes());
        nonce[8..].copy_from_slice(&entropy.next_u64().to_be_bytes());
        let context = Self {
            nonce,
            seeds_hash: Sha256::digest(seeds.join("\n").as_bytes()).into(),
            identity: Mutex::default(),
            wait_reason: watch::Sender::default(),
            admission: OnceLock::new(),
            handshakes: OnceLock::new(),
            time_reporter: OnceLock::new(),
            expected_node: watch::Sender::default(),
        };
        match (dir.identity()?, dir.pending_join()?) {
            (Some(identity), _) => context.set_identity(&identity),
            (None, Some(join)) => context.set_cluster(join.cluster),
            (None, None) => {}
        }
        Ok(Arc::new(context))
    }

    /// From now on this node admits others through the catalog. With `trust` they need a join token.
    pub fn enable_admission(
        &self,
        store: Arc<dyn CatalogStore>,
        view: watch::Receiver<Arc<ClusterView>>,
        clock: Arc<dyn WallClock>,
        trust: Option<Arc<PrivateNetwork>>,
    ) {
        // A second call has no effect.
        let admission = NodeAdmission { store, view, clock, trust, token_catch_up: TokenCatchUp::default() };
        let _is_first = self.admission.set(admission).is_ok();
    }

    /// From now on `Hello` reports this node's clocks, by which the members steer theirs.
    pub fn report_time(&self, reporter: impl Fn() -> TimeReport + Send + Sync + 'static) {
        // A process has one clock.
        let _is_first = self.time_reporter.set(Box::new(reporter)).is_ok();
    }

    /// From now on this node answers handshakes.
    pub(crate) fn set_handshakes(&self, handshakes: &Arc<Handshakes>) {
        // The process is the same node for its whole life.
        let _is_first = self.handshakes.set(Arc::clone(handshakes)).is_ok();
    }

    pub(crate) fn handshakes(&self) -> Option<&Arc<Handshakes>> {
        self.handshakes.get()
    }

    /// A member of a cluster has sent a request for this node here.
    pub(crate) fn set_expected_node(&self, node: NodeId) {
        self.expected_node.send_replace(Some(node));
    }

    pub(crate) fn expected_node(&self) -> watch::Receiver<Option<NodeId>> {
        self.expected_node.subscribe()
    }

    /// Random for each process.
    pub(crate) fn nonce(&self) -> [u8; 16] {
        self.nonce
    }

    pub(crate) fn set_identity(&self, identity: &NodeIdentity) {
        let name = identity.name.to_string();
        *self.identity.lock() =
            KnownIdentity { cluster: Some(identity.cluster), node: identity.node, name, replaces: identity.replaces };
    }

    /// This node has asked to join this cluster, so it must not be counted as a new node for the formation of another
    /// one.
    pub(crate) fn set_cluster(&self, cluster: ClusterId) {
        self.identity.lock().cluster = Some(cluster);
    }

    /// What this node waits for while it looks for its cluster, as text; empty before the first requests.
    pub fn wait_reason(&self) -> watch::Receiver<String> {
        self.wait_reason.subscribe()
    }

    pub(crate) fn set_wait_reason(&self, missing: &[String]) {
        self.wait_reason.send_replace(missing.join("; "));
    }

    pub(crate) fn hello_request(&self) -> HelloRequest {
        HelloRequest { nonce: self.nonce.to_vec().into(), seeds_hash: self.seeds_hash.to_vec().into(), node: 0 }
    }

    /// False for the id 0, which no node has, and while this node has no catalog.
    fn was_removed(&self, node: NodeId) -> bool {
        node.0 != 0 && self.admission.get().is_some_and(|admission| admission.store.watch().borrow().was_removed(node))
    }

    pub(crate) fn is_own_nonce(&self, nonce: &[u8]) -> bool {
        nonce == self.nonce
    }

    pub(crate) fn has_same_seeds(&self, seeds_hash: &[u8]) -> bool {
        seeds_hash == self.seeds_hash
    }
}

/// The `Join` service. Must be served before anything else, and without authentication.
pub fn join_service(context: Arc<JoinContext>) -> JoinServer<JoinService> {
    JoinServer::new(JoinService { context }).max_decoding_message_size(MAX_REQUEST_BYTES)
}

/// Answers `Hello` and `Admit`.
pub struct JoinService {
    context: Arc<JoinContext>,
}

#[tonic::async_trait]
impl Join for JoinService {
    async fn hello(&self, request: Request<HelloRequest>) -> Result<Response<HelloReply>, Status> {
        let identity = self.context.identity.lock().clone();
        let mut response = Response::new(HelloReply {
            nonce: self.context.nonce.to_vec().into(),
            seeds_hash: self.context.seeds_hash.to_vec().into(),
            cluster: identity.cluster.map(write_cluster).unwrap_or_default(),
            node: identity.node.0,
            name: identity.name,
            time: self.context.time_reporter.get().map(|report| report()),
            replaced_cluster: identity.replaces.map(write_cluster).unwrap_or_default(),
            sender_removed: self.context.was_removed(NodeId(request.get_ref().node)),
        });
        mark_as_converting_build(&mut response);
        Ok(response)
    }

    async fn admit(&self, request: Request<AdmitRequest>) -> Result<Response<AdmitReply>, Status> {
        let admission = self.context.admission.get().ok_or_else(not_ready)?;
        admission.admit(request.into_inner()).await.map(Response::new)
    }
}

#[cfg(test)]
mod tests;
