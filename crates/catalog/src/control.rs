//! Control of nodes and of the cluster as a whole: the interface between the API and the node.

use std::{net::SocketAddr, pin::Pin, time::Duration};

use async_trait::async_trait;
use futures::Stream;
use onrush_types::{
    ClusterId, ClusterVersion, ClusterVersionRange, CodedError, FunctionName, FunctionSpec, InvocationId,
    IsolationLayer, KeyId, Label, LogLine, NodeId, Revision, Roles, VersionNumber,
};
use serde::Serialize;

use crate::{ClusterHealth, HealthAge};

/// The state of the cluster as one node sees it: membership from its catalog, liveness from gossip. Needs no quorum.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ClusterStatus {
    /// The cluster's id; none before it is formed.
    pub cluster: Option<ClusterId>,
    /// The Raft leader, if this node knows it.
    pub leader: Option<NodeId>,
    /// The revision of this node's catalog.
    pub revision: Revision,
    /// Whether this node recently heard from the catalog's leader, so that changes can succeed.
    pub quorum: bool,
    /// The configured number of voters.
    pub voters: u8,
    /// The cluster version.
    pub level: ClusterVersion,
    /// Whether automatic upgrades are suspended.
    pub level_held: bool,
    /// The version to which the cluster can be upgraded now; equal to `level` if there is none.
    pub next_level: ClusterVersion,
    /// Nodes that block an upgrade for which others are ready.
    pub behind: Vec<Label>,
    /// The node that sends this status.
    pub answered_by: NodeId,
    /// All nodes of the catalog, by id.
    pub nodes: Vec<NodeStatus>,
}

/// The state of one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct NodeStatus {
    /// The id.
    pub id: NodeId,
    /// The name.
    pub name: Label,
    /// The address for function calls; none if gossip does not know the node yet.
    pub gateway: Option<SocketAddr>,
    /// The address of the API; none if gossip does not know the node yet.
    pub api: Option<SocketAddr>,
    /// The address for peers, as registered in the catalog.
    pub peer: String,
    /// The failure detector considers the node alive.
    pub alive: bool,
    /// The node accepts requests.
    pub ready: bool,
    /// The node is a Raft voter.
    pub voter: bool,
    /// The node is the Raft leader.
    pub leader: bool,
    /// The node finishes running calls and accepts no new ones.
    pub draining: bool,
    /// The node is excluded from scheduling.
    pub cordoned: bool,
    /// The roles.
    pub roles: Roles,
    /// The availability zone.
    pub zone: Option<String>,
    /// The version of its onrush build.
    pub version: String,
    /// The cluster versions that the node supports; none if gossip does not know the node yet.
    #[serde(skip)]
    pub levels: Option<ClusterVersionRange>,
    /// Isolation layers that its host lacks: the node refuses functions that are programs.
    pub lacks: Vec<IsolationLayer>,
}

/// The result of a key rotation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyRotation {
    /// The new key.
    pub key: KeyId,
    /// Number of secrets that were encrypted again.
    pub secrets: usize,
}

/// Selects lines of a function's log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogQuery {
    /// The function.
    pub function: FunctionName,
    /// Maximum number of existing lines per node; the newest are returned. [`Self::ALL`] for no limit.
    pub tail: u32,
    /// Keep the stream open for new lines.
    pub follow: bool,
    /// Only lines of this call.
    pub invocation: Option<InvocationId>,
    /// Only lines from this time on, in milliseconds since the epoch.
    pub since_ms: u64,
    /// Only lines before this time.
    pub until_ms: Option<u64>,
    /// Only lines that contain this text, or whose call's id ends with it.
    pub grep: String,
}

impl LogQuery {
    /// The `tail` that stands for all lines.
    pub const ALL: u32 = u32::MAX;

    /// A shorter end of an id would match other calls by chance.
    const MIN_ID_CHARS: usize = 8;

