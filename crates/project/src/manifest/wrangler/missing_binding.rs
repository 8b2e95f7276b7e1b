//! The bindings of a Worker that cannot exist in Onrush.

use std::fmt;

use serde_json::Value;

/// The keys of bindings for SQL.
const SQL_KEYS: [&str; 2] = ["d1_databases", "hyperdrive"];

/// The keys of other bindings that Onrush does not have, or not in Cloudflare's form.
const FOREIGN_KEYS: &str = "ai analytics_engine_datasets browser containers data_blobs dispatch_namespaces \
                            durable_objects images mtls_certificates pipelines ratelimits secrets_store_secrets \
                            send_email text_blobs unsafe vectorize version_metadata vpc_services wasm_modules \
                            worker_loaders workflows";

const SQL_ADVICE: &str = " (for SQL, declare a PostgreSQL database as [database.NAME] in onrush.toml, and use \
                          env.NAME.query(): docs/guides/databases.md)";

pub(super) struct MissingBinding {
    /// As the code uses it.
    pub(super) name: String,
    pub(super) kind: MissingKind,
}

#[derive(Clone, Copy)]
pub(super) enum MissingKind {
    /// D1 or Hyperdrive, with its key.
    Sql(&'static str),
    /// Another of Cloudflare's products, with its key.
    Foreign(&'static str),
    LowerCaseSecret,
    NamedEntryPoint,
}

impl MissingBinding {
    /// The bindings below a key of the file. `None` if the key is not known to have bindings.
    pub(super) fn list(key: &str, value: &Value) -> Option<Vec<Self>> {
        let sql = SQL_KEYS.into_iter().find(|known| *known == key).map(MissingKind::Sql);
        let kind = sql.or(FOREIGN_KEYS.split_whitespace().find(|known| *known == key).map(MissingKind::Foreign))?;
        Some(list_names(value).into_iter().map(|name| Self { name, kind }).collect())
    }
}

impl fmt::Display for MissingBinding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let reason = match self.kind {
            MissingKind::Sql(key) | MissingKind::Foreign(key) => key,
            MissingKind::LowerCaseSecret => "a secret's name must be in upper case",
            MissingKind::NamedEntryPoint => "a service's named entry point",
        };
        write!(f, "{} ({reason})", self.name)
    }
}

/// The bindings of an environment as a sentence; `None` without any.
pub(super) fn describe(environment: Option<&str>, bindings: &[MissingBinding]) -> Option<String> {
    let place = environment.map(|name| format!("env.{name}: ")).unwrap_or_default();
    let names: Vec<_> = bindings.iter().map(ToString::to_string).collect();
    let has_sql = bindings.iter().any(|binding| matches!(binding.kind, MissingKind::Sql(_)));
    let advice = if has_sql { SQL_ADVICE } else { "" };
    (!names.is_empty()).then(|| format!("{place}these bindings cannot exist in Onrush: {}{advice}", names.join(", ")))
}

/// A binding is a table with `binding` or `name`, alone, in a list or below `bindings`; or a key of a table of files.
fn list_names(value: &Value) -> Vec<String> {
    let own = ["binding", "name", "class_name"].into_iter().find_map(|key| value[key].as_str());
    match (own, value.get("bindings").unwrap_or(value)) {
        (Some(name), _) => vec![name.to_owned()],
        (None, Value::Array(items)) => items.iter().flat_map(list_names).collect(),
        (None, Value::Object(files)) => {
            files.iter().filter(|(_, it)| it.is_string()).map(|(name, _)| name.clone()).collect()
        }
        (None, _) => Vec::new(),
    }
}
