//! The JSON documents of REST responses, which `onrush ... -o json` prints as well.

mod alias;
mod app;
mod async_call;
mod call_sample;
mod command;
mod database;
mod enums; // the values of states and kinds, for the schemas
mod route;
mod secret;
mod stats;
mod store;
mod trigger;
mod usage;
mod workflow;

use onrush_proto::v1;
use onrush_types::FunctionSettings;
use serde::Serialize;
use utoipa::ToSchema;

pub use self::{
    alias::{AliasSetView, AliasView, PublishedView},
    app::{AppReleaseView, AppView, CertificateView, HostView, ReleaseChangeView, ReleaseView, StreamView},
    async_call::{
        AsyncCallPageView, AsyncCallView, BacklogView, DeadLettersView, FailedAttemptView, HeldWorkView,
        KeyBacklogView, StoredRequestView,
    },
    call_sample::{CallSampleView, CallSamplesView, CallStepView},
    command::{CommandEventView, CommandView, TerminalView},
    database::{DatabaseView, MigratedView, MigrationsView},
    route::{FilterView, ParameterView, RouteSetView, RouteView},
    secret::{SecretSetView, SecretView},
    stats::{
        CallNumbers, ClusterStatsView, DayView, FunctionDayView, FunctionStatsView, FunctionUsageView,
        HeldConnectionsView, NodeStatsView, RouteStatsView, RouteTotalsView, StartFailureView, StatsView, TopEntryView,
    },
    store::{KeyView, StoreView},
    trigger::TriggerView,
    usage::{UsageRowView, UsageView},
    workflow::{WorkflowRunPageView, WorkflowRunStepView, WorkflowRunView, WorkflowView},
};
pub(crate) use self::{stats::round, usage::to_core_hours};
use crate::spec_message::{artifact_from_wire, image_from_wire, settings_from_wire};

/// A function with its newest version, and with all versions if a single function was requested.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = Function)]
pub struct FunctionView {
    /// The name.
    pub name: String,
    /// The namespace.
    pub namespace: String,
    /// The revision that added the newest version. Send it as `expected_revision` to change only this state.
    pub changed_revision: u64,
    /// Maximum concurrent calls in the whole cluster, over all versions; set through the Lambda API.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cap: Option<u32>,
    /// The newest version.
    #[serde(flatten)]
    pub latest: VersionView,
    /// All versions, ascending; only if a single function was requested.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub versions: Vec<VersionView>,
    /// Nodes that have tried the newest version and cannot run it; only if a single function was requested.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub start_failures: Vec<NotReadyView>,
}

/// A version of a function.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = Version)]
pub struct VersionView {
    /// The version number.
    pub version: u64,
    /// The revision that created it.
    pub revision: u64,
    /// Creation time in milliseconds since the epoch.
    pub created_ms: u64,
    /// `js`, `wasm`, `process`, `static`, or a managed runtime such as `python3.12`.
    pub runtime: String,
    /// sha256 of the code.
    pub digest: String,
    /// Size of the code in bytes.
    pub size: u64,
    /// The image that a program runs in.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub image: Option<onrush_types::ImageRef>,
    /// The zip with the dependencies of a program.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dependencies: Option<onrush_types::ArtifactRef>,
    /// The archive with the static files.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub assets: Option<onrush_types::ArtifactRef>,
    /// Size in bytes of the parts that this archive lists.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub asset_parts_size: Option<u64>,
    /// Size in bytes of the parts of the code, if `digest` names an index of them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub code_parts_size: Option<u64>,
    /// The settings.
    #[serde(flatten)]
    pub settings: FunctionSettings,
    /// The release number, if the version is published.
    pub release: Option<u64>,
}

impl From<v1::Function> for FunctionView {
    fn from(function: v1::Function) -> Self {
        Self {
            name: function.name,
            namespace: function.namespace,
            changed_revision: function.changed_revision,
            cap: function.cap,
            latest: function.latest.unwrap_or_default().into(),
            versions: function.versions.into_iter().map(Into::into).collect(),
            start_failures: function.start_failures.into_iter().map(Into::into).collect(),
        }
    }
}

impl From<v1::FunctionVersion> for VersionView {
    fn from(version: v1::FunctionVersion) -> Self {
        let spec = version.spec.unwrap_or_default();
        Self {
            version: version.version,
            revision: version.revision,
            created_ms: version.created_ms,
            runtime: spec.runtime.clone(),
            digest: spec.digest.clone(),
            size: spec.size,
            image: spec.image.clone().and_then(|image| image_from_wire(image).ok()),
            dependencies: spec.dependencies.clone().and_then(|zip| artifact_from_wire(zip).ok()),
            assets: spec.assets.clone().and_then(|archive| artifact_from_wire(archive).ok()),
            asset_parts_size: Some(version.asset_parts_size).filter(|size| *size > 0),
            code_parts_size: Some(version.code_parts_size).filter(|size| *size > 0),
            settings: settings_from_wire(spec),
            release: Some(version.release).filter(|release| *release > 0),
        }
    }
}

