//! Configuration of asynchronous invocations: their retries, their maximum age, and functions that get their results.

use std::sync::Arc;

use onrush_api::Api;
use onrush_async_calls::event_config::{DESTINATIONS, EVENT_CONFIGS, convert_qualifier, parse_function_arn};
use onrush_catalog::Function;
use onrush_lambda::{ErrorKind, LambdaError};
use serde::Deserialize;
use serde_json::{Map, Value, json as document};

use super::{
    LambdaResult,
    configuration::{LATEST, lambda_name},
    listing::page,
    reply::{json, no_content},
    request::LambdaRequest,
    stored_documents::StoredDocuments,
};

const CONFIGS: StoredDocuments = StoredDocuments(EVENT_CONFIGS);
/// Members with their least and greatest value.
const NUMBERS: [(&str, u64, u64); 2] = [("MaximumRetryAttempts", 0, 2), ("MaximumEventAgeInSeconds", 60, 21_600)];

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct DestinationConfig {
    on_success: Option<Destination>,
    on_failure: Option<Destination>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Destination {
    destination: Option<String>,
}

async fn find_target(api: &Api, request: &LambdaRequest) -> Result<(Arc<Function>, String), LambdaError> {
    let named = request.function_name()?;
    let qualifier = named.qualifier.clone().unwrap_or_else(|| LATEST.to_owned());
    let function =
        request.readable_function(api, &named).await.map_err(|_| missing(request, &named.name, &qualifier))?;
    Ok((function, qualifier))
}

fn missing(request: &LambdaRequest, name: &str, qualifier: &str) -> LambdaError {
    let arn = request.region.arn(name, Some(qualifier));
    LambdaError::new(ErrorKind::ResourceNotFound, format!("The function {arn} doesn't have an EventInvokeConfig"))
}

/// Replaces the configuration, or merges the new one into it.
pub(super) async fn put(api: &Arc<Api>, request: &LambdaRequest, merge: bool) -> LambdaResult {
    let changes: Map<String, Value> = request.document()?;
    let (function, qualifier) = find_target(api, request).await?;
    if !has_qualifier(&function, &qualifier) {
        return Err(LambdaError::function_not_found(&request.region.arn(&lambda_name(&function), Some(&qualifier))));
    }
    let before = CONFIGS.get(&function, &qualifier);
    if merge && before.is_none() {
        return Err(missing(request, &lambda_name(&function), &qualifier));
    }
    let mut config = before.filter(|_| merge).unwrap_or_else(|| document!({}));
    for (member, least, most) in NUMBERS {
        let Some(value) = changes.get(member) else { continue };
        if value.as_u64().is_none_or(|number| !(least..=most).contains(&number)) {
            let at = member[..1].to_lowercase() + &member[1..];
            let rule = format!("Member must have value between {least} and {most}");
            return Err(LambdaError::constraint_violation(&value.to_string(), &at, &rule));
        }
        config[member] = value.clone();
    }
    if let Some(destinations) = changes.get(DESTINATIONS) {
        check_destinations(api, request, destinations).await?;
        config[DESTINATIONS] = destinations.clone();
    }
    if config.as_object().is_none_or(Map::is_empty) {
        return Err(LambdaError::invalid_parameter(
            "You must specify at least one of error handling or destination setting.",
        ));
    }
    // The only time in this API that is a number.
    #[allow(clippy::cast_precision_loss, reason = "f64 represents milliseconds exactly for 285,000 years")]
    let now = api.now_ms() as f64 / 1_000.0;
    config["LastModified"] = now.into();
    CONFIGS.set(api, request, &function, &qualifier, Some(&config), None).await?;
    json(200, &event_configuration(request, &function, &qualifier, config))
}

fn has_qualifier(function: &Function, qualifier: &str) -> bool {
    convert_qualifier(function, Some(qualifier)).is_some_and(|qualifier| !function.reachable(&qualifier).is_empty())
}

/// Refuses destinations that look as if they had an effect, and would have none.
async fn check_destinations(api: &Api, request: &LambdaRequest, destinations: &Value) -> Result<(), LambdaError> {
    let invalid = || {
        let expected = r#"expected {"OnSuccess": {"Destination": ARN}, "OnFailure": {"Destination": ARN}}"#;
        LambdaError::invalid_parameter(format!("{DESTINATIONS}: {expected}"))
    };
    let parsed: Option<DestinationConfig> = serde_json::from_value(destinations.clone()).map_err(|_| invalid())?;
    let DestinationConfig { on_success, on_failure } = parsed.unwrap_or_default();
    let arns = [on_success, on_failure].into_iter().filter_map(|one| one?.destination);
    for arn in arns.filter(|arn| !arn.is_empty()) {
        check_destination(api, request, &arn).await?;
    }
    Ok(())
}

async fn check_destination(api: &Api, request: &LambdaRequest, arn: &str) -> Result<(), LambdaError> {
    let invalid = |why: &str| LambdaError::invalid_parameter(format!("The destination ARN {arn} is invalid: {why}"));
    let is_other_service = arn.starts_with("arn:") && arn.split(':').nth(2).is_some_and(|service| service != "lambda");
    if is_other_service {
        return Err(invalid("only functions can be destinations. Name one that forwards the record, or remove it"));
    }
    let named = parse_function_arn(arn);
    let named = named.ok_or_else(|| invalid("expected arn:aws:lambda:REGION:ACCOUNT:function:NAME[:QUALIFIER]"))?;
    let Some(qualifier) = named.qualifier.as_deref().filter(|qualifier| *qualifier != LATEST) else { return Ok(()) };

    match request.callable_function(api, &named).await {
        Ok(function) if has_qualifier(&function, qualifier) => Ok(()),
        Ok(_) | Err(_) => Err(invalid("there is no such version or alias")),
    }
}

fn event_configuration(request: &LambdaRequest, function: &Function, qualifier: &str, config: Value) -> Value {
    let mut document = config;
    document["FunctionArn"] = request.region.arn(&lambda_name(function), Some(qualifier)).into();
    if document.get(DESTINATIONS).is_none() {
        document[DESTINATIONS] = document!({ "OnSuccess": {}, "OnFailure": {} });
    }
    document
}

pub(super) async fn get(api: &Arc<Api>, request: &LambdaRequest) -> LambdaResult {
    let (function, qualifier) = find_target(api, request).await?;
    let config = CONFIGS.get(&function, &qualifier);
    let config = config.ok_or_else(|| missing(request, &lambda_name(&function), &qualifier))?;
    json(200, &event_configuration(request, &function, &qualifier, config))
}

pub(super) async fn delete(api: &Arc<Api>, request: &LambdaRequest) -> LambdaResult {
    let (function, qualifier) = find_target(api, request).await?;
    if CONFIGS.get(&function, &qualifier).is_none() && !request.is_repeated(api, 1).await {
        return Err(missing(request, &lambda_name(&function), &qualifier));
    }
    CONFIGS.set(api, request, &function, &qualifier, None, None).await?;
    no_content()
}

pub(super) async fn list(api: &Arc<Api>, request: &LambdaRequest) -> LambdaResult {
    let (function, _) = find_target(api, request).await?;
    let configs =
        CONFIGS.all(&function).into_iter().map(|(qualifier, config)| (qualifier.clone(), (qualifier, config)));
    page(request, "FunctionEventInvokeConfigs", configs, |(qualifier, config)| {
        event_configuration(request, &function, &qualifier, config)
    })
}
