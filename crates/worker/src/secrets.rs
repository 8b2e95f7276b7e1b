//! Decrypts the secrets of a version, shortly before its first instance starts.

use std::sync::Arc;

use onrush_catalog::{Catalog, FunctionVersion};
use onrush_trust::{Vault, open_function_secrets};
use onrush_types::SecretValue;
use tokio::sync::watch;

/// The encrypted secrets of the cluster, and the keys to decrypt them.
pub(crate) struct SecretSource {
    pub(crate) vault: Vault,
    pub(crate) catalog: watch::Receiver<Arc<Catalog>>,
}

impl SecretSource {
    /// The environment variables with the secrets that the version names.
    ///
    /// # Errors
    /// Which secret is missing or cannot be decrypted, and what to do.
    pub(crate) fn decrypt_for(
        &self,
        catalog: &Catalog,
        version: &FunctionVersion,
    ) -> Result<Vec<(String, SecretValue)>, String> {
        open_function_secrets(&self.vault, catalog, &version.function, &version.spec)
    }
}
