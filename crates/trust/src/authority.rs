//! The cluster's certificate authority, which signs the nodes' certificates (RFC 5280).

mod scope; // the names that an authority may sign for

use onrush_types::{ClusterId, NodeId};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PublicKeyData, SignatureAlgorithm,
};
use rustls::pki_types::CertificateDer;
use time::{Duration, OffsetDateTime};

pub use self::scope::AuthorityScope;
use crate::{TrustError, verify::is_accepted};

/// How long a node's certificate is valid. It is renewed after two thirds of that.
pub(crate) const CERTIFICATE_LIFETIME: Duration = Duration::days(30);

/// The domain of the names in nodes' certificates.
const NODE_DOMAIN: &str = ".nodes.onrush.internal";

/// The name that a node has in its certificate.
pub(crate) fn node_hostname(node: u64) -> String {
    format!("node-{node}{NODE_DOMAIN}")
}

/// The node that a name in a certificate stands for; none if it is not a node's name.
pub(crate) fn parse_node_hostname(name: &str) -> Option<NodeId> {
    name.strip_suffix(NODE_DOMAIN)?.strip_prefix("node-")?.parse().ok().map(NodeId)
}

/// The host of `host:port`, without the brackets of an IPv6 address.
pub(crate) fn host_of(peer: &str) -> &str {
    peer.rsplit_once(':').map_or(peer, |(host, _)| host).trim_start_matches('[').trim_end_matches(']')
}

/// Signs certificates.
pub(crate) struct Authority {
    issuer: Issuer<'static, KeyPair>,
    certificate: CertificateDer<'static>,
}

/// A new authority, as it is stored.
pub(crate) struct NewAuthority {
    pub(crate) certificate: CertificateDer<'static>,
    /// In PEM.
    pub(crate) key: String,
}

impl Authority {
    /// `peer` is the address of the cluster's first node.
    pub(crate) fn generate(cluster: ClusterId, scope: &AuthorityScope, peer: &str) -> Result<NewAuthority, TrustError> {
        let key = generate_key()?;
        let mut params = authority_params(cluster);
        params.name_constraints = scope.constraints(peer);
        let certificate = params.self_signed(&key).map_err(TrustError::at("the authority's certificate"))?;
        Ok(NewAuthority { certificate: certificate.der().clone(), key: key.serialize_pem() })
    }

    /// Opens a stored authority. The issuer's name is read from the certificate and not derived from the cluster's id:
    /// a recovered cluster has a new id and the authority of the old one.
    pub(crate) fn open(certificate: &CertificateDer<'_>, key: &str) -> Result<Self, TrustError> {
        let key = KeyPair::from_pem(key).map_err(TrustError::at("the authority's key"))?;
        let issuer = Issuer::from_ca_cert_der(certificate, key);
        let issuer = issuer.map_err(TrustError::at("the authority's certificate"))?;
        Ok(Self { issuer, certificate: certificate.clone().into_owned() })
    }

    /// Signs a node's certificate. The node proves with every handshake that it has the private key, so no proof is
    /// needed here. `peer` is the node's address, `host:port`. Its host is left out if the authority may not sign for
    /// it. Nodes and `onrush` do not need it: they know a node by its id, and the cluster by its authority.
    pub(crate) fn sign(
        &self,
        node: NodeId,
        peer: &str,
        public_key: &[u8],
        now_ms: u64,
    ) -> Result<CertificateDer<'static>, TrustError> {
        let host = host_of(peer);
        // Otherwise a node could get a certificate for another node's name. Names are compared without regard to case
        // (RFC 5280, 7.2).
        if host.trim_end_matches('.').to_ascii_lowercase().ends_with(NODE_DOMAIN) {
            let why = format!("{host} is reserved for node ids: expected a host's name");
            return Err(TrustError { what: "a node's certificate", why });
        }

        let certificate = self.sign_for_host(node, Some(host), public_key, now_ms)?;
        if is_accepted(&certificate, &self.certificate, now_ms) {
            return Ok(certificate);
        }
        self.sign_for_host(node, None, public_key, now_ms)
    }

    fn sign_for_host(
        &self,
        node: NodeId,
        host: Option<&str>,
        public_key: &[u8],
        now_ms: u64,
    ) -> Result<CertificateDer<'static>, TrustError> {
        let what = "a node's certificate";
        let mut names = vec![node_hostname(node.0)];
        names.extend(host.into_iter().chain(["localhost", "127.0.0.1", "::1"]).map(str::to_owned));
        let mut params = CertificateParams::new(names).map_err(TrustError::at(what))?;
        let now = OffsetDateTime::from_unix_timestamp(i64::try_from(now_ms / 1_000).unwrap_or(i64::MAX));
        let now = now.map_err(TrustError::at(what))?;
        // A later start would protect nothing, and would shut the node out when the time is set back.
        params.not_before = OffsetDateTime::UNIX_EPOCH;
        params.not_after = now + CERTIFICATE_LIFETIME;
        params.distinguished_name = common_name(format!("node {node}"));
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let signed = params.signed_by(&RawPublicKey(public_key), &self.issuer).map_err(TrustError::at(what))?;
        Ok(signed.der().clone())
    }
}

