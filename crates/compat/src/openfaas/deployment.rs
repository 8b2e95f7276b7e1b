//! Functions in OpenFaaS's format.

use std::{collections::BTreeMap, time::Duration};

use bytesize::ByteSize;
use futures::StreamExt as _;
use onrush_api::{Api, ApiError, frontend::parse_field};
use onrush_catalog::{ArtifactError, Function, in_namespace};
use onrush_types::{
    Annotations, ArtifactRef, Digest, FunctionName, FunctionSpec, Limits, OPENFAAS_IMAGE as IMAGE, RuntimeKind,
};
use serde::{Deserialize, Serialize};

use super::{
    parse_namespace,
    secret_name::{parse_secret_name, shown_secret_name},
    shown_namespace,
};
use crate::egress::{EGRESS_KEY, egress_of};

/// Annotations that store what only OpenFaaS clients read.
const COMMAND: &str = "openfaas.envProcess";
const LABEL: &str = "openfaas.label.";
const ANNOTATION: &str = "openfaas.annotation.";

/// The client's annotation with the readiness path.
const READY_PATH: &str = "com.openfaas.ready.http.path";

/// Variables that tell OpenFaaS's watchdog the command and the maximum duration of a call.
const COMMAND_VARIABLE: &str = "fprocess";
const TIMEOUT_VARIABLE: &str = "exec_timeout";

/// The longest timeout of a function.
const MAX_TIMEOUT: Duration = Duration::from_secs(900);

type StringMap = BTreeMap<String, String>;

/// A function to deploy. Clients send `null` for missing members. `constraints`, `requests`, the CPU limit and
/// `readOnlyRootFilesystem` are ignored: the router places calls by load, and functions never write to their host.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Deployment {
    service: String,
    image: String,
    namespace: Option<String>,
    env_process: Option<String>,
    env_vars: Option<StringMap>,
    labels: Option<StringMap>,
    annotations: Option<StringMap>,
    secrets: Option<Vec<String>>,
    limits: Option<BTreeMap<String, Option<String>>>,
}

impl Deployment {
    pub(super) fn name(&self) -> Result<FunctionName, ApiError> {
        let namespace = parse_namespace(self.namespace.as_deref().unwrap_or_default())?;
        Ok(FunctionName::new(namespace, parse_field("service", &self.service)?))
    }

    /// The spec in Onrush. Programs are HTTP servers, as all OpenFaaS functions are.
    pub(super) async fn spec(&self, api: &Api) -> Result<FunctionSpec, ApiError> {
        let mut spec = find_code(api, &self.image).await?;
        let catalog = api.catalog(false).await?;
        spec.process.http = spec.runtime == RuntimeKind::Process;
        spec.process.ready = self.annotation(READY_PATH).filter(|_| spec.process.http).cloned();
        // An update keeps an `egress` that did not come from the annotation.
        let own_key = format!("{ANNOTATION}{EGRESS_KEY}");
        let previous = catalog.functions.get(&self.name()?).map(|function| &function.latest.spec);
        let kept =
            previous.filter(|it| self.annotation(EGRESS_KEY).is_none() && !it.annotations.contains_key(&own_key));
        spec.egress = kept.map_or_else(|| egress_of(api, self.annotation(EGRESS_KEY)), |kept| kept.egress.clone());

        spec.environment = self.env_vars.clone().unwrap_or_default();
        spec.secrets = self.secrets()?;
        spec.limits = self.limits(&spec.environment)?;
        let command = self.env_process.as_deref().filter(|command| !command.is_empty());
        if let Some(command) = command {
            spec.environment.insert(COMMAND_VARIABLE.to_owned(), command.to_owned());
        }
        spec.annotations = self.annotations(command);
        Ok(spec)
    }

    fn annotation(&self, key: &str) -> Option<&String> {
        self.annotations.as_ref()?.get(key)
    }

    /// The names of the secrets in Onrush.
    fn secrets(&self) -> Result<Vec<String>, ApiError> {
        let namespace = self.name()?.namespace;
        let names = self.secrets.iter().flatten();
        names.map(|name| Ok(parse_secret_name("secrets", &namespace, name)?.name.to_string())).collect()
    }

    fn limits(&self, environment: &StringMap) -> Result<Limits, ApiError> {
        let mut limits = Limits::default();
        for (resource, limit) in self.limits.iter().flatten() {
            let Some(limit) = limit.as_deref().filter(|limit| !limit.is_empty()) else { continue };
            match resource.as_str() {
                "memory" => limits.memory = parse_field::<ByteSize>("limits.memory", limit)?.as_u64(),
                "cpu" => {}
                other => {
                    let why = format!("limits.{other}: functions have only processors and memory; remove the limit");
                    return Err(ApiError::bad_request(why));
                }
            }
        }
        if let Some(timeout) = environment.get(TIMEOUT_VARIABLE).filter(|timeout| !timeout.is_empty()) {
            limits.timeout = parse_timeout(timeout)?;
        }
        Ok(limits)
    }

