//! `spin.toml`, version 1 or 2: the manifest of a Spin application with HTTP triggers.
//!
//! Keys that Onrush does not support are refused by name, so that an application does not deploy and fail later.
mod outbound_hosts; // the hosts that a component may call
mod route; // Spin's routes as routes of Onrush

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use onrush_types::Label;
use serde::Deserialize;
use toml::{Table, Value};

use self::outbound_hosts::egress_rules;
use super::{Manifest, ManifestFunction, ManifestRoute};

/// The first key of each Spin manifest.
const VERSION_KEY: &str = "spin_manifest_version";

/// Keys of a component for features that Onrush does not have, with what to do.
const UNSUPPORTED_KEYS: [(&str, &str); 4] = [
    ("files", "functions cannot have files yet; embed them in the component"),
    ("sqlite_databases", "databases are not supported"),
    ("ai_models", "AI models are not supported"),
    ("dependencies", "compose the components first, for example with `wac plug`, and use the result as source"),
];

/// Keys that can be ignored without an effect on the application.
const IGNORED_KEYS: [&str; 7] =
    ["id", "description", "exclude_files", "tool", "profile", "targets", "dependencies_inherit_configuration"];

/// A manifest of version 2.
#[derive(Deserialize)]
struct ManifestV2 {
    application: Table,
    #[serde(default)]
    variables: BTreeMap<String, SpinVariable>,
    #[serde(default)]
    trigger: Table,
    #[serde(default)]
    component: BTreeMap<String, SpinComponent>,
}

/// A manifest of version 1, in which components contain their trigger.
#[derive(Deserialize)]
struct ManifestV1 {
    trigger: Table,
    #[serde(default)]
    variables: BTreeMap<String, SpinVariable>,
    #[serde(default)]
    component: Vec<ComponentV1>,
}

#[derive(Deserialize)]
struct ComponentV1 {
    id: String,
    trigger: HttpTrigger,
    #[serde(flatten)]
    component: SpinComponent,
}

#[derive(Deserialize)]
struct SpinVariable {
    default: Option<String>,
}

#[derive(Deserialize)]
struct HttpTrigger {
    component: Option<Value>,
    route: Value,
    executor: Option<Table>,
    #[serde(flatten)]
    rest: Table,
}

#[derive(Deserialize)]
struct SpinComponent {
    source: Value,
    #[serde(default, alias = "config")]
    variables: BTreeMap<String, String>,
    #[serde(default)]
    environment: BTreeMap<String, String>,
    #[serde(default)]
    allowed_outbound_hosts: Vec<String>,
    #[serde(default)]
    allowed_http_hosts: Vec<String>,
    #[serde(default)]
    key_value_stores: Vec<String>,
    build: Option<BuildConfig>,
    #[serde(flatten)]
    rest: Table,
}

#[derive(Deserialize)]
struct BuildConfig {
    command: Value,
    workdir: Option<String>,
}

/// An application of either version.
struct SpinApplication {
    /// The common prefix of all routes.
    base: String,
    variables: BTreeMap<String, SpinVariable>,
    components: BTreeMap<String, SpinComponent>,
    /// The component of each trigger, by id, and the trigger.
    triggers: Vec<(String, HttpTrigger)>,
}

pub(super) fn is_spin_manifest(text: &str) -> bool {
    text.lines().any(|line| line.trim_start().starts_with(VERSION_KEY))
}

/// Converts the manifest to one of Onrush.
pub(super) fn parse(text: &str, directory: PathBuf) -> Result<Manifest, String> {
    let application = parse_application(text)?;
    let mut functions = BTreeMap::new();
    for (id, component) in &application.components {
        let in_component = |why| format!("component {id:?}: {why}");
        let function = convert_component(component, &application.variables).map_err(in_component)?;
        function.check().map_err(in_component)?;
        if functions.insert(function_name(id)?, function).is_some() {
            let why = "another component has the same name in lower case and with '-' for '_'";
            return Err(in_component(why.to_owned()));
        }
    }
    let mut routes = Vec::new();
    for (id, trigger) in &application.triggers {
        if !application.components.contains_key(id) {
            return Err(format!("a trigger names the component {id:?}, which does not exist"));
        }
        if let Some(pattern) = route_pattern(trigger).map_err(|why| format!("the trigger of {id:?}: {why}"))? {
            routes.push((function_name(id)?, pattern));
        }
    }
    let tables = route::route_tables(&application.base, &routes);
    let routes = super::route::parse_routes(tables, &functions).map_err(|why| why.replace("[[route]]", "route"))?;
    let notes = remove_private_components(&mut functions, &routes)?;
    Ok(Manifest {
        directory,
        app: None,
        namespace: None,
        is_preview: false,
        environments: super::EnvironmentNames::default(),
        functions,
        routes,
        triggers: Vec::new(),
        workflows: BTreeMap::new(),
        databases: BTreeMap::new(),
        notes,
    })
}

