//! The keys of a Wrangler file that have an effect in Onrush. A value of another type is an error, as in Wrangler.

use std::{collections::BTreeMap, fmt, marker::PhantomData, path::Path};

use onrush_assets::{HtmlHandling, NotFound};
use onrush_types::ScriptEngine;
use serde::{
    Deserialize, Deserializer, Serialize,
    de::{SeqAccess, Visitor, value::SeqAccessDeserializer},
};
use serde_json::{Map, Value, json};

use crate::manifest::assets::FunctionFirst;

/// The top level of the file, or one of its environments.
#[derive(Clone, Default, Deserialize)]
#[serde(default, expecting = "a table")]
pub(super) struct WorkerConfig {
    pub(super) name: Option<String>,
    pub(super) main: Option<String>,
    pub(super) build: Build,
    pub(super) assets: Option<Assets>,
    pub(super) compatibility_date: Option<String>,
    pub(super) compatibility_flags: Option<Vec<String>>,
    pub(super) no_bundle: Option<bool>,
    pub(super) rules: Option<Vec<ModuleRule>>,
    pub(super) define: BTreeMap<String, String>,
    pub(super) alias: BTreeMap<String, String>,
    pub(super) triggers: Triggers,
    pub(super) env: BTreeMap<String, Self>,
    /// Onrush's own key, for an environment.
    pub(super) namespace: Option<String>,
    /// Onrush's own key.
    pub(super) engine: Option<ScriptEngine>,
    /// In a generated file: the Worker's name without the environment.
    #[serde(rename = "topLevelName")]
    pub(super) top_level_name: Option<String>,
    /// In a generated file: the environment that it was built for.
    #[serde(rename = "targetEnvironment")]
    pub(super) target_environment: Option<String>,
    pub(super) vars: Map<String, Value>,
    pub(super) secrets: Secrets,
    #[serde(deserialize_with = "read_tables")]
    pub(super) kv_namespaces: Vec<KvNamespace>,
    #[serde(deserialize_with = "read_tables")]
    pub(super) r2_buckets: Vec<R2Bucket>,
    #[serde(deserialize_with = "read_tables")]
    pub(super) services: Vec<Service>,
    pub(super) queues: Queues,
    pub(super) images: Option<Images>,
    /// They are not translated, but named.
    #[serde(flatten)]
    pub(super) other_keys: BTreeMap<String, Value>,
}

impl WorkerConfig {
    /// The path says whether the text is TOML.
    pub(super) fn parse(path: &Path, text: &str) -> Result<Self, String> {
        let document = if path.extension().is_some_and(|extension| extension == "toml") {
            to_json(toml::from_str(text).map_err(|error| error.to_string())?)
        } else {
            onrush_js_bundle::parse_jsonc(text).map_err(|error| error.to_string())?
        };
        serde_path_to_error::deserialize(document).map_err(|error| error.to_string())
    }
}

/// Dates become text, as they do in Wrangler's JSON.
fn to_json(value: toml::Value) -> Value {
    match value {
        toml::Value::Datetime(date) => date.to_string().into(),
        toml::Value::Array(items) => items.into_iter().map(to_json).collect(),
        toml::Value::Table(table) => table.into_iter().map(|(key, value)| (key, to_json(value))).collect(),
        other => json!(other),
    }
}

/// Says what the files that match become when they are imported.
#[derive(Clone, Deserialize)]
#[serde(expecting = "a table")]
pub(super) struct ModuleRule {
    #[serde(rename = "type")]
    pub(super) kind: RuleType,
    pub(super) globs: Vec<String>,
}

#[derive(Clone, Copy, Deserialize)]
pub(super) enum RuleType {
    #[serde(rename = "ESModule")]
    EsModule,
    #[serde(rename = "CommonJS")]
    CommonJs,
    CompiledWasm,
    Text,
    Data,
}

#[derive(Clone, Default, Deserialize)]
#[serde(expecting = "a table")]
pub(super) struct Build {
    pub(super) command: Option<String>,
    pub(super) cwd: Option<String>,
}

/// It is written with the keys of a manifest.
#[derive(Clone, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields, expecting = "a table with `directory`")]
pub(super) struct Assets {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) directory: Option<String>,
    #[serde(skip_serializing)]
    pub(super) binding: Option<String>,
    #[serde(rename(serialize = "not-found"), skip_serializing_if = "is_default")]
    pub(super) not_found_handling: Option<NotFound>,
    #[serde(rename(serialize = "html-handling"), skip_serializing_if = "Option::is_none")]
    html_handling: Option<HtmlHandling>,
    #[serde(rename(serialize = "function-first"), skip_serializing_if = "Option::is_none")]
    pub(super) run_worker_first: Option<FunctionFirst>,
}

fn is_default(not_found: &Option<NotFound>) -> bool {
    matches!(not_found, None | Some(NotFound::None))
}

#[derive(Clone, Default, Deserialize)]
#[serde(expecting = "a table")]
pub(super) struct Triggers {
    /// An environment without the key inherits them.
    pub(super) crons: Option<Vec<String>>,
}

#[derive(Clone, Default, Deserialize)]
#[serde(default, expecting = "a table")]
pub(super) struct Secrets {
    pub(super) required: Vec<String>,
}

#[derive(Clone, Deserialize)]
#[serde(expecting = "a table")]
pub(super) struct KvNamespace {
    pub(super) binding: String,
    pub(super) id: Option<String>,
}

#[derive(Clone, Deserialize)]
#[serde(expecting = "a table")]
pub(super) struct R2Bucket {
    pub(super) binding: String,
    pub(super) bucket_name: Option<String>,
}

#[derive(Clone, Deserialize)]
#[serde(expecting = "a table")]
pub(super) struct Service {
    pub(super) binding: String,
    pub(super) service: String,
    pub(super) entrypoint: Option<String>,
}

#[derive(Clone, Default, Deserialize)]
#[serde(default, expecting = "a table")]
pub(super) struct Queues {
    #[serde(deserialize_with = "read_tables")]
    pub(super) producers: Vec<Producer>,
    #[serde(deserialize_with = "read_tables")]
    pub(super) consumers: Vec<Consumer>,
}

#[derive(Clone, Deserialize)]
#[serde(expecting = "a table")]
pub(super) struct Producer {
    pub(super) binding: String,
    pub(super) queue: String,
    #[serde(flatten)]
    pub(super) other_keys: BTreeMap<String, Value>,
}

#[derive(Clone, Deserialize)]
#[serde(expecting = "a table")]
pub(super) struct Consumer {
    pub(super) queue: String,
    pub(super) max_retries: Option<u32>,
    #[serde(flatten)]
    pub(super) other_keys: BTreeMap<String, Value>,
}

#[derive(Clone, Deserialize)]
#[serde(expecting = "a table")]
pub(super) struct Images {
    pub(super) binding: String,
}

/// A list, whose error names the usual mistake.
fn read_tables<'de, D: Deserializer<'de>, T: Deserialize<'de>>(deserializer: D) -> Result<Vec<T>, D::Error> {
    deserializer.deserialize_seq(TablesVisitor(PhantomData))
}

struct TablesVisitor<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for TablesVisitor<T> {
    type Value = Vec<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list; in TOML, write its tables with double brackets")
    }

    fn visit_seq<S: SeqAccess<'de>>(self, tables: S) -> Result<Vec<T>, S::Error> {
        Vec::deserialize(SeqAccessDeserializer::new(tables))
    }
}
