//! PostgreSQL databases that functions use: their names, and how nodes reach them.

use std::fmt;

use crate::{Label, LabelError};

/// A database's full name; written `name.namespace`.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct DatabaseName {
    /// The namespace: the tenant whose functions may list it.
    pub namespace: Label,
    /// The name within the namespace.
    pub name: Label,
}

impl DatabaseName {
    /// A name from its parts.
    pub const fn new(namespace: Label, name: Label) -> Self {
        Self { namespace, name }
    }

    /// Parses `name[.namespace]`; `namespace` is the default for names without one.
    ///
    /// # Errors
    /// A part is not a DNS label.
    pub fn parse_in(text: &str, namespace: &Label) -> Result<Self, LabelError> {
        match text.split_once('.') {
            Some((name, namespace)) => Ok(Self::new(namespace.parse()?, name.parse()?)),
            None => Ok(Self::new(namespace.clone(), text.parse()?)),
        }
    }
}

impl fmt::Display for DatabaseName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.name, self.namespace)
    }
}

/// The definition of a database. All functions of its namespace share it, in all their versions.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct DatabaseSpec {
    /// The secret of the same namespace that contains its URL. Functions do not get the value.
    pub secret: Label,
    /// Maximum connections of the whole cluster.
    pub connections: u32,
}

impl DatabaseSpec {
    /// A fifth of what PostgreSQL allows by default.
    pub const DEFAULT_CONNECTIONS: u32 = 20;
    /// The highest value of `connections`.
    pub const MAX_CONNECTIONS: u32 = 1_000;

    /// Why the definition cannot be committed.
    pub fn problem(&self) -> Option<String> {
        let is_in_range = (1..=Self::MAX_CONNECTIONS).contains(&self.connections);
        (!is_in_range)
            .then(|| format!("connections: must be between 1 and {}, not {}", Self::MAX_CONNECTIONS, self.connections))
    }
}
