//! Names, artifacts and specs of functions.

use std::time::Duration;

use onrush_types::{
    Affinity, ArtifactRef, AsyncPolicy, Digest, FlowLimits, FunctionName, FunctionSpec, ImageRef, Limits, Pictures,
    ProcessSpec, QueueLimits, RuntimeKind, to_millis,
};

use super::invalid;
use crate::{FormatError, internal};

impl From<&FunctionName> for internal::FunctionName {
    fn from(name: &FunctionName) -> Self {
        Self { namespace: name.namespace.to_string(), name: name.name.to_string() }
    }
}

impl TryFrom<internal::FunctionName> for FunctionName {
    type Error = FormatError;

    fn try_from(wire: internal::FunctionName) -> Result<Self, FormatError> {
        let namespace = wire.namespace.parse().map_err(|_| invalid("FunctionName", "namespace"))?;
        let name = wire.name.parse().map_err(|_| invalid("FunctionName", "name"))?;
        Ok(Self { namespace, name })
    }
}

impl From<ArtifactRef> for internal::ArtifactRef {
    fn from(artifact: ArtifactRef) -> Self {
        Self { digest: artifact.digest.0.to_vec().into(), size: artifact.size }
    }
}

impl TryFrom<internal::ArtifactRef> for ArtifactRef {
    type Error = FormatError;

    fn try_from(wire: internal::ArtifactRef) -> Result<Self, FormatError> {
        let digest = wire.digest.as_ref().try_into().map_err(|_| invalid("ArtifactRef", "digest"))?;
        Ok(Self { digest: Digest(digest), size: wire.size })
    }
}

impl From<&ImageRef> for internal::ImageRef {
    fn from(image: &ImageRef) -> Self {
        let layers = image.layers.iter().copied().map(Into::into).collect();
        Self { reference: image.reference.clone(), config: Some(image.config.into()), layers }
    }
}

impl TryFrom<internal::ImageRef> for ImageRef {
    type Error = FormatError;

    fn try_from(wire: internal::ImageRef) -> Result<Self, FormatError> {
        Ok(Self {
            reference: wire.reference,
            config: wire.config.ok_or_else(|| invalid("ImageRef", "config"))?.try_into()?,
            layers: wire.layers.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?,
        })
    }
}

impl From<Pictures> for internal::Pictures {
    fn from(Pictures { widths, qualities, remote, fonts, language }: Pictures) -> Self {
        Self { widths, qualities, remote, fonts, language }
    }
}

impl From<internal::Pictures> for Pictures {
    fn from(internal::Pictures { widths, qualities, remote, fonts, language }: internal::Pictures) -> Self {
        Self { widths, qualities, remote, fonts, language }
    }
}

impl From<&FunctionSpec> for internal::FunctionSpec {
    fn from(spec: &FunctionSpec) -> Self {
        let Limits { timeout, memory, concurrency, reuse, streaming } = spec.limits;
        let (affinity_cookie, affinity_header) = match spec.process.affinity.clone() {
            Some(Affinity::Cookie(name)) => (name, String::new()),
            Some(Affinity::Header(name)) => (String::new(), name),
            None => Default::default(),
        };
        Self {
            runtime: spec.runtime.name().to_owned(),
            engine: if spec.engine.is_snapshot() { String::new() } else { spec.engine.to_string() },
            artifact: Some(spec.artifact.into()),
            timeout_ms: to_millis(timeout),
            memory_bytes: memory,
            concurrency: concurrency.unwrap_or(0),
            reuse,
            streaming,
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
            pictures: spec.pictures.clone().map(Into::into),
            assets: spec.assets.map(Into::into),
            asset_parts: spec.asset_parts.iter().copied().map(Into::into).collect(),
            code_parts: spec.code_parts.iter().copied().map(Into::into).collect(),
            http: spec.process.http,
            instance_concurrency: spec.process.calls.unwrap_or(0),
            warm: spec.process.warm,
            no_freeze: !spec.process.freeze,
            command: spec.process.command.clone().unwrap_or_default(),
            handler: spec.process.handler.clone().unwrap_or_default(),
            ready: spec.process.ready.clone().unwrap_or_default(),
            affinity_cookie,
            affinity_header,
            port: spec.process.port.unwrap_or(0).into(),
            user: spec.process.user.clone().unwrap_or_default(),
            start_timeout_ms: spec.process.start_timeout.map(to_millis),
            stop_timeout_ms: spec.process.stop_timeout.map(to_millis),
            no_init: !spec.process.init,
            container: spec.process.container,
            scratch: spec.process.scratch.clone().map(|paths| internal::ScratchPaths { paths }),
            read_only_image: spec.process.read_only_image,
            before_release: spec.process.before_release.clone().unwrap_or_default(),
            managed_runtime: spec.process.managed.map(String::from).unwrap_or_default(),
            image: spec.process.image.as_deref().map(Into::into),
            dependencies: spec.process.dependencies.map(Into::into),
            // The default is left out, so that older builds can read the spec.
            async_policy: (spec.async_policy != AsyncPolicy::default()).then(|| (&spec.async_policy).into()),
            annotations: spec.annotations.clone(),
        }
    }
}

