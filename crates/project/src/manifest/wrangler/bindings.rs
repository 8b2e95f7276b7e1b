//! The variables and bindings of one environment of a Wrangler file, as settings of a function.

use std::collections::{BTreeMap, BTreeSet};

use onrush_types::{Label, SecretName};
use serde_json::{Map, Value, json};

use super::to_label;

/// Gives bindings the names that the code uses, and tells the JavaScript runtime that the script is a Worker.
pub const BINDINGS_VARIABLE: &str = "WORKER_BINDINGS";

/// Cloudflare's default for a consumer.
const DEFAULT_RETRIES: u64 = 3;

#[derive(Default)]
pub(super) struct WorkerBindings {
    variables: Map<String, Value>,
    /// The content of [`BINDINGS_VARIABLE`].
    named: BTreeMap<String, Value>,
    stores: BTreeSet<Label>,
    calls: BTreeSet<Label>,
    secrets: Vec<String>,
    retries: Option<u64>,
    pub(super) notes: Vec<String>,
    /// The bindings that cannot exist.
    pub(super) missing: Vec<String>,
}

impl WorkerBindings {
    pub(super) fn read(function: &Label, config: &Value, environment: Option<&str>) -> Result<Self, String> {
        let queues = &config["queues"];
        let lists = ["kv_namespaces", "r2_buckets", "services"].map(|key| (key, &config[key]));
        let mut lists = lists.into_iter().chain(["producers", "consumers"].map(|key| (key, &queues[key])));
        if let Some((key, _)) = lists.find(|(_, list)| !list.is_null() && !list.is_array()) {
            return Err(format!("{key}: expected a list; in TOML, write its tables with double brackets"));
        }

        let mut bindings = Self::default();
        for (name, value) in config["vars"].as_object().into_iter().flatten() {
            if value.is_string() {
                bindings.variables.insert(name.clone(), value.clone());
            } else {
                bindings.named.insert(name.clone(), json!({ "json": value }));
            }
        }
        for variable in items(&config["secrets"]["required"]).filter_map(Value::as_str) {
            match SecretName::of_variable(variable) {
                Some(name) => bindings.secrets.push(name.to_string()),
                None => bindings.missing.push(format!("{variable} (a secret's name must be in upper case)")),
            }
        }
        bindings.add_stores(function, config)?;
        bindings.add_services(config, environment)?;
        bindings.add_queues(function, queues)?;
        Ok(bindings)
    }

    /// A store has the name that Cloudflare knows it by, so that the same Workers share it.
    fn add_stores(&mut self, function: &Label, config: &Value) -> Result<(), String> {
        for (key, kind) in [("kv_namespaces", "keys"), ("r2_buckets", "objects")] {
            for entry in items(&config[key]) {
                let binding = text(entry, key, "binding")?;
                // Templates have placeholders instead of ids.
                let id =
                    entry["id"].as_str().filter(|id| id.len() == 32 && id.bytes().all(|it| it.is_ascii_hexdigit()));
                let own = format!("{function}-{binding}");
                let store = to_label(entry["bucket_name"].as_str().or(id).unwrap_or(&own))?;
                self.named.insert(binding.to_owned(), json!({ kind: store }));
                self.stores.insert(store);
            }
        }
        Ok(())
    }

    fn add_services(&mut self, config: &Value, environment: Option<&str>) -> Result<(), String> {
        for entry in items(&config["services"]) {
            let binding = text(entry, "services", "binding")?;
            if entry["entrypoint"].as_str().is_some_and(|name| name != "default") {
                self.missing.push(format!("{binding} (a service's named entry point)"));
                continue;
            }
            // Wrangler appends the environment to a Worker's name, while here it is the namespace.
            let service = text(entry, "services", "service")?;
            let plain = environment.and_then(|name| service.strip_suffix(name)?.strip_suffix('-'));
            let callee = to_label(plain.unwrap_or(service))?;
            self.named.insert(binding.to_owned(), json!({ "service": callee }));
            self.calls.insert(callee);
        }
        Ok(())
    }

    /// A message is an asynchronous call of the consumer.
    fn add_queues(&mut self, function: &Label, queues: &Value) -> Result<(), String> {
        let consumes = |queue: &str| items(&queues["consumers"]).any(|consumer| consumer["queue"] == queue);
        for producer in items(&queues["producers"]) {
            let binding = text(producer, "queues.producers", "binding")?;
            let queue = text(producer, "queues.producers", "queue")?;
            let callee = if consumes(queue) { function.clone() } else { to_label(queue)? };
            if !consumes(queue) {
                self.notes
                    .push(format!("{binding} sends to the function {callee}; deploy its consumer under that name"));
            }
            self.note_unused(queue, producer, &["binding", "queue", "remote"]);
            self.named.insert(binding.to_owned(), json!({ "function": callee, "queue": queue }));
            self.calls.insert(callee);
        }

        for consumer in items(&queues["consumers"]) {
            let queue = text(consumer, "queues.consumers", "queue")?;
            let address = to_label(queue)?;
            if address != *function && items(&queues["producers"]).all(|producer| producer["queue"] != queue) {
                self.notes.push(format!(
                    "other Workers send the messages of {queue} to a function of that name; to receive them, deploy \
                     this one after `onrush init --name {address}`"
                ));
            }
            // A batch of one message is within any limit of batches.
            self.note_unused(queue, consumer, &["queue", "max_retries", "max_batch_size", "max_batch_timeout"]);
            self.retries = self.retries.max(Some(consumer["max_retries"].as_u64().unwrap_or(DEFAULT_RETRIES)));
        }
        Ok(())
    }

    fn note_unused(&mut self, queue: &str, entry: &Value, used: &[&str]) {
        let keys = entry.as_object().into_iter().flat_map(Map::keys).filter(|key| !used.contains(&key.as_str()));
        self.notes.extend(keys.map(|key| format!("{key} of the queue {queue} is not used")));
    }

    /// `ASSETS` exists anyway.
    pub(super) fn name_assets(&mut self, assets: &Value) {
        if let Some(name) = assets["binding"].as_str().filter(|name| *name != "ASSETS") {
            self.named.insert(name.to_owned(), json!({ "assets": true }));
        }
    }

    /// An environment of a manifest inherits variables, while one of Wrangler does not.
    pub(super) fn hide_inherited(&mut self, top_level: &Self) {
        for name in top_level.variables.keys().filter(|name| !self.variables.contains_key(*name)) {
            self.named.entry(name.clone()).or_insert(Value::Null);
        }
    }

    /// Has every key, so that an environment inherits nothing.
    pub(super) fn into_settings(mut self) -> Map<String, Value> {
        self.variables.insert(BINDINGS_VARIABLE.to_owned(), json!(self.named).to_string().into());
        let settings = [
            ("environment", self.variables.into()),
            ("secrets", json!(self.secrets)),
            ("stores", json!(self.stores)),
            ("calls", json!(self.calls)),
        ];
        let retries = self.retries.map(|retries| ("retries", retries.into()));
        settings.into_iter().chain(retries).map(|(key, value)| (key.to_owned(), value)).collect()
    }
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn text<'a>(entry: &'a Value, place: &str, key: &str) -> Result<&'a str, String> {
    entry[key].as_str().ok_or_else(|| format!("{place}: an entry lacks `{key}`"))
}
