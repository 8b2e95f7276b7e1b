//! `[defaults]` and `[env.NAME]`: merged into the other tables before those are read.
//!
//! A setting of a function comes from the first of these that has it: `[env.NAME.function.F]`, `[env.NAME.defaults]`,
//! `[function.F]`, `[defaults]`. Tables such as `environment` are merged by key; lists are replaced.

use std::collections::BTreeMap;

use serde::Deserialize;
use toml::{Table, Value};

use super::{
    ManifestFunction,
    database::DatabaseTable,
    environment_names::{PLACEHOLDER, SelectedEnvironment},
};

/// The lists that an environment can replace.
const LISTS: [&str; 3] = ["route", "schedule", "trigger"];

/// The keys that say where the code of a function is.
const CODE_KEYS: [&str; 4] = ["source", "runtime", "build", "image"];

/// A table `[env.NAME]`. It is read for errors with a line; [`merge`] works on the untyped tables.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
#[expect(dead_code, reason = "the fields only describe the form")]
pub(super) struct Environment {
    /// Default: the environment's name.
    pub(super) namespace: Option<String>,
    /// Replacements for the hosts of routes.
    hosts: Option<BTreeMap<String, String>>,
    defaults: Option<ManifestFunction>,
    function: Option<BTreeMap<String, ManifestFunction>>,
    database: Option<BTreeMap<String, DatabaseTable>>,
    route: Option<Vec<Table>>,
    schedule: Option<Vec<Table>>,
    trigger: Option<Vec<Table>>,
}

/// The manifest as if it had been written for this environment alone.
pub(super) fn merge(mut manifest: Table, environment: Option<&SelectedEnvironment>) -> Result<Table, String> {
    let key = environment.map_or("", |selected| &selected.key);
    let place = environment.map(SelectedEnvironment::place).unwrap_or_default();
    let mut overrides = take_table(&mut take_table(&mut manifest, "env"), key);
    if let Some(preview) = environment.filter(|selected| selected.is_preview()) {
        overrides.iter_mut().for_each(|(_, value)| fill_in_name(value, &preview.name));
    }
    let defaults = take_table(&mut manifest, "defaults");
    let own_defaults = take_table(&mut overrides, "defaults");
    let mut own_functions = take_table(&mut overrides, "function");

    let mut functions = take_table(&mut manifest, "function");
    for name in functions.keys().cloned().collect::<Vec<_>>() {
        let layers = [
            defaults.clone(),
            take_table(&mut functions, &name),
            own_defaults.clone(),
            take_table(&mut own_functions, &name),
        ];
        functions.insert(name, layers.into_iter().fold(Table::new(), override_function).into());
    }
    if let Some(unknown) = own_functions.keys().next() {
        let known: Vec<_> = functions.keys().map(String::as_str).collect();
        return Err(format!("{place}: unknown function {unknown:?}; the manifest has {}", known.join(", ")));
    }
    manifest.insert("function".to_owned(), functions.into());

    override_table(&mut manifest, overrides.remove_entry("database").into_iter().collect());
    manifest.extend(LISTS.into_iter().filter_map(|key| overrides.remove_entry(key)));
    replace_hosts(&mut manifest, &take_table(&mut overrides, "hosts"))
        .map_err(|why| format!("{place}: hosts: {why}"))?;
    Ok(manifest)
}

fn fill_in_name(value: &mut Value, name: &str) {
    match value {
        Value::String(text) => *text = text.replace(PLACEHOLDER, name),
        Value::Array(items) => items.iter_mut().for_each(|item| fill_in_name(item, name)),
        Value::Table(table) => table.iter_mut().for_each(|(_, item)| fill_in_name(item, name)),
        Value::Integer(_) | Value::Float(_) | Value::Boolean(_) | Value::Datetime(_) => {}
    }
}

fn take_table(parent: &mut Table, key: &str) -> Table {
    if let Some(Value::Table(table)) = parent.remove(key) { table } else { Table::new() }
}

fn override_function(mut settings: Table, overrides: Table) -> Table {
    // An image replaces a source with its runtime and build, and the other way round.
    if overrides.contains_key("image") {
        settings.retain(|key, _| !CODE_KEYS.contains(&key));
    } else if overrides.contains_key("source") {
        settings.remove("image");
    }
    // `affinity` names either a cookie or a header, and a `define` of one environment must not reach another.
    for key in ["affinity", "bundle"].into_iter().filter(|key| overrides.contains_key(*key)) {
        settings.remove(key);
    }
    // `max-age` and `max_age` are one key.
    override_table(&mut settings, overrides.into_iter().map(|(key, value)| (key.replace('-', "_"), value)).collect());
    settings
}

fn override_table(table: &mut Table, overrides: Table) {
    for (key, value) in overrides {
        match (table.get_mut(&key), value) {
            (Some(Value::Table(inner)), Value::Table(value)) => override_table(inner, value),
            (_, value) => drop(table.insert(key, value)),
        }
    }
}

