//! Translates the configuration of a project for Cloudflare Workers into the text of a manifest.

mod bindings; // variables, stores, queues and services of one environment
mod config; // the keys of the file, with their types
mod entry; // `main` from the scripts of package.json
mod framework; // what the build of a framework adds
mod generated; // the file that a build has written
mod missing_binding; // what cannot exist in Onrush
mod settings; // `assets` and `bundle`

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use onrush_js_bundle::BundleRules;
use onrush_types::Label;
use serde_json::{Map, Value, json};

pub use self::bindings::BINDINGS_VARIABLE;
use self::{
    bindings::WorkerBindings, config::WorkerConfig, missing_binding::MissingBinding, settings::InheritedConfig,
};
pub(crate) use self::{framework::BuildLayout, generated::project_of_pointer};
use super::read_limited;
use crate::derived_name::derive_name;

/// In the order in which Wrangler looks for them.
pub(crate) const FILE_NAMES: [&str; 3] = ["wrangler.json", "wrangler.jsonc", "wrangler.toml"];

/// Keys that concern only Cloudflare or Wrangler itself.
const IGNORED_KEYS: &str = "$schema account_id base_dir compliance_region configPath definedEnvironments \
                            dependencies_instrumentation dev find_additional_modules keep_names keep_vars legacy_env \
                            limits logpush migrations minify observability placement preserve_file_names preview_urls \
                            previews python_modules send_metrics type upload_source_maps userConfigPath workers_dev \
                            zone_id";

/// Builds write these although the project has not set them.
const DEFAULT_VALUES: [(&str, &str); 2] = [("jsx_factory", "React.createElement"), ("jsx_fragment", "React.Fragment")];

const PAGES_REFUSAL: &str = "is for Cloudflare Pages, which Onrush does not run; make it a Worker: replace \
                             pages_build_output_dir with `assets`, and set `main` to the script that `wrangler pages \
                             functions build` makes of the folder functions";

/// The content of a Wrangler file.
pub(crate) struct WranglerFile {
    config: WorkerConfig,
    /// Empty unless a build has written it.
    build_notes: Vec<String>,
}

/// A manifest, with what it leaves out.
#[derive(Default)]
pub(crate) struct Translation {
    pub(crate) text: String,
    pub(crate) notes: Vec<String>,
    /// By environment.
    missing: BTreeMap<Option<String>, Vec<MissingBinding>>,
}

/// The Wrangler file in a directory or, as `wrangler deploy` prefers it, the pointer to that of its build.
pub(crate) fn find_file(directory: &Path) -> Option<PathBuf> {
    Some(directory.join(generated::POINTER)).filter(|path| path.is_file()).or_else(|| find_own_file(directory))
}

fn find_own_file(directory: &Path) -> Option<PathBuf> {
    FILE_NAMES.map(|name| directory.join(name)).into_iter().find(|path| path.is_file())
}

/// Also for names such as `wrangler.staging.toml` and `api.wrangler.jsonc`, and for the pointer of a build.
pub fn is_wrangler_file(path: &Path) -> bool {
    let has_name = path.file_name().is_some_and(|name| name.to_string_lossy().split('.').any(|it| it == "wrangler"));
    has_name || project_of_pointer(path).is_some()
}

