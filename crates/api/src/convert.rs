//! Conversions between the protobuf messages and domain types. Zero values on the wire stand for defaults.

mod app;
mod async_call;
mod program; // images and affinity
mod queue_limits;
mod release;
mod route;
mod secret;
mod store;
mod trigger;
mod workflow;

use std::{str::FromStr, time::Duration};

use bytesize::ByteSize;
use onrush_catalog::{ClusterHealth, ClusterStatus, Function, FunctionVersion, GroupHealth, NodeHealth, NodeStatus};
use onrush_proto::v1;
use onrush_types::{
    ArtifactRef, Code, CodedError, DEFAULT_NAMESPACE, FunctionName, FunctionSettings, FunctionSpec, Label, LogLine,
    LogStream, NodeId, RequestId, RuntimeKind, RuntimeName, to_millis,
};
use uuid::Uuid;

pub(crate) use self::program::{artifact_from_wire, artifact_to_wire, image_from_wire};
pub(crate) use self::{
    app::{add_database, app_name, app_to_wire, certificate_to_wire, database_spec, release_done, release_request},
    async_call::{
        backlog_to_wire, call_id, call_to_wire, held_work_to_wire, letter_change, letter_filter, optional_namespace,
        page_to_wire, stored_request_to_wire,
    },
    queue_limits::queue_limits,
    release::{alias_name, alias_request, alias_to_wire, publish_request, published_to_wire, set_alias_reply},
    route::{RouteText, filters_to_wire, route_name, route_request, route_spec, route_to_wire, set_route_reply},
    secret::{secret_name, secret_request, secret_to_wire},
    store::{condition, consistency, key_range, key_to_wire, store_name, store_to_wire},
    trigger::{trigger_to_wire, triggers_request},
    workflow::{run_page_to_wire, run_to_wire, workflow_name, workflow_spec, workflow_to_wire},
};
use crate::{ApiError, operations::NotReady};

/// Parses a field; an error contains its name.
pub fn field<T: FromStr>(name: &str, text: &str) -> Result<T, ApiError>
where
    T::Err: std::fmt::Display,
{
    text.parse().map_err(|error| ApiError::bad_request(format!("{name}: {error}")))
}

/// Parses a namespace; an empty one is the default namespace.
pub fn namespace(text: &str) -> Result<Label, ApiError> {
    field("namespace", if text.is_empty() { DEFAULT_NAMESPACE } else { text })
}

/// Parses a function's name.
pub(crate) fn function_name(namespace_text: &str, name: &str) -> Result<FunctionName, ApiError> {
    Ok(FunctionName::new(namespace(namespace_text)?, field("name", name)?))
}

/// Parses a request id, or generates one. Generated ids sort by time: the catalog's map is ordered by id, so new
/// entries change neighbouring parts of it.
pub fn request_id(text: &str) -> Result<RequestId, ApiError> {
    if text.is_empty() { Ok(RequestId(Uuid::now_v7())) } else { field("request_id", text) }
}

/// Parses a runtime's name; an empty one is wasm.
pub(crate) fn runtime(text: &str) -> Result<RuntimeName, ApiError> {
    if text.is_empty() { Ok(RuntimeKind::Wasm.into()) } else { field("runtime", text) }
}

/// A function spec with defaults for missing values.
pub(crate) fn spec_from_wire(mut wire: v1::FunctionSpec) -> Result<FunctionSpec, ApiError> {
    let artifact = ArtifactRef { digest: field("digest", &wire.digest)?, size: wire.size };
    let runtime = runtime(&wire.runtime)?;
    queue_limits(wire.queue.clone())?;
    program::check_settings(&wire)?;
    let image = wire.image.take().map(image_from_wire).transpose()?;
    let dependencies = wire.dependencies.take().map(artifact_from_wire).transpose()?;
    let assets = wire.assets.take().map(artifact_from_wire).transpose()?;

    let mut spec = settings_from_wire(wire).into_spec(runtime, artifact);
    spec.assets = assets.or(spec.assets);
    spec.process.image = image.map(Box::new);
    spec.process.dependencies = dependencies;
    Ok(spec)
}

