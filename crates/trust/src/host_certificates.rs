//! Certificates by host, which the gateway presents by SNI. They come from ACME, and change while the node runs.

use onrush_egress::crypto_provider;
use std::{collections::HashMap, fmt, sync::Arc};

use arc_swap::{ArcSwap, ArcSwapOption};
use rustls::{
    ServerConfig,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
    server::{ClientHello, ResolvesServerCert},
    sign::CertifiedKey,
};
use tokio::net::TcpListener;
use tracing::warn;

use crate::{
    OptionalTlsListener, TlsListener, TrustError, tls,
    tls_listener::{ConfigSource, handshake_queue},
};

/// The certificates of the hosts of routes.
#[derive(Debug, Default)]
pub struct HostCertificates {
    by_host: ArcSwap<HashMap<String, Arc<CertifiedKey>>>,
    placeholder: ArcSwapOption<CertifiedKey>,
}

impl HostCertificates {
    /// Replaces all certificates. Each item has a host, its chain and its key, both in PEM. Open connections keep their
    /// certificate.
    pub fn replace<'a>(&self, certificates: impl Iterator<Item = (&'a str, &'a str, &'a str)>) {
        let load = |(host, chain, key): (&str, &str, &str)| {
            let loaded = load_certificate(chain, key);
            if loaded.is_none() {
                warn!(host, "certificate is unusable");
            }
            Some((host.to_owned(), Arc::new(loaded?)))
        };
        self.by_host.store(Arc::new(certificates.filter_map(load).collect()));
    }

    /// Sets the certificate for names that would get none, so that a challenge over HTTPS completes its handshake.
    pub fn set_placeholder(&self, chain: &str, key: &str) {
        self.placeholder.store(load_certificate(chain, key).map(Arc::new));
    }

    /// For a private cluster: other names get the certificate that `listener` presents.
    ///
    /// # Errors
    /// TLS cannot be configured.
    pub fn wrap_private_listener<A>(
        self: &Arc<Self>,
        mut listener: TlsListener<A>,
    ) -> Result<TlsListener<A>, TrustError> {
        let config = self.server_config(Some(Arc::clone(&listener.config)))?;
        listener.config = Arc::new(move || Arc::clone(&config));
        Ok(listener)
    }

    /// For `--insecure` with the operator's certificate, which other names still get.
    ///
    /// # Errors
    /// TLS cannot be configured.
    pub fn wrap_optional_listener(
        self: &Arc<Self>,
        listener: OptionalTlsListener,
    ) -> Result<OptionalTlsListener, TrustError> {
        let OptionalTlsListener { inner, config, handshakes } = listener;
        let config = self.server_config(Some(Arc::new(move || Arc::clone(&config))))?;
        Ok(OptionalTlsListener { inner, config, handshakes })
    }

    /// For `--insecure` without one: plain text is still accepted, and other names get the placeholder.
    ///
    /// # Errors
    /// TLS cannot be configured.
    pub fn wrap_plain_listener(self: &Arc<Self>, inner: TcpListener) -> Result<OptionalTlsListener, TrustError> {
        Ok(OptionalTlsListener { inner, config: self.server_config(None)?, handshakes: handshake_queue() })
    }

    fn server_config(self: &Arc<Self>, fallback: Option<ConfigSource>) -> Result<Arc<ServerConfig>, TrustError> {
        Ok(Arc::new(tls::gateway_server(Arc::new(HostResolver { certificates: Arc::clone(self), fallback }))?))
    }
}

fn load_certificate(chain: &str, key: &str) -> Option<CertifiedKey> {
    let chain = CertificateDer::pem_slice_iter(chain.as_bytes()).collect::<Result<_, _>>().ok()?;
    let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).ok()?;
    CertifiedKey::from_der(chain, key, &crypto_provider()).ok()
}

struct HostResolver {
    certificates: Arc<HostCertificates>,
    fallback: Option<ConfigSource>,
}

impl ResolvesServerCert for HostResolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let own = hello.server_name().and_then(|name| self.certificates.by_host.load().get(name).cloned());
        let found = own.or_else(|| self.fallback.as_ref()?().cert_resolver.resolve(hello));
        found.or_else(|| self.certificates.placeholder.load_full())
    }
}

impl fmt::Debug for HostResolver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HostResolver").finish_non_exhaustive()
    }
}
