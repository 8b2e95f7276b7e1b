//! What a node tells the cluster about itself.

use onrush_types::{Label, Roles};

/// A node's record in the catalog, as the node itself determines it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeRegistration {
    /// The node's name.
    pub name: Label,
    /// The address of its peer listener, `host:port`.
    pub peer: String,
    /// What it does.
    pub roles: Roles,
    /// Its failure domain.
    pub zone: Option<String>,
}