    /// The newest `tail` lines of each node, unfiltered.
    pub const fn newest(function: FunctionName, tail: u32) -> Self {
        Self { function, tail, follow: false, invocation: None, since_ms: 0, until_ms: None, grep: String::new() }
    }

    /// Whether a line of the function passes the filters.
    pub fn matches(&self, line: &LogLine) -> bool {
        line.at_ms >= self.since_ms
            && self.until_ms.is_none_or(|until_ms| line.at_ms < until_ms)
            && (self.invocation.is_none() || line.invocation == self.invocation)
            && (line.text.contains(&self.grep) || line.invocation.is_some_and(|id| self.names_call(id)))
    }

    fn names_call(&self, id: InvocationId) -> bool {
        let may_be_id = self.grep.len() >= Self::MIN_ID_CHARS && self.grep.ends_with(|it: char| it.is_ascii_hexdigit());
        may_be_id && id.to_string().ends_with(&self.grep)
    }
}

/// Log lines from all live nodes: in the order of their time or, if they are followed, as they arrive.
pub type LogLineStream = Pin<Box<dyn Stream<Item = Result<LogLine, CodedError>> + Send>>;

/// Selects lines of the audit log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AuditQuery {
    /// Maximum number of existing lines per node; the newest are returned.
    pub tail: u32,
    /// Only lines since this time, in milliseconds since the epoch.
    pub since_ms: u64,
    /// Keep the stream open for new lines.
    pub follow: bool,
}

/// Lines of the audit log; each is a JSON document.
pub type AuditStream = Pin<Box<dyn Stream<Item = Result<String, CodedError>> + Send>>;

/// How far a worker gets with a version that is a program.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Readiness {
    /// It has seen that a process starts.
    Startable,
    /// It has a process, because calls are about to move to the version.
    Started,
}

/// Names one version of a function to other nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VersionName {
    /// Of which function.
    pub function: FunctionName,
    /// Its number.
    pub number: VersionNumber,
    /// The revision that made it.
    pub revision: Revision,
}

/// A node that cannot run a version yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeNotReady {
    /// Which node.
    pub node: NodeId,
    /// Why.
    pub why: String,
}

/// Operations on nodes and on the cluster as a whole.
#[async_trait]
pub trait NodeControl: Send + Sync {
    /// The state of the cluster as this node sees it.
    fn status(&self) -> ClusterStatus;

    /// Asks all nodes about their replicas and copies.
    async fn health(&self, age: HealthAge) -> ClusterHealth;

    /// Drains a node, or lets it accept calls again. Returns when the node has confirmed.
    ///
    /// # Errors
    /// The node is unknown or unreachable.
    async fn set_draining(&self, node: NodeId, draining: bool) -> Result<(), CodedError>;

    /// Waits until every live node has applied `revision`. Returns the nodes that had not when the timeout expired.
    async fn laggards(&self, revision: Revision, timeout: Duration) -> Vec<NodeId>;

    /// Waits until every live node that runs functions can run this version; returns those that cannot when the time
    /// is over.
    async fn await_ready(&self, version: &VersionName, readiness: Readiness, timeout: Duration) -> Vec<NodeNotReady>;

    /// Starts a program on this node that a release is about to commit with this number, for its first calls.
    ///
    /// # Errors
    /// Why it does not start.
    async fn start_upcoming(
        &self,
        function: FunctionName,
        number: VersionNumber,
        spec: FunctionSpec,
    ) -> Result<(), String>;

    /// Rotates the key for gossip and secrets on all nodes, and drops the old one.
    ///
    /// # Errors
    /// The cluster has no keys, or a live node did not accept the new one. The old key then stays valid.
    async fn rotate_keys(&self) -> Result<KeyRotation, CodedError>;

    /// Reads a function's log from all nodes.
    ///
    /// # Errors
    /// None at the start today; items of the stream may fail.
    async fn logs(&self, query: LogQuery) -> Result<LogLineStream, CodedError>;

    /// Reads the audit logs of all nodes. A node that does not answer is an error in the stream.
    async fn audit(&self, query: AuditQuery) -> AuditStream;
}
