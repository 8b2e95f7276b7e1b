//! Secrets and the keys that encrypt them. A function's secrets exist as long as the function names them, and a key is
//! dropped only after all secrets are encrypted with another one.

use std::sync::Arc;

use onrush_types::{
    Code, CodedError, EncryptedValue, FunctionName, FunctionSpec, KeyId, Revision, SECRET_BYTES, SecretName,
};

use super::{Effect, refuse};
use crate::{ActiveKeys, Catalog, Outcome, SECRETS_IN_ALL, SECRETS_PER_NAMESPACE, SecretRecord, secret::in_namespace};

/// Upper bound for what encryption adds to a value.
const MAX_SEAL_OVERHEAD: usize = 256;

/// Maximum number of functions that a refusal names.
const MAX_NAMED: usize = 10;

impl Catalog {
    /// Setting the same value again counts as a change: otherwise a client could find out a secret by guessing.
    pub(super) fn set_secret(
        &mut self,
        name: &SecretName,
        value: &EncryptedValue,
        at_ms: u64,
    ) -> Result<Effect, CodedError> {
        if let Some(why) = name.problem() {
            return Err(refuse(Code::BadRequest, why));
        }
        if value.bytes.len() > SECRET_BYTES + MAX_SEAL_OVERHEAD {
            return Err(refuse(Code::TooLarge, format!("value: at most {} KiB", SECRET_BYTES >> 10)));
        }
        if self.keys.current.is_some_and(|current| current != value.key) {
            let why = format!("{name}: the cluster's keys were changed in the meantime; try again");
            return Err(refuse(Code::Conflict, why));
        }
        if !self.secrets.contains_key(name) {
            let namespace = &name.namespace;
            let advice = "as many as it may; remove one that no function needs";
            if self.secrets.len() >= SECRETS_IN_ALL {
                return Err(refuse(Code::Conflict, format!("the cluster has {SECRETS_IN_ALL} secrets, {advice}")));
            }
            if self.secrets_in(namespace).count() >= SECRETS_PER_NAMESPACE {
                let why = format!("namespace {namespace} has {SECRETS_PER_NAMESPACE} secrets, {advice}");
                return Err(refuse(Code::Conflict, why));
            }
        }
        self.keys.current = Some(value.key);
        let changed = self.revision.next();
        let value = Some(value.clone());
        let secret = SecretRecord { name: name.clone(), changed, changed_ms: at_ms, value };
        self.secrets.insert(name.clone(), Arc::new(secret));
        Ok(Effect::Changed(Outcome::Done))
    }

    pub(super) fn remove_secret(&mut self, name: &SecretName) -> Result<Effect, CodedError> {
        if !self.secrets.contains_key(name) {
            let why = format!("there is no secret {name}; `onrush secret list` shows those there are");
            return Err(refuse(Code::NotFound, why));
        }
        let users = self.users_of_secrets(&name.namespace).remove(name.name.as_str()).unwrap_or_default();
        if !users.is_empty() {
            let mut names: Vec<_> = users.iter().take(MAX_NAMED).map(ToString::to_string).collect();
            if users.len() > MAX_NAMED {
                names.push(format!("and {} more", users.len() - MAX_NAMED));
            }
            let why = format!(
                "secret {name} stays while functions name it: {}. Deploy them without it first, or remove them; \
                 published versions and those that routes name count too",
                names.join(", ")
            );
            return Err(refuse(Code::Conflict, why));
        }
        self.secrets.remove(name);
        self.remove_databases_of(name);
        Ok(Effect::Changed(Outcome::Done))
    }

    /// Refuses a version that names a missing secret.
    pub(super) fn check_secrets(&self, function: &FunctionName, spec: &FunctionSpec) -> Result<(), CodedError> {
        spec.secrets.iter().try_for_each(|name| self.check_secret(function, name))
    }

    /// Refuses a function that names this secret if it does not exist.
    pub(super) fn check_secret(&self, function: &FunctionName, name: &str) -> Result<(), CodedError> {
        if in_namespace(function, name).is_some_and(|name| self.secrets.contains_key(&name)) {
            return Ok(());
        }
        let namespace = &function.namespace;
        let why = format!(
            "{function}: secrets: namespace {namespace} has no secret {name:?}; set it first: onrush secret set \
             {name} -n {namespace} @FILE"
        );
        Err(refuse(Code::NotFound, why))
    }

    /// Announces a new key, which nodes then fetch from each other. Replaces an earlier announcement that was
    /// abandoned.
    pub(super) fn announce_key(&mut self, current: KeyId, next: KeyId) -> Result<Effect, CodedError> {
        if self.keys.current.is_some_and(|known| known != current) || current == next {
            return Err(refuse(Code::Conflict, "the cluster's keys were changed in the meantime; try again"));
        }
        if let Some(last) = self.keys.last {
            let why = format!("key {last} was replaced and is still in use; it has to go first");
            return Err(refuse(Code::Conflict, why));
        }
        self.keys = ActiveKeys { current: Some(current), next: Some(next), last: None };
        Ok(Effect::Changed(Outcome::Done))
    }

    /// Activates the new key: all nodes have it.
    pub(super) fn activate_key(&mut self, key: KeyId) -> Result<Effect, CodedError> {
        if self.keys.current == Some(key) {
            return Ok(Effect::Unchanged(Outcome::Done));
        }
        if self.keys.next != Some(key) {
            return Err(refuse(
                Code::Conflict,
                format!("key {key} is not on its way to the nodes any more; try again"),
            ));
        }
        self.keys = ActiveKeys { current: Some(key), next: None, last: self.keys.current };
        Ok(Effect::Changed(Outcome::Done))
    }

    /// Stores the same value, encrypted with the current key. Functions do not see a change. Does nothing if the
    /// secret got another value since.
    pub(super) fn reencrypt_secret(
        &mut self,
        name: &SecretName,
        changed: Revision,
        value: &EncryptedValue,
    ) -> Result<Effect, CodedError> {
        if self.keys.current != Some(value.key) {
            return Err(refuse(Code::Conflict, "the cluster's keys were changed in the meantime; try again"));
        }
        let Some(known) = self.secrets.get(name).filter(|known| known.changed == changed) else {
            return Ok(Effect::Unchanged(Outcome::Done));
        };
        let secret = SecretRecord { value: Some(value.clone()), ..SecretRecord::clone(known) };
        self.secrets.insert(name.clone(), Arc::new(secret));
        Ok(Effect::Changed(Outcome::Done))
    }

    /// Drops a replaced key.
    pub(super) fn retire_key(&mut self, key: KeyId) -> Result<Effect, CodedError> {
        if self.keys.last != Some(key) {
            return Ok(Effect::Unchanged(Outcome::Done));
        }
        let uses_key = |secret: &&Arc<SecretRecord>| secret.value.as_ref().is_some_and(|value| value.key == key);
        if let Some(secret) = self.secrets.values().find(uses_key) {
            return Err(refuse(Code::Conflict, format!("secret {} is still sealed with key {key}", secret.name)));
        }
        self.keys.last = None;
        Ok(Effect::Changed(Outcome::Done))
    }
}
