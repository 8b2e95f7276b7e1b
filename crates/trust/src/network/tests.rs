use onrush_seams::TokioNetwork;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::*;

const DAY_MS: u64 = 86_400_000;

fn now_ms() -> u64 {
    SystemClock.now_ms()
}

fn temp_dirs<const N: usize>() -> [TempDir; N] {
    [(); N].map(|()| tempfile::tempdir().unwrap())
}

fn open(dir: &TempDir, token: Option<&str>) -> Arc<PrivateNetwork> {
    let has_identity = dir.path().join(KEYS_FILE).is_file();
    PrivateNetwork::open(dir.path(), Arc::new(TokioNetwork), has_identity, token).unwrap()
}

/// The network of a new cluster's first node.
fn form_cluster(dir: &TempDir, cluster: ClusterId, peer: &str, now_ms: u64) -> Arc<PrivateNetwork> {
    let founder = open(dir, None);
    founder.form_cluster(cluster, NodeId(1), peer, now_ms).unwrap();
    founder
}

/// The text of the cluster's first join token.
fn join_token(founder: &PrivateNetwork) -> String {
    founder.bootstrap_tokens().unwrap().unwrap().join.to_text()
}

/// Exchanges a few bytes over a connection. Returns the node that the receiver identified as the sender.
async fn exchange(from: &dyn Network, to: &PrivateNetwork, expected: Option<u64>) -> io::Result<Option<NodeId>> {
    let listener = to.wrap_peer_listener(tokio::net::TcpListener::bind("127.0.0.1:0").await?);
    let address = listener.local_addr()?;
    let echo = async {
        let (mut connection, peer) = listener.accept().await?;
        let mut word = [0; 4];
        connection.read_exact(&mut word).await?;
        connection.write_all(&word).await?;
        Ok::<_, io::Error>(to.find_peer(peer))
    };
    let send = async {
        let mut connection = from.connect_to_node(address, expected).await?;
        connection.write_all(b"word").await?;
        connection.flush().await?;
        let mut word = [0; 4];
        connection.read_exact(&mut word).await.map(|_| ())
    };
    let (sender, sent) = tokio::join!(echo, send);
    sent.and(sender)
}

#[tokio::test]
async fn a_node_joins_with_a_token_and_is_then_identified_by_its_certificate() {
    let dirs = temp_dirs::<4>();
    let cluster = ClusterId::new();
    let founder = form_cluster(&dirs[0], cluster, "127.0.0.1", now_ms());
    let token = join_token(&founder);
    let joining = open(&dirs[1], Some(&token));
    assert_eq!(exchange(&*joining, &founder, None).await.unwrap(), None, "a node without a certificate may connect");
    let credentials = joining.join_credentials().unwrap().unwrap();
    assert_eq!(credentials.secret.hash(), founder.bootstrap_tokens().unwrap().unwrap().join.secret.hash());
    let issued = founder.issue_identity(NodeId(2), "127.0.0.1", true, &credentials.public_key, now_ms()).unwrap();
    joining.install_identity(cluster, NodeId(2), &issued).unwrap();
    let interrupted = PrivateNetwork::open(dirs[1].path(), Arc::new(TokioNetwork), false, Some(&token)).unwrap();
    let repeated = interrupted.join_credentials().unwrap().unwrap();
    assert_eq!(repeated.public_key, credentials.public_key, "a node without a stored identity repeats its request");
    assert_eq!(exchange(&*joining, &founder, Some(1)).await.unwrap(), Some(NodeId(2)));
    assert_eq!(exchange(&*founder, &joining, Some(2)).await.unwrap(), Some(NodeId(1)));
    assert!(exchange(&*founder, &joining, Some(3)).await.is_err(), "this is another node");
    let restarted = open(&dirs[1], None);
    assert_eq!(exchange(&*restarted, &founder, Some(1)).await.unwrap(), Some(NodeId(2)), "after a restart");

    let impostor = open(&dirs[2], None);
    impostor.form_cluster(cluster, NodeId(2), "127.0.0.1", now_ms()).unwrap();
    assert!(exchange(&*impostor, &founder, Some(1)).await.is_err(), "another authority with the same names");
    let next = open(&dirs[3], Some(&token));
    assert!(exchange(&*next, &impostor, None).await.is_err(), "a token is presented to its own cluster only");
}

