//! The bindings of a Worker that cannot exist in Onrush.

use std::fmt;

use serde_json::Value;

/// The keys of bindings for SQL.
const SQL_KEYS: [&str; 2] = ["d1_databases", "hyperdrive"];

/// The keys of bindings that have their name elsewhere than in `binding`.
const FOREIGN_KEYS: &str = "containers data_blobs durable_objects logfwdr ratelimits send_email text_blobs unsafe \
                            wasm_modules";

const SQL_ADVICE: &str = " (for SQL, declare a PostgreSQL database as [database.NAME] in onrush.toml, and use \
                          env.NAME.query(): docs/guides/databases.md)";

pub(super) struct MissingBinding {
    /// As the code uses it.
    pub(super) name: String,
    pub(super) kind: MissingKind,
}

pub(super) enum MissingKind {
    /// D1 or Hyperdrive, with its key.
    Sql(String),
    /// Another of Cloudflare's products, with its key.
    Foreign(String),
    LowerCaseSecret,
    NamedEntryPoint,
    RenamedImages,
}

impl MissingBinding {
    /// The bindings below a key that is not translated. Cloudflare keeps adding such keys, so their form decides.
    pub(super) fn list(key: &str, value: &Value) -> Vec<Self> {
        let first = value.get(0).unwrap_or(value);
        if !first["binding"].is_string() && FOREIGN_KEYS.split_whitespace().all(|known| known != key) {
            return Vec::new();
        }
        let kind = if SQL_KEYS.contains(&key) { MissingKind::Sql } else { MissingKind::Foreign };
        list_names(value).into_iter().map(|name| Self { name, kind: kind(key.to_owned()) }).collect()
    }
}

impl fmt::Display for MissingBinding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let reason = match &self.kind {
            MissingKind::Sql(key) | MissingKind::Foreign(key) => key.as_str(),
            MissingKind::LowerCaseSecret => "a secret's name must be in upper case",
            MissingKind::NamedEntryPoint => "a service's named entry point",
            MissingKind::RenamedImages => "the binding of images must have the name IMAGES",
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
