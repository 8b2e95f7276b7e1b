//! The variables and bindings of one environment of a Wrangler file, as settings of a function.

use std::collections::{BTreeMap, BTreeSet};

use onrush_types::{Label, Pictures, SecretName};
use serde_json::{Map, Value, json};

use super::{
    config::{Assets, Consumer, KvNamespace, Producer, Queues, R2Bucket, Service, WorkerConfig},
    missing_binding::{MissingBinding, MissingKind},
    to_label,
};

/// Gives bindings the names that the code uses, and tells the JavaScript runtime that the script is a Worker.
pub const BINDINGS_VARIABLE: &str = "WORKER_BINDINGS";

/// Cloudflare's default for a consumer.
const DEFAULT_RETRIES: u32 = 3;

#[derive(Default)]
pub(super) struct WorkerBindings {
    variables: Map<String, Value>,
    /// The content of [`BINDINGS_VARIABLE`].
    named: BTreeMap<String, Value>,
    stores: BTreeSet<Label>,
    calls: BTreeSet<Label>,
    secrets: Vec<String>,
    retries: Option<u32>,
    /// False only to hide the top level's.
    pictures: Option<bool>,
    pub(super) notes: Vec<String>,
    pub(super) missing: Vec<MissingBinding>,
}

impl WorkerBindings {
    pub(super) fn read(function: &Label, config: &WorkerConfig, environment: Option<&str>) -> Result<Self, String> {
        let mut bindings = Self::default();
        for (name, value) in &config.vars {
            if value.is_string() {
                bindings.variables.insert(name.clone(), value.clone());
            } else {
                bindings.named.insert(name.clone(), json!({ "json": value }));
            }
        }
        for variable in &config.secrets.required {
            match SecretName::of_variable(variable) {
                Some(name) => bindings.secrets.push(name.to_string()),
                None => bindings.add_missing(variable, MissingKind::LowerCaseSecret),
            }
        }
        for KvNamespace { binding, id } in &config.kv_namespaces {
            // Templates have placeholders instead of ids.
            let id = id.as_deref().filter(|id| id.len() == 32 && id.bytes().all(|it| it.is_ascii_hexdigit()));
            bindings.add_store(function, binding, "keys", id)?;
        }
        for R2Bucket { binding, bucket_name } in &config.r2_buckets {
            bindings.add_store(function, binding, "objects", bucket_name.as_deref())?;
        }
        match &config.images {
            Some(images) if images.binding == Pictures::BINDING => bindings.pictures = Some(true),
            Some(images) => bindings.add_missing(&images.binding, MissingKind::RenamedImages),
            None => {}
        }
        bindings.add_services(&config.services, environment)?;
        bindings.add_queues(function, &config.queues)?;
        Ok(bindings)
    }

    fn add_missing(&mut self, name: &str, kind: MissingKind) {
        self.missing.push(MissingBinding { name: name.to_owned(), kind });
    }

    /// A store has the `name` that Cloudflare knows it by, so that the same Workers share it.
    fn add_store(&mut self, function: &Label, binding: &str, kind: &str, name: Option<&str>) -> Result<(), String> {
        let store = to_label(name.unwrap_or(&format!("{function}-{binding}")))?;
        self.named.insert(binding.to_owned(), json!({ kind: store }));
        self.stores.insert(store);
        Ok(())
    }

    fn add_services(&mut self, services: &[Service], environment: Option<&str>) -> Result<(), String> {
        for Service { binding, service, entrypoint } in services {
            if entrypoint.as_deref().is_some_and(|name| name != "default") {
                self.add_missing(binding, MissingKind::NamedEntryPoint);
                continue;
            }
            // Wrangler appends the environment to a Worker's name, while here it is the namespace.
            let plain = environment.and_then(|name| service.strip_suffix(name)?.strip_suffix('-'));
            let callee = to_label(plain.unwrap_or(service))?;
            self.named.insert(binding.clone(), json!({ "service": callee }));
            self.calls.insert(callee);
        }
        Ok(())
    }

    /// A message is an asynchronous call of the consumer.
    fn add_queues(&mut self, function: &Label, queues: &Queues) -> Result<(), String> {
        for Producer { binding, queue, other_keys } in &queues.producers {
            let is_consumer = queues.consumers.iter().any(|consumer| consumer.queue == *queue);
            let callee = if is_consumer { function.clone() } else { to_label(queue)? };
            if !is_consumer {
                self.notes
                    .push(format!("{binding} sends to the function {callee}; deploy its consumer under that name"));
            }
            self.note_unused(queue, other_keys, &["remote"]);
            self.named.insert(binding.clone(), json!({ "function": callee, "queue": queue }));
            self.calls.insert(callee);
        }

        for Consumer { queue, max_retries, other_keys } in &queues.consumers {
            let address = to_label(queue)?;
            if address != *function && queues.producers.iter().all(|producer| producer.queue != *queue) {
                self.notes.push(format!(
                    "other Workers send the messages of {queue} to a function of that name; to receive them, deploy \
                     this one after `onrush init --name {address}`"
                ));
            }
            // A batch of one message is within any limit of batches.
            self.note_unused(queue, other_keys, &["max_batch_size", "max_batch_timeout"]);
            self.retries = self.retries.max(Some(max_retries.unwrap_or(DEFAULT_RETRIES)));
        }
        Ok(())
    }

    fn note_unused(&mut self, queue: &str, keys: &BTreeMap<String, Value>, ignored: &[&str]) {
        let keys = keys.keys().filter(|key| !ignored.contains(&key.as_str()));
        self.notes.extend(keys.map(|key| format!("{key} of the queue {queue} is not used")));
    }

    /// `ASSETS` exists anyway.
    pub(super) fn name_assets(&mut self, assets: Option<&Assets>) {
        if let Some(name) = assets.and_then(|assets| assets.binding.as_deref()).filter(|name| *name != "ASSETS") {
            self.named.insert(name.to_owned(), json!({ "assets": true }));
        }
    }

    /// An environment of a manifest inherits variables, while one of Wrangler does not.
    pub(super) fn hide_inherited(&mut self, top_level: &Self) {
        self.pictures = self.pictures.or(top_level.pictures.and(Some(false)));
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
        let pictures = self.pictures.map(|is_set| ("pictures", is_set.into()));
        settings.into_iter().chain(retries).chain(pictures).map(|(key, value)| (key.to_owned(), value)).collect()
    }
}
