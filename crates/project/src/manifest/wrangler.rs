//! Translates the configuration of a project for Cloudflare Workers into the text of a manifest.

mod bindings; // variables, stores, queues and services of one environment
mod entry; // `main` from the scripts of package.json

use std::path::{Path, PathBuf};

use onrush_types::Label;
use serde_json::{Map, Value, json};

pub use self::bindings::BINDINGS_VARIABLE;
use self::bindings::WorkerBindings;
use crate::derived_name::derive_name;

/// In the order in which Wrangler looks for them.
pub(crate) const FILE_NAMES: [&str; 3] = ["wrangler.json", "wrangler.jsonc", "wrangler.toml"];

/// Wrangler's keys of `assets`, and their names in a manifest.
const ASSET_KEYS: [(&str, &str); 3] =
    [("not_found_handling", "not-found"), ("html_handling", "html-handling"), ("run_worker_first", "function-first")];

/// Keys that are translated, or that concern only Cloudflare or Wrangler itself.
const KNOWN_KEYS: &str = "name main assets build triggers env vars secrets kv_namespaces r2_buckets queues services \
                          $schema account_id compatibility_date compatibility_flags dev keep_vars limits logpush \
                          migrations minify observability placement preview_urls send_metrics type \
                          upload_source_maps workers_dev zone_id";

/// Bindings that Onrush does not have, or not in Cloudflare's form.
const FOREIGN_BINDINGS: &str = "ai analytics_engine_datasets browser containers d1_databases data_blobs \
                                dispatch_namespaces durable_objects hyperdrive images mtls_certificates pipelines \
                                ratelimits secrets_store_secrets send_email text_blobs unsafe vectorize \
                                version_metadata vpc_services wasm_modules worker_loaders workflows";

/// What replaces D1 and Hyperdrive.
const SQL_ADVICE: &str = " (for SQL, declare a PostgreSQL database as [database.NAME] in onrush.toml, and use \
                          env.NAME.query(): docs/guides/databases.md)";

const PAGES_REFUSAL: &str = "is for Cloudflare Pages, which Onrush does not run; make it a Worker: replace \
                             pages_build_output_dir with `assets`, and set `main` to the script that `wrangler pages \
                             functions build` makes of the folder functions";

/// The content of a Wrangler file.
pub(crate) struct WranglerFile {
    config: Value,
}

/// A manifest, with what it leaves out.
#[derive(Default)]
pub(crate) struct Translation {
    pub(crate) text: String,
    pub(crate) notes: Vec<String>,
    /// The bindings that cannot exist, each with its environment.
    missing: Vec<(Option<String>, String)>,
}

/// The Wrangler file in a directory.
pub(crate) fn find_file(directory: &Path) -> Option<PathBuf> {
    FILE_NAMES.map(|name| directory.join(name)).into_iter().find(|path| path.is_file())
}

/// Also for names such as `wrangler.staging.toml` and `api.wrangler.jsonc`.
pub fn is_wrangler_file(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name.to_string_lossy().split('.').any(|part| part == "wrangler"))
}

/// Wrangler also takes its environment from a variable. Ignoring that would put a test's code into production.
pub(crate) fn check_environment(environment: Option<&str>) -> Result<(), String> {
    match std::env::var_os("CLOUDFLARE_ENV").filter(|name| environment.is_none() && !name.is_empty()) {
        Some(name) => Err(format!("CLOUDFLARE_ENV is set; pass --env {}, or unset the variable", name.display())),
        None => Ok(()),
    }
}

impl WranglerFile {
    /// The path says whether the text is TOML, and where `package.json` is.
    pub(crate) fn parse(path: &Path, text: &str) -> Result<Self, String> {
        let mut config: Map<String, Value> = if path.extension().is_some_and(|extension| extension == "toml") {
            toml::from_str(text).map_err(|error| error.to_string())?
        } else {
            onrush_js_bundle::parse_jsonc(text).map_err(|error| error.to_string())?
        };
        if !config.contains_key("main")
            && let Some(main) = path.parent().and_then(|it| entry::find_in_package(it, config.contains_key("type")))
        {
            config.insert("main".to_owned(), main.into());
        }
        Ok(Self { config: config.into() })
    }

