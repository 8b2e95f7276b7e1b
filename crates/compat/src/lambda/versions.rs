//! Published versions. A version number of the Lambda API is a release number in Onrush.

use std::sync::Arc;

use onrush_api::{Api, operations::PublishRequest};
use onrush_catalog::Function;
use onrush_lambda::{ErrorKind, LambdaError};
use onrush_types::Annotations;
use serde::Deserialize;
use serde_json::Value;

use super::{
    LambdaResult,
    configuration::VersionView,
    create::PUBLISH,
    reply::{json, to_lambda_error},
    request::LambdaRequest,
    revision::check_revision,
    settings::{annotation_key, check_supported},
};

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct PublishDocument {
    code_sha256: Option<String>,
    description: Option<String>,
    revision_id: Option<String>,
    publish_to: Option<Value>,
}

pub(super) async fn publish(api: &Arc<Api>, request: &LambdaRequest) -> LambdaResult {
    let PublishDocument { code_sha256, description, revision_id, publish_to } = request.document()?;
    check_supported(&publish_to.map(|target| ("PublishTo".to_owned(), target)).into_iter().collect())?;
    let function = request.readable_function(api, &request.unqualified_name()?).await?;
    let is_new = !request.is_repeated(api, PUBLISH).await;
    check_revision(&function, revision_id.as_deref().filter(|_| is_new))?;
    if let Some(asked) = code_sha256.filter(|_| is_new) {
        let newest = VersionView::newest(&function).configuration(&request.region);
        let own = newest["CodeSha256"].as_str().unwrap_or_default();
        if own != asked {
            return Err(LambdaError::invalid_parameter(format!(
                "CodeSHA256 ({asked}) is different from current CodeSHA256 in $LATEST ({own}). Please try again with \
                 the CodeSHA256 in $LATEST."
            )));
        }
    }
    let annotations = description.map(|text| (annotation_key("Description"), text)).into_iter().collect();
    let shown = publish_newest(api, request, &function, annotations).await?;
    json(201, &shown.configuration(&request.region))
}

/// Publishes the newest version, unless the function has changed since `function` was read.
pub(super) async fn publish_newest(
    api: &Arc<Api>,
    request: &LambdaRequest,
    function: &Function,
    annotations: Annotations,
) -> Result<VersionView, LambdaError> {
    let publish = PublishRequest {
        name: function.name.clone(),
        annotations,
        expected: Some(function.changed),
        request: request.change_id(PUBLISH),
    };
    let published = api.publish(publish).await.map_err(to_lambda_error)?;
    let function = api.describe(&function.name, false).await.map_err(to_lambda_error)?;
    VersionView::release(&function, published.release).ok_or_else(|| {
        LambdaError::new(ErrorKind::ResourceConflict, "The version was published and then removed by another request.")
    })
}