#[tokio::test]
async fn a_node_without_a_cluster_notices_members_that_expect_another_node_at_its_address() {
    let dirs = temp_dirs::<2>();
    let member = open(&dirs[0], None);
    member.form_cluster(ClusterId::new(), NodeId(2), "127.0.0.1", now_ms()).unwrap();
    let pristine = open(&dirs[1], None);
    assert!(exchange(&*pristine, &pristine, None).await.is_ok() && pristine.expected_node().borrow().is_none());
    assert!(exchange(&*member, &pristine, Some(1)).await.is_err());
    assert_eq!(*pristine.expected_node().borrow(), Some(NodeId(1)));
}

#[tokio::test]
async fn certificates_are_renewed_with_the_authoritys_key() {
    let dirs = temp_dirs::<2>();
    let cluster = ClusterId::new();
    let start = now_ms() - 20 * DAY_MS;
    let founder = form_cluster(&dirs[0], cluster, "127.0.0.1:1", start);
    let worker = open(&dirs[1], Some(&join_token(&founder)));
    let credentials = worker.join_credentials().unwrap().unwrap();
    let issued = founder.issue_identity(NodeId(2), "127.0.0.1:2", false, &credentials.public_key, start).unwrap();
    worker.install_identity(cluster, NodeId(2), &issued).unwrap();

    let renew_founder = |peer, now_ms| founder.renew_certificate(peer, true, now_ms).unwrap();
    let first = renew_founder("127.0.0.1:1", start);
    assert_eq!(first, CertificateRenewal::Renewed, "the age of the first certificate is not recorded");
    assert_eq!(renew_founder("127.0.0.1:1", start + 19 * DAY_MS), CertificateRenewal::NotDue);
    assert_eq!(renew_founder("127.0.0.1:1", start + 20 * DAY_MS), CertificateRenewal::Renewed);
    assert_eq!(renew_founder("elsewhere:1", start + 20 * DAY_MS), CertificateRenewal::Renewed, "for one host only");

    let peer = "127.0.0.1:2";
    let CertificateRenewal::NeedsSignature { public_key } = worker.renew_certificate(peer, false, start).unwrap()
    else {
        panic!("the worker cannot sign")
    };
    assert!(worker.sign_certificate(NodeId(2), peer, &public_key, start).is_err());
    let foreign = founder.sign_certificate(NodeId(2), peer, &founder.join_key.public_key, start).unwrap();
    assert!(worker.install_certificate(&foreign, None, peer, start).is_err(), "a certificate for another key");
    let renewed = founder.sign_certificate(NodeId(2), peer, &public_key, start).unwrap();
    let short = founder.sign_certificate(NodeId(2), peer, &public_key, start - 22 * DAY_MS).unwrap();
    worker.install_certificate(&short, None, peer, start).unwrap();
    let renewal = worker.renew_certificate(peer, false, start).unwrap();
    assert_ne!(renewal, CertificateRenewal::NotDue, "its signer's time was behind, so only eight days remain");
    worker.install_certificate(&renewed, None, peer, start).unwrap();
    assert_eq!(worker.renew_certificate(peer, false, start + 19 * DAY_MS).unwrap(), CertificateRenewal::NotDue);
    let with_role = worker.renew_certificate(peer, true, start).unwrap();
    assert!(matches!(with_role, CertificateRenewal::NeedsSignature { .. }), "it has the role now, but not the key");
    worker.install_certificate(&renewed, founder.authority_key(), peer, start).unwrap();
    assert_eq!(worker.renew_certificate(peer, true, start + DAY_MS).unwrap(), CertificateRenewal::NotDue);
    assert!(worker.sign_certificate(NodeId(3), "127.0.0.1:3", &public_key, start).is_ok());
    let restarted = open(&dirs[1], None);
    assert_eq!(exchange(&*restarted, &founder, Some(1)).await.unwrap(), Some(NodeId(2)), "after a restart");
}