/// Of these names, removes those that the Wrangler file in a directory gives to bindings that cannot exist, and returns
/// a sentence about them.
pub fn take_missing_bindings(directory: &Path, names: &mut Vec<String>) -> Option<String> {
    let path = find_own_file(directory)?;
    let text = read_limited(&path).and_then(onrush_types::decode_text).ok()?;
    let config = WorkerConfig::parse(&path, &text).ok()?;
    let keys = std::iter::once(&config).chain(config.env.values()).flat_map(|config| &config.other_keys);
    let mut bindings: Vec<_> = keys.flat_map(|(key, value)| MissingBinding::list(key, value)).collect();
    bindings.retain(|binding| names.extract_if(.., |name| *name == binding.name).count() > 0);
    missing_binding::describe(None, &bindings)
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
        if let Some(project) = project_of_pointer(path) {
            return generated::follow_pointer(project, text);
        }
        let mut config = WorkerConfig::parse(path, text)?;
        if config.main.is_none() {
            let is_wrangler_1 = config.other_keys.contains_key("type");
            config.main = path.parent().and_then(|directory| entry::find_in_package(directory, is_wrangler_1));
        }
        Ok(Self { config, build_notes: Vec::new() })
    }

    /// Whether a build has written it.
    pub(crate) fn is_generated(&self) -> bool {
        !self.build_notes.is_empty()
    }

    /// A project for Pages has neither.
    pub(crate) fn has_code_or_assets(&self) -> bool {
        self.config.main.is_some() || self.config.assets.is_some()
    }

    /// If only environments have names, the first of them without its suffix, since environments share one name.
    pub(crate) fn name(&self) -> Option<Label> {
        let borrowed = self.config.env.iter().find_map(|(environment, config)| {
            let name = config.name.as_deref()?;
            Some(name.strip_suffix(&format!("-{environment}")).unwrap_or(name))
        });
        to_label(self.config.top_level_name.as_deref().or(self.config.name.as_deref()).or(borrowed)?).ok()
    }

    /// `build` is used unless the file has its own command.
    pub(crate) fn translate(&self, name: &Label, build: Option<&str>) -> Result<Translation, String> {
        if !self.has_code_or_assets() && self.config.other_keys.contains_key("pages_build_output_dir") {
            return Err(PAGES_REFUSAL.to_owned());
        }
        if !self.has_code_or_assets() {
            return Err("has neither `main` nor `assets`; add `main` with the path of the script".to_owned());
        }
        if let Some(built) = &self.config.target_environment {
            return Err(format!(
                "the build is for the environment {built}; deploy it with `onrush up --env {built}`, or build it \
                 without CLOUDFLARE_ENV"
            ));
        }
        let mut translation = Translation { notes: self.build_notes.clone(), ..Translation::default() };
        let mut function = self.translate_function(name, &self.config, None, &mut translation)?;
        function.retain(|_, value| *value != json!([]) && *value != json!({}));
        if let Some(build) = build {
            function.entry("build").or_insert(build.into());
        }
        let mut manifest = json!({ "app": name, "function": { name.as_str(): function } });
        let schedules = translate_crons(name, &self.config, &mut translation.notes).filter(|list| !list.is_empty());
        if let Some(schedules) = schedules {
            manifest["schedule"] = schedules.into();
        }

        for (environment, config) in &self.config.env {
            let function = self.translate_function(name, config, Some(environment), &mut translation)?;
            let mut table = json!({ "function": { name.as_str(): function } });
            if let Some(schedules) = translate_crons(name, config, &mut translation.notes) {
                table["schedule"] = schedules.into();
            }
            if let Some(namespace) = &config.namespace {
                table["namespace"] = namespace.as_str().into();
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
        config: &WorkerConfig,
        environment: Option<&str>,
        translation: &mut Translation,
    ) -> Result<Map<String, Value>, String> {
        translation.check_keys(config, environment);

        let mut function = Map::new();
        if let Some(main) = &config.main {
            function.extend([("runtime".to_owned(), "js".into()), ("source".to_owned(), main.as_str().into())]);
        }
        if let Some(command) = &config.build.command {
            let folder = config.build.cwd.as_ref().map(|folder| format!("cd '{folder}' && ")).unwrap_or_default();
            function.insert("build".to_owned(), format!("{folder}{command}").into());
        }
        let inherited = InheritedConfig { own: config, top: &self.config };
        let top_level = InheritedConfig { own: &self.config, top: &self.config };
        let before = if environment.is_some() { top_level.translate_assets()? } else { None };
        if let Some(mut assets) = inherited.translate_assets()?.filter(|assets| Some(assets) != before.as_ref()) {
            settings::hide_inherited_assets(&mut assets, &before.unwrap_or_default());
            function.insert("assets".to_owned(), assets);
        }
        if config.main.is_none() && self.config.main.is_none() {
            return Ok(function);
        }

        function.extend(config.engine.map(|engine| ("engine".to_owned(), json!(engine))));
        let bundle = inherited.translate_bundle();
        let before = if environment.is_some() { top_level.translate_bundle() } else { BundleRules::default() };
        if bundle != before {
            function.insert("bundle".to_owned(), json!(bundle));
        }

        let mut bindings = WorkerBindings::read(name, config, environment)?;
        bindings.name_assets(config.assets.as_ref().or(self.config.assets.as_ref()));
        if environment.is_some() {
            bindings.hide_inherited(&WorkerBindings::read(name, &self.config, None)?);
        }
        translation.notes.append(&mut bindings.notes);
        translation.add_missing(environment, std::mem::take(&mut bindings.missing));
        function.extend(bindings.into_settings());
        if config.main.is_some() {
            // A Worker may call any host, on any port.
            function.insert("egress".to_owned(), json!(["https://*:*", "http://*:*"]));
        }
        Ok(function)
    }
}

impl Translation {
    /// The bindings of an environment that cannot exist, as a sentence.
    pub(crate) fn describe_missing(&self, environment: Option<&str>) -> Option<String> {
        missing_binding::describe(environment, self.missing.get(&environment.map(str::to_owned))?)
    }

    /// The same for all environments.
    pub(crate) fn describe_all_missing(&self) -> Vec<String> {
        self.missing.keys().filter_map(|environment| self.describe_missing(environment.as_deref())).collect()
    }

    fn add_missing(&mut self, environment: Option<&str>, bindings: Vec<MissingBinding>) {
        self.missing.entry(environment.map(str::to_owned)).or_default().extend(bindings);
    }

    fn check_keys(&mut self, config: &WorkerConfig, environment: Option<&str>) {
        let place = environment.map(|name| format!("env.{name}.")).unwrap_or_default();
        for (key, value) in &config.other_keys {
            let bindings = MissingBinding::list(key, value);
            if is_empty(value) || DEFAULT_VALUES.contains(&(key.as_str(), value.as_str().unwrap_or_default())) {
                continue;
            }
            if !bindings.is_empty() {
                self.add_missing(environment, bindings);
            } else if matches!(key.as_str(), "route" | "routes") {
                self.notes.push(format!("{place}{key} is not used; hosts need a [[route]] in onrush.toml"));
            } else if !IGNORED_KEYS.split_whitespace().any(|ignored| ignored == key) {
                self.notes.push(format!("{place}{key} is not used"));
            }
        }
        if config.namespace.is_some() && environment.is_none() {
            self.notes.push("namespace is not used".to_owned());
        }
    }
}

/// Builds write each key, also if it lists nothing.
fn is_empty(value: &Value) -> bool {
    match value {
        Value::Array(items) => items.is_empty(),
        Value::Object(table) => table.values().all(is_empty),
        other => other.is_null(),
    }
}

/// None if the table has no `triggers.crons`.
fn translate_crons(function: &Label, config: &WorkerConfig, notes: &mut Vec<String>) -> Option<Vec<Value>> {
    let mut schedules = Vec::new();
    for (number, written) in (1..).zip(config.triggers.crons.as_ref()?) {
        let cron = name_weekdays(written);
        if *written != cron {
            notes.push(format!("the cron {written:?} becomes {cron:?}, also in `controller.cron`"));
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
