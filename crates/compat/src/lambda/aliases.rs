//! Aliases: a main version, and at most one other by weight.

use std::{collections::BTreeMap, sync::Arc};

use onrush_api::{
    Api,
    operations::{AliasName, AliasRequest},
};
use onrush_catalog::{Alias, Function};
use onrush_lambda::{ErrorKind, LambdaError, alias_label};
use onrush_types::{AliasTarget, Annotations, Label, ReleaseNumber, Revision, VersionNumber, WeightedVersion};
use serde::Deserialize;

use super::{
    LambdaResult,
    configuration::{LATEST, alias_configuration, alias_name, lambda_name},
    listing::page,
    reply::{json, no_content, to_lambda_error},
    request::LambdaRequest,
    revision::{outdated_revision, revision_id},
    settings::annotation_key,
};

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct AliasDocument {
    name: Option<String>,
    function_version: Option<String>,
    description: Option<String>,
    routing_config: Option<RoutingConfig>,
    revision_id: Option<String>,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct RoutingConfig {
    additional_version_weights: BTreeMap<String, f64>,
}

/// A change of an alias, unless it was changed since `expected`.
struct AliasChange {
    label: Label,
    target: AliasTarget,
    annotations: Annotations,
    expected: Revision,
}

pub(super) async fn create(api: &Arc<Api>, request: &LambdaRequest) -> LambdaResult {
    let document: AliasDocument = request.document()?;
    let function = request.readable_function(api, &request.unqualified_name()?).await?;
    let name = document.name.clone().unwrap_or_default();
    check_name(&name)?;
    let exists = || {
        let arn = request.region.arn(&lambda_name(&function), Some(&name));
        LambdaError::new(ErrorKind::ResourceConflict, format!("Alias already exists: {arn}"))
    };
    let main = document
        .function_version
        .ok_or_else(|| LambdaError::constraint_violation("null", "functionVersion", "Member must not be null"))?;
    let target = alias_target(request, &function, &main, &document.routing_config.unwrap_or_default())?;
    let label = alias_label(&name);
    let mut annotations = Annotations::new();
    if label.as_str() != name {
        annotations.insert(annotation_key("Name"), name.clone());
    }
    annotations.extend(document.description.map(|text| (annotation_key("Description"), text)));
    let change = AliasChange { label, target, annotations, expected: Revision(0) };
    set(api, request, &function, change, exists).await
}

pub(super) async fn update(api: &Arc<Api>, request: &LambdaRequest) -> LambdaResult {
    let document: AliasDocument = request.document()?;
    let function = request.readable_function(api, &request.unqualified_name()?).await?;
    let label = alias_label(&request.path.part);
    let Some(alias) = function.aliases.get(&label) else { return Err(missing(request, &function, "Alias not found")) };
    let current = revision_id(&function, &alias_name(&label, &alias.annotations), alias.changed);
    if document.revision_id.is_some_and(|seen| seen != current) && !request.is_repeated(api, 1).await {
        return Err(outdated_revision());
    }
    let (main, routing) = current_target(&function, alias);
    let main = document.function_version.unwrap_or(main);
    let target = alias_target(request, &function, &main, &document.routing_config.unwrap_or(routing))?;
    let mut annotations = alias.annotations.clone();
    annotations.extend(document.description.map(|text| (annotation_key("Description"), text)));
    let change = AliasChange { label, target, annotations, expected: alias.changed };
    set(api, request, &function, change, outdated_revision).await
}

/// `conflict` is the error for an alias that was changed in the meantime.
async fn set(
    api: &Arc<Api>,
    request: &LambdaRequest,
    function: &Function,
    change: AliasChange,
    conflict: impl Fn() -> LambdaError,
) -> LambdaResult {
    let AliasChange { label, target, annotations, expected } = change;
    let name = AliasName { function: function.name.clone(), alias: label.clone() };
    let set = AliasRequest {
        name,
        target,
        annotations: Some(annotations),
        expected: Some(expected),
        request: request.change_id(1),
    };
    let set = api.set_alias(set).await;
    let set = set.map_err(|error| if error.is_outdated() { conflict() } else { to_lambda_error(error) })?;
    // Setting the alias may have published the versions that it names.
    let function = api.describe(&function.name, false).await.map_err(to_lambda_error)?;
    let status = if expected == Revision(0) { 201 } else { 200 };
    json(status, &alias_configuration(&request.region, &function, &label, &set.alias))
}

pub(super) async fn get(api: &Arc<Api>, request: &LambdaRequest) -> LambdaResult {
    let function = request.readable_function(api, &request.unqualified_name()?).await?;
    let label = alias_label(&request.path.part);
    let alias = function.aliases.get(&label).ok_or_else(|| missing(request, &function, "Cannot find alias arn"))?;
    json(200, &alias_configuration(&request.region, &function, &label, alias))
}

pub(super) async fn delete(api: &Arc<Api>, request: &LambdaRequest) -> LambdaResult {
    let function = request.readable_function(api, &request.unqualified_name()?).await?;
    let name = AliasName { function: function.name.clone(), alias: alias_label(&request.path.part) };
    match api.remove_alias(name, request.change_id(1)).await.map_err(to_lambda_error) {
        // Deleting an alias that does not exist succeeds, as in AWS.
        Ok(_) | Err(LambdaError { kind: ErrorKind::ResourceNotFound, .. }) => no_content(),
        Err(error) => Err(error),
    }
}

pub(super) async fn list(api: &Arc<Api>, request: &LambdaRequest) -> LambdaResult {
    let function = request.readable_function(api, &request.unqualified_name()?).await?;
    let wanted = request.query("FunctionVersion");
    let aliases = function
        .aliases
        .iter()
        .map(|(label, alias)| (label.to_string(), alias_configuration(&request.region, &function, label, alias)));
    let aliases = aliases.filter(|(_, alias)| wanted.is_none_or(|version| alias["FunctionVersion"] == version));
    page(request, "Aliases", aliases, |alias| alias)
}

fn missing(request: &LambdaRequest, function: &Function, what: &str) -> LambdaError {
    let arn = request.region.arn(&lambda_name(function), Some(&request.path.part));
    LambdaError::new(ErrorKind::ResourceNotFound, format!("{what}: {arn}"))
}

fn check_name(name: &str) -> Result<(), LambdaError> {
    let has_valid_letters = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_');
    let is_number = name.bytes().all(|byte| byte.is_ascii_digit());
    if has_valid_letters && !is_number && name.len() <= 128 {
        return Ok(());
    }
    let rule = "Member must satisfy regular expression pattern: (?!^[0-9]+$)([a-zA-Z0-9-_]+)";
    Err(LambdaError::constraint_violation(name, "name", rule))
}

/// The target of an alias in the Lambda API's format: the main version and the weights of others.
fn current_target(function: &Function, alias: &Alias) -> (String, RoutingConfig) {
    let shown = alias_configuration(&onrush_lambda::ClientRegion::of(None), function, &function.name.name, alias);
    let main = shown["FunctionVersion"].as_str().unwrap_or(LATEST).to_owned();
    (main, serde_json::from_value(shown["RoutingConfig"].clone()).unwrap_or_default())
}

fn alias_target(
    request: &LambdaRequest,
    function: &Function,
    main: &str,
    routing: &RoutingConfig,
) -> Result<AliasTarget, LambdaError> {
    let version = |number: &str| {
        let found = number.parse().ok().and_then(|number: ReleaseNumber| function.releases.get(&number));
        let missing = || LambdaError::function_not_found(&request.region.arn(&lambda_name(function), Some(number)));
        found.map(|release| release.version).ok_or_else(missing)
    };
    let weights = &routing.additional_version_weights;
    if weights.len() > 1 {
        return Err(LambdaError::invalid_parameter(
            "Number of items in AdditionalVersionWeights cannot be greater than 1",
        ));
    }
    let Some((other, weight)) = weights.first_key_value() else {
        return if main == LATEST { Ok(AliasTarget::Latest) } else { version(main).map(AliasTarget::at) };
    };
    if main == LATEST {
        return Err(LambdaError::invalid_parameter(
            "$LATEST is not supported for an alias pointing to more than 1 version",
        ));
    }
    if main == other {
        return Err(LambdaError::invalid_parameter(format!(
            "Invalid function version {main}. Function version {main} is already included in routing configuration."
        )));
    }
    if !(0.0..=1.0).contains(weight) {
        let rule = "Map value must satisfy constraint: [Member must have value less than or equal to 1.0, Member must \
                    have value greater than or equal to 0.0]";
        return Err(LambdaError::constraint_violation(
            &format!("{{{other}={weight:?}}}"),
            "routingConfig.additionalVersionWeights",
            rule,
        ));
    }
    Ok(split_by_weight(version(main)?, version(other)?, *weight))
}

/// The smallest integers, with a power of ten as their sum, that represent the weight exactly, so that it reads back
/// as it was written.
fn split_by_weight(main: VersionNumber, other: VersionNumber, weight: f64) -> AliasTarget {
    const MAX_SCALE: u32 = 1_000_000_000;
    let scales = std::iter::successors(Some(100_u32), |scale| scale.checked_mul(10));
    let is_exact = |scale: &u32| {
        let part = weight * f64::from(*scale);
        (part - part.round()).abs() < 1e-7
    };
    let scale = scales.take_while(|scale| *scale <= MAX_SCALE).find(is_exact).unwrap_or(MAX_SCALE);
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "between 0 and the scale")]
    let part = (weight * f64::from(scale)).round() as u32;
    let share = |version, weight| WeightedVersion { version, weight };
    AliasTarget::Versions(vec![share(main, scale - part), share(other, part)])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn weights_become_the_smallest_exact_integers() {
        for (weight, target) in [
            (0.1, "3=90,4=10"),
            (0.0, "3=100,4=0"),
            (1.0, "3=0,4=100"),
            (0.005, "3=995,4=5"),
            (0.123_456_789, "3=876543211,4=123456789"),
        ] {
            assert_eq!(split_by_weight(VersionNumber(3), VersionNumber(4), weight).to_string(), target);
        }
    }
}
