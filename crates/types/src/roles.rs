//! What a node does in its cluster, and whether the cluster may rely on it.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

/// A set of roles; written `gateway,worker,control`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Roles {
    /// Accepts function calls.
    pub gateway: bool,
    /// Runs functions.
    pub worker: bool,
    /// May become a Raft voter.
    pub control: bool,
    /// Holds objects and code even without a vote.
    pub storage: StorageRole,
    /// Holds nothing, and is a member only while it runs. Never together with `control` or `storage`.
    pub ephemeral: bool,
}

/// Whether a node has the role `storage`, and why.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum StorageRole {
    /// Its settings do not mention the role.
    Unset,
    /// Its settings name the role.
    Configured,
    /// It was a member when every node held copies, and keeps the role until its settings mention it.
    Inherited,
    /// Its settings say `no-storage`, which ends an inherited role.
    Declined,
}

impl Roles {
    /// No role at all.
    pub const NONE: Self =
        Self { gateway: false, worker: false, control: false, storage: StorageRole::Unset, ephemeral: false };

    /// The default roles of an ephemeral node.
    pub const EPHEMERAL: Self = Self { gateway: true, worker: true, ephemeral: true, ..Self::NONE };

    /// Whether the node has the role `storage`, for whichever reason.
    pub const fn has_storage(self) -> bool {
        matches!(self.storage, StorageRole::Configured | StorageRole::Inherited)
    }

    /// Without `storage` and `ephemeral`, which gossip carries under another key.
    #[must_use]
    pub const fn basic(self) -> Self {
        Self { storage: StorageRole::Unset, ephemeral: false, ..self }
    }

    /// The roles of a member that had `previous`, after it has registered with these.
    #[must_use]
    pub const fn replacing(self, previous: Self) -> Self {
        match (previous.storage, self.storage) {
            (StorageRole::Inherited, StorageRole::Unset) if !self.ephemeral => {
                Self { storage: StorageRole::Inherited, ..self }
            }
            _ => self,
        }
    }

    /// The roles as operators see them: without the reason for `storage`.
    #[must_use]
    pub const fn effective(self) -> Self {
        Self { storage: if self.has_storage() { StorageRole::Configured } else { StorageRole::Unset }, ..self }
    }
}

impl Default for Roles {
    fn default() -> Self {
        Self { gateway: true, worker: true, control: true, ..Self::NONE }
    }
}

impl fmt::Display for Roles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = [
            (self.gateway, "gateway"),
            (self.worker, "worker"),
            (self.control, "control"),
            (self.storage == StorageRole::Configured, "storage"),
            (self.storage == StorageRole::Inherited, "inherited-storage"),
            (self.storage == StorageRole::Declined, "no-storage"),
            (self.ephemeral, "ephemeral"),
        ];
        let enabled: Vec<_> = names.iter().filter(|(is_set, _)| *is_set).map(|(_, name)| *name).collect();
        f.write_str(&enabled.join(","))
    }
}

impl FromStr for Roles {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut roles = Self::NONE;
        for name in text.split(',').map(str::trim) {
            match name.to_ascii_lowercase().as_str() {
                "gateway" => roles.gateway = true,
                "worker" => roles.worker = true,
                "control" => roles.control = true,
                "storage" | "no-storage" | "inherited-storage" if roles.storage != StorageRole::Unset => {
                    return Err(format!("invalid roles {text:?}: name storage or no-storage only once"));
                }
                "storage" => roles.storage = StorageRole::Configured,
                "inherited-storage" => roles.storage = StorageRole::Inherited,
                "no-storage" => roles.storage = StorageRole::Declined,
                "ephemeral" => roles.ephemeral = true,
                _ => return Err(format!("unknown role {name:?}: expected gateway, worker, control or storage")),
            }
        }
        Ok(roles)
    }
}

impl TryFrom<String> for Roles {
    type Error = String;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl From<Roles> for String {
    fn from(roles: Roles) -> Self {
        roles.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn roles(text: &str) -> Roles {
        text.parse().unwrap()
    }

    #[test]
    fn roles_read_back_and_unknown_ones_are_named() {
        for text in ["gateway,worker,control", "worker", "storage", "worker,inherited-storage", "worker,ephemeral"] {
            assert_eq!(roles(text).to_string(), text);
        }
        assert_eq!(roles("Storage, WORKER").to_string(), "worker,storage");
        assert!("gateway,king".parse::<Roles>().unwrap_err().contains("king"));
        assert!("storage,no-storage".parse::<Roles>().is_err());
    }

    #[test]
    fn inherited_storage_lasts_until_the_settings_mention_it() {
        for (previous, configured, has_storage) in [
            ("worker,inherited-storage", "gateway", true),
            ("worker,inherited-storage", "worker,no-storage", false),
            ("worker,inherited-storage", "worker,ephemeral", false),
            ("worker,storage", "worker", false),
            ("worker", "worker,storage", true),
        ] {
            let replaced = roles(configured).replacing(roles(previous));
            assert_eq!(replaced.has_storage(), has_storage, "{previous} -> {configured}");
        }
    }
}
