//! Function URLs. Every function has a URL on the gateways, configured or not. Settings are stored and returned;
//! settings that a gateway does not support are refused.

use std::sync::Arc;

use onrush_api::Api;
use onrush_catalog::Function;
use onrush_lambda::{ErrorKind, LambdaError, alias_label, format_timestamp};
use serde::Deserialize;
use serde_json::{Value, json as document};

use super::{
    LambdaResult,
    configuration::lambda_name,
    listing::page,
    reply::{json, missing_resource, no_content, to_lambda_error},
    request::LambdaRequest,
    stored_documents::StoredDocuments,
};

const URLS: StoredDocuments = StoredDocuments("url");

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct UrlDocument {
    auth_type: Option<String>,
    invoke_mode: Option<String>,
    #[serde(default)]
    cors: Value,
}

/// The function and the alias of the URL; the alias is empty for the function itself.
async fn find_target(api: &Api, request: &LambdaRequest) -> Result<(Arc<Function>, String), LambdaError> {
    let named = request.function_name()?;
    let alias = named.qualifier.clone().unwrap_or_default();
    if alias == "$LATEST" || (!alias.is_empty() && alias.bytes().all(|byte| byte.is_ascii_digit())) {
        let rule = "Member must satisfy regular expression pattern: ((?!^\\d+$)^[0-9a-zA-Z-_]+$)";
        return Err(LambdaError::constraint_violation(&alias, "qualifier", rule));
    }
    let function = request.readable_function(api, &named).await.map_err(|_| missing_resource())?;
    Ok((function, alias))
}

/// Applies a document to the present configuration.
fn apply_document(document: UrlDocument, before: Option<Value>, now: String) -> Result<Value, LambdaError> {
    let mut url = before.unwrap_or_else(|| document!({ "InvokeMode": "BUFFERED", "CreationTime": now }));
    let is_empty = document.cors.as_object().is_none_or(serde_json::Map::is_empty);
    if !is_empty {
        return Err(LambdaError::invalid_parameter(
            "Cors: gateways answer preflight requests by routes. Remove the setting, and set a route with a filter: \
            onrush route set NAME --path PATH --function NAME --filter 'cors origins=https://app.example'",
        ));
    }
    match document.auth_type.as_deref() {
        Some("NONE") => url["AuthType"] = "NONE".into(),
        Some("AWS_IAM") => {
            let why = "AuthType: gateways do not check signatures, so the function would be open to everyone. Use \
                       NONE, or set a route with the filter auth";
            return Err(LambdaError::invalid_parameter(why));
        }
        Some(other) => {
            let rule = "Member must satisfy enum value set: [NONE, AWS_IAM]";
            return Err(LambdaError::constraint_violation(other, "authType", rule));
        }
        None => {}
    }
    match document.invoke_mode {
        Some(mode) if mode == "BUFFERED" || mode == "RESPONSE_STREAM" => url["InvokeMode"] = mode.into(),
        Some(other) => {
            let rule = "Member must satisfy enum value set: [RESPONSE_STREAM, BUFFERED]";
            return Err(LambdaError::constraint_violation(&other, "invokeMode", rule));
        }
        None => {}
    }
    url["LastModifiedTime"] = now.into();
    Ok(url)
}

/// The URL of this node's gateway or, if it has none, of another one.
fn gateway_url(api: &Api) -> Result<String, LambdaError> {
    let status = api.status().map_err(to_lambda_error)?;
    let own = status.nodes.iter().find(|node| node.id == status.answered_by).and_then(|node| node.gateway);
    let gateway = own.or_else(|| status.nodes.iter().find_map(|node| node.gateway));
    let gateway = gateway.map_or_else(|| "localhost:8080".to_owned(), |address| address.to_string());
    Ok(format!("{}://{gateway}", api.scheme()))
}

fn url_configuration(gateway: &str, request: &LambdaRequest, function: &Function, alias: &str, url: Value) -> Value {
    let qualifier = if alias.is_empty() { String::new() } else { format!("@{}", alias_label(alias)) };
    let mut document = url;
    document["FunctionUrl"] = format!("{gateway}/function/{}{qualifier}/", function.name.name).into();
    document["FunctionArn"] =
        request.region.arn(&lambda_name(function), Some(alias).filter(|alias| !alias.is_empty())).into();
    document
}

pub(super) async fn create(api: &Arc<Api>, request: &LambdaRequest) -> LambdaResult {
    let (function, alias) = find_target(api, request).await?;
    if URLS.get(&function, &alias).is_some() && !request.is_repeated(api, 1).await {
        let arn = request.region.arn(&lambda_name(&function), None);
        let why = format!(
            "Failed to create function url config for [functionArn = {arn}]. Error message:  FunctionUrlConfig exists \
             for this Lambda function"
        );
        return Err(LambdaError::new(ErrorKind::ResourceConflict, why));
    }
    if !alias.is_empty() && !function.aliases.contains_key(&alias_label(&alias)) {
        return Err(LambdaError::function_not_found(&request.region.arn(&lambda_name(&function), Some(&alias))));
    }
    let document: UrlDocument = request.document()?;
    if document.auth_type.is_none() {
        return Err(LambdaError::constraint_violation("null", "authType", "Member must not be null"));
    }
    let url = apply_document(document, None, now(api))?;
    URLS.set(api, request, &function, &alias, Some(&url), Some(&alias)).await?;
    json(201, &url_configuration(&gateway_url(api)?, request, &function, &alias, url))
}

pub(super) async fn update(api: &Arc<Api>, request: &LambdaRequest) -> LambdaResult {
    let (function, alias) = find_target(api, request).await?;
    let before = URLS.get(&function, &alias).ok_or_else(missing_resource)?;
    let url = apply_document(request.document()?, Some(before), now(api))?;
    URLS.set(api, request, &function, &alias, Some(&url), None).await?;
    json(200, &url_configuration(&gateway_url(api)?, request, &function, &alias, url))
}

fn now(api: &Api) -> String {
    format_timestamp(api.now_ms())
}

pub(super) async fn get(api: &Arc<Api>, request: &LambdaRequest) -> LambdaResult {
    let (function, alias) = find_target(api, request).await?;
    let url = URLS.get(&function, &alias).ok_or_else(missing_resource)?;
    json(200, &url_configuration(&gateway_url(api)?, request, &function, &alias, url))
}

pub(super) async fn delete(api: &Arc<Api>, request: &LambdaRequest) -> LambdaResult {
    let (function, alias) = find_target(api, request).await?;
    if URLS.get(&function, &alias).is_none() && !request.is_repeated(api, 1).await {
        return Err(missing_resource());
    }
    URLS.set(api, request, &function, &alias, None, None).await?;
    no_content()
}

pub(super) async fn list(api: &Arc<Api>, request: &LambdaRequest) -> LambdaResult {
    let (function, _) = find_target(api, request).await?;
    let urls = URLS.all(&function).into_iter().map(|(alias, url)| (format!("u{alias}"), (alias, url)));
    let gateway = gateway_url(api)?;
    page(request, "FunctionUrlConfigs", urls, |(alias, url)| {
        url_configuration(&gateway, request, &function, &alias, url)
    })
}
