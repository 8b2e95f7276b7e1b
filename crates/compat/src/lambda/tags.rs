//! Tags, stored as annotations of a function.

use std::{collections::BTreeMap, sync::Arc};

use onrush_api::Api;
use onrush_catalog::{Command, Function};
use onrush_lambda::{LambdaError, QualifiedName};
use onrush_types::FunctionSpec;
use serde::Deserialize;
use serde_json::json as document;

use super::{
    LambdaResult,
    create::{ANNOTATE, redeploy},
    reply::{json, no_content, to_lambda_error},
    request::LambdaRequest,
    settings::annotation_key,
};
use crate::egress::{EGRESS_KEY, egress_of};

const MAX_TAGS: usize = 50;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct TagsDocument {
    #[serde(default)]
    tags: BTreeMap<String, String>,
}

fn tag_key(tag: &str) -> String {
    annotation_key(&format!("tag:{tag}"))
}

/// The changes of annotations that set these tags.
pub(super) fn tag_changes(tags: &BTreeMap<String, String>) -> Result<BTreeMap<String, Option<String>>, LambdaError> {
    if tags.len() > MAX_TAGS {
        return Err(LambdaError::invalid_parameter("Number of tags exceeds resource tag limit."));
    }
    Ok(tags.iter().map(|(tag, value)| (tag_key(tag), Some(value.clone()))).collect())
}

/// The tags of a function.
pub(super) fn tags_of(function: &Function) -> BTreeMap<&str, &str> {
    let prefix = tag_key("");
    let own = function.annotations.iter().filter_map(|(key, value)| Some((key.strip_prefix(&prefix)?, value.as_str())));
    own.collect()
}

async fn find_tagged_function(api: &Api, request: &LambdaRequest) -> Result<Arc<Function>, LambdaError> {
    if !request.path.name.starts_with("arn:") {
        let rule = "Member must satisfy regular expression pattern: arn:(aws[a-zA-Z-]*):lambda:...:function:NAME";
        return Err(LambdaError::constraint_violation(&request.path.name, "resource", rule));
    }
    let named = QualifiedName::parse(&request.path.name)?;
    if named.qualifier.is_some() {
        let why = "Tags on function aliases and versions are not supported. Please specify a function ARN.";
        return Err(LambdaError::invalid_parameter(why));
    }
    request.readable_function(api, &named).await
}

pub(super) async fn add(api: &Arc<Api>, request: &LambdaRequest) -> LambdaResult {
    let function = find_tagged_function(api, request).await?;
    let TagsDocument { tags } = request.document()?;
    if tags.is_empty() {
        return Err(LambdaError::invalid_parameter("An error occurred and the request cannot be processed."));
    }
    let known = tags_of(&function);
    if known.keys().filter(|tag| !tags.contains_key(**tag)).count() + tags.len() > MAX_TAGS {
        return Err(LambdaError::invalid_parameter("Number of tags exceeds resource tag limit."));
    }
    annotate(api, request, &function, tag_changes(&tags)?).await
}

pub(super) async fn remove(api: &Arc<Api>, request: &LambdaRequest) -> LambdaResult {
    let function = find_tagged_function(api, request).await?;
    let changes: BTreeMap<_, _> = request.query_all("tagKeys").map(|tag| (tag_key(tag), None)).collect();
    if changes.is_empty() {
        let why = "1 validation error detected: Value null at 'tagKeys' failed to satisfy constraint: Member must not \
                   be null";
        return Err(LambdaError::new(onrush_lambda::ErrorKind::Validation, why));
    }
    annotate(api, request, &function, changes).await
}

async fn annotate(
    api: &Arc<Api>,
    request: &LambdaRequest,
    function: &Function,
    changes: BTreeMap<String, Option<String>>,
) -> LambdaResult {
    let key = tag_key(EGRESS_KEY);
    if let Some(value) = changes.get(&key).filter(|value| value.is_some() || function.annotations.contains_key(&key)) {
        let spec = FunctionSpec { egress: egress_of(api, value.as_ref()), ..function.latest.spec.clone() };
        redeploy(api, request, function, spec).await?;
    }
    let command = Command::Annotate { name: function.name.clone(), changes, expected: None };
    api.change(request.change_id(ANNOTATE), command).await.map_err(to_lambda_error)?;
    no_content()
}

pub(super) async fn list(api: &Arc<Api>, request: &LambdaRequest) -> LambdaResult {
    let function = find_tagged_function(api, request).await?;
    json(200, &document!({ "Tags": tags_of(&function) }))
}