    /// A project for Pages has neither.
    pub(crate) fn has_code_or_assets(&self) -> bool {
        self.config["main"].is_string() || self.config["assets"].is_object()
    }

    /// If only environments have names, the first of them without its suffix, since environments share one name.
    pub(crate) fn name(&self) -> Option<Label> {
        let mut environments = self.config["env"].as_object().into_iter().flatten();
        let borrowed = environments.find_map(|(environment, config)| {
            let name = config["name"].as_str()?;
            Some(name.strip_suffix(&format!("-{environment}")).unwrap_or(name))
        });
        to_label(self.config["name"].as_str().or(borrowed)?).ok()
    }

    /// `build` is used unless the file has its own command.
    pub(crate) fn translate(&self, name: &Label, build: Option<&str>) -> Result<Translation, String> {
        if !self.has_code_or_assets() && self.config["pages_build_output_dir"].is_string() {
            return Err(PAGES_REFUSAL.to_owned());
        }
        if !self.has_code_or_assets() {
            return Err("has neither `main` nor `assets`; add `main` with the path of the script".to_owned());
        }
        let mut translation = Translation::default();
        let mut function = self.translate_function(name, None, &mut translation)?;
        function.retain(|_, value| *value != json!([]) && *value != json!({}));
        if let Some(build) = build {
            function.entry("build").or_insert(build.into());
        }
        let mut manifest = json!({ "app": name, "function": { name.as_str(): function } });
        let schedules = translate_crons(name, &self.config, &mut translation.notes).filter(|list| !list.is_empty());
        if let Some(schedules) = schedules {
            manifest["schedule"] = schedules.into();
        }

        for (environment, config) in self.config["env"].as_object().into_iter().flatten() {
            let function = self.translate_function(name, Some(environment), &mut translation)?;
            let mut table = json!({ "function": { name.as_str(): function } });
            if let Some(schedules) = translate_crons(name, config, &mut translation.notes) {
                table["schedule"] = schedules.into();
            }
            if let Some(namespace) = config.get("namespace") {
                table["namespace"] = namespace.clone();
            }
            manifest["env"][to_label(environment)?.as_str()] = table;
        }
        translation.text = toml::to_string(&manifest).map_err(|error| error.to_string())?;
        Ok(translation)
    }

    /// The settings at the top level, or the overrides of an environment.
    fn translate_function(
        &self,
        name: &Label,
        environment: Option<&str>,
        translation: &mut Translation,
    ) -> Result<Map<String, Value>, String> {
        let config = environment.map_or(&self.config, |environment| &self.config["env"][environment]);
        let inherited = |key: &str| config.get(key).unwrap_or(&self.config[key]);
        translation.check_keys(config, environment);

        let mut function = Map::new();
        if let Some(main) = config["main"].as_str() {
            function.extend([("runtime".to_owned(), "js".into()), ("source".to_owned(), main.into())]);
        }
        if let Some(command) = config["build"]["command"].as_str() {
            let folder = config["build"]["cwd"].as_str().map(|folder| format!("cd '{folder}' && ")).unwrap_or_default();
            function.insert("build".to_owned(), format!("{folder}{command}").into());
        }
        if let Some(mut assets) = config["assets"].as_object().cloned() {
            assets.retain(|key, value| key != "binding" && (key != "not_found_handling" || value != "none"));
            for (theirs, ours) in ASSET_KEYS {
                if let Some(value) = assets.remove(theirs) {
                    assets.insert(ours.to_owned(), value);
                }
            }
            function.insert("assets".to_owned(), assets.into());
        }
        if !inherited("main").is_string() {
            return Ok(function);
        }

        let mut bindings = WorkerBindings::read(name, config, environment)?;
        bindings.name_assets(inherited("assets"));
        if environment.is_some() {
            bindings.hide_inherited(&WorkerBindings::read(name, &self.config, None)?);
        }
        translation.notes.append(&mut bindings.notes);
        translation.missing.extend(bindings.missing.drain(..).map(|what| (environment.map(str::to_owned), what)));
        function.extend(bindings.into_settings());
        if config["main"].is_string() {
            // A Worker may call any host, on any port.
            function.insert("egress".to_owned(), json!(["https://*:*", "http://*:*"]));
        }
        Ok(function)
    }
}