/// The result of a deploy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = Deployed)]
pub struct DeployedView {
    /// The function.
    #[serde(flatten)]
    pub function: FunctionView,
    /// The catalog's revision after the deploy.
    pub catalog_revision: u64,
    /// False if the newest version was equal.
    pub changed: bool,
    /// Live nodes that cannot run it yet, by name.
    pub laggards: Vec<String>,
    /// The same nodes, and why.
    pub not_ready: Vec<NotReadyView>,
}

/// A live node that cannot run a version yet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = NotReady)]
pub struct NotReadyView {
    /// Its name.
    pub node: String,
    /// What it waits for, or what is wrong.
    pub why: String,
}

impl From<v1::NodeNotReady> for NotReadyView {
    fn from(wire: v1::NodeNotReady) -> Self {
        Self { node: wire.node, why: wire.why }
    }
}

impl From<v1::DeployDone> for DeployedView {
    fn from(done: v1::DeployDone) -> Self {
        Self {
            function: done.function.unwrap_or_default().into(),
            catalog_revision: done.revision,
            changed: done.changed,
            laggards: done.laggards,
            not_ready: done.not_ready.into_iter().map(Into::into).collect(),
        }
    }
}

/// The state of the cluster as one node sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = Cluster)]
pub struct StatusView {
    /// The cluster's id; none before it is formed.
    pub cluster: Option<String>,
    /// The id of the Raft leader, if the node knows it.
    pub leader: Option<u64>,
    /// The revision of the node's catalog.
    pub revision: u64,
    /// Whether every group has a quorum.
    pub quorum: bool,
    /// The configured number of voters.
    pub voters: u32,
    /// The cluster version.
    pub level: u32,
    /// Whether automatic upgrades are suspended.
    pub level_held: bool,
    /// The version to which the cluster can be upgraded now; equal to `level` if there is none.
    pub next_level: u32,
    /// Nodes that block an upgrade for which others are ready.
    pub behind: Vec<String>,
    /// The id of the node that sent this status.
    pub answered_by: u64,
    /// All nodes, by id.
    pub nodes: Vec<NodeView>,
    /// The catalog, then the groups of the stores that are in use.
    pub groups: Vec<GroupView>,
    /// Objects and artifacts with fewer copies than wanted; none while they cannot be counted.
    pub objects_missing_copies: Option<u64>,
    /// Objects and artifacts without a copy on any running node; none while they cannot be counted.
    pub objects_lost: Option<u64>,
    /// Weaknesses that have cost nothing yet, such as a zone with most voters, and tasks that have stalled.
    pub warnings: Vec<String>,
    /// The certificates from ACME for the hosts whose routes the caller may read.
    pub certificates: Vec<CertificateView>,
}

/// The state of one Raft group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = Group)]
pub struct GroupView {
    /// `catalog`, `keys`, `objects` or `calls`.
    pub name: String,
    /// The id of the leader, if there is one.
    pub leader: Option<u64>,
    /// The ids of the voters.
    pub voters: Vec<u64>,
    /// Whether the group accepts writes.
    pub quorum: bool,
    /// Number of log entries that the slowest responding voter has not applied yet.
    pub lag: u64,
}

impl From<v1::Group> for GroupView {
    fn from(v1::Group { name, leader, voters, quorum, lag }: v1::Group) -> Self {
        Self { name, leader: Some(leader).filter(|id| *id != 0), voters, quorum, lag }
    }
}

/// The state of one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = Node)]
pub struct NodeView {
    /// The id.
    pub id: u64,
    /// The name.
    pub name: String,
    /// The address for function calls; none if gossip does not know the node yet.
    pub gateway: Option<String>,
    /// The address of the API; none if gossip does not know the node yet.
    pub api: Option<String>,
    /// The address for peers.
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
    pub roles: Vec<String>,
    /// The availability zone.
    pub zone: Option<String>,
    /// The version of its onrush build.
    pub version: String,
    /// The cluster versions that the node supports.
    pub levels: Option<String>,
    /// All groups keep their quorum and all objects a copy without this node.
    pub may_stop: bool,
    /// Why it may not be stopped.
    pub stop_blockers: Vec<String>,
    /// How far the machine's clock is ahead of the cluster's time; none if the node does not report it.
    pub clock_offset_ms: Option<i64>,
}