#[tokio::test]
async fn an_expired_certificate_is_final_only_for_nodes_that_cannot_sign() {
    let dirs = temp_dirs::<2>();
    let cluster = ClusterId::new();
    let start = now_ms();
    let founder = form_cluster(&dirs[0], cluster, "127.0.0.1:1", start);
    let worker = open(&dirs[1], Some(&join_token(&founder)));
    assert_eq!(worker.certificate_expired_at(start), None, "it has none yet");
    let credentials = worker.join_credentials().unwrap().unwrap();
    let issued = founder.issue_identity(NodeId(2), "127.0.0.1:2", false, &credentials.public_key, start).unwrap();
    worker.install_identity(cluster, NodeId(2), &issued).unwrap();
    assert_eq!(worker.certificate_expired_at(start + 29 * DAY_MS), None);
    let expired_at = worker.certificate_expired_at(start + 31 * DAY_MS).unwrap();
    assert!((start + 30 * DAY_MS).abs_diff(expired_at) < 1_000, "{expired_at}");
    assert_eq!(founder.certificate_expired_at(start + 31 * DAY_MS), None, "it can sign a new one");
}

#[tokio::test]
async fn a_recovered_cluster_has_another_id_and_the_same_authority() {
    let dirs = temp_dirs::<2>();
    let founder = form_cluster(&dirs[0], ClusterId::new(), "127.0.0.1", now_ms());
    let joining = open(&dirs[1], Some(&join_token(&founder)));
    let credentials = joining.join_credentials().unwrap().unwrap();
    let issued = founder.issue_identity(NodeId(4), "127.0.0.1", true, &credentials.public_key, now_ms()).unwrap();
    joining.install_identity(ClusterId::new(), NodeId(4), &issued).unwrap();
    assert_eq!(joining.renew_certificate("127.0.0.1", true, now_ms()).unwrap(), CertificateRenewal::Renewed);
    assert_eq!(exchange(&*joining, &founder, Some(1)).await.unwrap(), Some(NodeId(4)));
    assert_eq!(exchange(&*founder, &joining, Some(4)).await.unwrap(), Some(NodeId(1)));
}

#[tokio::test]
async fn new_admin_tokens_have_unique_names() {
    let [dir] = temp_dirs();
    let founder = open(&dir, None);
    assert!(founder.request_admin_token(0).is_err(), "no cluster yet");
    founder.renew_bootstrap_tokens().unwrap();
    assert!(founder.bootstrap_tokens().unwrap().is_none(), "there is nothing to renew");
    founder.form_cluster(ClusterId::new(), NodeId(1), "localhost", now_ms()).unwrap();
    let first = founder.bootstrap_tokens().unwrap().unwrap();
    founder.renew_bootstrap_tokens().unwrap();
    let renewed = founder.bootstrap_tokens().unwrap().unwrap();
    assert!(first.admin.name != renewed.admin.name && first.join.name != renewed.join.name, "{renewed:?}");
    let request = founder.request_admin_token(7).unwrap();
    assert_eq!(founder.request_admin_token(8).unwrap(), request, "the first request stays until it is executed");
    let file = founder.publish_admin_token(&request).unwrap();
    assert_eq!(std::fs::read_to_string(file).unwrap().trim(), request.token.to_text());
    assert_ne!(founder.request_admin_token(7).unwrap().token.name, request.token.name);
}