/// Removes components without a public route. In Spin, only other components can call them. Onrush has no such calls,
/// and its gateway serves each function to all clients, at `/function/NAME`.
fn remove_private_components(
    functions: &mut BTreeMap<Label, ManifestFunction>,
    routes: &[ManifestRoute],
) -> Result<Vec<String>, String> {
    let public: BTreeSet<&Label> = routes.iter().map(|route| &route.spec.function).collect();
    let private: Vec<Label> = functions.keys().filter(|name| !public.contains(name)).cloned().collect();
    if private.len() == functions.len() {
        return Err("no component has a public route; add a [[trigger.http]] with a route".to_owned());
    }
    functions.retain(|name, _| !private.contains(name));
    let note = |name: &Label| {
        format!("{name} is not deployed: it has no public route, and calls between components are not supported")
    };
    Ok(private.iter().map(note).collect())
}

fn parse_application(text: &str) -> Result<SpinApplication, String> {
    let version = toml::from_str::<Table>(text).map_err(|error| error.to_string())?.remove(VERSION_KEY);
    match version {
        Some(Value::Integer(2)) => parse_v2(text),
        Some(Value::String(version)) if version == "1" => parse_v1(text),
        _ => Err(format!("{VERSION_KEY}: must be 2 or \"1\"")),
    }
}

fn parse_v2(text: &str) -> Result<SpinApplication, String> {
    let manifest: ManifestV2 = toml::from_str(text).map_err(|error| error.to_string())?;
    let ManifestV2 { application, variables, mut trigger, component } = manifest;
    let http = trigger.remove("http").map(Value::try_into::<Vec<HttpTrigger>>).transpose();
    let http = http.map_err(|error| format!("[[trigger.http]]: {}", error.message()))?.unwrap_or_default();
    if let Some(other) = trigger.keys().next() {
        return Err(format!("[[trigger.{other}]]: only http triggers are supported"));
    }
    let application = Value::Table(application);
    let base = ["trigger", "http", "base"].iter().try_fold(&application, |value, key| value.get(key)).cloned();
    let triggers = http.into_iter().map(|trigger| match &trigger.component {
        Some(Value::String(id)) => Ok((id.clone(), trigger)),
        None if trigger.rest.contains_key("static_response") => {
            Err("[[trigger.http]]: static_response: not supported; let a component send the response".to_owned())
        }
        Some(_) | None => {
            Err("[[trigger.http]]: component: define it as [component.NAME], and write the name here".to_owned())
        }
    });
    Ok(SpinApplication {
        base: base_path(base),
        variables,
        components: component,
        triggers: triggers.collect::<Result<_, _>>()?,
    })
}

fn parse_v1(text: &str) -> Result<SpinApplication, String> {
    let manifest: ManifestV1 = toml::from_str(text).map_err(|error| error.to_string())?;
    let ManifestV1 { mut trigger, variables, component } = manifest;
    if trigger.get("type").and_then(Value::as_str) != Some("http") {
        return Err("trigger: only http triggers are supported".to_owned());
    }
    let mut components = BTreeMap::new();
    let mut triggers = Vec::new();
    for ComponentV1 { id, trigger, component } in component {
        triggers.push((id.clone(), trigger));
        components.insert(id, component);
    }
    Ok(SpinApplication { base: base_path(trigger.remove("base")), variables, components, triggers })
}

fn base_path(value: Option<Value>) -> String {
    value.as_ref().and_then(Value::as_str).unwrap_or("/").to_owned()
}

/// Converts the id of a component, which may have capitals and `_`, to a name.
fn function_name(id: &str) -> Result<Label, String> {
    id.to_ascii_lowercase().replace('_', "-").parse().map_err(|error| format!("component {id:?}: {error}"))
}