/// Generates a key for a certificate: ECDSA on P-256, which every client supports.
pub(crate) fn generate_key() -> Result<KeyPair, TrustError> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(TrustError::at("a new key"))
}

/// The public half of a key in PEM.
pub(crate) fn public_key_of(key: &str) -> Result<Vec<u8>, TrustError> {
    let key = KeyPair::from_pem(key).map_err(TrustError::at("the node's key"))?;
    Ok(key.public_key_raw().to_vec())
}

fn authority_params(cluster: ClusterId) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = common_name(format!("Onrush cluster {cluster}"));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

fn common_name(name: String) -> DistinguishedName {
    let mut names = DistinguishedName::new();
    names.push(DnType::CommonName, name);
    names
}

/// The public key of another node, whose private key is not here.
struct RawPublicKey<'a>(&'a [u8]);

impl PublicKeyData for RawPublicKey<'_> {
    fn der_bytes(&self) -> &[u8] {
        self.0
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &PKCS_ECDSA_P256_SHA256
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::verify::names_host;

    const NOW_MS: u64 = 1_800_000_000_000;

    fn generate(scope: &AuthorityScope, peer: &str) -> Authority {
        let NewAuthority { certificate, key } = Authority::generate(ClusterId::new(), scope, peer).unwrap();
        Authority::open(&certificate, &key).unwrap()
    }

    /// Whether clients accept a certificate for this host. A node under it gets a valid certificate in any case.
    fn may_sign_for(authority: &Authority, host: &str) -> bool {
        let public_key = public_key_of(&generate_key().unwrap().serialize_pem()).unwrap();
        let forged = authority.sign_for_host(NodeId(2), Some(host), &public_key, NOW_MS).unwrap();
        let is_permitted = is_accepted(&forged, &authority.certificate, NOW_MS);
        let issued = authority.sign(NodeId(2), &format!("{host}:7071"), &public_key, NOW_MS).unwrap();
        assert!(is_accepted(&issued, &authority.certificate, NOW_MS), "{host}");
        assert_eq!(names_host(&issued, host), is_permitted, "{host}");
        is_permitted
    }

    #[test]
    fn a_new_authority_signs_only_for_names_of_its_cluster() {
        let peers = ["App:7071", "a.ops.internal:7071", "[fd00::1]:7071", "in valid:7071"].map(str::to_owned).into();
        let domains = vec![AuthorityScope::parse_domain("*.Nodes.example.org").unwrap()];
        let authority = generate(&AuthorityScope::Limited { peers, domains }, "web-01.example.com:7071");
        let own = "web-01.example.com web-17.example.com app b.ops.internal c.nodes.example.org 203.0.113.9 fd00::9";
        for host in own.split(' ') {
            assert!(may_sign_for(&authority, host), "{host}");
        }
        for host in ["www.example.com", "example.com", "example.org", "bank.app", "wiki.internal", "other"] {
            assert!(!may_sign_for(&authority, host), "{host}");
        }
        assert!(may_sign_for(&generate(&AuthorityScope::default(), "node1:7071"), "node12"));
        assert!(may_sign_for(&generate(&AuthorityScope::default(), "internal:7071"), "internal"));
        assert!(may_sign_for(&generate(&AuthorityScope::Unlimited, "node1:7071"), "www.example.com"));
    }

    #[test]
    fn certificates_name_nodes_by_id() {
        assert_eq!(parse_node_hostname(&node_hostname(7)), Some(NodeId(7)));
        for other in ["node-7", "node-x.nodes.onrush.internal", "localhost", "7.nodes.onrush.internal"] {
            assert_eq!(parse_node_hostname(other), None, "{other}");
        }
    }

    #[test]
    fn a_node_cannot_use_another_nodes_name_as_its_host() {
        let authority = generate(&AuthorityScope::default(), "127.0.0.1:7071");
        let public_key = public_key_of(&generate_key().unwrap().serialize_pem()).unwrap();
        let sign = |peer: &str| authority.sign(NodeId(2), peer, &public_key, NOW_MS);
        assert!(sign("host.example:7071").is_ok() && sign("[::1]:7071").is_ok());
        for peer in ["node-1.nodes.onrush.internal:7071", "node-1.NODES.Onrush.internal:7071"] {
            assert!(sign(peer).is_err(), "{peer}");
        }
    }
}
