//! Operations on nodes and on the cluster as a whole.

mod avoided_workers; // warnings about workers on which functions fail

use std::sync::Arc;

use onrush_acme::CertificateStatus;
use onrush_catalog::{Catalog, ClusterHealth, ClusterStatus, Command, HealthAge, KeyRotation, NodeRecord};
use onrush_types::{Code, Label, NodeId, RequestId, Revision};

use self::avoided_workers::describe_avoided;
use super::Change;
use crate::{
    Api, ApiError, Operation,
    audit::{self, AuditedChange},
};

/// The state of the cluster, for people.
pub(crate) struct ClusterReport {
    pub(crate) status: ClusterStatus,
    /// Of the hosts whose routes the caller may read.
    pub(crate) certificates: Vec<CertificateStatus>,
    /// None unless the other nodes were asked.
    pub(crate) health: Option<ClusterHealth>,
}

impl Api {
    /// The state of the cluster as this node sees it.
    pub fn status(&self) -> Result<ClusterStatus, ApiError> {
        self.allow(None, Operation::ReadCluster)?;
        Ok(self.deps.control.status())
    }

    /// The state of the cluster as far as it is known without asking other nodes.
    pub(crate) fn brief_status(&self) -> Result<ClusterReport, ApiError> {
        Ok(ClusterReport { status: self.status()?, certificates: self.certificates(), health: None })
    }

    /// The state of the cluster, with what all nodes report of their replicas and copies.
    pub(crate) async fn status_with_health(&self) -> Result<ClusterReport, ApiError> {
        let report = self.brief_status()?;
        let access = self.read_access();
        let mut health = self.deps.control.health(HealthAge::Recent).await;

        let catalog = self.deps.store.watch().borrow().clone();
        let visible = health.avoided_workers.iter().filter(|avoided| access.includes(&avoided.function.namespace));
        health.warnings.extend(describe_avoided(visible, |node| Some(catalog.nodes.get(&node)?.name.to_string())));
        Ok(ClusterReport { health: Some(health), ..report })
    }

    /// Changes the number of voters.
    pub(crate) async fn set_voters(self: &Arc<Self>, wanted: u32, request: RequestId) -> Result<Revision, ApiError> {
        let wanted = u8::try_from(wanted)
            .map_err(|_| ApiError::bad_request(format!("voters: must be 1, 3, 5 or 7, not {wanted}")))?;
        self.change(request, Command::SetVoters { wanted }).await
    }

    /// Raises the cluster version now, which cannot be undone, or suspends upgrades until this is called again.
    pub(crate) async fn upgrade(self: &Arc<Self>, hold: bool, request: RequestId) -> Result<Revision, ApiError> {
        self.allow(None, Operation::ChangeCluster)?;
        let change = Change::new(request, &[b"upgrade", &[u8::from(hold)]]);
        if let Some(first) = change.find_outcome(&*self.catalog(false).await?)? {
            return Ok(first.revision);
        }

        let ClusterStatus { level, level_held, next_level, behind, revision, .. } = self.deps.control.status();
        if !hold && !behind.is_empty() {
            let names: Vec<_> = behind.iter().map(ToString::to_string).collect();
            let why = format!(
                "these nodes are offline or run an onrush that is too old: {}. Upgrade them, or remove those that will \
                 not return (`onrush node remove`)",
                names.join(", ")
            );
            return Err(ApiError::new(Code::Conflict, why));
        }
        if !hold && !level_held && next_level == level {
            return Ok(revision);
        }
        let command = Command::SetLevel { level: if hold { level } else { next_level }, held: hold };
        Ok(self.decide(change, command).await?.revision)
    }

    /// Drains a node, or lets it accept calls again.
    pub(crate) async fn drain(self: &Arc<Self>, node: &str, draining: bool) -> Result<Revision, ApiError> {
        audit::about(AuditedChange::new(if draining { "drain" } else { "undrain" }, format_args!("node {node}"), None));
        self.allow(None, Operation::ManageNodes)?;
        let catalog = self.catalog(false).await?;
        let node = find_node(&catalog, node)?.id;
        let api = Arc::clone(self);
        self.owned(async move { Ok(api.deps.control.set_draining(node, draining).await?) }).await?;
        Ok(catalog.revision)
    }

    /// Excludes a node from scheduling, or includes it again.
    pub(crate) async fn cordon(
        self: &Arc<Self>,
        node: &str,
        cordoned: bool,
        request: RequestId,
    ) -> Result<Revision, ApiError> {
        self.allow(None, Operation::ManageNodes)?;
        let node = find_node(&*self.catalog(false).await?, node)?.id;
        self.change(request, Command::SetCordoned { node, cordoned }).await
    }

    /// Rotates the key for gossip and secrets.
    pub(crate) async fn rotate_keys(self: &Arc<Self>) -> Result<KeyRotation, ApiError> {
        audit::about(AuditedChange::new("rotate keys", "cluster", None));
        self.allow(None, Operation::ChangeCluster)?;
        let api = Arc::clone(self);
        self.owned(async move { Ok(api.deps.control.rotate_keys().await?) }).await
    }

    /// The names of nodes. Nodes that were removed are represented by their ids.
    pub(crate) async fn node_names(&self, ids: &[NodeId]) -> Result<Vec<String>, ApiError> {
        let catalog = self.catalog(false).await?;
        let name = |id: &NodeId| match catalog.nodes.get(id) {
            Some(node) => node.name.to_string(),
            None => id.to_string(),
        };
        Ok(ids.iter().map(name).collect())
    }
}

/// The node with this name or id. A name that looks like a number takes precedence.
pub(super) fn find_node<'a>(catalog: &'a Catalog, wanted: &str) -> Result<&'a Arc<NodeRecord>, ApiError> {
    let named = wanted.parse::<Label>().ok().and_then(|name| catalog.node_named(&name));
    let found = named.or_else(|| wanted.parse::<NodeId>().ok().and_then(|id| catalog.nodes.get(&id)));
    found.ok_or_else(|| {
        let known: Vec<_> = catalog.nodes.values().take(20).map(|node| node.name.to_string()).collect();
        let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
        ApiError::new(Code::NotFound, format!("there is no node {wanted:?}; nodes here: {known}"))
    })
}