/// Invalid queue limits are left out; [`spec_from_wire`] refuses them.
pub(crate) fn settings_from_wire(wire: v1::FunctionSpec) -> FunctionSettings {
    let duration = |milliseconds| (milliseconds > 0).then(|| Duration::from_millis(milliseconds));
    let non_empty = |text: String| Some(text).filter(|text| !text.is_empty());
    FunctionSettings {
        timeout: duration(wire.timeout_ms),
        memory: (wire.memory_bytes > 0).then_some(ByteSize(wire.memory_bytes)),
        concurrency: Some(wire.concurrency).filter(|calls| *calls > 0),
        reuse: wire.reuse,
        streaming: wire.streaming,
        idempotent: wire.idempotent,
        http: wire.http,
        instance_concurrency: Some(wire.instance_concurrency).filter(|calls| *calls > 0),
        warm: wire.warm,
        freeze: wire.freeze,
        command: non_empty(wire.command),
        handler: non_empty(wire.handler),
        ready: non_empty(wire.ready),
        affinity: wire.affinity.and_then(program::affinity_from_wire),
        port: u16::try_from(wire.port).ok().filter(|port| *port > 0),
        user: non_empty(wire.user),
        start_timeout: wire.start_timeout_ms.map(Duration::from_millis),
        stop_timeout: wire.stop_timeout_ms.map(Duration::from_millis),
        init: wire.init,
        container: wire.container,
        scratch: wire.scratch,
        environment: wire.environment,
        secrets: wire.secrets,
        egress: wire.egress,
        stores: wire.stores,
        calls: wire.calls,
        workflows: wire.workflows,
        channels: wire.channels,
        databases: wire.databases,
        warm_up: wire.warm_up,
        fetch_cache: wire.fetch_cache,
        retries: wire.retries,
        max_age: duration(wire.max_age_ms),
        on_success: non_empty(wire.on_success),
        on_failure: non_empty(wire.on_failure),
        queue: queue_limits(wire.queue).unwrap_or_default(),
        annotations: wire.annotations,
    }
}

/// A function spec as the public API has it.
pub fn spec_to_wire(spec: &FunctionSpec) -> v1::FunctionSpec {
    v1::FunctionSpec {
        runtime: spec.runtime_name().to_string(),
        digest: spec.artifact.digest.to_string(),
        size: spec.artifact.size,
        timeout_ms: to_millis(spec.limits.timeout),
        memory_bytes: spec.limits.memory,
        concurrency: spec.limits.concurrency.unwrap_or(0),
        reuse: spec.limits.reuse,
        streaming: spec.limits.streaming,
        idempotent: spec.idempotent,
        environment: spec.environment.clone(),
        secrets: spec.secrets.clone(),
        egress: spec.egress.clone(),
        stores: spec.stores.clone(),
        calls: spec.calls.clone(),
        workflows: spec.workflows.clone(),
        channels: spec.channels.clone(),
        databases: spec.databases.clone(),
        warm_up: spec.warm_up.clone(),
        fetch_cache: spec.fetch_cache,
        assets: spec.assets.map(artifact_to_wire),
        http: spec.process.http,
        instance_concurrency: spec.process.calls.unwrap_or(0),
        warm: spec.process.warm,
        freeze: (!spec.process.freeze).then_some(false),
        command: spec.process.command.clone().unwrap_or_default(),
        handler: spec.process.handler.clone().unwrap_or_default(),
        ready: spec.process.ready.clone().unwrap_or_default(),
        affinity: spec.process.affinity.clone().map(program::affinity_to_wire),
        port: spec.process.port.unwrap_or(0).into(),
        user: spec.process.user.clone().unwrap_or_default(),
        start_timeout_ms: spec.process.start_timeout.map(to_millis),
        stop_timeout_ms: spec.process.stop_timeout.map(to_millis),
        init: (!spec.process.init).then_some(false),
        container: spec.process.container,
        scratch: spec.process.scratch.clone().unwrap_or_default(),
        image: spec.process.image.as_deref().map(program::image_to_wire),
        dependencies: spec.process.dependencies.map(artifact_to_wire),
        queue: queue_limits::queue_limits_to_wire(&spec.async_policy.queue),
        retries: spec.async_policy.retries,
        max_age_ms: spec.async_policy.max_age.map_or(0, to_millis),
        on_success: spec.async_policy.on_success.clone().unwrap_or_default(),
        on_failure: spec.async_policy.on_failure.clone().unwrap_or_default(),
        annotations: spec.annotations.clone(),
    }
}

fn version_to_wire(function: &Function, version: &FunctionVersion) -> v1::FunctionVersion {
    v1::FunctionVersion {
        version: version.number.0,
        revision: version.revision.0,
        created_ms: version.created_ms,
        spec: Some(spec_to_wire(&version.spec)),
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

/// The state of the cluster.
pub(crate) fn status_to_wire(status: &ClusterStatus) -> v1::StatusReply {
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
pub(crate) fn with_health(mut status: v1::StatusReply, health: &ClusterHealth) -> v1::StatusReply {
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
