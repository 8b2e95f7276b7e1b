//! What a script reads from `env` without declaring it.

use onrush_project::{artifact::LocalArtifact, manifest::BINDINGS_VARIABLE};
use onrush_types::{FunctionSpec, Pictures, secret_variable};
use serde_json::Value;

use crate::output;

/// The engine passes requests for the function's own host on to this server.
const ORIGIN_VARIABLE: &str = "WORKER_ORIGIN";

/// A warning for each kind of variable that a script needs and lacks. `worker_secrets` checks the names of a Worker.
pub(super) fn describe_unbound_variables(spec: &FunctionSpec, code: &LocalArtifact) -> Vec<String> {
    let mut warnings = Vec::new();
    if let Some(place) = code.origin_fetch.as_ref().filter(|_| !spec.environment.contains_key(ORIGIN_VARIABLE)) {
        warnings.push(format!(
            "{place}: if this `fetch` gets the incoming request, it calls the function again. Give the URL of its \
             origin server as the variable {ORIGIN_VARIABLE}, in `environment` or Wrangler's `vars`"
        ));
    }

    let is_unbound = |name: &&String| !name.ends_with('*') && !is_bound(spec, &Value::Null, name);
    let needed = code.variables.difference(&code.optional_variables);
    let (pictures, names): (Vec<_>, Vec<_>) =
        needed.filter(is_unbound).cloned().partition(|name| name == Pictures::BINDING);
    if !pictures.is_empty() && !spec.environment.contains_key(BINDINGS_VARIABLE) {
        warnings.push("the code reads env.IMAGES, which is not set: add `pictures = true`".to_owned());
    }
    if !names.is_empty() && !spec.environment.contains_key(BINDINGS_VARIABLE) {
        warnings.push(format!(
            "the code reads variables that are not set: {}. List each that it needs in `environment`, `secrets` or \
             `stores`, or with --env, --secret or --store",
            output::join_names(&names)
        ));
    }
    warnings
}

/// `named` is the content of [`BINDINGS_VARIABLE`].
pub(super) fn is_bound(spec: &FunctionSpec, named: &Value, name: &str) -> bool {
    let lists = [&spec.secrets, &spec.stores, &spec.calls, &spec.workflows, &spec.channels, &spec.databases];
    let mut listed = lists.into_iter().flatten().map(|entry| secret_variable(entry));
    let is_listed = listed.any(|variable| variable == name || variable == name.trim_end_matches("_BUCKET"));
    let is_provided = name == "ASSETS" || name == "NODE_ENV" || name.starts_with("ONRUSH_");
    let is_pictures = name == Pictures::BINDING && spec.pictures.is_some();
    is_listed || is_provided || is_pictures || named.get(name).is_some() || spec.environment.contains_key(name)
}
