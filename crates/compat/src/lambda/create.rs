//! Operations that create a new version of a function.

use std::{collections::BTreeMap, sync::Arc};

use onrush_api::{
    Api,
    operations::{DeployRequest, Progress},
};
use onrush_catalog::{Command, Function};
use onrush_lambda::{ErrorKind, LambdaError, QualifiedName};
use onrush_types::{ArtifactRef, Digest, FunctionSpec, Revision, RuntimeKind};
use serde::{Deserialize, de::IgnoredAny};
use serde_json::{Map, Value};

use super::{
    LambdaResult,
    configuration::{VersionView, lambda_name},
    package::{EntrySettings, replace_code},
    reply::{json, to_lambda_error},
    request::{LambdaRequest, onrush_name},
    revision::check_revision,
    settings::{annotation_key, apply_settings, default_limits, store_identity},
    tags::tag_changes,
    versions::publish_newest,
};
use crate::egress::{EGRESS_KEY, egress_of};

/// The changes that one request makes, in this order. Each has a request id of its own.
pub(super) const DEPLOY: u8 = 1;
pub(super) const ANNOTATE: u8 = 2;
pub(super) const PUBLISH: u8 = 3;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct CreateDocument {
    function_name: String,
    /// Read by [`replace_code`], because it is large.
    #[serde(rename = "Code")]
    _code: IgnoredAny,
    #[serde(default)]
    publish: bool,
    #[serde(default)]
    tags: BTreeMap<String, String>,
    #[serde(flatten)]
    settings: Map<String, Value>,
}

pub(super) async fn create(api: &Arc<Api>, request: &LambdaRequest) -> LambdaResult {
    let CreateDocument { function_name, publish, tags, settings, .. } = request.document()?;
    let named = QualifiedName::parse(&function_name)?;
    let name = onrush_name(&named.name)?;
    let exists = || LambdaError::new(ErrorKind::ResourceConflict, format!("Function already exist: {}", named.name));
    let catalog = api.catalog(false).await.map_err(to_lambda_error)?;
    let request_id = request.change_id(DEPLOY);
    if catalog.functions.contains_key(&name) && !catalog.requests.contains_key(&request_id) {
        return Err(exists());
    }
    let text = |member: &str| settings.get(member).and_then(Value::as_str);
    let managed = text("Runtime").and_then(|name| name.parse().ok());
    let entry = EntrySettings { handler: text("Handler").map(str::to_owned), managed };
    let without_code = FunctionSpec::new(RuntimeKind::Process, ArtifactRef { digest: Digest([0; 32]), size: 0 });
    let mut spec =
        FunctionSpec { limits: default_limits(), egress: egress_of(api, tags.get(EGRESS_KEY)), ..without_code };
    replace_code(api, request, entry, &mut spec).await?;
    apply_settings(&settings, &mut spec)?;
    store_identity(&mut spec, &named.name, &request.region);
    let mut changes = tag_changes(&tags)?;
    if named.name != name.name.as_str() {
        changes.insert(annotation_key("FunctionName"), Some(named.name.clone()));
    }
    let deploy = DeployRequest {
        name: name.clone(),
        spec,
        expected: Some(Revision(0)),
        is_engine_named: false,
        request: request_id,
    };
    let deployed = api.deploy(deploy, Progress::default()).await.map_err(|error| match to_lambda_error(error) {
        LambdaError { kind: ErrorKind::ResourceConflict, .. } => exists(),
        other => other,
    })?;
    if !changes.is_empty() {
        let annotate = Command::Annotate { name, changes, expected: None };
        api.change(request.change_id(ANNOTATE), annotate).await.map_err(to_lambda_error)?;
    }
    publish_and_show(api, request, &deployed.function, publish, 201).await
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct UpdateDocument {
    #[serde(default)]
    publish: bool,
    #[serde(default)]
    dry_run: bool,
    revision_id: Option<String>,
    architectures: Option<Value>,
    publish_to: Option<Value>,
}

pub(super) async fn update_code(api: &Arc<Api>, request: &LambdaRequest) -> LambdaResult {
    let named = request.unqualified_name()?;
    let UpdateDocument { publish, dry_run, revision_id, architectures, publish_to } = request.document()?;
    let function = request.readable_function(api, &named).await?;
    if !request.is_repeated(api, DEPLOY).await {
        check_revision(&function, revision_id.as_deref())?;
    }
    let mut spec = function.latest.spec.clone();
    let stored = |member: &str| spec.annotations.get(&annotation_key(member));
    let managed = spec.process.managed.or_else(|| stored("Runtime")?.parse().ok());
    replace_code(api, request, EntrySettings { handler: stored("Handler").cloned(), managed }, &mut spec).await?;
    let settings = [("Architectures", architectures), ("PublishTo", publish_to)].into_iter();
    let settings = settings.filter_map(|(member, value)| Some((member.to_owned(), value?)));
    apply_settings(&settings.collect(), &mut spec)?;
    if dry_run {
        return json(200, &VersionView::newest(&function).configuration(&request.region));
    }
    let function = redeploy(api, request, &function, spec).await?;
    publish_and_show(api, request, &function, publish, 200).await
}

/// Deploys the next version of a function, unless the function has changed since `function` was read.
pub(super) async fn redeploy(
    api: &Arc<Api>,
    request: &LambdaRequest,
    function: &Function,
    spec: FunctionSpec,
) -> Result<Arc<Function>, LambdaError> {
    let deploy = DeployRequest {
        name: function.name.clone(),
        spec,
        expected: Some(function.changed),
        is_engine_named: false,
        request: request.change_id(DEPLOY),
    };
    let deployed = api.deploy(deploy, Progress::default()).await.map_err(|error| match to_lambda_error(error) {
        LambdaError { kind: ErrorKind::ResourceConflict, message, .. } => {
            let arn = request.region.arn(&lambda_name(function), None);
            let why = format!("The operation cannot be performed at this time. {message} (resource: {arn})");
            LambdaError::new(ErrorKind::ResourceConflict, why)
        }
        other => other,
    })?;
    Ok(deployed.function)
}

/// Publishes the new version if the client asked for that, and returns its configuration.
async fn publish_and_show(
    api: &Arc<Api>,
    request: &LambdaRequest,
    function: &Function,
    publish: bool,
    status: u16,
) -> LambdaResult {
    let shown = if publish {
        publish_newest(api, request, function, Default::default()).await?
    } else {
        // Read again, because annotations were added after the deploy.
        let live = api.describe(&function.name, false).await;
        let annotations = Arc::clone(live.as_ref().map_or(&function.annotations, |live| &live.annotations));
        VersionView::newest(&Arc::new(Function { annotations, ..function.clone() }))
    };
    json(status, &shown.configuration(&request.region))
}
