//! The cluster's certificate authority, which signs the nodes' certificates (RFC 5280).

use onrush_types::{ClusterId, NodeId};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PublicKeyData, SignatureAlgorithm,
};
use rustls::pki_types::CertificateDer;
use time::{Duration, OffsetDateTime};

use crate::TrustError;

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

/// Signs certificates.
pub(crate) struct Authority {
    issuer: Issuer<'static, KeyPair>,
}

/// A new authority, as it is stored.
pub(crate) struct NewAuthority {
    pub(crate) certificate: CertificateDer<'static>,
    /// In PEM.
    pub(crate) key: String,
}

impl Authority {
    pub(crate) fn generate(cluster: ClusterId) -> Result<NewAuthority, TrustError> {
        let key = generate_key()?;
        let certificate =
            authority_params(cluster).self_signed(&key).map_err(TrustError::at("the authority's certificate"))?;
        Ok(NewAuthority { certificate: certificate.der().clone(), key: key.serialize_pem() })
    }

    /// Opens a stored authority. The issuer's name is read from the certificate and not derived from the cluster's id:
    /// a recovered cluster has a new id and the authority of the old one.
    pub(crate) fn open(certificate: &CertificateDer<'_>, key: &str) -> Result<Self, TrustError> {
        let key = KeyPair::from_pem(key).map_err(TrustError::at("the authority's key"))?;
        let issuer = Issuer::from_ca_cert_der(certificate, key);
        Ok(Self { issuer: issuer.map_err(TrustError::at("the authority's certificate"))? })
    }

    /// Signs a node's certificate. The node proves with every handshake that it has the private key, so no proof is
    /// needed here. `peer` is the node's address, `host:port`.
    pub(crate) fn sign(
        &self,
        node: NodeId,
        peer: &str,
        public_key: &[u8],
        now_ms: u64,
    ) -> Result<CertificateDer<'static>, TrustError> {
        let what = "a node's certificate";
        let host = peer.rsplit_once(':').map_or(peer, |(host, _)| host);
        let host = host.trim_start_matches('[').trim_end_matches(']');
        // Otherwise a node could get a certificate for another node's name. Names are compared without regard to case
        // (RFC 5280, 7.2).
        if host.trim_end_matches('.').to_ascii_lowercase().ends_with(NODE_DOMAIN) {
            return Err(TrustError { what, why: format!("{host} is reserved for node ids: expected a host's name") });
        }
        let names =
            [node_hostname(node.0), host.to_owned(), "localhost".to_owned(), "127.0.0.1".to_owned(), "::1".to_owned()];
        let mut params = CertificateParams::new(names.to_vec()).map_err(TrustError::at(what))?;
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

    #[test]
    fn certificates_name_nodes_by_id() {
        assert_eq!(parse_node_hostname(&node_hostname(7)), Some(NodeId(7)));
        for other in ["node-7", "node-x.nodes.onrush.internal", "localhost", "7.nodes.onrush.internal"] {
            assert_eq!(parse_node_hostname(other), None, "{other}");
        }
    }

    #[test]
    fn a_node_cannot_use_another_nodes_name_as_its_host() {
        let NewAuthority { certificate, key } = Authority::generate(ClusterId::new()).unwrap();
        let authority = Authority::open(&certificate, &key).unwrap();
        let public_key = public_key_of(&generate_key().unwrap().serialize_pem()).unwrap();
        let sign = |peer: &str| authority.sign(NodeId(2), peer, &public_key, 1_800_000_000_000);
        assert!(sign("host.example:7071").is_ok() && sign("[::1]:7071").is_ok());
        for peer in ["node-1.nodes.onrush.internal:7071", "node-1.NODES.Onrush.internal:7071"] {
            assert!(sign(peer).is_err(), "{peer}");
        }
    }
}
