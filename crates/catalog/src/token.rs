//! Tokens as the cluster agreed on them: their names and hashes, never their secrets.

use onrush_types::{AccessRule, Digest, Label, Permission, Rate};

/// How many tokens a cluster may have.
pub const TOKENS_KEPT: usize = 10_000;

/// A token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenRecord {
    /// Its name.
    pub name: Label,
    /// sha256 of its secret.
    pub hash: Digest,
    /// What it is good for.
    pub grant: Grant,
    /// When it was made, in milliseconds since the epoch.
    pub created_ms: u64,
    /// When it ends.
    pub expires_ms: u64,
    /// How often each node answers who shows it; none is as often as they ask.
    pub rate: Option<Rate>,
}

/// What a token is good for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Grant {
    /// Lets so many more nodes into the cluster.
    Join(u32),
    /// Lets so many more ephemeral nodes into the cluster, and no others.
    JoinEphemeral(u32),
    /// Lets clients do this.
    Access(Vec<AccessRule>),
}

impl TokenRecord {
    /// Whether this token allows `permission` in `namespace`; see [`AccessRule::allows`].
    pub fn allows(&self, namespace: Option<&Label>, permission: Permission) -> bool {
        match &self.grant {
            Grant::Access(rules) => rules.iter().any(|rule| rule.allows(namespace, permission)),
            Grant::Join(_) | Grant::JoinEphemeral(_) => false,
        }
    }

    /// The same for any namespace at all.
    pub fn allows_somewhere(&self, permission: Permission) -> bool {
        match &self.grant {
            Grant::Access(rules) => rules.iter().any(|rule| rule.allows(rule.namespace.as_ref(), permission)),
            Grant::Join(_) | Grant::JoinEphemeral(_) => false,
        }
    }
}
