//! Tells a service whether its connection uses TLS, on a listener that also accepts plain text.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

/// Whether a connection uses TLS. Its service is created before its first byte arrives, so the two share this flag,
/// which the connection sets before the first request.
#[derive(Debug, Clone, Default)]
pub struct TlsFlag(Arc<AtomicBool>);

impl TlsFlag {
    /// Records that the connection uses TLS.
    pub fn set(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    /// Whether the connection uses TLS.
    pub fn is_set(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}
