//! One file per filter, and the [`Filter`] trait: name, documentation, settings and construction.

pub(crate) mod async_calls;
pub(crate) mod auth;
pub(crate) mod body_limit;
pub(crate) mod cache;
pub(crate) mod canary;
pub(crate) mod coalesce;
pub(crate) mod compress;
pub(crate) mod concurrency_limit;
pub(crate) mod cors;
pub(crate) mod headers;
pub(crate) mod ip_allow;
pub(crate) mod public;
pub(crate) mod rate_limit;
pub(crate) mod redirect;
pub(crate) mod retry;
pub(crate) mod rewrite;
pub(crate) mod spin;
pub(crate) mod timeout;
pub(crate) mod waiting_room;

use onrush_types::RouteFilter;
use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;

use crate::{GatewayCount, problem::FilterProblem};

/// Names of planned filters. A route that uses one is refused.
pub(crate) const RESERVED: [&str; 2] = ["wasm", "mirror"];

pub(crate) trait Filter: Sized {
    /// The value of `use` in a manifest.
    const NAME: &'static str;
    /// One or two sentences for the documentation.
    const SUMMARY: &'static str;
    /// As in a manifest.
    const EXAMPLE: &'static str;
    /// The documentation of [`Self::Settings`], field by field.
    const PARAMETERS: &'static [FilterParameter];
    type Settings: DeserializeOwned;

    /// Validates the settings and builds the filter.
    fn build(settings: Self::Settings, gateways: &GatewayCount) -> Result<Self, Vec<FieldError>>;
}

pub(crate) struct FilterParameter {
    pub(crate) name: &'static str,
    pub(crate) form: &'static str,
    /// `None` if the parameter is required; a description in parentheses if the default is not a value.
    pub(crate) default: Option<&'static str>,
    pub(crate) meaning: &'static str,
}

/// Documentation of a filter.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct FilterDoc {
    /// The value of `use` in a manifest.
    pub name: &'static str,
    /// What it does, in one or two sentences.
    pub summary: &'static str,
    /// Its parameters.
    pub parameters: Vec<ParameterDoc>,
    /// As in a manifest.
    pub example: &'static str,
}

/// Documentation of a parameter.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ParameterDoc {
    /// Its name.
    pub name: &'static str,
    /// An example value or the possible values, such as `100/s`.
    pub form: &'static str,
    /// `None` if the parameter is required.
    pub default: Option<String>,
    /// Meaning, unit and limits.
    pub meaning: &'static str,
}

/// The documentation of one filter.
pub(crate) fn describe<F: Filter>() -> FilterDoc {
    let parameters = F::PARAMETERS.iter().map(|parameter| ParameterDoc {
        name: parameter.name,
        form: parameter.form,
        default: parameter.default.map(str::to_owned),
        meaning: parameter.meaning,
    });
    FilterDoc { name: F::NAME, summary: F::SUMMARY, parameters: parameters.collect(), example: F::EXAMPLE }
}

/// A validation error in a field of a filter's settings.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct FieldError {
    pub(crate) field: String,
    pub(crate) reason: String,
}

impl FieldError {
    pub(crate) fn new(field: impl Into<String>, reason: impl Into<String>) -> Self {
        Self { field: field.into(), reason: reason.into() }
    }
}

/// Deserializes and builds the filter at this index of a route's list.
pub(crate) fn build_filter<F: Filter>(
    index: usize,
    used: &RouteFilter,
    gateways: &GatewayCount,
) -> Result<F, Vec<FilterProblem>> {
    let to_problems = |errors: Vec<FieldError>| {
        errors.iter().map(|error| FilterProblem::in_filter(index, &error.field, &error.reason)).collect()
    };
    let unknown = unknown_fields::<F>(used);
    if !unknown.is_empty() {
        return Err(to_problems(unknown));
    }
    let parameters = Value::Object(used.parameters.clone());
    let settings = serde_path_to_error::deserialize(parameters).map_err(|error| {
        let path = error.path().to_string();
        let path = if path == "." { "" } else { &path };
        to_problems(vec![deserialize_error::<F>(path, &error.into_inner().to_string())])
    })?;
    F::build(settings, gateways).map_err(to_problems)
}

fn unknown_fields<F: Filter>(used: &RouteFilter) -> Vec<FieldError> {
    let names = || F::PARAMETERS.iter().map(|parameter| parameter.name);
    let unknown = used.parameters.keys().filter(|key| !names().any(|name| name == key.as_str()));
    unknown
        .map(|key| {
            let known: Vec<_> = names().collect();
            let suggestion = suggest(key, names());
            FieldError::new(
                key,
                format!("unknown parameter of {}{suggestion}; expected one of: {}", F::NAME, known.join(", ")),
            )
        })
        .collect()
}

/// Turns serde's message about a missing field into an error at that field; other messages stay as they are.
fn deserialize_error<F: Filter>(path: &str, message: &str) -> FieldError {
    let missing = message.strip_prefix("missing field `").and_then(|rest| rest.split('`').next());
    match missing {
        Some(name) => {
            let form = F::PARAMETERS.iter().find(|parameter| parameter.name == name).map(|parameter| parameter.form);
            let form = form.map(|form| format!(", such as {form}")).unwrap_or_default();
            let field = if path.is_empty() { name.to_owned() } else { format!("{path}.{name}") };
            FieldError::new(field, format!("required{form}"))
        }
        None => FieldError::new(path, message),
    }
}

/// ` (did you mean "rate"?)`, if one of the known names is similar.
pub(crate) fn suggest<'a>(text: &str, known: impl Iterator<Item = &'a str>) -> String {
    let similar = known.map(|name| (strsim::jaro_winkler(text, name), name)).filter(|(score, _)| *score > 0.8);
    let best = similar.max_by(|one, other| one.0.total_cmp(&other.0));
    best.map(|(_, name)| format!(" (did you mean {name:?}?)")).unwrap_or_default()
}
