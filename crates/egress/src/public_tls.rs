//! TLS to servers that do not belong to the cluster.

use std::{fmt::Display, path::Path};

use onrush_types::has_byte_order_mark;
use rustls::{
    ClientConfig, RootCertStore,
    pki_types::{CertificateDer, pem::PemObject as _},
};

/// A client that trusts the public certificate authorities, and those in the operator's file.
///
/// # Errors
/// What is wrong with the file.
pub fn public_tls(authorities: Option<&Path>) -> Result<ClientConfig, String> {
    let mut roots = RootCertStore { roots: webpki_roots::TLS_SERVER_ROOTS.to_vec() };
    if let Some(file) = authorities {
        let failed = |error: &dyn Display| format!("{}: {error}", file.display());
        let text = std::fs::read(file).map_err(|error| failed(&error))?;
        // Refused and not cleaned, because libraries read the same files. Concatenated files have marks in the middle.
        if has_byte_order_mark(&text) || String::from_utf8_lossy(&text).contains('\u{feff}') {
            return Err(failed(&"has a byte order mark, which hides a certificate: save it as UTF-8 without one"));
        }
        if CertificateDer::pem_slice_iter(&text).next().is_none() {
            return Err(failed(&"contains no certificate in PEM: expected -----BEGIN CERTIFICATE-----"));
        }
        for authority in CertificateDer::pem_slice_iter(&text) {
            roots.add(authority.map_err(|error| failed(&error))?).map_err(|error| failed(&error))?;
        }
    }
    let config = ClientConfig::builder_with_provider(crate::crypto_provider());
    let config = config.with_safe_default_protocol_versions().map_err(|error| format!("TLS: {error}"))?;
    Ok(config.with_root_certificates(roots).with_no_client_auth())
}
