//! Which nodes get a certificate, and how often.

use std::time::Duration;

use onrush_catalog::{Command, Grant, Proposal, fake::FakeStore};
use onrush_seams::{OsEntropy, TokioNetwork};
use onrush_trust::{JoinCredentials, Token, bind_request_id};
use onrush_types::{ClusterVersionRange, RequestId, Roles};

use super::*;

const NOW: u64 = 1_800_000_000_000;

struct FixedClock;

impl WallClock for FixedClock {
    fn now_ms(&self) -> u64 {
        NOW
    }
}

/// The first node of a private cluster.
struct FirstMember {
    service: JoinService,
    store: Arc<FakeStore>,
    token: Token,
    dirs: [tempfile::TempDir; 2],
}

impl FirstMember {
    async fn new() -> Self {
        let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let store = FakeStore::new();
        let cluster = store.watch().borrow().cluster.as_ref().unwrap().id;
        let trust = PrivateNetwork::open(dirs[0].path(), Arc::new(TokioNetwork), false, None).unwrap();
        trust.form_cluster(cluster, NodeId(1), "127.0.0.1:7071", NOW).unwrap();
        let token = trust.bootstrap_tokens().unwrap().unwrap().join;
        let name = token.name.clone();
        let hash = token.secret.hash();
        commit(&store, Command::AddToken { name, hash, grant: Grant::Join(9), life_ms: 1_000, rate: None }).await;
        let context = JoinContext::new(&DataDir::open(dirs[1].path()).unwrap(), &[], &OsEntropy).unwrap();
        let view = watch::Sender::new(Arc::new(ClusterView::empty(NodeId(1)))).subscribe();
        context.enable_admission(store.clone(), view, Arc::new(FixedClock), Some(trust));
        Self { service: JoinService { context }, store, token, dirs }
    }

    /// The credentials of another node.
    fn new_credentials(&self) -> JoinCredentials {
        let dir = tempfile::tempdir_in(self.dirs[0].path()).unwrap();
        let token = self.token.to_text();
        let network = PrivateNetwork::open(dir.path(), Arc::new(TokioNetwork), false, Some(&token)).unwrap();
        network.join_credentials().unwrap().unwrap()
    }

    async fn admit(&self, name: &str, request: [u8; 16], credentials: &JoinCredentials) -> Result<AdmitReply, Status> {
        let request = AdmitRequest {
            token: credentials.token.to_string(),
            secret: credentials.secret.expose().to_vec().into(),
            public_key: credentials.public_key.clone().into(),
            request: request.to_vec().into(),
            name: name.to_owned(),
            peer: format!("{name}.example:7071"),
            all_roles: Roles::default().to_string(),
            levels: ClusterVersionRange::SUPPORTED.to_string(),
            ..Default::default()
        };
        self.service.admit(Request::new(request)).await.map(Response::into_inner)
    }
}

async fn commit(store: &FakeStore, command: Command) {
    let proposal = Proposal { request: RequestId::new(), at_ms: NOW, command };
    store.commit(proposal, Duration::from_secs(1)).await.unwrap().accepted().unwrap();
}

#[tokio::test]
async fn a_repeated_request_is_answered_only_with_the_key_of_the_first_one() {
    let member = FirstMember::new().await;
    let own = member.new_credentials();
    let other = member.new_credentials();
    let request = bind_request_id([1, 2, 3, 4], &own.public_key);
    for _ in 0..2 {
        let reply = member.admit("b", request, &own).await.unwrap();
        assert!(reply.node == 2 && reply.identity.is_some(), "{reply:?}");
    }
    let stolen = member.admit("b", request, &other).await.unwrap_err();
    assert_eq!(stolen.code(), tonic::Code::Unauthenticated, "{stolen}");
    commit(&member.store, Command::RemoveNode { node: NodeId(2) }).await;
    let late = member.admit("b", request, &own).await.unwrap();
    assert!(late.identity.is_none() && late.refused.is_some_and(|refused| refused.why.contains("removed")));
}
