//! Nodes' certificates: issued when a node joins, renewed before they expire. Only nodes with the authority's key can
//! sign them; those are the nodes with the role `control`.

use std::time::Duration;

use onrush_types::{ClusterId, NodeId};
use rustls::pki_types::UnixTime;
use tracing::warn;

use super::PrivateNetwork;
use crate::{
    IssuedIdentity, JoinCredentials, TrustError,
    authority::{Authority, CERTIFICATE_LIFETIME, host_of, public_key_of},
    member_keys::{MemberKeys, encode_certificate},
    tls,
    verify::{expired_at, is_not_valid_yet, names_host},
};

/// The outcome of [`renew_certificate`](PrivateNetwork::renew_certificate).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CertificateRenewal {
    /// The certificate needs no renewal yet.
    NotDue,
    /// This node has signed a new certificate for itself and uses it.
    Renewed,
    /// The certificate is due and this node cannot sign. Another node can, with
    /// [`sign_certificate`](PrivateNetwork::sign_certificate);
    /// [`install_certificate`](PrivateNetwork::install_certificate) then takes the result.
    NeedsSignature {
        /// This node's public key.
        public_key: Vec<u8>,
    },
}

impl PrivateNetwork {
    /// The credentials for joining a cluster; none without a join token. Stores the node's key first.
    ///
    /// # Errors
    /// The key cannot be written.
    pub fn join_credentials(&self) -> Result<Option<JoinCredentials>, TrustError> {
        let Some(token) = &self.join_token else { return Ok(None) };
        if self.key_storage == super::KeyStorage::Disk {
            self.join_key.store(&self.dir)?;
        }
        let public_key = self.join_key.public_key.clone();
        Ok(Some(JoinCredentials { token: token.name.clone(), secret: token.secret.clone(), public_key }))
    }

    /// Issues a certificate and the cluster's keys to a node that joins. `has_control_role` decides whether it gets
    /// the authority's key.
    ///
    /// # Errors
    /// This node cannot sign certificates, or the public key is invalid.
    pub fn issue_identity(
        &self,
        node: NodeId,
        peer: &str,
        has_control_role: bool,
        public_key: &[u8],
        now_ms: u64,
    ) -> Result<IssuedIdentity, TrustError> {
        let certificate = self.sign_certificate(node, peer, public_key, now_ms)?;
        let membership = self.membership.load();
        let keys = membership.keys.as_ref().ok_or_else(|| TrustError {
            what: "the identity of a new node",
            why: "this node does not belong to a cluster yet".to_owned(),
        })?;
        Ok(IssuedIdentity {
            authority: keys.authority().to_vec(),
            authority_key: keys.authority_key.clone().filter(|_| has_control_role),
            certificate,
            shared: keys.shared.clone(),
        })
    }

    /// Stores the identity that a cluster has issued to this node. The node is a member from now on.
    ///
    /// # Errors
    /// The certificate does not match this node's key, or the keys cannot be written.
    pub fn install_identity(
        &self,
        cluster: ClusterId,
        node: NodeId,
        issued: &IssuedIdentity,
    ) -> Result<(), TrustError> {
        self.store_keys(MemberKeys {
            format: MemberKeys::FORMAT,
            cluster,
            node,
            authority: encode_certificate(&issued.authority),
            authority_key: issued.authority_key.clone(),
            certificate: encode_certificate(&issued.certificate),
            key: self.join_key.key.clone(),
            shared: issued.shared.clone(),
            signed: None,
        })
    }

