//! `[[route]]` tables, and filters as users write them in manifests and on the command line.

use std::collections::BTreeMap;

use onrush_filters::check_route;
use onrush_types::{DEFAULT_NAMESPACE, FunctionRef, Label, Qualifier, RouteFilter, RouteSpec};
use serde::Deserialize;
use serde_json::{Map, Value};

use super::{ManifestFunction, explain_foreign_pattern, toml_error::explain_message};

/// Maximum length of a route's name.
const MAX_NAME_LENGTH: usize = 63;

/// A valid route of the manifest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ManifestRoute {
    /// The name in the manifest, or one that is derived from function and path.
    pub name: Label,
    /// What the cluster stores.
    pub spec: RouteSpec,
}

/// A table `[[route]]`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct RouteTable {
    name: Option<String>,
    host: Option<String>,
    path: Option<String>,
    #[serde(default)]
    methods: Vec<String>,
    function: String,
    #[serde(default)]
    filters: Vec<toml::Value>,
}

/// Parses all routes of a manifest.
///
/// # Errors
/// All problems, one per line, each with its table and key.
pub(super) fn parse_routes(
    tables: Vec<toml::Table>,
    functions: &BTreeMap<Label, ManifestFunction>,
) -> Result<Vec<ManifestRoute>, String> {
    let mut routes: Vec<(usize, ManifestRoute)> = Vec::new();
    let mut problems = Vec::new();
    for (number, table) in (1..).zip(tables) {
        match parse_route(table, functions) {
            Ok(route) => {
                let place = format!("[[route]] {number}: route \"{}\"", route.name);
                let found = find_problems(&route, functions).into_iter().chain(find_conflicts(&route, &routes));
                problems.extend(found.map(|why| format!("{place}: {why}")));
                routes.push((number, route));
            }
            Err(found) => problems.extend(found.into_iter().map(|why| format!("[[route]] {number}: {why}"))),
        }
    }
    if problems.is_empty() {
        return Ok(routes.into_iter().map(|(_, route)| route).collect());
    }
    Err(problems.join("\n"))
}

/// Conflicts of a route with the earlier ones of the manifest.
fn find_conflicts(route: &ManifestRoute, earlier: &[(usize, ManifestRoute)]) -> Vec<String> {
    let conflict = |(number, other): &(usize, ManifestRoute)| {
        if other.name == route.name {
            return Some(format!("[[route]] {number} has the same name; give one of them another name"));
        }
        let why = other.spec.conflict_with(&route.spec)?;
        Some(format!("conflicts with [[route]] {number} ({}): {why}", other.name))
    };
    earlier.iter().filter_map(conflict).collect()
}

fn parse_route(
    table: toml::Table,
    functions: &BTreeMap<Label, ManifestFunction>,
) -> Result<ManifestRoute, Vec<String>> {
    let named = table.get("name").and_then(toml::Value::as_str).map(|name| format!("route {name:?}: "));
    let place = named.unwrap_or_default();
    let mut table: RouteTable = table.try_into().map_err(|error: toml::de::Error| {
        let hint = explain_message(error.message()).map(|hint| format!("; {hint}")).unwrap_or_default();
        vec![format!("{place}{}{hint}", error.message())]
    })?;
    table.host = table.host.as_deref().map(to_ascii_host);
    let mut problems = Vec::new();
    let target =
        parse_target(&table.function, functions).map_err(|why| problems.push(format!("{place}function: {why}"))).ok();
    let mut filters = Vec::new();
    for (index, filter) in table.filters.into_iter().enumerate() {
        let filter = match filter {
            // As on the command line: "coalesce", or "rate-limit rate=100/s".
            toml::Value::String(text) => parse_filter(&text),
            toml::Value::Table(parameters) => filter_from_object(to_json_object(parameters)),
            other => Err(format!("expected a table such as {FILTER_EXAMPLE}, not {}", other.type_str())),
        };
        match filter {
            Ok(filter) => filters.push(filter),
            Err(why) => problems.push(format!("{place}filters[{index}].use: {why}")),
        }
    }
    let (path, place_in_name) = match (&table.path, &table.host) {
        (Some(path), _) => (path.clone(), path.clone()),
        (None, Some(host)) => (RouteSpec::WHOLE_SITE.to_owned(), host.replace('*', "any")),
        (None, None) => {
            problems.push(format!("{place}path: missing; set it, or set host for a whole site"));
            return Err(problems);
        }
    };
    let name = match &table.name {
        Some(name) => name.parse::<Label>().map_err(|error| problems.push(format!("name: {error}"))).ok(),
        None => default_name(&table.function, &place_in_name),
    };
    let (Some((function, qualifier)), Some(name), true) = (target, name, problems.is_empty()) else {
        if problems.is_empty() {
            problems.push("name: required, because function and path contain no letters or digits".to_owned());
        }
        return Err(problems);
    };
    let RouteTable { host, methods, .. } = table;
    Ok(ManifestRoute { name, spec: RouteSpec { host, path, methods, function, qualifier, filters } })
}

/// An international name in punycode, as browsers send it. Any other text stays, and is checked later.
pub fn to_ascii_host(host: &str) -> String {
    let (wildcard, name) = host.strip_prefix("*.").map_or(("", host), |name| ("*.", name));
    let is_convertible = !name.is_ascii() && !name.contains([':', '/', '\\', '@', '?', '#']);
    let url = url::Url::parse(&format!("http://{name}")).ok().filter(|_| is_convertible);
    url.as_ref().and_then(url::Url::domain).map_or_else(|| host.to_owned(), |name| format!("{wildcard}{name}"))
}

