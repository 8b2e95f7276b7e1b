//! The state of the catalog. Its maps are persistent: a snapshot of ten thousand functions costs one pointer copy.

mod databases;
mod secrets;
mod tokens;

use std::{collections::BTreeSet, sync::Arc};

use imbl::{OrdMap, Vector};
use onrush_types::{
    ClusterId, ClusterVersion, DatabaseName, DatabaseSpec, FunctionName, Label, NodeId, Qualifier, ReleaseNumber,
    RequestId, Revision, Roles, RouteName, RouteSpec, SecretName, VersionNumber, WorkflowName, WorkflowSpec,
};

use crate::{ActiveKeys, App, AppName, Committed, Eras, Function, FunctionVersion, SecretRecord, TokenRecord, Trigger};

/// Number of requests whose outcomes are remembered, for repeated request ids. More than a cluster commits during the
/// 9 s in which clients repeat a request, at several thousand writes a second.
pub const REQUESTS_REMEMBERED: usize = 65_536;

/// Number of versions of a function that are retained, beside the published ones; the oldest is dropped first.
pub const VERSIONS_KEPT: usize = 64;

/// Maximum number of published versions of a function. They are retained until their releases are removed.
pub const RELEASES_KEPT: usize = 256;

/// Maximum number of aliases of a function.
pub const ALIASES_PER_FUNCTION: usize = 128;

/// Maximum number of routes in a namespace.
pub const ROUTES_PER_NAMESPACE: usize = 1_000;

/// Maximum number of routes in the cluster: each gateway has all of them in its path tree.
pub const ROUTES_IN_ALL: usize = 10_000;

/// Maximum number of hosts that are granted to namespaces.
pub const HOSTS_IN_ALL: usize = 10_000;

/// Maximum number of grants of NATS streams.
pub const STREAM_GRANTS_IN_ALL: usize = 10_000;

/// Maximum number of triggers in a namespace.
pub const TRIGGERS_PER_NAMESPACE: usize = 1_000;

/// Maximum number of databases in a namespace.
pub const DATABASES_PER_NAMESPACE: usize = 64;

/// The highest id of a Raft group. The catalog's own group is 0.
pub const HIGHEST_GROUP: u64 = 63;

/// The cluster's identity and settings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterIdentity {
    /// The id.
    pub id: ClusterId,
    /// The configured number of voters.
    pub voters: u8,
    /// The cluster version; none in clusters that were formed before it existed. See [`Catalog::level`].
    pub level: Option<ClusterVersion>,
    /// Whether automatic upgrades are suspended.
    pub held: bool,
}

/// A member of the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeRecord {
    /// The id.
    pub id: NodeId,
    /// The name.
    pub name: Label,
    /// The peer address that the node registered, `host:port`.
    pub peer: String,
    /// The roles.
    pub roles: Roles,
    /// Whether the node is excluded from scheduling.
    pub cordoned: bool,
    /// The failure domain that the node has registered. Voters and copies are spread over zones.
    pub zone: Option<String>,
}

/// A Raft group beside the catalog's own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupRecord {
    /// The node that forms the group: its first and, until then, only voter.
    pub founder: NodeId,
    /// Whether the founder has formed it, so that other nodes can join. From then on it has a log, and no other node
    /// may form it again.
    pub is_formed: bool,
}

/// A route in the catalog.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Route {
    /// The name.
    pub name: RouteName,
    /// The revision that last changed the route.
    pub changed: Revision,
    /// The definition.
    pub spec: RouteSpec,
    /// Whether its filters need an idempotent function, as determined by the proposer.
    pub needs_idempotence: bool,
}

/// The highest numbers of a removed function, so that a number never gets a second meaning.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct RetiredNumbers {
    /// The newest version.
    pub version: VersionNumber,
    /// The last release.
    pub release: ReleaseNumber,
}

