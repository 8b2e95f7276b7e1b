//! The rustls configurations. Nodes use TLS 1.3 between themselves; clients may use 1.2.

use onrush_egress::crypto_provider;
use std::{fmt, sync::Arc, time::Duration};

use onrush_seams::WallClock;
use onrush_types::NodeId;
use rustls::{
    ClientConfig, RootCertStore, ServerConfig,
    crypto::ring::Ticketer,
    pki_types::{CertificateDer, PrivateKeyDer, UnixTime, pem::PemObject as _},
    server::{ClientHello, ResolvesServerCert, WebPkiClientVerifier},
    sign::CertifiedKey,
    time_provider::TimeProvider,
    version::TLS13,
};
use tokio::sync::watch;

use crate::{
    Fingerprint, TrustError,
    authority::{NewAuthority, parse_node_hostname},
    member_keys::MemberKeys,
    verify::{FingerprintVerifier, ServerCheck},
};

/// The time at which certificates must be valid.
struct CertificateTime(Arc<dyn WallClock>);

impl TimeProvider for CertificateTime {
    fn current_time(&self) -> Option<UnixTime> {
        Some(UnixTime::since_unix_epoch(Duration::from_millis(self.0.now_ms())))
    }
}

impl fmt::Debug for CertificateTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("CertificateTime")
    }
}

fn time_provider(clock: &Arc<dyn WallClock>) -> Arc<dyn TimeProvider> {
    Arc::new(CertificateTime(Arc::clone(clock)))
}

/// For connections without a client certificate, to servers that are known by their authority's fingerprint. With no
/// fingerprint every server is accepted.
pub(crate) fn client_by_fingerprint(
    authority: Option<Fingerprint>,
    check: ServerCheck,
    clock: &Arc<dyn WallClock>,
) -> Result<ClientConfig, TrustError> {
    let provider = crypto_provider();
    let config = ClientConfig::builder_with_details(Arc::clone(&provider), time_provider(clock));
    let config = config.with_protocol_versions(&[&TLS13]).map_err(TrustError::at("TLS"))?;
    let verifier = Arc::new(FingerprintVerifier { authority, check, provider });
    Ok(config.dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth())
}

/// For connections from member to member: both present a certificate, and the server's must name the expected node.
pub(crate) fn member_client(keys: &MemberKeys, clock: &Arc<dyn WallClock>) -> Result<ClientConfig, TrustError> {
    let config =
        ClientConfig::builder_with_details(crypto_provider(), time_provider(clock)).with_protocol_versions(&[&TLS13]);
    let config = config.map_err(TrustError::at("TLS"))?.with_root_certificates(root_store(keys)?);
    config
        .with_client_auth_cert(certificate_chain(keys), parse_private_key(&keys.key)?)
        .map_err(TrustError::at("TLS between nodes"))
}

/// For the peer listener of a member. Certificates are optional, because joining nodes have none.
pub(crate) fn peer_server(keys: &MemberKeys, clock: &Arc<dyn WallClock>) -> Result<ServerConfig, TrustError> {
    let what = "TLS between nodes";
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(root_store(keys)?), crypto_provider());
    let verifier = verifier.allow_unauthenticated().build().map_err(TrustError::at(what))?;
    let config =
        ServerConfig::builder_with_details(crypto_provider(), time_provider(clock)).with_protocol_versions(&[&TLS13]);
    let config = config.map_err(TrustError::at(what))?.with_client_cert_verifier(verifier);
    config.with_single_cert(certificate_chain(keys), parse_private_key(&keys.key)?).map_err(TrustError::at(what))
}

/// For the listeners of a node without a cluster. Its certificate is self-signed. `expected_node` receives the node
/// that members of a cluster expect at this address.
pub(crate) fn pristine_server(
    own: NewAuthority,
    expected_node: watch::Sender<Option<NodeId>>,
) -> Result<ServerConfig, TrustError> {
    let provider = crypto_provider();
    let certificate = CertifiedKey::from_der(vec![own.certificate], parse_private_key(&own.key)?, &provider);
    let certificate = Arc::new(certificate.map_err(TrustError::at("TLS"))?);
    let config = ServerConfig::builder_with_provider(provider).with_protocol_versions(&[&TLS13]);
    let config = config.map_err(TrustError::at("TLS"))?.with_no_client_auth();
    Ok(config.with_cert_resolver(Arc::new(PristineCertResolver { certificate, expected_node })))
}

/// Always returns the same certificate. Members send the expected node's name before they find that it is not here.
#[derive(Debug)]
struct PristineCertResolver {
    certificate: Arc<CertifiedKey>,
    expected_node: watch::Sender<Option<NodeId>>,
}

impl ResolvesServerCert for PristineCertResolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        if let Some(node) = hello.server_name().and_then(parse_node_hostname) {
            self.expected_node.send_replace(Some(node));
        }
        Some(Arc::clone(&self.certificate))
    }
}

/// For the listeners of a member that serve clients.
pub(crate) fn client_server(keys: &MemberKeys) -> Result<ServerConfig, TrustError> {
    let what = "TLS towards clients";
    let config = ServerConfig::builder_with_provider(crypto_provider()).with_safe_default_protocol_versions();
    let config = config.map_err(TrustError::at("TLS"))?.with_no_client_auth();
    let config = config.with_single_cert(certificate_chain(keys), parse_private_key(&keys.key)?);
    configure_for_browsers(config.map_err(TrustError::at(what))?)
}

/// For a gateway with the operator's own certificate.
pub(crate) fn gateway_server(resolver: Arc<dyn ResolvesServerCert>) -> Result<ServerConfig, TrustError> {
    let config = ServerConfig::builder_with_provider(crypto_provider()).with_safe_default_protocol_versions();
    configure_for_browsers(config.map_err(TrustError::at("TLS"))?.with_no_client_auth().with_cert_resolver(resolver))
}

/// Clients resume their sessions with tickets. Without them, rustls remembers only its last 128 clients.
fn configure_for_browsers(mut config: ServerConfig) -> Result<ServerConfig, TrustError> {
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    config.ticketer = Ticketer::new().map_err(TrustError::at("the key of session tickets"))?;
    Ok(config)
}

pub(crate) fn root_store(keys: &MemberKeys) -> Result<RootCertStore, TrustError> {
    let mut roots = RootCertStore::empty();
    roots.add(keys.authority()).map_err(TrustError::at("the authority's certificate"))?;
    Ok(roots)
}

/// The node's certificate and the authority's, which clients need because they know its fingerprint only.
fn certificate_chain(keys: &MemberKeys) -> Vec<CertificateDer<'static>> {
    vec![keys.certificate(), keys.authority()]
}

fn parse_private_key(pem: &str) -> Result<PrivateKeyDer<'static>, TrustError> {
    PrivateKeyDer::from_pem_slice(pem.as_bytes()).map_err(TrustError::at("a private key"))
}