    fn annotations(&self, command: Option<&str>) -> Annotations {
        let mut annotations = Annotations::from([(IMAGE.to_owned(), self.image.clone())]);
        annotations.extend(command.map(|command| (COMMAND.to_owned(), command.to_owned())));
        for (prefix, pairs) in [(LABEL, &self.labels), (ANNOTATION, &self.annotations)] {
            let pairs = pairs.iter().flatten();
            annotations.extend(pairs.map(|(key, value)| (format!("{prefix}{key}"), value.clone())));
        }
        annotations
    }
}

/// Parses a timeout as OpenFaaS's watchdog does: seconds, or a number with a unit. 0 stands for no timeout, which is
/// the longest one here.
fn parse_timeout(text: &str) -> Result<Duration, ApiError> {
    let timeout = match text.parse() {
        Ok(seconds) => Duration::from_secs(seconds),
        Err(_) => parse_field::<humantime::Duration>("envVars.exec_timeout", text)?.into(),
    };
    Ok(if timeout.is_zero() { MAX_TIMEOUT } else { timeout.min(MAX_TIMEOUT) })
}

/// A spec with the code that `image` names: an uploaded artifact if it has its digest, otherwise a container image.
async fn find_code(api: &Api, image: &str) -> Result<FunctionSpec, ApiError> {
    if let Some((name, Ok(digest))) = image.rsplit_once("sha256:").map(|(name, digest)| (name, digest.parse())) {
        match read_artifact(api, digest).await {
            Ok((runtime, artifact)) => return Ok(FunctionSpec::new(runtime, artifact)),
            Err(error) if name.is_empty() || api.config().registries.is_empty() => return Err(error),
            Err(_) => {}
        }
    }
    let _permit = api.acquire_upload_permit()?;
    let image = api.pull_image(image).await?;
    let mut spec = FunctionSpec::new(RuntimeKind::Process, image.config);
    spec.process.image = Some(Box::new(image));
    Ok(spec)
}

async fn read_artifact(api: &Api, digest: Digest) -> Result<(RuntimeKind, ArtifactRef), ApiError> {
    let (artifact, mut bytes) = api.read_artifact(digest).await?;
    let first = bytes.next().await.transpose().map_err(|error| ArtifactError::Internal(error.to_string()))?;
    let is_wasm = first.is_some_and(|first| first.starts_with(b"\0asm"));
    Ok((if is_wasm { RuntimeKind::Wasm } else { RuntimeKind::Process }, artifact))
}

/// A function in a response. The number of invocations is missing, because it is a metric.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct FunctionStatus {
    name: String,
    namespace: String,
    image: String,
    env_process: String,
    env_vars: StringMap,
    labels: StringMap,
    annotations: StringMap,
    secrets: Vec<String>,
    replicas: usize,
    available_replicas: usize,
    created_at: String,
}

impl FunctionStatus {
    /// `workers` is the number of nodes that run functions; each counts as a replica. `namespace` is that of the
    /// request.
    pub(super) fn new(function: &Function, workers: usize, namespace: &str) -> Self {
        let FunctionSpec { artifact, environment, secrets, annotations, .. } = &function.latest.spec;
        let text = |key: &str| annotations.get(key).cloned();
        let with_prefix = |prefix: &str| {
            let own = annotations.iter().filter_map(|(key, value)| Some((key.strip_prefix(prefix)?, value)));
            own.map(|(key, value)| (key.to_owned(), value.clone())).collect()
        };
        let secrets = secrets.iter().filter_map(|name| in_namespace(&function.name, name));
        let replicas = if function.paused().is_some() { 0 } else { workers };
        let created = std::time::UNIX_EPOCH + Duration::from_millis(function.latest.created_ms);
        let command = text(COMMAND);
        let mut env_vars = environment.clone();
        // The client did not set this variable, and would take it for a change.
        if command.is_some() {
            env_vars.remove(COMMAND_VARIABLE);
        }
        Self {
            name: function.name.name.to_string(),
            namespace: shown_namespace(namespace, &function.name.namespace),
            image: text(IMAGE).unwrap_or_else(|| format!("sha256:{}", artifact.digest)),
            env_process: command.unwrap_or_default(),
            env_vars,
            labels: with_prefix(LABEL),
            annotations: with_prefix(ANNOTATION),
            secrets: secrets.map(|secret| shown_secret_name(&secret)).collect(),
            replicas,
            available_replicas: replicas,
            created_at: humantime::format_rfc3339_seconds(created).to_string(),
        }
    }
}