    /// Renews this node's certificate if at most a third of a lifetime remains or if it is not for the address
    /// `peer`. A node with the role `control` that lacks the authority's key, because it joined without the role, asks
    /// for it in the same way. A time that has gone back causes no renewal: it may be wrong, and the new certificate
    /// would then have expired.
    ///
    /// # Errors
    /// Signing failed, or the keys cannot be written.
    pub fn renew_certificate(
        &self,
        peer: &str,
        has_control_role: bool,
        now_ms: u64,
    ) -> Result<CertificateRenewal, TrustError> {
        let Some(keys) = self.membership.load().keys.clone() else { return Ok(CertificateRenewal::NotDue) };
        let lifetime_ms = u64::try_from(CERTIFICATE_LIFETIME.whole_milliseconds()).unwrap_or(0);
        let roots = tls::root_store(&keys)?;
        // By the certificate's own date, since its signer may have had another time than this node.
        let soon = to_unix_time(now_ms.saturating_add(lifetime_ms / 3 + 1_000));
        let expires_soon = expired_at(&keys.certificate(), &roots, soon).is_some();
        let is_current = |(signed_ms, host): &(u64, String)| {
            // Certificates of builds before cluster version 8 are valid only from the time of their signature.
            let is_early = now_ms < *signed_ms && is_not_valid_yet(&keys.certificate(), &roots, to_unix_time(now_ms));
            host == peer && !expires_soon && !is_early
        };
        let lacks_key = has_control_role && keys.authority_key.is_none();
        if !lacks_key && keys.signed.as_ref().is_some_and(is_current) {
            return Ok(CertificateRenewal::NotDue);
        }
        let public_key = public_key_of(&keys.key)?;
        if keys.authority_key.is_none() {
            return Ok(CertificateRenewal::NeedsSignature { public_key });
        }
        let certificate = self.sign_certificate(keys.node, peer, &public_key, now_ms)?;
        self.install_certificate(&certificate, None, peer, now_ms)?;
        Ok(CertificateRenewal::Renewed)
    }

    /// Signs a member's certificate for this public key. Returns it in DER.
    ///
    /// # Errors
    /// This node does not have the authority's key, or the public key is invalid.
    pub fn sign_certificate(
        &self,
        node: NodeId,
        peer: &str,
        public_key: &[u8],
        now_ms: u64,
    ) -> Result<Vec<u8>, TrustError> {
        let membership = self.membership.load();
        let keys = membership.keys.as_ref().and_then(|keys| Some((keys.authority(), keys.authority_key.as_ref()?)));
        let (authority, authority_key) = keys.ok_or_else(|| TrustError {
            what: "a node's certificate",
            why: "this node cannot sign it; ask a node with the role control".to_owned(),
        })?;
        Ok(Authority::open(&authority, authority_key)?.sign(node, peer, public_key, now_ms)?.to_vec())
    }

    /// The authority's key in PEM, if this node has it.
    pub fn authority_key(&self) -> Option<String> {
        self.membership.load().keys.as_ref()?.authority_key.clone()
    }

    /// Replaces this node's certificate, for new connections. Also stores the authority's key if there is one.
    ///
    /// # Errors
    /// The certificate is for another key or has expired, or the keys cannot be written.
    pub fn install_certificate(
        &self,
        certificate: &[u8],
        authority_key: Option<String>,
        peer: &str,
        now_ms: u64,
    ) -> Result<(), TrustError> {
        let _update = self.update.lock();
        let Some(keys) = self.membership.load().keys.clone() else { return Ok(()) };
        if expired_at(&certificate.into(), &tls::root_store(&keys)?, to_unix_time(now_ms)).is_some() {
            let why = "it has expired already; check the clock of the node that signed it".to_owned();
            return Err(TrustError { what: "the new certificate", why });
        }

        let host = host_of(peer);
        if !names_host(&certificate.into(), host) {
            warn!(
                host,
                "the cluster's authority may not sign for this node's host. Nodes and `onrush` reach it, but clients \
                 with ca.pem refuse it; for them, use --advertise with an IP address, or --tls-cert with --tls-api"
            );
        }

        let certificate = encode_certificate(certificate);
        let authority_key = authority_key.or(keys.authority_key);
        let signed = Some((now_ms, peer.to_owned()));
        self.store_keys(MemberKeys { certificate, authority_key, signed, ..keys })
    }

    /// When this node's certificate expired, in milliseconds since the epoch. None while it is valid, and for nodes
    /// that can sign a new one. Other nodes refuse an expired certificate, also when asked for a new one.
    pub fn certificate_expired_at(&self, now_ms: u64) -> Option<u64> {
        let membership = self.membership.load();
        let keys = membership.keys.as_ref().filter(|keys| keys.authority_key.is_none())?;
        Some(expired_at(&keys.certificate(), &tls::root_store(keys).ok()?, to_unix_time(now_ms))? * 1_000)
    }
}

fn to_unix_time(time_ms: u64) -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_millis(time_ms))
}
