//! What a Worker reads from `env`, and does not get. On Cloudflare, its secrets need no declaration.

use std::collections::BTreeSet;

use onrush_types::{FunctionSpec, secret_variable};
use serde_json::Value;

use crate::manifest::wrangler::BINDINGS_VARIABLE;

/// A warning, if the function is a Worker. `variables` are the names that its code reads.
pub(super) fn describe_unbound_variables(spec: &FunctionSpec, variables: &BTreeSet<String>) -> Option<String> {
    let named: Value = serde_json::from_str(spec.environment.get(BINDINGS_VARIABLE)?).ok()?;
    let lists = [&spec.secrets, &spec.stores, &spec.calls, &spec.workflows, &spec.channels, &spec.databases];
    let listed: BTreeSet<_> = lists.into_iter().flatten().map(|name| secret_variable(name)).collect();

    let mut unbound = Vec::new();
    for name in variables {
        let is_provided = name == "ASSETS" || name == "NODE_ENV" || name.starts_with("ONRUSH_");
        let is_listed = listed.contains(name) || listed.contains(name.trim_end_matches("_BUCKET"));
        if !is_provided && !is_listed && named.get(name).is_none() && !spec.environment.contains_key(name) {
            unbound.push(name.as_str());
        }
    }
    if unbound.is_empty() {
        return None;
    }
    Some(format!(
        "the code reads {} from `env`, and gets undefined. A function gets only the secrets that it lists, in \
         `secrets.required` of the Wrangler file or in `secrets` of onrush.toml",
        unbound.join(", ")
    ))
}
