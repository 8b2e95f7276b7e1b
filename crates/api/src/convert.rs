//! Conversions between the protobuf messages and the requests and results of operations. Zero values on the wire
//! stand for defaults.
//!
//! REST takes its documents from these messages too, through `views`, because the command line has only the messages
//! and must print the same JSON.

mod app;
mod async_call;
mod release;
mod route;
mod secret;
mod store;
mod token;
mod trigger;
mod workflow;

use onrush_catalog::{ClusterHealth, ClusterStatus, Function, FunctionVersion, GroupHealth, NodeHealth, NodeStatus};
use onrush_proto::v1;
use onrush_types::{Code, CodedError, LogLine, LogStream, NodeId};

use self::app::certificate_to_wire;
pub(crate) use self::{
    app::{add_database, app_to_wire, release_done, release_request},
    async_call::{
        backlog_to_wire, call_to_wire, held_work_to_wire, letter_filter, page_to_wire, stored_request_to_wire,
    },
    release::{alias_name, alias_request, alias_to_wire, publish_request, published_to_wire, set_alias_reply},
    route::{filters_to_wire, route_request, route_to_wire, set_route_reply},
    secret::{secret_request, secret_to_wire},
    store::{condition, key_range, key_to_wire, store_to_wire},
    token::{token_request, token_to_wire},
    trigger::{trigger_to_wire, triggers_request},
    workflow::{run_page_to_wire, run_to_wire, workflow_spec, workflow_to_wire},
};
use crate::{
    ApiError,
    operations::{ClusterReport, Deployed, NotReady},
    spec_message::spec_to_wire,
};

fn version_to_wire(function: &Function, version: &FunctionVersion) -> v1::FunctionVersion {
    v1::FunctionVersion {
        version: version.number.0,
        revision: version.revision.0,
        created_ms: version.created_ms,
        spec: Some(spec_to_wire(&version.spec)),
        code_parts_size: version.spec.code_parts.iter().map(|part| part.size).fold(0, u64::saturating_add),
        asset_parts_size: version.spec.asset_parts.iter().map(|part| part.size).fold(0, u64::saturating_add),
        release: function.release_of(version.number).unwrap_or_default().0,
    }
}

/// A function with its newest version only.
pub(crate) fn function_to_wire(function: &Function) -> v1::Function {
    v1::Function {
        namespace: function.name.namespace.to_string(),
        name: function.name.name.to_string(),
        changed_revision: function.changed.0,
        latest: Some(version_to_wire(function, &function.latest)),
        versions: Vec::new(),
        cap: function.cap,
        start_failures: Vec::new(),
    }
}

/// A function with all its versions, and the nodes on which the newest one cannot start.
pub(crate) fn function_with_versions(function: &Function, failures: Vec<NotReady>) -> v1::Function {
    let versions = function.versions.values().map(|version| version_to_wire(function, version)).collect();
    let start_failures = failures.into_iter().map(|NotReady { node, why }| v1::NodeNotReady { node, why }).collect();
    v1::Function { versions, start_failures, ..function_to_wire(function) }
}

/// The result of a deploy.
pub(crate) fn deploy_done(deployed: &Deployed) -> v1::DeployDone {
    let not_ready = deployed.not_ready.iter();
    v1::DeployDone {
        function: Some(function_to_wire(&deployed.function)),
        revision: deployed.revision.0,
        changed: deployed.changed,
        laggards: not_ready.clone().map(|missing| missing.node.clone()).collect(),
        not_ready: not_ready
            .map(|missing| v1::NodeNotReady { node: missing.node.clone(), why: missing.why.clone() })
            .collect(),
    }
}

/// The state of the cluster.
pub(crate) fn report_to_wire(report: ClusterReport) -> v1::StatusReply {
    let certificates = report.certificates.into_iter().map(certificate_to_wire).collect();
    let status = v1::StatusReply { certificates, ..status_to_wire(&report.status) };
    match &report.health {
        Some(health) => with_health(status, health),
        None => status,
    }
}

