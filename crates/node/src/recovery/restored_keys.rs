//! The shared key of a restored cluster, and its secrets.

use std::{collections::BTreeMap, sync::Arc};

use anyhow::{Context as _, ensure};
use onrush_catalog::{ActiveKeys, Catalog, SecretRecord};
use onrush_trust::{Secret, SharedKeys, Vault};
use onrush_types::{SecretName, SecretValue};

use super::BackupManifest;

const WRONG_KEYS: &str = "--keys: these keys are not those of the cluster at the time of the backup";

type SecretValues = BTreeMap<SecretName, SecretValue>;

/// The keys of a cluster that is restored with `--keys`. It gets a new key, and keeps the old one as the previous key
/// until its next rotation: that verifies signed URLs, and callbacks have a signature for each key.
pub(super) fn inherit_keys(
    old_keys: &SharedKeys,
    catalog: &Catalog,
    manifest: &BackupManifest,
) -> anyhow::Result<SharedKeys> {
    let old_key = match &manifest.key_id {
        Some(id) => old_keys.all().find(|key| key.id().to_string() == *id).with_context(|| {
            format!("{WRONG_KEYS}: they lack the key {id}. Use trust.json of a node from that time, or omit --keys")
        })?,
        None => catalog.keys.current.and_then(|id| old_keys.get(id)).unwrap_or_else(|| old_keys.current()),
    };
    // A cluster has one previous key at most. If the old cluster had one too, both of its keys stay as they are.
    let previous = catalog.keys.last.and_then(|id| old_keys.get(id)).filter(|previous| *previous != old_key);
    Ok(match previous {
        Some(previous) => SharedKeys::from(old_key.clone()).with(previous.clone()),
        None => SharedKeys::random()?.with(old_key.clone()),
    })
}

/// The values of the secrets that can be decrypted. With `old_keys`, that must be all of them.
pub(super) fn decrypt_secrets(catalog: &Catalog, old_keys: Option<&SharedKeys>) -> anyhow::Result<SecretValues> {
    // The key of clusters with --insecure is public.
    let vaults: Vec<_> = old_keys.cloned().map(Vault::new).into_iter().chain([Vault::insecure()]).collect();
    let mut values = SecretValues::new();
    let mut undecrypted = Vec::new();
    for (name, secret) in &catalog.secrets {
        let Some(sealed) = &secret.value else { continue };
        match vaults.iter().find_map(|vault| vault.open(name, sealed).ok()) {
            Some(value) => drop(values.insert(name.clone(), value)),
            None => undecrypted.push(name.to_string()),
        }
    }

    ensure!(
        old_keys.is_none() || undecrypted.is_empty(),
        "{WRONG_KEYS}: they do not decrypt {}. Use trust.json of a node from that time, or omit --keys and set these \
         secrets again",
        undecrypted.join(", ")
    );
    Ok(values)
}

/// Encrypts the secrets for a cluster with these keys, or with `--insecure`. Those without a value keep their names.
pub(super) fn encrypt_secrets(
    catalog: &mut Catalog,
    values: &SecretValues,
    keys: Option<&SharedKeys>,
) -> anyhow::Result<()> {
    let vault = keys.cloned().map_or_else(Vault::insecure, Vault::new);
    let last = keys.and_then(|keys| keys.all().nth(1)).map(Secret::id);
    let current = keys.filter(|_| last.is_some()).map(|keys| keys.current().id());
    catalog.keys = ActiveKeys { current, next: None, last };
    for (name, secret) in catalog.secrets.clone() {
        let value = values.get(&name).map(|value| vault.seal(&name, value, None)).transpose()?;
        catalog.keys.current = value.as_ref().map(|value| value.key).or(catalog.keys.current);
        catalog.secrets.insert(name, Arc::new(SecretRecord { value, ..SecretRecord::clone(&secret) }));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn manifest_of(keys: &SharedKeys) -> BackupManifest {
        BackupManifest { key_id: Some(keys.current().id().to_string()), ..BackupManifest::default() }
    }

    #[test]
    fn the_key_of_the_first_cluster_survives_two_restores_and_a_foreign_key_is_refused() {
        let first = SharedKeys::random().unwrap();
        let mut catalog = Catalog::default();
        let second = inherit_keys(&first, &catalog, &manifest_of(&first)).unwrap();
        encrypt_secrets(&mut catalog, &SecretValues::new(), Some(&second)).unwrap();
        assert_ne!(second.current(), first.current());
        assert_eq!(catalog.keys.all().collect::<Vec<_>>(), [second.current().id(), first.current().id()]);

        assert_eq!(inherit_keys(&second, &catalog, &manifest_of(&second)).unwrap(), second);
        let refused = inherit_keys(&first, &catalog, &manifest_of(&second)).unwrap_err().to_string();
        assert!(refused.contains("they lack the key"), "{refused}");
    }
}
