//! The `Join` service: what a node answers about itself before it belongs to a cluster, and how it admits others
//! afterwards.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use onrush_catalog::{CatalogStore, Command, Grant, NodeRecord, Outcome, Proposal};
use onrush_proto::{
    FormatError, code_status,
    internal::{
        AdmitReply, AdmitRequest, HelloReply, HelloRequest, IssuedIdentity as IssuedIdentityMessage,
        Refusal as RefusalMessage, TimeReport,
        join_server::{Join, JoinServer},
    },
};
use onrush_seams::{Entropy, WallClock};
use onrush_trust::{PrivateNetwork, Secret, is_bound_to};
use onrush_types::{ClusterId, ClusterVersionRange, Code, CodedError, NodeId, RequestId};
use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};
use tokio::sync::watch;
use tonic::{Request, Response, Status};
use tracing::info;

use crate::{
    DataDir, DataDirError, Handshakes, NodeIdentity,
    join_messages::{read_request, write_cluster, write_issued_identity},
};

/// How long the cluster may take to agree on a new node.
const ADMISSION_TIMEOUT: Duration = Duration::from_secs(8);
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
}

/// Admits new nodes to the cluster.
struct NodeAdmission {
    store: Arc<dyn CatalogStore>,
    clock: Arc<dyn WallClock>,
    /// In private clusters.
    trust: Option<Arc<PrivateNetwork>>,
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
        clock: Arc<dyn WallClock>,
        trust: Option<Arc<PrivateNetwork>>,
    ) {
        // A second call has no effect.
        let _is_first = self.admission.set(NodeAdmission { store, clock, trust }).is_ok();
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
        *self.identity.lock() = KnownIdentity { cluster: Some(identity.cluster), node: identity.node, name };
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
        Ok(Response::new(HelloReply {
            nonce: self.context.nonce.to_vec().into(),
            seeds_hash: self.context.seeds_hash.to_vec().into(),
            cluster: identity.cluster.map(write_cluster).unwrap_or_default(),
            node: identity.node.0,
            name: identity.name,
            time: self.context.time_reporter.get().map(|report| report()),
            sender_removed: self.context.was_removed(NodeId(request.get_ref().node)),
        }))
    }

    async fn admit(&self, request: Request<AdmitRequest>) -> Result<Response<AdmitReply>, Status> {
        let admission = self.context.admission.get().ok_or_else(not_ready)?;
        admission.admit(request.into_inner()).await.map(Response::new)
    }
}

fn not_ready() -> Status {
    code_status(Code::Unavailable, "this node cannot admit others yet; ask again")
}

impl NodeAdmission {
    async fn admit(&self, request: AdmitRequest) -> Result<AdmitReply, Status> {
        let catalog = self.store.watch().borrow().clone();
        let cluster = catalog.cluster.as_ref().map(|cluster| cluster.id).ok_or_else(not_ready)?;
        let mut reply = AdmitReply { cluster: write_cluster(cluster), ..Default::default() };
        let versions = request.levels.parse().unwrap_or(ClusterVersionRange::WITHOUT_VERSIONS);
        if let Some(why) = versions.problem(catalog.level()) {
            reply.refused = Some(RefusalMessage { code: Code::Conflict.name().to_owned(), why });
            return Ok(reply);
        }
        let request_id = read_request("AdmitRequest", &request.request)?;
        let now_ms = self.clock.now_ms();
        let command = read_admission(&request, self.trust.is_some())?;
        if self.trust.is_some() {
            self.check_token(&request, self.clock.latest_ms())?;
            self.check_sender(request_id, &request.public_key).await?;
        }
        let proposal = Proposal { request: request_id, at_ms: now_ms, command };
        let committed = self.store.commit(proposal, ADMISSION_TIMEOUT).await;
        let committed = committed.map_err(|error| code_status(error.code(), error.to_string()))?;
        let admitted = match committed.outcome {
            Outcome::NodeAllocated(node) => self.find_member(node),
            Outcome::Refused(refusal) => Err(refusal),
            Outcome::Done
            | Outcome::FunctionPut { .. }
            | Outcome::Published { .. }
            | Outcome::AliasPut { .. }
            | Outcome::RoutePut { .. } => {
                return Err(code_status(Code::BadRequest, "the id of this request belongs to another one"));
            }
        };
        match admitted {
            Ok(member) => {
                reply.node = member.id.0;
                // A request that is repeated because its reply was lost gets a certificate for the same node again.
                reply.identity = self.issue_identity(&member, &request.public_key, now_ms)?;
                info!(node = %member.id, name = %member.name, token = request.token, "node admitted");
            }
            Err(CodedError { code, why }) => {
                reply.refused = Some(RefusalMessage { code: code.name().to_owned(), why });
            }
        }
        Ok(reply)
    }

