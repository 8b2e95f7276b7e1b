//! What the catalog has for the account and for each host: JSON, as secrets in the reserved namespace. The types with
//! keys are not `Debug`.

use std::collections::BTreeMap;

use onrush_catalog::Catalog;
use onrush_trust::Vault;
use onrush_types::{ACME_NAMESPACE, Digest, SecretName};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use sha2::{Digest as _, Sha256};

const ACCOUNT: &str = "account";

/// The cluster's account at an authority.
#[derive(Serialize, Deserialize)]
pub(crate) struct AccountRecord {
    pub(crate) directory: String,
    /// Of the account's key. With it, any node can answer any challenge of the account.
    pub(crate) thumbprint: String,
    /// As `instant-acme` stores them.
    pub(crate) credentials: serde_json::Value,
}

/// The certificate of a host, and the progress towards the next one.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct HostRecord {
    pub(crate) host: String,
    pub(crate) issued: Option<IssuedCertificate>,
    pub(crate) order: Option<PendingOrder>,
    pub(crate) failure: Option<OrderFailure>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct IssuedCertificate {
    /// The authority that has issued it.
    pub(crate) directory: String,
    /// PEM, like `key`.
    pub(crate) chain: String,
    pub(crate) key: String,
    pub(crate) not_before_ms: u64,
    pub(crate) not_after_ms: u64,
    /// By the cluster's clock, because authorities backdate `not_before_ms`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) obtained_ms: Option<u64>,
}

/// Committed before the order is finalized, so that another leader can fetch the certificate and has its key.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct PendingOrder {
    pub(crate) url: String,
    pub(crate) key: String,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct OrderFailure {
    /// The authority; its backoff does not bind another one.
    pub(crate) directory: String,
    /// The fingerprint of the issuer's settings at the time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) settings: Option<String>,
    pub(crate) why: String,
    /// Failures since the last certificate.
    pub(crate) count: u32,
    pub(crate) at_ms: u64,
    pub(crate) retry_ms: u64,
}

/// All records of a catalog.
#[derive(Default)]
pub(crate) struct Records {
    pub(crate) account: Option<AccountRecord>,
    pub(crate) hosts: BTreeMap<String, HostRecord>,
}

impl Records {
    /// None while this node lacks a key of the cluster. A record that was restored without its key counts as missing.
    pub(crate) fn read(catalog: &Catalog, vault: &Vault) -> Option<Self> {
        let mut records = Self::default();
        for secret in catalog.secrets.values().filter(|secret| secret.name.namespace.as_str() == ACME_NAMESPACE) {
            let Some(sealed) = &secret.value else { continue };
            let value = vault.open(&secret.name, sealed).ok()?;
            if secret.name.name.as_str() == ACCOUNT {
                records.account = decode(value.expose());
            } else if let Some(record) = decode::<HostRecord>(value.expose()) {
                records.hosts.insert(record.host.clone(), record);
            }
        }
        Some(records)
    }

    /// The account alone, which is cheap enough for each request of a challenge.
    pub(crate) fn read_account(catalog: &Catalog, vault: &Vault) -> Option<AccountRecord> {
        let name = account_secret();
        decode(vault.open(&name, catalog.secrets.get(&name)?.value.as_ref()?).ok()?.expose())
    }
}

fn decode<T: DeserializeOwned>(json: &str) -> Option<T> {
    serde_json::from_str(json).ok()
}

pub(crate) fn account_secret() -> SecretName {
    secret_name(ACCOUNT)
}

/// A host is too long for a name, and has dots.
pub(crate) fn host_secret(host: &str) -> SecretName {
    secret_name(&format!("host-{:.40}", Digest(Sha256::digest(host).into()).to_string()))
}

fn secret_name(name: &str) -> SecretName {
    let label = |text: &str| text.parse().expect("the names of records are DNS labels");
    SecretName::new(label(ACME_NAMESPACE), label(name))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_record_of_version_8_is_read() {
        let issued = json!({ "directory": "d", "chain": "c", "key": "k", "not_before_ms": 1, "not_after_ms": 2 });
        let failure = json!({ "directory": "d", "why": "no", "count": 1, "at_ms": 3, "retry_ms": 4 });
        let released = json!({ "host": "a.example", "issued": issued, "order": null, "failure": failure });

        let record: HostRecord = serde_json::from_value(released).unwrap();
        assert!(record.issued.unwrap().obtained_ms.is_none() && record.failure.unwrap().settings.is_none());
    }
}
