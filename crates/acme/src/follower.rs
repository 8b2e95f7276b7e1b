//! [`CertificateFollower`]: brings the records of the catalog into effect on this node.

use std::{collections::HashSet, sync::Arc, time::Duration};

use axum::Router;
use onrush_catalog::Catalog;
use onrush_trust::{HostCertificates, Vault};
use tokio::{sync::watch, time::timeout};
use tokio_util::sync::CancellationToken;

use crate::{Config, metrics, plain_http, records::Records};

/// How often records are tried again while this node lacks their key.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Gives the gateway its certificates, and answers challenges. Needs no quorum.
#[derive(Clone)]
pub struct CertificateFollower {
    config: Arc<Config>,
    catalog: watch::Receiver<Arc<Catalog>>,
    vault: Vault,
    certificates: Arc<HostCertificates>,
}

impl CertificateFollower {
    /// Loads the certificates that the catalog has now.
    pub fn new(
        config: Config,
        catalog: watch::Receiver<Arc<Catalog>>,
        vault: Vault,
        certificates: Arc<HostCertificates>,
    ) -> Self {
        metrics::describe();
        if let Some((chain, key)) = create_placeholder() {
            certificates.set_placeholder(&chain, &key);
        }
        let follower = Self { config: Arc::new(config), catalog, vault, certificates };
        let current = follower.catalog.borrow().clone();
        follower.apply(&current);
        follower
    }

    /// The routes of the listener on port 80. Redirects name `https_port`.
    pub fn plain_http(&self, https_port: u16) -> Router {
        plain_http::router(self.thumbprint(), https_port)
    }

    /// For the gateway's own port: returns the response to a challenge, by host and path. Excluded hosts get none,
    /// because another ACME client may be in charge of them.
    pub fn challenges(&self) -> impl Fn(&str, &str) -> Option<String> + Send + Sync + use<> {
        let thumbprint = self.thumbprint();
        let config = Arc::clone(&self.config);
        move |host: &str, path: &str| {
            let is_covered = config.exclusion(&host.to_ascii_lowercase()).is_none();
            plain_http::key_authorization(path, &thumbprint).filter(|_| is_covered)
        }
    }

    fn thumbprint(&self) -> plain_http::Thumbprint {
        let follower = self.clone();
        Arc::new(move || {
            let catalog = follower.catalog.borrow().clone();
            Records::read_account(&catalog, &follower.vault).map(|account| account.thumbprint)
        })
    }

    /// Follows the catalog until `stop` is cancelled.
    pub async fn run(mut self, stop: CancellationToken) {
        let mut applied: Option<Arc<Catalog>> = None;
        while !stop.is_cancelled() {
            let catalog = self.catalog.borrow_and_update().clone();
            let is_same =
                |old: &Arc<Catalog>| old.secrets.ptr_eq(&catalog.secrets) && old.routes.ptr_eq(&catalog.routes);
            if !applied.as_ref().is_some_and(is_same) {
                applied = self.apply(&catalog).then_some(catalog);
            }
            let changed = stop.run_until_cancelled(timeout(RETRY_INTERVAL, self.catalog.changed())).await;
            if matches!(changed, Some(Ok(Err(_)))) {
                return stop.cancelled().await;
            }
        }
    }

    /// Returns false if the records cannot be decrypted; the certificates then stay as they are.
    fn apply(&self, catalog: &Catalog) -> bool {
        let Some(records) = Records::read(catalog, &self.vault) else { return false };
        let issued = records.hosts.values().filter_map(|record| Some((&record.host, record.issued.as_ref()?)));
        self.certificates
            .replace(issued.map(|(host, issued)| (host.as_str(), issued.chain.as_str(), issued.key.as_str())));

        let hosts: HashSet<_> = catalog.routes.values().filter_map(|route| route.spec.host.as_ref()).collect();
        metrics::set_state(&records.hosts.values().filter(|record| hosts.contains(&record.host)).collect::<Vec<_>>());
        true
    }
}

/// A self-signed certificate and its key, in PEM. An authority that follows a redirect to HTTPS accepts any.
fn create_placeholder() -> Option<(String, String)> {
    let created = rcgen::generate_simple_self_signed(["no-certificate-yet.invalid".to_owned()]).ok()?;
    Some((created.cert.pem(), created.signing_key.serialize_pem()))
}