/// Parses `NAME[@VERSION]` of a function in this manifest.
pub(super) fn parse_target(
    text: &str,
    functions: &BTreeMap<Label, ManifestFunction>,
) -> Result<(Label, Qualifier), String> {
    let namespace = DEFAULT_NAMESPACE.parse::<Label>().map_err(|error| error.to_string())?;
    let FunctionRef { function, qualifier } =
        FunctionRef::parse_in(text, &namespace).map_err(|error| error.to_string())?;
    if text.contains('.') || !functions.contains_key(&function.name) {
        let known: Vec<_> = functions.keys().map(Label::as_str).collect();
        return Err(format!("unknown function {text:?}; the manifest has {}", known.join(", ")));
    }
    Ok((function.name, qualifier))
}

/// Checks a route as the cluster does, before anything is built or uploaded.
fn find_problems(route: &ManifestRoute, functions: &BTreeMap<Label, ManifestFunction>) -> Vec<String> {
    let spec = &route.spec;
    let mut problems: Vec<_> = spec.problems().into_iter().map(|problem| (problem.place, problem.why)).collect();
    if let Some(why) = explain_foreign_pattern(&spec.path) {
        problems.retain(|(place, _)| place != "path");
        problems.push(("path".to_owned(), why));
    }
    // The manifest describes the newest version only. The cluster checks routes to other versions.
    let is_newest = spec.qualifier == Qualifier::Latest;
    let idempotent = !is_newest || functions.get(&spec.function).is_some_and(|function| function.idempotent);
    for problem in check_route(spec, idempotent) {
        if problems.iter().all(|(place, _)| *place != problem.place) {
            problems.push((problem.place, problem.why));
        }
    }
    problems.into_iter().map(|(place, why)| format!("{place}: {why}")).collect()
}

/// Derives a name: `thumbnail-thumb-rest` for `thumbnail` and `/thumb/{*rest}`. It must not change between versions of
/// Onrush, because the next deploy replaces the route by this name.
fn default_name(function: &str, path: &str) -> Option<Label> {
    let mut name = String::new();
    for letter in format!("{function}/{path}").chars() {
        match letter {
            'a'..='z' | '0'..='9' => name.push(letter),
            'A'..='Z' => name.push(letter.to_ascii_lowercase()),
            _ if name.ends_with('-') => {}
            _ => name.push('-'),
        }
    }
    name.truncate(MAX_NAME_LENGTH);
    name.trim_matches('-').parse().ok()
}

/// A filter in a manifest.
const FILTER_EXAMPLE: &str = "{ use = \"cache\", ttl = \"60s\" }";

/// Parses a filter: `NAME`, `NAME KEY=VALUE...`, a table as in manifests (`{ use = "NAME", ... }`), or the same as
/// JSON.
pub fn parse_filter(text: &str) -> Result<RouteFilter, String> {
    let text = text.trim();
    if text.starts_with('{') {
        if let Ok(parameters) = serde_json::from_str(text) {
            return filter_from_object(parameters);
        }
        let document: Result<toml::Table, _> = toml::from_str(&format!("filter = {text}"));
        let mut document = document.map_err(|error| error.message().to_owned())?;
        let (Some(toml::Value::Table(parameters)), true) = (document.remove("filter"), document.is_empty()) else {
            return Err(format!("expected a table such as {FILTER_EXAMPLE}"));
        };
        return filter_from_object(to_json_object(parameters));
    }
    let mut words = text.split_whitespace();
    let Some(filter) = words.next() else { return Err("the filter has no name".to_owned()) };
    let mut parameters = Map::new();
    for word in words {
        let (key, value) =
            word.split_once('=').ok_or_else(|| format!("invalid parameter {word:?}: expected KEY=VALUE"))?;
        if parameters.insert(key.to_owned(), parse_value(value)).is_some() {
            return Err(format!("the parameter {key} is given twice"));
        }
    }
    Ok(RouteFilter { filter: filter.to_owned(), parameters })
}

/// Parses a number, boolean, list or quoted string as in a manifest. Everything else is a string.
fn parse_value(text: &str) -> Value {
    let document = toml::from_str::<toml::Table>(&format!("value = {text}"));
    match document.ok().and_then(|mut table| table.remove("value").filter(|_| table.is_empty())) {
        None | Some(toml::Value::Datetime(_)) => text.into(),
        Some(value) => to_json(value),
    }
}

/// A filter from its parameters and the key `use`.
fn filter_from_object(mut parameters: Map<String, Value>) -> Result<RouteFilter, String> {
    match parameters.remove("use") {
        Some(Value::String(filter)) => Ok(RouteFilter { filter, parameters }),
        Some(other) => Err(format!("expected the name of a filter, not {other}")),
        None => Err(format!("missing; expected the name of a filter, as in {FILTER_EXAMPLE}")),
    }
}

fn to_json_object(table: toml::Table) -> Map<String, Value> {
    table.into_iter().map(|(key, value)| (key, to_json(value))).collect()
}

/// Dates and times become strings. Infinity and NaN, which JSON does not have, become null, which all filters refuse.
fn to_json(value: toml::Value) -> Value {
    match value {
        toml::Value::String(text) => text.into(),
        toml::Value::Integer(number) => number.into(),
        toml::Value::Float(number) => number.into(),
        toml::Value::Boolean(flag) => flag.into(),
        toml::Value::Datetime(time) => time.to_string().into(),
        toml::Value::Array(items) => items.into_iter().map(to_json).collect(),
        toml::Value::Table(table) => Value::Object(to_json_object(table)),
    }
}

#[cfg(test)]
mod tests;
