//! The implementation of cryptography that TLS and random secrets use.

use std::sync::Arc;

use rustls::crypto::{CryptoProvider, ring};

/// The provider for every TLS connection of Onrush.
#[expect(deprecated, reason = "`ring` has no post-quantum key exchange, but tokens, ACME and S3 need it anyway")]
pub fn crypto_provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}