    /// Checks the token's secret. The catalog decides whether the token still admits nodes.
    fn check_token(&self, request: &AdmitRequest, now_ms: u64) -> Result<(), Status> {
        let refused = |why: &str| code_status(Code::Unauthenticated, why);
        let secret = <[u8; 32]>::try_from(request.secret.as_ref()).map_err(|_| refused("the join token is missing"))?;
        let name = request.token.parse().map_err(|_| refused("the join token is missing"))?;
        let catalog = self.store.watch().borrow().clone();
        let token = catalog.join_token(&name, Secret::from(secret).hash(), now_ms);
        let token = token.map_err(|refusal| refused(&refusal.why))?;
        match token.grant {
            Grant::Join(_) | Grant::JoinEphemeral(_) => Ok(()),
            Grant::Access(_) => {
                Err(refused("the token is for clients; `onrush token create --join` makes one for nodes"))
            }
        }
    }

    /// A request may be repeated, and its reply is a certificate: so it must come from the node that sent the first
    /// one.
    async fn check_sender(&self, request: RequestId, public_key: &[u8]) -> Result<(), Status> {
        if is_bound_to(request.0.as_bytes(), public_key) {
            return Ok(());
        }
        // The request ids of older builds are random. They are accepted once.
        let catalog = self.store.fresh(ADMISSION_TIMEOUT).await;
        let catalog = catalog.map_err(|error| code_status(error.code(), error.to_string()))?;
        if catalog.requests.contains_key(&request) {
            let why = "this request was answered already. If its node never started, remove it with `onrush node \
                 remove`, and start again with an empty data directory";
            return Err(code_status(Code::Unauthenticated, why));
        }
        Ok(())
    }

    /// The record of an admitted node, unless it was removed since.
    fn find_member(&self, node: NodeId) -> Result<Arc<NodeRecord>, CodedError> {
        let member = self.store.watch().borrow().nodes.get(&node).cloned();
        member.ok_or_else(|| {
            let why = format!("node {node}, as which it was admitted before, was removed; start again to get a new id");
            CodedError { code: Code::Conflict, why }
        })
    }

    /// Issues a certificate in a private cluster. It is based on the member's record, not on what a repeated request
    /// says.
    fn issue_identity(
        &self,
        member: &NodeRecord,
        public_key: &[u8],
        now_ms: u64,
    ) -> Result<Option<IssuedIdentityMessage>, Status> {
        let Some(trust) = &self.trust else { return Ok(None) };
        let issued = trust.issue_identity(member.id, &member.peer, member.roles.control, public_key, now_ms);
        let issued = issued.map_err(|error| code_status(Code::Unavailable, error.to_string()))?;
        Ok(Some(write_issued_identity(issued)))
    }
}

fn read_admission(request: &AdmitRequest, is_private: bool) -> Result<Command, Status> {
    let invalid = |field| FormatError::Field { what: "AdmitRequest", field };
    Ok(Command::AllocateNode {
        name: request.name.parse().map_err(|_| invalid("name"))?,
        peer: request.peer.clone(),
        roles: request.roles.parse().map_err(|_| invalid("roles"))?,
        token: is_private.then(|| request.token.parse().map_err(|_| invalid("token"))).transpose()?,
    })
}

#[cfg(test)]
mod tests;