/// The replicated state of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Catalog {
    /// The cluster's identity; none before it is formed.
    pub cluster: Option<ClusterIdentity>,
    /// Incremented by each accepted change.
    pub revision: Revision,
    /// The highest node id that was ever allocated.
    pub last_node: NodeId,
    /// Nodes by id.
    pub nodes: OrdMap<NodeId, Arc<NodeRecord>>,
    /// The latest ephemeral nodes that an operator has removed, and that may therefore not join again.
    pub dismissed: Vector<NodeId>,
    /// Further Raft groups by id, from 1 to [`HIGHEST_GROUP`].
    pub groups: OrdMap<u64, GroupRecord>,
    /// Functions by name.
    pub functions: OrdMap<FunctionName, Arc<Function>>,
    /// The highest numbers of removed functions.
    pub retired: OrdMap<FunctionName, RetiredNumbers>,
    /// Routes by name.
    pub routes: OrdMap<RouteName, Arc<Route>>,
    /// The namespace to which each host is granted.
    pub hosts: OrdMap<String, Label>,
    /// The namespaces to which each NATS stream is granted; never empty.
    pub streams: OrdMap<String, BTreeSet<Label>>,
    /// The workflows that releases have defined. They shadow definitions of the same name in the store of calls.
    pub workflows: OrdMap<WorkflowName, Arc<WorkflowSpec>>,
    /// The databases that releases have defined.
    pub databases: OrdMap<DatabaseName, Arc<DatabaseSpec>>,
    /// Applications by name.
    pub apps: OrdMap<AppName, Arc<App>>,
    /// Tokens by name.
    pub tokens: OrdMap<Label, Arc<TokenRecord>>,
    /// Secrets by name, with encrypted values.
    pub secrets: OrdMap<SecretName, Arc<SecretRecord>>,
    /// The keys that encrypt and decrypt them.
    pub keys: ActiveKeys,
    /// When the cluster's time was set back.
    pub eras: Eras,
    /// First outcomes by request id.
    pub requests: OrdMap<RequestId, Committed>,
    /// The request ids in the order of their arrival; the oldest is dropped first.
    pub request_order: Vector<RequestId>,
}

impl Catalog {
    /// One version of one function.
    pub fn version(&self, function: &FunctionName, number: VersionNumber) -> Option<&Arc<FunctionVersion>> {
        self.functions.get(function)?.versions.get(&number)
    }

    /// The node with this name.
    pub fn node_named(&self, name: &Label) -> Option<&Arc<NodeRecord>> {
        self.nodes.values().find(|node| node.name == *name)
    }

    /// Whether a node was a member and no longer is. A node that this catalog does not know may have joined just now.
    pub fn was_removed(&self, node: NodeId) -> bool {
        self.cluster.is_some() && node <= self.last_node && !self.nodes.contains_key(&node)
    }

    /// Turns a restored catalog into a new cluster with a single member. Node ids continue from the old cluster, so
    /// that none is used for two nodes. The member forms all groups again, from what it has of them on disk.
    pub fn reset_cluster(&mut self, cluster: ClusterId, only: NodeRecord) {
        if let Some(identity) = &mut self.cluster {
            identity.id = cluster;
        }
        let record = GroupRecord { founder: only.id, is_formed: false };
        self.groups = self.groups.keys().map(|group| (*group, record.clone())).collect();
        self.last_node = self.last_node.max(only.id);
        self.nodes = OrdMap::unit(only.id, Arc::new(only));
        // Its only member runs this build.
        self.raise_level(self.level().max(ClusterVersion::OLDEST));
        // The outcomes belong to requests of the old cluster.
        self.requests = OrdMap::new();
        self.request_order = Vector::new();
        self.revision = self.revision.next();
    }

    /// Functions of one namespace, by name.
    pub fn functions_in(&self, namespace: &Label) -> impl Iterator<Item = &Arc<Function>> {
        self.functions.values().filter(move |function| function.name.namespace == *namespace)
    }

    /// The trigger with this name, and the function that it starts.
    pub fn trigger(&self, namespace: &Label, name: &Label) -> Option<(&Arc<Function>, &Arc<Trigger>)> {
        self.functions_in(namespace).find_map(|function| Some((function, function.triggers.get(name)?)))
    }

    /// Routes of one namespace, by name.
    pub fn routes_in(&self, namespace: &Label) -> impl Iterator<Item = &Arc<Route>> {
        self.routes.values().filter(move |route| route.name.namespace == *namespace)
    }

    /// Routes that point to a function, by name.
    pub fn routes_to(&self, function: &FunctionName) -> impl Iterator<Item = &Arc<Route>> {
        self.routes_in(&function.namespace).filter(move |route| route.spec.function == function.name)
    }

    /// Whether an alias or a route names this version by its number.
    pub fn names_version(&self, function: &FunctionName, number: VersionNumber) -> bool {
        let aliases = self.functions.get(function).into_iter().flat_map(|function| function.aliases.values());
        aliases.flat_map(|alias| alias.target.versions()).any(|named| named == number)
            || self.routes_to(function).any(|route| route.spec.qualifier == Qualifier::Version(number))
    }
}
