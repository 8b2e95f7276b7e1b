//! A function's spec as a protobuf message, and back. Zero values on the wire stand for defaults.

mod program; // images and affinity
mod queue_limits;

use std::time::Duration;

use bytesize::ByteSize;
use onrush_proto::v1;
use onrush_types::{ArtifactRef, FunctionSettings, FunctionSpec, Pictures, to_millis};

pub(crate) use self::program::{artifact_from_wire, artifact_to_wire, image_from_wire};
use self::queue_limits::queue_limits;
use crate::{
    ApiError,
    parse::{field, runtime},
};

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
        engine: wire.engine.parse().ok(),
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
        before_release: non_empty(wire.before_release),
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
        pictures: wire.pictures.map(|v1::Pictures { widths, qualities, remote, fonts, language }| Pictures {
            widths,
            qualities,
            remote,
            fonts,
            language,
        }),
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
        engine: if spec.engine.is_snapshot() { String::new() } else { spec.engine.to_string() },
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
        pictures: spec.pictures.clone().map(pictures_to_wire),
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
        before_release: spec.process.before_release.clone().unwrap_or_default(),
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

fn pictures_to_wire(Pictures { widths, qualities, remote, fonts, language }: Pictures) -> v1::Pictures {
    v1::Pictures { widths, qualities, remote, fonts, language }
}

/// The settings from which a spec follows.
pub(crate) fn settings_of(spec: &FunctionSpec) -> FunctionSettings {
    settings_from_wire(spec_to_wire(spec))
}