#[tokio::test]
async fn bootstrap_tokens_are_published_once_and_only_their_owner_can_read_them() {
    let [dir] = temp_dirs();
    let founder = form_cluster(&dir, ClusterId::new(), "localhost", now_ms());
    let first = founder.bootstrap_tokens().unwrap().unwrap();
    founder.form_cluster(ClusterId::new(), NodeId(1), "localhost", now_ms()).unwrap();
    let repeated = founder.bootstrap_tokens().unwrap().unwrap();
    assert_eq!(repeated.admin, first.admin, "forming a cluster again changes nothing");
    let [admin, _] = founder.publish_bootstrap_tokens(&first).unwrap();
    assert!(founder.bootstrap_tokens().unwrap().is_none());
    assert_eq!(std::fs::read_to_string(&admin).unwrap().trim(), first.admin.to_text());
    let mode = std::os::unix::fs::PermissionsExt::mode(&std::fs::metadata(admin).unwrap().permissions());
    assert_eq!(mode & 0o777, 0o600);
}

struct FixedClock(u64);

impl WallClock for FixedClock {
    fn now_ms(&self) -> u64 {
        self.0
    }
}

/// The network of a member whose time of the cluster is `now_ms`.
fn reopen_at(dir: &TempDir, now_ms: u64) -> Arc<PrivateNetwork> {
    PrivateNetwork::open_with_clock(
        dir.path(),
        Arc::new(TokioNetwork),
        Arc::new(FixedClock(now_ms)),
        true,
        None,
        KeyStorage::Disk,
    )
    .unwrap()
}

#[tokio::test]
async fn certificates_are_judged_by_the_clusters_time_and_survive_a_step_back() {
    let [dir] = temp_dirs();
    let signed_ms = now_ms() - 400 * DAY_MS;
    form_cluster(&dir, ClusterId::new(), "127.0.0.1:1", signed_ms)
        .renew_certificate("127.0.0.1:1", true, signed_ms)
        .unwrap();
    for at_ms in [signed_ms, signed_ms - 365 * DAY_MS] {
        let member = reopen_at(&dir, at_ms);
        assert_eq!(exchange(&*member, &member, Some(1)).await.unwrap(), Some(NodeId(1)));
        assert_eq!(member.renew_certificate("127.0.0.1:1", true, at_ms).unwrap(), CertificateRenewal::NotDue);
    }
}

#[tokio::test]
async fn a_node_whose_clock_is_a_year_ahead_can_only_ask_named_members_for_the_time() {
    let dirs = temp_dirs::<2>();
    let cluster = ClusterId::new();
    let member = form_cluster(&dirs[0], cluster, "127.0.0.1", now_ms());
    let impostor = form_cluster(&dirs[1], cluster, "127.0.0.1", now_ms());
    let ahead = reopen_at(&dirs[0], now_ms() + 365 * DAY_MS);
    assert!(exchange(&*ahead, &member, Some(1)).await.is_err());

    let for_time = ahead.for_time_requests();
    assert_eq!(exchange(&*for_time, &member, Some(1)).await.unwrap(), None, "it is not authenticated");
    assert!(exchange(&*for_time, &member, Some(2)).await.is_err(), "another node");
    assert!(exchange(&*for_time, &member, None).await.is_err(), "an expired certificate of any node");
    assert!(exchange(&*for_time, &impostor, Some(1)).await.is_err(), "another authority");
}

#[tokio::test]
async fn a_certificate_from_a_node_whose_clock_is_far_behind_is_not_installed() {
    let [dir] = temp_dirs();
    let member = form_cluster(&dir, ClusterId::new(), "127.0.0.1:1", now_ms());
    let public_key = &member.join_key.public_key;
    let expired = member.sign_certificate(NodeId(1), "127.0.0.1:1", public_key, now_ms() - 365 * DAY_MS).unwrap();
    let refusal = member.install_certificate(&expired, None, "127.0.0.1:1", now_ms()).unwrap_err();
    assert!(refusal.to_string().contains("check the clock"), "{refusal}");
}