impl Translation {
    /// The bindings of an environment that cannot exist, as a sentence.
    pub(crate) fn describe_missing(&self, environment: Option<&str>) -> Option<String> {
        let own = self.missing.iter().filter(|(own, _)| own.as_deref() == environment);
        let names: Vec<_> = own.map(|(_, what)| what.as_str()).collect();
        let place = environment.map(|name| format!("env.{name}: ")).unwrap_or_default();
        let has_sql = names.iter().any(|name| name.ends_with("(d1_databases)") || name.ends_with("(hyperdrive)"));
        let advice = if has_sql { SQL_ADVICE } else { "" };
        (!names.is_empty())
            .then(|| format!("{place}these bindings cannot exist in Onrush: {}{advice}", names.join(", ")))
    }

    /// The same for all environments.
    pub(crate) fn describe_all_missing(&self) -> Vec<String> {
        let mut environments: Vec<_> = self.missing.iter().map(|(environment, _)| environment.as_deref()).collect();
        environments.dedup();
        environments.into_iter().filter_map(|environment| self.describe_missing(environment)).collect()
    }

    fn check_keys(&mut self, config: &Value, environment: Option<&str>) {
        let is_in = |list: &str, key: &str| list.split_whitespace().any(|known| known == key);
        let place = environment.map(|name| format!("env.{name}.")).unwrap_or_default();
        for (key, value) in config.as_object().into_iter().flatten().filter(|(key, _)| !is_in(KNOWN_KEYS, key)) {
            if is_in(FOREIGN_BINDINGS, key) {
                let names = list_binding_names(value).into_iter();
                self.missing.extend(names.map(|name| (environment.map(str::to_owned), format!("{name} ({key})"))));
            } else if matches!(key.as_str(), "route" | "routes") {
                self.notes.push(format!("{place}{key} is not used; hosts need a [[route]] in onrush.toml"));
            } else if key != "namespace" || environment.is_none() {
                self.notes.push(format!("{place}{key} is not used"));
            }
        }
    }
}

/// A binding is a table with `binding` or `name`, alone, in a list or below `bindings`; or a key of a table of files.
fn list_binding_names(value: &Value) -> Vec<String> {
    let own = ["binding", "name", "class_name"].into_iter().find_map(|key| value[key].as_str());
    match (own, value.get("bindings").unwrap_or(value)) {
        (Some(name), _) => vec![name.to_owned()],
        (None, Value::Array(items)) => items.iter().flat_map(list_binding_names).collect(),
        (None, Value::Object(files)) => {
            files.iter().filter(|(_, it)| it.is_string()).map(|(name, _)| name.clone()).collect()
        }
        (None, _) => Vec::new(),
    }
}

/// None if the table has no `triggers.crons`.
fn translate_crons(function: &Label, config: &Value, notes: &mut Vec<String>) -> Option<Vec<Value>> {
    let mut schedules = Vec::new();
    for (number, written) in (1..).zip(config["triggers"]["crons"].as_array()?) {
        let cron = written.as_str().map_or_else(|| written.to_string(), name_weekdays);
        if *written != cron {
            notes.push(format!("the cron {written} becomes {cron:?}, also in `controller.cron`"));
        }
        schedules.push(json!({ "name": format!("{function}-{number}"), "function": function, "cron": cron }));
    }
    Some(schedules)
}

/// Cloudflare counts weekdays from 1 for Sunday, while cron has 1 for Monday.
fn name_weekdays(cron: &str) -> String {
    const WEEKDAYS: [&str; 7] = ["SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT"];
    let Some((rest, weekdays)) = cron.trim_end().rsplit_once(' ') else { return cron.to_owned() };
    let mut named = format!("{rest} ");
    for letter in weekdays.chars() {
        // After these, a number is a step or a week.
        let day = "1234567".find(letter).filter(|_| !named.ends_with(['/', '#']));
        match day {
            Some(index) => named.push_str(WEEKDAYS[index]),
            None => named.push(letter),
        }
    }
    named
}

fn to_label(name: &str) -> Result<Label, String> {
    derive_name(name.as_ref(), "rename it").map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests;
