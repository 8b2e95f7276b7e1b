//! Verifies servers by their authority's fingerprint, without its certificate at hand.

use onrush_egress::crypto_provider;
use std::{sync::Arc, time::Duration};

use rustls::{
    CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    client::{
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor, verify_server_name,
    },
    crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature},
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::ParsedCertificate,
};

use crate::Fingerprint;

/// Accepts servers whose authority has this fingerprint.
#[derive(Debug)]
pub(crate) struct FingerprintVerifier {
    /// Servers send their authority's certificate after their own. With no fingerprint every server is accepted:
    /// before there is a cluster, nodes ask each other for their ids and send no secrets.
    pub(crate) authority: Option<Fingerprint>,
    pub(crate) check: ServerCheck,
    pub(crate) provider: Arc<CryptoProvider>,
}

/// What a server's certificate needs beside the authority's signature.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ServerCheck {
    /// It is valid now. Any node of the cluster may answer.
    ValidNow,
    /// It names the expected member, and may have expired: a node that asks for the time does not know it yet. A member
    /// keeps its key when it renews, so its old certificates are of no use to others.
    NamesMember,
}

/// Whether clients that trust `authority` accept a certificate at this time, whatever name they expect.
pub(crate) fn is_accepted(certificate: &CertificateDer<'_>, authority: &CertificateDer<'_>, now_ms: u64) -> bool {
    let mut roots = RootCertStore::empty();
    let Ok(certificate) = ParsedCertificate::try_from(certificate) else { return false };
    let now = UnixTime::since_unix_epoch(Duration::from_millis(now_ms));
    let algorithms = crypto_provider().signature_verification_algorithms.all;
    roots.add(authority.clone()).is_ok()
        && verify_server_cert_signed_by_trust_anchor(&certificate, &roots, &[], now, algorithms).is_ok()
}

/// Whether a certificate is for a DNS name or an IP address.
pub(crate) fn names_host(certificate: &CertificateDer<'_>, host: &str) -> bool {
    let Ok(name) = ServerName::try_from(host) else { return false };
    ParsedCertificate::try_from(certificate).is_ok_and(|parsed| verify_server_name(&parsed, &name).is_ok())
}

/// When a certificate expired, in seconds since the epoch; none if it is valid, or invalid for another reason.
pub(crate) fn expired_at(certificate: &CertificateDer<'_>, roots: &RootCertStore, now: UnixTime) -> Option<u64> {
    let certificate = ParsedCertificate::try_from(certificate).ok()?;
    let algorithms = crypto_provider().signature_verification_algorithms.all;
    match verify_server_cert_signed_by_trust_anchor(&certificate, roots, &[], now, algorithms) {
        Err(Error::InvalidCertificate(CertificateError::ExpiredContext { not_after, .. })) => Some(not_after.as_secs()),
        Ok(()) | Err(_) => None,
    }
}

/// Whether the validity of a certificate begins after `now`.
pub(crate) fn is_not_valid_yet(certificate: &CertificateDer<'_>, roots: &RootCertStore, now: UnixTime) -> bool {
    let Ok(certificate) = ParsedCertificate::try_from(certificate) else { return false };
    let algorithms = crypto_provider().signature_verification_algorithms.all;
    let verified = verify_server_cert_signed_by_trust_anchor(&certificate, roots, &[], now, algorithms);
    matches!(verified, Err(Error::InvalidCertificate(CertificateError::NotValidYetContext { .. })))
}

impl ServerCertVerifier for FingerprintVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Some(expected) = self.authority else { return Ok(ServerCertVerified::assertion()) };
        let authority = intermediates.iter().find(|certificate| Fingerprint::of(certificate) == expected);
        let authority = authority.ok_or(Error::InvalidCertificate(CertificateError::UnknownIssuer))?;
        let mut roots = RootCertStore::empty();
        roots.add(authority.clone().into_owned())?;
        let certificate = ParsedCertificate::try_from(end_entity)?;
        let algorithms = self.provider.signature_verification_algorithms.all;
        let verify_at = |time| verify_server_cert_signed_by_trust_anchor(&certificate, &roots, &[], time, algorithms);
        match self.check {
            ServerCheck::ValidNow => verify_at(now)?,
            ServerCheck::NamesMember => {
                verify_server_name(&certificate, name)?;
                match verify_at(now) {
                    Err(Error::InvalidCertificate(
                        CertificateError::ExpiredContext { not_after: valid_at, .. }
                        | CertificateError::NotValidYetContext { not_before: valid_at, .. },
                    )) => verify_at(valid_at)?,
                    verified => verified?,
                }
            }
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.provider.signature_verification_algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.provider.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}
