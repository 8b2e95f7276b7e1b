//! Operations on existing functions.

use std::sync::Arc;

use onrush_api::Api;
use onrush_lambda::{ErrorKind, LambdaError, QualifiedName};
use onrush_types::ReleaseNumber;
use serde_json::{Map, Value, json as document};

use super::{
    LambdaResult, code,
    configuration::{LATEST, VersionView, lambda_name},
    create::{DEPLOY, redeploy},
    reply::{json, no_content, to_lambda_error},
    request::{LambdaRequest, onrush_name},
    revision::check_revision,
    settings::apply_settings,
    tags::tags_of,
};

/// The version that the request names.
async fn find_version(api: &Api, request: &LambdaRequest) -> Result<VersionView, LambdaError> {
    let named = request.function_name()?;
    VersionView::resolve(&request.region, &request.readable_function(api, &named).await?, &named)
}

pub(super) async fn get(api: &Arc<Api>, request: &LambdaRequest) -> LambdaResult {
    let shown = find_version(api, request).await?;
    let location = request.link(api, &code::path(shown.version.spec.artifact.digest))?;
    let mut document = document!({
        "Configuration": shown.configuration(&request.region),
        "Code": { "RepositoryType": "Onrush", "Location": location },
    });
    // Code in parts has no zip to download.
    if !shown.version.spec.code_parts.is_empty() {
        document["Code"] = document!({ "RepositoryType": "Onrush" });
    }
    if let Some(image) = shown.version.spec.process.image.as_ref().filter(|_| shown.version.spec.is_image()) {
        document["Code"] = document!({ "RepositoryType": "ECR", "ImageUri": image.reference });
    }
    let tags = tags_of(&shown.function);
    if !tags.is_empty() {
        document["Tags"] = document!(tags);
    }
    // The limit belongs to the function, not to one of its versions.
    if let Some(cap) = shown.function.cap.filter(|_| shown.qualifier.is_none()) {
        document["Concurrency"] = document!({ "ReservedConcurrentExecutions": cap });
    }
    json(200, &document)
}

pub(super) async fn get_configuration(api: &Arc<Api>, request: &LambdaRequest) -> LambdaResult {
    json(200, &find_version(api, request).await?.configuration(&request.region))
}

pub(super) async fn update_configuration(api: &Arc<Api>, request: &LambdaRequest) -> LambdaResult {
    let settings: Map<String, Value> = request.document()?;
    let function = request.readable_function(api, &request.unqualified_name()?).await?;
    if !request.is_repeated(api, DEPLOY).await {
        check_revision(&function, settings.get("RevisionId").and_then(Value::as_str))?;
    }
    let mut spec = function.latest.spec.clone();
    apply_settings(&settings, &mut spec)?;
    let function = redeploy(api, request, &function, spec).await?;
    json(200, &VersionView::newest(&function).configuration(&request.region))
}

pub(super) async fn delete(api: &Arc<Api>, request: &LambdaRequest) -> LambdaResult {
    let named = request.function_name()?;
    if named.qualifier.is_none() && request.is_repeated(api, 1).await {
        api.remove(onrush_name(&named.name)?, false, request.change_id(1)).await.map_err(to_lambda_error)?;
        return no_content();
    }
    let function = request.readable_function(api, &named).await?;
    let QualifiedName { qualifier: Some(qualifier), .. } = &named else {
        api.remove(function.name.clone(), false, request.change_id(1)).await.map_err(to_lambda_error)?;
        return no_content();
    };
    if qualifier == LATEST {
        return Err(LambdaError::invalid_parameter("$LATEST version cannot be deleted without deleting the function."));
    }
    let release: ReleaseNumber = qualifier.parse().map_err(|_| {
        LambdaError::invalid_parameter(format!(
            "Deletion of aliases is not currently supported: {}",
            request.region.arn(&lambda_name(&function), Some(qualifier))
        ))
    })?;
    match api.unpublish(function.name.clone(), release, request.change_id(1)).await.map_err(to_lambda_error) {
        // Deleting a version that does not exist succeeds, as in AWS.
        Ok(_) | Err(LambdaError { kind: ErrorKind::ResourceNotFound, .. }) => no_content(),
        Err(error) => Err(error),
    }
}
