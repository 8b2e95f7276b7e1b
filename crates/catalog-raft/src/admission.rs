//! Admits new nodes to the cluster: checks their token and name, registers them, and issues their certificate.

use std::{sync::Arc, time::Duration};

use onrush_catalog::{Catalog, CatalogStore, Command, CommitError, Grant, NodeRecord, Outcome, Proposal};
use onrush_proto::{
    FormatError, code_status,
    internal::{AdmitReply, AdmitRequest, IssuedIdentity as IssuedIdentityMessage, Refusal as RefusalMessage},
};
use onrush_seams::WallClock;
use onrush_trust::{PrivateNetwork, Secret, TokenCatchUp, is_bound_to};
use onrush_types::{ClusterVersionRange, ClusterView, Code, CodedError, NodeId, RequestId};
use tokio::sync::watch;
use tonic::Status;
use tracing::info;

use crate::join_messages::{read_request, write_cluster, write_issued_identity};

/// How long the cluster may take to agree on a new node.
const ADMISSION_TIMEOUT: Duration = Duration::from_secs(8);

pub(crate) struct NodeAdmission {
    pub(crate) store: Arc<dyn CatalogStore>,
    pub(crate) view: watch::Receiver<Arc<ClusterView>>,
    pub(crate) clock: Arc<dyn WallClock>,
    /// In private clusters.
    pub(crate) trust: Option<Arc<PrivateNetwork>>,
    pub(crate) token_catch_up: TokenCatchUp,
}

pub(crate) fn not_ready() -> Status {
    code_status(Code::Unavailable, "this node cannot admit others yet; ask again")
}

