//! AWS Lambda's event invoke configurations: retries, maximum age and destinations of events. Each is stored as an
//! annotation of the function, one per qualifier. Pure.

use std::time::Duration;

use onrush_catalog::Function;
use onrush_lambda::{QualifiedName, alias_label};
use onrush_types::{AsyncPolicy, LAMBDA_PREFIX, Qualifier, ReleaseNumber};
use serde_json::Value;

/// The part of an annotation's name that marks it as an event invoke configuration.
pub const EVENT_CONFIGS: &str = "events";

/// The JSON field of a configuration that holds the destinations.
pub const DESTINATIONS: &str = "DestinationConfig";

const LATEST: &str = "$LATEST";

/// The policy that is configured for a version or alias. Destinations are function ARNs.
pub fn event_policy(function: &Function, qualifier: Option<&str>) -> AsyncPolicy {
    let stored = function.annotations.get(&format!("{LAMBDA_PREFIX}{EVENT_CONFIGS}:{}", qualifier.unwrap_or(LATEST)));
    let config: Value = stored.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
    let destination = |condition: &str| {
        let arn = config[DESTINATIONS][condition]["Destination"].as_str()?;
        parse_function_arn(arn).map(|_| arn.to_owned())
    };
    AsyncPolicy {
        retries: config["MaximumRetryAttempts"].as_u64().and_then(|retries| u32::try_from(retries).ok()),
        max_age: config["MaximumEventAgeInSeconds"].as_u64().map(Duration::from_secs),
        on_success: destination("OnSuccess"),
        on_failure: destination("OnFailure"),
        ..AsyncPolicy::default()
    }
}

/// The function that an ARN names; `None` for ARNs of other services and for other text.
pub fn parse_function_arn(text: &str) -> Option<QualifiedName> {
    text.starts_with("arn:").then(|| QualifiedName::parse(text).ok())?
}

/// Converts a Lambda client's qualifier. Lambda version numbers map to release numbers.
pub fn convert_qualifier(function: &Function, qualifier: Option<&str>) -> Option<Qualifier> {
    match qualifier {
        None | Some(LATEST) => Some(Qualifier::Latest),
        Some(text) => match text.parse::<ReleaseNumber>() {
            Ok(number) => Some(Qualifier::Version(function.releases.get(&number)?.version)),
            Err(_) => Some(Qualifier::Alias(alias_label(text))),
        },
    }
}