/// The route of a trigger; `None` if it is private.
fn route_pattern(trigger: &HttpTrigger) -> Result<Option<String>, String> {
    if let Some(key) = trigger.rest.keys().find(|key| *key != "id") {
        return Err(format!("{key}: not supported"));
    }
    if let Some(executor) = &trigger.executor {
        let kind = executor.get("type").and_then(Value::as_str).unwrap_or_default();
        if !matches!(kind, "http" | "spin" | "wagi") {
            return Err(format!("executor.type: {kind:?} is not supported; expected http, spin or wagi"));
        }
        if let Some(key) = executor.keys().find(|key| *key != "type") {
            return Err(format!(
                "executor.{key}: not supported; programs get the path and the query, and start at _start"
            ));
        }
    }
    match &trigger.route {
        Value::String(route) if route.starts_with('/') => Ok(Some(route.clone())),
        Value::String(route) => Ok(Some(format!("/{route}"))),
        Value::Table(private) if private.get("private") == Some(&Value::Boolean(true)) => Ok(None),
        other => Err(format!("route: must be a path or {{ private = true }}, not {other}")),
    }
}

fn convert_component(
    component: &SpinComponent,
    variables: &BTreeMap<String, SpinVariable>,
) -> Result<ManifestFunction, String> {
    for (key, value) in &component.rest {
        let is_empty = value.as_array().is_some_and(Vec::is_empty) || value.as_table().is_some_and(Table::is_empty);
        match UNSUPPORTED_KEYS.iter().find(|(unsupported, _)| unsupported == key) {
            Some((_, why)) if !is_empty => return Err(format!("{key}: {why}")),
            None if !IGNORED_KEYS.contains(&key.as_str()) => return Err(format!("{key}: unknown key")),
            Some(_) | None => {}
        }
    }
    let Value::String(source) = &component.source else {
        return Err("source: must be a file; download the component, and write its path here".to_owned());
    };
    let mut environment = component.environment.clone();
    // `wasi:config` reads environment variables.
    for (name, value) in &component.variables {
        let value = expand_variables(value, variables).map_err(|why| format!("variables.{name}: {why}"))?;
        environment.insert(name.clone(), value);
    }
    let environment = environment.into_iter().map(|(name, value)| (name, value.into())).collect();
    let egress = egress_rules(component, variables)?.into_iter().map(Value::from).collect();
    for store in &component.key_value_stores {
        store.parse::<Label>().map_err(|error| format!("key_value_stores: {error}"))?;
    }
    let mut table = Table::from_iter([
        ("source".to_owned(), Value::from(source.as_str())),
        ("environment".to_owned(), Value::Table(environment)),
        ("egress".to_owned(), Value::Array(egress)),
        ("stores".to_owned(), Value::from(component.key_value_stores.clone())),
    ]);
    if let Some(build) = &component.build {
        table.insert("build".to_owned(), build_command(build)?.into());
    }
    table.try_into().map_err(|error: toml::de::Error| error.message().to_owned())
}

/// Replaces `{{ name }}` by the variable's default.
fn expand_variables(text: &str, variables: &BTreeMap<String, SpinVariable>) -> Result<String, String> {
    let mut expanded = String::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once("{{") {
        let (name, after) = after.split_once("}}").ok_or("'{{' without '}}'")?;
        let name = name.trim();
        let variable = variables.get(name).ok_or_else(|| format!("[variables] has no {name}"))?;
        let value = variable.default.as_ref().ok_or_else(|| {
            format!("the variable {name} needs a default, because variables are replaced during the deploy")
        })?;
        expanded.push_str(before);
        expanded.push_str(value);
        rest = after;
    }
    expanded.push_str(rest);
    Ok(expanded)
}

/// The build command as one line for `sh`, which runs it in the manifest's directory.
fn build_command(build: &BuildConfig) -> Result<String, String> {
    let commands = match &build.command {
        Value::String(command) => vec![command.as_str()],
        Value::Array(commands) => commands.iter().filter_map(Value::as_str).collect(),
        other => return Err(format!("build.command: must be a string or a list, not {other}")),
    };
    let folder = build.workdir.as_deref().filter(|folder| Path::new(folder) != Path::new("."));
    let change_folder = folder.map(|folder| format!("cd '{}'", folder.replace('\'', r"'\''")));
    Ok(change_folder.iter().map(String::as_str).chain(commands).collect::<Vec<_>>().join(" && "))
}

#[cfg(test)]
mod tests;