fn status_to_wire(status: &ClusterStatus) -> v1::StatusReply {
    v1::StatusReply {
        cluster: status.cluster.map(|id| id.to_string()).unwrap_or_default(),
        leader: status.leader.map_or(0, |id| id.0),
        revision: status.revision.0,
        quorum: status.quorum,
        voters: status.voters.into(),
        answered_by: status.answered_by.0,
        nodes: status.nodes.iter().map(node_to_wire).collect(),
        level: status.level.0.into(),
        level_held: status.level_held,
        next_level: status.next_level.0.into(),
        behind: status.behind.iter().map(ToString::to_string).collect(),
        groups: Vec::new(),
        objects_missing_copies: None,
        objects_lost: None,
        warnings: Vec::new(),
        certificates: Vec::new(),
    }
}

/// Adds what the nodes report.
fn with_health(mut status: v1::StatusReply, health: &ClusterHealth) -> v1::StatusReply {
    let group_to_wire = |group: &GroupHealth| v1::Group {
        name: group.name.to_owned(),
        leader: group.leader.map_or(0, |id| id.0),
        voters: group.voters.iter().map(|id| id.0).collect(),
        quorum: group.has_quorum,
        lag: group.lag,
    };
    status.quorum &= health.has_quorum();
    status.groups = health.groups.iter().map(group_to_wire).collect();
    status.objects_missing_copies = health.missing_copies;
    status.objects_lost = health.lost_copies;
    status.warnings.clone_from(&health.warnings);
    for node in &mut status.nodes {
        if let Some(reported) = health.nodes.get(&NodeId(node.id)) {
            node.may_stop = reported.may_stop();
            node.stop_blockers.clone_from(&reported.blockers);
            node.clock_offset_ms = reported.clock_offset_ms;
        }
    }
    status
}

/// Whether a node may be stopped.
pub(crate) fn node_check(health: NodeHealth) -> v1::NodeCheck {
    v1::NodeCheck { may_stop: health.may_stop(), stop_blockers: health.blockers, pending: health.pending }
}

fn node_to_wire(node: &NodeStatus) -> v1::Node {
    v1::Node {
        id: node.id.0,
        name: node.name.to_string(),
        gateway: node.gateway.map(|address| address.to_string()).unwrap_or_default(),
        api: node.api.map(|address| address.to_string()).unwrap_or_default(),
        peer: node.peer.clone(),
        alive: node.alive,
        ready: node.ready,
        voter: node.voter,
        leader: node.leader,
        draining: node.draining,
        cordoned: node.cordoned,
        roles: node.roles.effective().to_string(),
        zone: node.zone.clone().unwrap_or_default(),
        version: node.version.clone(),
        levels: node.levels.map(|levels| levels.to_string()).unwrap_or_default(),
        may_stop: false,
        stop_blockers: Vec::new(),
        clock_offset_ms: None,
    }
}

/// A log line. If a node's lines are missing, the error becomes a line of its own, and the stream goes on.
pub(crate) fn log_line(line: Result<LogLine, CodedError>, now_ms: u64) -> v1::LogLine {
    match line {
        Ok(line) => v1::LogLine {
            at_ms: line.at_ms,
            node: line.node,
            version: line.version.0,
            invocation: line.invocation.map(|id| id.to_string()).unwrap_or_default(),
            stream: stream_name(line.stream).to_owned(),
            text: line.text,
        },
        Err(error) => v1::LogLine {
            at_ms: now_ms,
            stream: stream_name(LogStream::Platform).to_owned(),
            text: error.to_string(),
            ..v1::LogLine::default()
        },
    }
}

const fn stream_name(stream: LogStream) -> &'static str {
    match stream {
        LogStream::Stdout => "stdout",
        LogStream::Stderr => "stderr",
        LogStream::Platform => "platform",
    }
}

/// The error for a missing part of a message.
pub(crate) fn missing(what: &str) -> ApiError {
    ApiError::new(Code::BadRequest, format!("{what}: missing"))
}