impl NodeAdmission {
    pub(crate) async fn admit(&self, request: AdmitRequest) -> Result<AdmitReply, Status> {
        let catalog = self.store.watch().borrow().clone();
        let cluster = catalog.cluster.as_ref().map(|cluster| cluster.id).ok_or_else(not_ready)?;
        let mut reply = AdmitReply { cluster: write_cluster(cluster), ..Default::default() };
        catalog.check_converted(&self.view.borrow()).map_err(|why| code_status(Code::Unavailable, why))?;
        let versions: ClusterVersionRange = request.levels.parse().map_err(|_| invalid("levels"))?;
        if let Some(why) = versions.problem(catalog.level()) {
            reply.refused = Some(RefusalMessage { code: Code::Conflict.name().to_owned(), why });
            return Ok(reply);
        }
        let request_id = read_request("AdmitRequest", &request.request)?;
        let now_ms = self.clock.now_ms();
        let command = read_admission(&request, self.trust.is_some())?;
        if self.trust.is_some() {
            self.check_token(&request).await?;
            check_sender(request_id, &request.public_key)?;
        }
        let is_ephemeral = matches!(&command, Command::AllocateNode { roles, .. } if roles.ephemeral);
        let proposal = Proposal { request: request_id, at_ms: now_ms, command };
        let outcome = match self.prepare(&proposal, NodeId(request.previous_node)).await {
            Ok(Some(refusal)) => Ok(Outcome::Refused(refusal)),
            Ok(None) => self.store.commit(proposal, ADMISSION_TIMEOUT).await.map(|committed| committed.outcome),
            Err(error) => Err(error),
        };
        let admitted = match outcome.map_err(|error| commit_status(&error))? {
            Outcome::NodeAllocated(node) => self.find_member(node, is_ephemeral),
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

    /// Frees the node's name if an ephemeral node that is gone has it. Returns a refusal if the node may not join now.
    async fn prepare(&self, proposal: &Proposal, previous: NodeId) -> Result<Option<CodedError>, CommitError> {
        let Command::AllocateNode { name, peer, .. } = &proposal.command else { return Ok(None) };
        let catalog = self.store.fresh(ADMISSION_TIMEOUT).await?;
        if catalog.dismissed.contains(&previous) {
            let why = format!(
                "an operator has removed it, as node {previous}. To let it join again, empty its data directory"
            );
            return Ok(Some(CodedError { code: Code::Conflict, why }));
        }

        let view = self.view.borrow().clone();
        let is_repeated = catalog.requests.contains_key(&proposal.request);
        let namesake = catalog.node_named(name).filter(|known| known.roles.ephemeral && !is_repeated);
        let Some(namesake) = namesake else { return Ok(None) };
        if view.is_alive(namesake.id) && namesake.peer != *peer {
            let why = format!(
                "the ephemeral node {name} at {} still runs; if that is another machine, give this one a --name of its \
                 own",
                namesake.peer
            );
            return Ok(Some(CodedError { code: Code::Unavailable, why }));
        }

        // A token that admits no more nodes must not remove one either.
        let command = Command::ExpireNode { node: namesake.id };
        let expiry = Proposal { request: RequestId::new(), at_ms: proposal.at_ms, command };
        let mut without_namesake = Catalog::clone(&catalog);
        without_namesake.apply(&expiry);
        if let Outcome::Refused(refusal) = without_namesake.apply(proposal).outcome {
            return Ok(Some(refusal));
        }
        self.store.commit(expiry, ADMISSION_TIMEOUT).await.map(|_| None)
    }

    /// Checks the token's secret. The catalog decides whether the token still admits nodes.
    async fn check_token(&self, request: &AdmitRequest) -> Result<(), Status> {
        let refused = |why: &str| code_status(Code::Unauthenticated, why);
        let secret = <[u8; 32]>::try_from(request.secret.as_ref()).map_err(|_| refused("the join token is missing"))?;
        let name = request.token.parse().map_err(|_| refused("the join token is missing"))?;
        let hash = Secret::from(secret).hash();
        self.token_catch_up.wait_for(&*self.store, &name, hash).await;

        let catalog = self.store.watch().borrow().clone();
        let token = catalog.join_token(&name, hash, self.clock.latest_ms());
        let token = token.map_err(|refusal| refused(&refusal.why))?;
        match token.grant {
            Grant::Join(_) | Grant::JoinEphemeral(_) => Ok(()),
            Grant::Access(_) => {
                Err(refused("the token is for clients; `onrush token create --join` makes one for nodes"))
            }
        }
    }

    /// The record of an admitted node, unless it was removed since.
    fn find_member(&self, node: NodeId, is_ephemeral: bool) -> Result<Arc<NodeRecord>, CodedError> {
        let catalog = self.store.watch().borrow().clone();
        if let Some(member) = catalog.nodes.get(&node) {
            return Ok(Arc::clone(member));
        }
        // The first reply was lost. After this code, the node sends a new request.
        if is_ephemeral && !catalog.dismissed.contains(&node) {
            let why = format!("node {node}, as which it was admitted before, has expired");
            return Err(CodedError { code: Code::Unavailable, why });
        }
        let why = format!("node {node}, as which it was admitted before, was removed; start again to get a new id");
        Err(CodedError { code: Code::Conflict, why })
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

/// A request may be repeated, and its reply is a certificate: so it must come from the node that sent the first one.
fn check_sender(request: RequestId, public_key: &[u8]) -> Result<(), Status> {
    if is_bound_to(request.0.as_bytes(), public_key) {
        return Ok(());
    }
    let why = "this request belongs to another key. If its node never started, remove it with `onrush node remove`, \
               and start again with an empty data directory";
    Err(code_status(Code::Unauthenticated, why))
}

const fn invalid(field: &'static str) -> FormatError {
    FormatError::Field { what: "AdmitRequest", field }
}

fn read_admission(request: &AdmitRequest, is_private: bool) -> Result<Command, Status> {
    Ok(Command::AllocateNode {
        name: request.name.parse().map_err(|_| invalid("name"))?,
        peer: request.peer.clone(),
        roles: request.all_roles.parse().map_err(|_| invalid("roles"))?,
        token: is_private.then(|| request.token.parse().map_err(|_| invalid("token"))).transpose()?,
    })
}

fn commit_status(error: &CommitError) -> Status {
    code_status(error.code(), error.to_string())
}

#[cfg(test)]
mod tests {
    use onrush_catalog::fake::FakeStore;
    use onrush_seams::SystemClock;
    use onrush_types::{ClusterVersion, Roles};

    use super::*;
    use crate::join_messages::write_request;

    async fn commit(store: &FakeStore, command: Command) {
        let proposal = Proposal { request: RequestId::new(), at_ms: 0, command };
        store.commit(proposal, Duration::ZERO).await.unwrap().accepted().unwrap();
    }

    #[tokio::test]
    async fn a_worker_that_has_missed_its_admission_may_ask_again_unless_an_operator_has_removed_it() {
        let node = NodeId(2);
        for (removal, may_retry) in [(Command::ExpireNode { node }, true), (Command::RemoveNode { node }, false)] {
            let store = FakeStore::new();
            commit(&store, Command::SetLevel { level: ClusterVersion::NEWEST, held: false }).await;
            let view = watch::Sender::new(Arc::new(ClusterView::empty(NodeId(1)))).subscribe();
            let admission = NodeAdmission {
                store: store.clone(),
                view,
                clock: Arc::new(SystemClock),
                trust: None,
                token_catch_up: TokenCatchUp::default(),
            };
            let request = AdmitRequest {
                request: write_request(RequestId::new()),
                name: "w1".to_owned(),
                peer: "10.0.0.2:7071".to_owned(),
                all_roles: Roles::EPHEMERAL.to_string(),
                levels: crate::Config::default().supported_versions().to_string(),
                ..AdmitRequest::default()
            };
            assert_eq!(admission.admit(request.clone()).await.unwrap().node, node.0);

            commit(&store, removal).await;
            let refusal = admission.admit(request).await.unwrap().refused.unwrap();
            assert_eq!(Code::from_name(&refusal.code).unwrap().properties().retryable, may_retry, "{refusal:?}");
        }
    }
}