/// A key that no route has is refused: the route would otherwise keep the host of another environment.
fn replace_hosts(manifest: &mut Table, replacements: &Table) -> Result<(), String> {
    let routes = manifest.get_mut("route").and_then(Value::as_array_mut).into_iter().flatten();
    let mut unused = replacements.clone();
    for host in routes.filter_map(|route| route.get_mut("host")) {
        if let Some((from, to)) = host.as_str().and_then(|host| replacements.get_key_value(host)) {
            unused.remove(from);
            *host = to.clone();
        }
    }
    unused.keys().next().map_or(Ok(()), |host| Err(format!("no route has the host {host:?}")))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::manifest::Manifest;

    const SHOP: &str = r#"
        app = "shop"
        [defaults]
        source = "app.wasm"
        max-age = "1h"
        environment = { LEVEL = "info", REGION = "eu" }
        [function.web]
        max_age = "2h"
        environment = { LEVEL = "warn" }
        [function.mail]
        image = "mail.tar"
        [[route]]
        host = "shop.example"
        function = "web"
        [[schedule]]
        function = "mail"
        every = "1h"
        [env.staging]
        hosts = { "shop.example" = "staging.example" }
        schedule = []
        defaults.environment = { LEVEL = "debug" }
        function.web.environment = { DEBUG = "1" }
        [env.production]
        namespace = "live"
    "#;

    fn parse(extra: &str, environment: Option<&str>) -> Result<Manifest, String> {
        Manifest::parse_environment(&format!("{SHOP}{extra}"), ".".into(), environment)
    }

    fn variables(manifest: &Manifest) -> Vec<String> {
        let (_, web) = manifest.select(Some("web")).unwrap()[0];
        web.environment.iter().map(|(name, value)| format!("{name}={value}")).collect()
    }

    #[test]
    fn defaults_fill_what_a_function_does_not_set() {
        let manifest = parse("", None).unwrap();
        assert_eq!(variables(&manifest), ["LEVEL=warn", "REGION=eu"]);
        let ages: Vec<_> = manifest.functions.values().map(|function| function.max_age).collect();
        assert_eq!(ages, [1, 2].map(|hours| Some(Duration::from_hours(hours))));
        assert_eq!((manifest.app.unwrap().as_str(), manifest.namespace, manifest.triggers.len()), ("shop", None, 1));
    }

    #[test]
    fn an_environment_overrides_settings_hosts_and_lists() {
        let staging = parse("", Some("staging")).unwrap();
        assert_eq!(variables(&staging), ["DEBUG=1", "LEVEL=debug", "REGION=eu"]);
        assert_eq!((staging.routes[0].spec.host.as_deref(), staging.triggers.len()), (Some("staging.example"), 0));
        assert_eq!(staging.namespace.unwrap().as_str(), "staging");
        assert_eq!(parse("", Some("production")).unwrap().namespace.unwrap().as_str(), "live");
    }

    const PREVIEWS: &str = "[env.'pr-*']\nhosts = { 'shop.example' = '{env}.preview.example' }\n";

    #[test]
    fn a_pattern_gives_each_branch_its_own_namespace_and_hosts() {
        let preview = parse(&format!("{PREVIEWS}defaults.environment.LEVEL = 'at {{env}}'"), Some("pr-7")).unwrap();
        assert_eq!(variables(&preview), ["LEVEL=at pr-7", "REGION=eu"]);
        assert_eq!(preview.routes[0].spec.host.as_deref(), Some("pr-7.preview.example"));
        assert!(preview.is_preview && preview.namespace.unwrap().as_str() == "pr-7");

        let namespace = |name: &str| parse(PREVIEWS, Some(name)).unwrap().namespace.unwrap().to_string();
        let long = format!("pr-{}", "x".repeat(200));
        let names = ["pr-fix-login", "pr-Fix/login", "pr-fix_login", "pr-größe", &long, &format!("{long}y")];
        let namespaces: std::collections::BTreeSet<_> = names.map(namespace).into();
        assert_eq!(namespaces.len(), names.len(), "{namespaces:?}");
        assert!(namespaces.iter().all(|name| namespace(name) == *name), "{namespaces:?}");
    }

    #[test]
    fn each_namespace_leads_to_its_environment() {
        let names = parse(&format!("{PREVIEWS}namespace = 'shop-{{env}}'"), None).unwrap().environments;
        let owners = ["live", "staging", "shop-pr-7", "production", "pr-7"].map(|name| names.find_owner(name));
        assert_eq!(
            owners.each_ref().map(Option::as_deref),
            [Some("production"), Some("staging"), Some("pr-7"), None, None]
        );
    }

    #[test]
    fn mistakes_in_environments_are_named() {
        for (extra, environment, expected) in [
            ("", "stagin", "did you mean \"staging\"?"),
            ("", "test", "the manifest has production, staging"),
            (PREVIEWS, "pr-", "unknown environment"),
            ("[env.'pr-*']", "pr-7", "needs a host of its own"),
            ("[env.'pr-*']\nnamespace = 'live'", "pr-7", "must contain {env}"),
            ("[env.'pr-*']\n[env.old]\nnamespace = 'pr-7'", "pr-7", "belongs to [env.old]"),
            ("[env.'*']", "staging", "such as \"pr-*\""),
            ("hosts = { 'shop.exmaple' = 'a.example' }", "production", "no route has the host \"shop.exmaple\""),
            ("function.wep.memory = '1MiB'", "production", "unknown function \"wep\""),
            ("function.web.memroy = '1MiB'", "staging", "did you mean `memory`?"),
        ] {
            let why = parse(extra, Some(environment)).unwrap_err();
            assert!(why.contains(expected), "{extra}: {why}");
        }
    }
}