impl From<&AsyncPolicy> for internal::AsyncPolicy {
    fn from(policy: &AsyncPolicy) -> Self {
        Self {
            retries: policy.retries,
            max_age_ms: policy.max_age.map(to_millis),
            on_success: policy.on_success.clone().unwrap_or_default(),
            on_failure: policy.on_failure.clone().unwrap_or_default(),
            total: encode_flow_limits(policy.queue.total()),
            per_key: encode_flow_limits(policy.queue.per_key),
        }
    }
}

impl TryFrom<internal::AsyncPolicy> for AsyncPolicy {
    type Error = FormatError;

    fn try_from(wire: internal::AsyncPolicy) -> Result<Self, FormatError> {
        Ok(Self {
            retries: wire.retries,
            max_age: wire.max_age_ms.map(Duration::from_millis),
            on_success: non_empty(wire.on_success),
            on_failure: non_empty(wire.on_failure),
            queue: QueueLimits::new(decode_flow_limits(wire.total)?, decode_flow_limits(wire.per_key)?),
        })
    }
}

fn non_empty(text: String) -> Option<String> {
    Some(text).filter(|text| !text.is_empty())
}

fn encode_flow_limits(limits: FlowLimits) -> Option<internal::FlowLimits> {
    let rate = limits.rate.map(|rate| rate.to_string()).unwrap_or_default();
    (!limits.is_unlimited()).then_some(internal::FlowLimits { rate, concurrency: limits.concurrency })
}

fn decode_flow_limits(wire: Option<internal::FlowLimits>) -> Result<FlowLimits, FormatError> {
    let internal::FlowLimits { rate, concurrency } = wire.unwrap_or_default();
    let rate = (!rate.is_empty()).then(|| rate.parse()).transpose().map_err(|_| invalid("FlowLimits", "rate"))?;
    Ok(FlowLimits { rate, concurrency })
}

impl TryFrom<internal::FunctionSpec> for FunctionSpec {
    type Error = FormatError;

    fn try_from(wire: internal::FunctionSpec) -> Result<Self, FormatError> {
        const WHAT: &str = "FunctionSpec";
        let runtime = RuntimeKind::from_name(&wire.runtime);
        let port = u16::try_from(wire.port).map_err(|_| invalid(WHAT, "port"))?;
        let managed = non_empty(wire.managed_runtime).map(|name| name.parse()).transpose();
        let engine = non_empty(wire.engine).map(|name| name.parse()).transpose();
        let cookie = non_empty(wire.affinity_cookie).map(Affinity::Cookie);
        Ok(Self {
            runtime: runtime.ok_or_else(|| invalid(WHAT, "runtime"))?,
            engine: engine.map_err(|_| invalid(WHAT, "engine"))?.unwrap_or_default(),
            artifact: wire.artifact.ok_or_else(|| invalid(WHAT, "artifact"))?.try_into()?,
            limits: Limits {
                timeout: Duration::from_millis(wire.timeout_ms),
                memory: wire.memory_bytes,
                concurrency: (wire.concurrency > 0).then_some(wire.concurrency),
                reuse: wire.reuse,
                streaming: wire.streaming,
            },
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
            pictures: wire.pictures.map(Into::into),
            assets: wire.assets.map(TryInto::try_into).transpose()?,
            asset_parts: wire.asset_parts.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?,
            code_parts: wire.code_parts.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?,
            idempotent: wire.idempotent,
            process: ProcessSpec {
                http: wire.http,
                calls: (wire.instance_concurrency > 0).then_some(wire.instance_concurrency),
                warm: wire.warm,
                freeze: !wire.no_freeze,
                command: non_empty(wire.command),
                handler: non_empty(wire.handler),
                ready: non_empty(wire.ready),
                affinity: cookie.or(non_empty(wire.affinity_header).map(Affinity::Header)),
                port: (port > 0).then_some(port),
                user: non_empty(wire.user),
                start_timeout: wire.start_timeout_ms.map(Duration::from_millis),
                stop_timeout: wire.stop_timeout_ms.map(Duration::from_millis),
                init: !wire.no_init,
                container: wire.container,
                scratch: wire.scratch.map(|scratch| scratch.paths),
                read_only_image: wire.read_only_image,
                before_release: non_empty(wire.before_release),
                managed: managed.map_err(|_| invalid(WHAT, "managed_runtime"))?,
                image: wire.image.map(ImageRef::try_from).transpose()?.map(Box::new),
                dependencies: wire.dependencies.map(TryInto::try_into).transpose()?,
            },
            async_policy: wire.async_policy.map(TryInto::try_into).transpose()?.unwrap_or_default(),
            annotations: wire.annotations,
        })
    }
}
