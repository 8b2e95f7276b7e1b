//! Renews the node's certificate before it expires.

use std::{
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use anyhow::Context as _;
use onrush_catalog::Catalog;
use onrush_progress::Progress;
use onrush_proto::control::{ControlClient, IssuedCertificate};
use onrush_seams::WallClock;
use onrush_trust::{CertificateRenewal, PrivateNetwork};
use onrush_types::NodeId;
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::advertise::AdvertisedAddresses;

/// Short, because other nodes refuse the certificate as soon as the cluster's time has stepped beyond it.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
const RETRY_INTERVAL: Duration = Duration::from_mins(1);
/// A time that has gained more than this on the monotonic clock has stepped.
const MAX_DRIFT: Duration = Duration::from_mins(1);

/// Renews a node's certificate. Open connections keep the old one.
pub(crate) struct CertificateRenewer {
    pub(crate) trust: Arc<PrivateNetwork>,
    pub(crate) me: NodeId,
    /// The certificate contains the peer address from the catalog.
    pub(crate) own_addresses: watch::Receiver<AdvertisedAddresses>,
    /// Nodes with this role have the authority's key.
    pub(crate) has_control_role: bool,
    pub(crate) progress: Progress,
    pub(crate) catalog: watch::Receiver<Arc<Catalog>>,
    pub(crate) peers: ControlClient,
    pub(crate) clock: Arc<dyn WallClock>,
}

impl CertificateRenewer {
    /// Runs until `stop` is cancelled.
    ///
    /// # Errors
    /// The certificate has expired. Other nodes refuse this one, so it cannot get a new certificate. If the time is
    /// unconfirmed or has stepped, it may be wrong, and the node waits for a correction instead.
    pub(crate) async fn run(self, stop: CancellationToken) -> anyhow::Result<()> {
        let mut own_addresses = self.own_addresses.clone();
        let started = Instant::now();
        let started_ms = self.clock.now_ms();
        let mut is_expiry_logged = false;
        loop {
            let is_confirmed = self.clock.is_confirmed();
            let now_ms = self.clock.now_ms();
            let has_stepped = Duration::from_millis(now_ms.saturating_sub(started_ms)) > started.elapsed() + MAX_DRIFT;
            let expiry = self.trust.certificate_expired_at(now_ms).map(|expired_ms| self.expired_error(expired_ms));
            let was_logged = std::mem::replace(&mut is_expiry_logged, expiry.is_some());

            let pause = match expiry {
                Some(error) if is_confirmed && !has_stepped => return Err(error),
                Some(error) => {
                    if !was_logged {
                        warn!(%error, "certificate expired by a time that may be wrong, waiting for a correction");
                    }
                    CHECK_INTERVAL
                }
                None => match stop.run_until_cancelled(self.try_renewal()).await {
                    Some(pause) => pause,
                    None => return Ok(()),
                },
            };

            let has_new_address = async {
                if own_addresses.changed().await.is_err() {
                    std::future::pending::<()>().await;
                }
            };
            if stop.run_until_cancelled(timeout(pause, has_new_address)).await.is_none() {
                return Ok(());
            }
        }
    }

    /// Renews the certificate if it is due. Returns the time until the next check.
    async fn try_renewal(&self) -> Duration {
        self.progress.start();
        // For the wait for the catalog, and for one retry.
        self.progress.allow(RETRY_INTERVAL * 2);
        match self.renew().await {
            Ok(is_renewed) => {
                self.progress.finish();
                if is_renewed {
                    info!("certificate renewed");
                }
                CHECK_INTERVAL
            }
            Err(error) => {
                warn!(error = %format_args!("{error:#}"), "certificate cannot be renewed, trying again");
                self.progress.fail(format_args!("{error:#}"));
                RETRY_INTERVAL
            }
        }
    }

    fn expired_error(&self, expired_ms: u64) -> anyhow::Error {
        let expired_at = humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_millis(expired_ms));
        let me = self.me;
        anyhow::anyhow!(
            "the certificate of this node expired at {expired_at}, and other nodes refuse it now. If the nodes' \
             clocks are wrong, set them and start the node again. Otherwise run `onrush node remove {me}` on another node, \
             empty the data directory, and start this node with a new join token (`onrush token create --join`). Nodes \
             with the role control renew an expired certificate by themselves"
        )
    }

    /// Renews the certificate if it is due. Returns whether it did.
    async fn renew(&self) -> anyhow::Result<bool> {
        let now_ms = self.clock.now_ms();
        let peer = self.own_addresses.borrow().registered_peer.clone();
        let renewal = self.trust.renew_certificate(&peer, self.has_control_role, now_ms)?;
        let public_key = match renewal {
            CertificateRenewal::NotDue => return Ok(false),
            CertificateRenewal::Renewed => return Ok(true),
            CertificateRenewal::NeedsSignature { public_key } => public_key,
        };
        // Other nodes sign for the address and the roles in the catalog, which this node may still have to update.
        let is_registered = |catalog: &Arc<Catalog>| {
            let record = catalog.nodes.get(&self.me);
            record.is_some_and(|record| record.peer == peer && record.roles.control == self.has_control_role)
        };
        let mut catalog = self.catalog.clone();
        // The address may change while this waits.
        let registered = timeout(RETRY_INTERVAL, catalog.wait_for(is_registered)).await;
        let catalog = registered.context("the catalog does not have this node's address yet")??.clone();
        let IssuedCertificate { certificate, authority_key } = self.request_certificate(&catalog, &public_key).await?;
        self.trust.install_certificate(&certificate, authority_key, &peer, now_ms)?;
        Ok(true)
    }

    /// Asks the nodes with the role `control` in turn. Returns the error of the last one if none signs.
    async fn request_certificate(&self, catalog: &Catalog, public_key: &[u8]) -> anyhow::Result<IssuedCertificate> {
        let mut last_error = anyhow::anyhow!("there is no other node with the role control, which could sign it");
        for node in catalog.nodes.values().filter(|node| node.roles.control && node.id != self.me) {
            match self.peers.certify(node.id, public_key.to_vec()).await {
                Ok(certified) => return Ok(certified),
                Err(error) => last_error = anyhow::anyhow!(error.why),
            }
        }
        Err(last_error)
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::{
        pin::pin,
        sync::atomic::{AtomicU64, Ordering},
    };

    use onrush_proto::peers::PeerChannels;
    use onrush_seams::{SystemClock, TokioNetwork};
    use onrush_types::{ClusterId, ClusterView};

    use super::*;
    use crate::{
        address_book::AddressBook,
        advertise::tests::{FakeNames, finder},
    };

    /// Node 2 of a private cluster, which cannot sign certificates.
    pub(crate) struct JoinedMember {
        pub(crate) trust: Arc<PrivateNetwork>,
        cluster: ClusterId,
        _dirs: [tempfile::TempDir; 2],
    }

    pub(crate) fn join_without_control_role(signed_ms: u64) -> JoinedMember {
        let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let open = |dir: usize, token: Option<&str>| {
            PrivateNetwork::open(dirs[dir].path(), Arc::new(TokioNetwork), false, token).unwrap()
        };
        let cluster = ClusterId::new();
        let founder = open(0, None);
        founder.form_cluster(cluster, NodeId(1), "127.0.0.1:1", signed_ms).unwrap();
        let trust = open(1, Some(&founder.bootstrap_tokens().unwrap().unwrap().join.to_text()));
        let public_key = trust.join_credentials().unwrap().unwrap().public_key;
        let issued = founder.issue_identity(NodeId(2), "127.0.0.1:2", false, &public_key, signed_ms).unwrap();
        trust.install_identity(cluster, NodeId(2), &issued).unwrap();
        JoinedMember { trust, cluster, _dirs: dirs }
    }

    struct SettableClock(AtomicU64);

    impl WallClock for SettableClock {
        fn now_ms(&self) -> u64 {
            self.0.load(Ordering::Relaxed)
        }
    }

    /// The renewer of node 2, which knows no other nodes.
    async fn build_renewer(
        trust: Arc<PrivateNetwork>,
        cluster: ClusterId,
        clock: Arc<dyn WallClock>,
    ) -> CertificateRenewer {
        let names = Arc::new(FakeNames::default());
        let own_addresses = finder("127.0.0.1", None, &[], &names).find(&[], None).await;
        let view = watch::Sender::new(Arc::new(ClusterView::empty(NodeId(2))));
        CertificateRenewer {
            trust,
            me: NodeId(2),
            own_addresses: watch::Sender::new(own_addresses).subscribe(),
            has_control_role: false,
            progress: Progress::default(),
            catalog: watch::Sender::new(Arc::new(Catalog::default())).subscribe(),
            peers: ControlClient::new(PeerChannels::new(
                cluster,
                Arc::new(TokioNetwork),
                AddressBook::new(view.subscribe()),
            )),
            clock,
        }
    }

    #[tokio::test]
    async fn a_node_with_an_expired_certificate_exits_with_instructions() {
        let member = join_without_control_role(SystemClock.now_ms() - 40 * 86_400_000);
        let renewer = build_renewer(member.trust.clone(), member.cluster, Arc::new(SystemClock)).await;
        let error = renewer.run(CancellationToken::new()).await.unwrap_err().to_string();
        assert!(error.contains("certificate of this node expired at 20"), "{error}");
        assert!(error.contains("onrush node remove 2") && error.contains("onrush token create --join"), "{error}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_outlasts_a_step_of_the_time_beyond_its_certificate() {
        let right_ms = SystemClock.now_ms();
        let member = join_without_control_role(right_ms);
        let clock = Arc::new(SettableClock(AtomicU64::new(right_ms)));
        let renewer = build_renewer(member.trust.clone(), member.cluster, clock.clone()).await;
        let mut running = pin!(renewer.run(CancellationToken::new()));
        for now_ms in [right_ms, right_ms + 365 * 86_400_000, right_ms] {
            clock.0.store(now_ms, Ordering::Relaxed);
            assert!(timeout(3 * RETRY_INTERVAL, running.as_mut()).await.is_err(), "it keeps running");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_certificate_is_renewed_within_a_second_after_the_clock_is_set() {
        const YEAR_MS: u64 = 365 * 86_400_000;
        let right_ms = SystemClock.now_ms();
        for wrong_ms in [right_ms - YEAR_MS, right_ms + YEAR_MS] {
            let dir = tempfile::tempdir().unwrap();
            let trust = PrivateNetwork::open(dir.path(), Arc::new(TokioNetwork), false, None).unwrap();
            let cluster = ClusterId::new();
            trust.form_cluster(cluster, NodeId(2), "127.0.0.1:3", wrong_ms).unwrap();
            let clock = Arc::new(SettableClock(AtomicU64::new(wrong_ms)));
            let mut renewer = build_renewer(trust.clone(), cluster, clock.clone()).await;
            renewer.has_control_role = true;
            let peer = renewer.own_addresses.borrow().registered_peer.clone();
            let mut running = pin!(renewer.run(CancellationToken::new()));
            assert!(timeout(Duration::from_secs(1), running.as_mut()).await.is_err(), "it keeps running");
            assert_eq!(trust.renew_certificate(&peer, true, wrong_ms).unwrap(), CertificateRenewal::NotDue);
            clock.0.store(right_ms, Ordering::Relaxed);
            assert!(timeout(Duration::from_secs(1), running.as_mut()).await.is_err(), "it keeps running");
            assert_eq!(trust.renew_certificate(&peer, true, right_ms).unwrap(), CertificateRenewal::NotDue);
        }
    }
}
