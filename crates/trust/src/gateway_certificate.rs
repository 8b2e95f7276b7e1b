//! The operator's own certificate for the gateway and the API: which connections get it, and its renewal.

mod pem_files; // reads and checks the chain and the key

use std::{fmt, path::PathBuf, sync::Arc, time::Duration};

use arc_swap::ArcSwap;
use rustls::{
    ServerConfig,
    server::{ClientHello, ResolvesServerCert},
    sign::CertifiedKey,
};
use tokio::{net::TcpListener, task::spawn_blocking, time::sleep};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};
use webpki::EndEntityCert;

use self::pem_files::PemFiles;
use crate::{
    OptionalTlsListener, TlsListener, TrustError,
    client_network::CLIENT_SERVER_NAME,
    tls,
    tls_listener::{ConfigSource, handshake_queue},
    verify::names_host,
};

/// The files are polled, because certbot and Kubernetes replace symbolic links, which a watch on a file would miss.
const RELOAD_INTERVAL: Duration = Duration::from_secs(2);

/// A certificate chain and its key, from files that may be replaced while the node runs.
#[derive(Debug)]
pub struct GatewayCertificate {
    files: PemFiles,
    current: Arc<ArcSwap<CertifiedKey>>,
    /// Presents `current` to every client.
    config: Arc<ServerConfig>,
}

impl GatewayCertificate {
    /// Reads a chain, which begins with the server's certificate, and its key. Both are in PEM, and may be one file.
    ///
    /// # Errors
    /// A file is unreadable or invalid, or the key is for another certificate. The error names the flag and the file.
    pub fn open(chain: PathBuf, key: PathBuf) -> Result<Arc<Self>, TrustError> {
        let files = PemFiles { chain, key };
        let current = Arc::new(ArcSwap::from_pointee(files.load()?));
        let resolver = GatewayCertResolver { current: Arc::clone(&current), node_config: None };
        let config = Arc::new(tls::gateway_server(Arc::new(resolver))?);
        Ok(Arc::new(Self { files, current, config }))
    }

    /// The DNS names that the certificate is for.
    pub fn names(&self) -> Vec<String> {
        let current = self.current.load_full();
        let Some(leaf) = parse_leaf(&current) else { return Vec::new() };
        leaf.valid_dns_names().map(str::to_owned).collect()
    }

    /// For a private cluster: clients that ask for one of the certificate's names (SNI) get it. All others still get
    /// the node's certificate, since they may trust only the cluster's authority.
    pub fn wrap_private_listener<A>(&self, mut listener: TlsListener<A>) -> TlsListener<A> {
        let node_config = Some(Arc::clone(&listener.config));
        let mut config = ServerConfig::clone(&self.config);
        config.cert_resolver = Arc::new(GatewayCertResolver { current: Arc::clone(&self.current), node_config });
        let config = Arc::new(config);
        listener.config = Arc::new(move || Arc::clone(&config));
        listener
    }

    /// For `--insecure`: every TLS client gets the certificate, and plain text is still accepted.
    pub fn wrap_plain_listener(&self, inner: TcpListener) -> OptionalTlsListener {
        OptionalTlsListener { inner, config: Arc::clone(&self.config), handshakes: handshake_queue() }
    }

    /// Reloads the files until `stop` is cancelled. Open connections keep their certificate.
    pub async fn run(self: Arc<Self>, stop: CancellationToken) {
        info!(names = ?self.names(), "gateway certificate loaded");
        let mut logged_error = None;
        while stop.run_until_cancelled(sleep(RELOAD_INTERVAL)).await.is_some() {
            let certificate = Arc::clone(&self);
            let reload = spawn_blocking(move || certificate.reload());
            let Some(Ok(outcome)) = stop.run_until_cancelled(reload).await else { continue };
            let outcome = outcome.map_err(|error| error.to_string());
            match &outcome {
                Ok(true) => info!(names = ?self.names(), "gateway certificate replaced"),
                Err(error) if logged_error.as_ref() != Some(error) => {
                    warn!(%error, "gateway certificate not replaced, keeping the old one");
                }
                Ok(false) | Err(_) => {}
            }
            logged_error = outcome.err();
        }
    }

    /// Returns whether the files have a new chain. After an error, the old one stays in use.
    fn reload(&self) -> Result<bool, TrustError> {
        let loaded = self.files.load()?;
        let is_new = loaded.cert != self.current.load().cert;
        if is_new {
            self.current.store(Arc::new(loaded));
        }
        Ok(is_new)
    }
}

/// Chooses between the operator's certificate and the node's.
struct GatewayCertResolver {
    current: Arc<ArcSwap<CertifiedKey>>,
    /// None with `--insecure`.
    node_config: Option<ConfigSource>,
}

impl ResolvesServerCert for GatewayCertResolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let current = self.current.load_full();
        let Some(node_config) = &self.node_config else { return Some(current) };
        // `onrush` accepts only the node's certificate, also if the operator's has the name that it asks for.
        let name = hello.server_name().filter(|name| *name != CLIENT_SERVER_NAME || hello.alpn().is_some());
        if name.zip(current.cert.first()).is_some_and(|(name, leaf)| names_host(leaf, name)) {
            return Some(current);
        }
        node_config().cert_resolver.resolve(hello)
    }
}

impl fmt::Debug for GatewayCertResolver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GatewayCertResolver").finish_non_exhaustive()
    }
}

fn parse_leaf(certificate: &CertifiedKey) -> Option<EndEntityCert<'_>> {
    EndEntityCert::try_from(certificate.cert.first()?).ok()
}

#[cfg(test)]
mod tests;