impl NodeView {
    /// Whether the node holds nothing, and may vanish at any time.
    pub fn is_ephemeral(&self) -> bool {
        self.roles.iter().any(|role| role == "ephemeral")
    }

    /// How the machine's clock deviates from the cluster's time, such as `2h ahead`; none if by less than two seconds.
    pub fn clock_deviation(&self) -> Option<String> {
        let offset_ms = self.clock_offset_ms.filter(|offset| offset.unsigned_abs() >= 2_000)?;
        let deviation = std::time::Duration::from_secs(offset_ms.unsigned_abs().saturating_add(500) / 1_000);
        Some(format!("{} {}", humantime::format_duration(deviation), if offset_ms > 0 { "ahead" } else { "behind" }))
    }

    /// The most important state of the node, in one word.
    pub const fn state(&self) -> &'static str {
        NodeFlags { alive: self.alive, ready: self.ready, cordoned: self.cordoned, draining: self.draining }.state()
    }
}

/// What decides the state of a node.
pub(crate) struct NodeFlags {
    pub(crate) alive: bool,
    pub(crate) ready: bool,
    pub(crate) cordoned: bool,
    pub(crate) draining: bool,
}

impl NodeFlags {
    pub(crate) const fn state(&self) -> &'static str {
        match (self.alive, self.ready, self.cordoned, self.draining) {
            (false, ..) => "dead",
            (true, _, true, _) => "cordoned",
            (true, _, false, true) => "draining",
            (true, false, false, false) => "starting",
            (true, true, false, false) => "ready",
        }
    }
}

impl From<v1::StatusReply> for StatusView {
    fn from(status: v1::StatusReply) -> Self {
        Self {
            cluster: non_empty(status.cluster),
            leader: Some(status.leader).filter(|id| *id != 0),
            revision: status.revision,
            quorum: status.quorum,
            voters: status.voters,
            level: status.level,
            level_held: status.level_held,
            next_level: status.next_level,
            behind: status.behind,
            answered_by: status.answered_by,
            nodes: status.nodes.into_iter().map(Into::into).collect(),
            groups: status.groups.into_iter().map(Into::into).collect(),
            objects_missing_copies: status.objects_missing_copies,
            objects_lost: status.objects_lost,
            warnings: status.warnings,
            certificates: status.certificates.into_iter().map(Into::into).collect(),
        }
    }
}

impl From<v1::Node> for NodeView {
    fn from(node: v1::Node) -> Self {
        Self {
            id: node.id,
            name: node.name,
            gateway: non_empty(node.gateway),
            api: non_empty(node.api),
            peer: node.peer,
            alive: node.alive,
            ready: node.ready,
            voter: node.voter,
            leader: node.leader,
            draining: node.draining,
            cordoned: node.cordoned,
            roles: node.roles.split(',').filter(|role| !role.is_empty()).map(str::to_owned).collect(),
            zone: non_empty(node.zone),
            version: node.version,
            levels: non_empty(node.levels),
            may_stop: node.may_stop,
            stop_blockers: node.stop_blockers,
            clock_offset_ms: node.clock_offset_ms,
        }
    }
}

/// A line of a function's log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = LogLine)]
pub struct LogView {
    /// Milliseconds since the epoch.
    pub at_ms: u64,
    /// The node that ran the function.
    pub node: String,
    /// The version that wrote it.
    pub version: u64,
    /// The call, if it is known.
    pub invocation: Option<String>,
    /// `stdout`, `stderr` or `platform`.
    pub stream: String,
    /// The text.
    pub text: String,
}

impl From<v1::LogLine> for LogView {
    fn from(line: v1::LogLine) -> Self {
        Self {
            at_ms: line.at_ms,
            node: line.node,
            version: line.version,
            invocation: non_empty(line.invocation),
            stream: line.stream,
            text: line.text,
        }
    }
}

/// Protobuf strings cannot be absent; an empty one stands for none.
fn non_empty(text: String) -> Option<String> {
    Some(text).filter(|text| !text.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listed_function_has_the_documented_fields() {
        let spec =
            v1::FunctionSpec { runtime: "wasm".into(), digest: "ab".into(), timeout_ms: 1500, ..Default::default() };
        let latest = v1::FunctionVersion { version: 3, spec: Some(spec), ..Default::default() };
        let function =
            v1::Function { name: "f".into(), namespace: "n".into(), latest: Some(latest), ..Default::default() };
        let json = serde_json::to_value(FunctionView::from(function)).unwrap();
        for (field, value) in [("name", "f"), ("namespace", "n"), ("runtime", "wasm"), ("digest", "ab")] {
            assert_eq!(json[field], value);
        }
        assert_eq!(json["version"], 3);
        assert_eq!(json["timeout"], "1s 500ms");
        assert!(json.get("versions").is_none());
    }
}
