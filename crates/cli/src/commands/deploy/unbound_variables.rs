//! What a script reads from `env` without declaring it. On Cloudflare, a Worker's secrets need no declaration.

use onrush_proto::v1::ListSecretsRequest;
use onrush_types::{Code, FunctionSpec, secret_variable};
use serde_json::Value;

use super::FunctionToDeploy;
use crate::{
    artifact::LocalArtifact, client::ApiClient, error::CliError, manifest::wrangler::BINDINGS_VARIABLE, output,
};

/// The engine passes requests for the function's own host on to this server.
const ORIGIN_VARIABLE: &str = "WORKER_ORIGIN";

/// A warning for each kind of variable that a script needs and lacks. [`bind_secrets`] checks the names of a Worker.
pub(super) fn describe_unbound_variables(spec: &FunctionSpec, code: &LocalArtifact) -> Vec<String> {
    let mut warnings = Vec::new();
    if let Some(place) = code.origin_fetch.as_ref().filter(|_| !spec.environment.contains_key(ORIGIN_VARIABLE)) {
        warnings.push(format!(
            "{place}: if this `fetch` gets the incoming request, it calls the function again. Give the URL of its \
             origin server as the variable {ORIGIN_VARIABLE}, in `environment` or Wrangler's `vars`"
        ));
    }

    let is_unbound = |name: &&String| !name.ends_with('*') && !is_bound(spec, &Value::Null, name);
    let names: Vec<_> = code.variables.iter().filter(is_unbound).cloned().collect();
    if !names.is_empty() && !spec.environment.contains_key(BINDINGS_VARIABLE) {
        warnings.push(format!(
            "the code reads variables that are not set: {}. List each that it needs in `environment`, `secrets` or \
             `stores`, or with --env, --secret or --store",
            output::join_names(&names)
        ));
    }
    warnings
}

/// Gives a Worker the secrets of its namespace that its own code names, and warns of the names that remain.
pub(super) async fn bind_secrets(client: &ApiClient, function: &mut FunctionToDeploy) -> Result<(), CliError> {
    let named = function.spec.environment.get(BINDINGS_VARIABLE).and_then(|text| serde_json::from_str(text).ok());
    let (Some(named), Some(code)) = (named, function.main_file()) else { return Ok(()) };
    let (patterns, mut names): (Vec<_>, Vec<_>) = code.variables.iter().cloned().partition(|name| name.ends_with('*'));
    names.retain(|name| !is_bound(&function.spec, &named, name));
    if names.is_empty() && patterns.is_empty() {
        return Ok(());
    }

    let name = &function.name;
    let prefixes: Vec<_> = patterns.iter().filter_map(|it| it.strip_suffix('*')).filter(|it| !it.is_empty()).collect();
    for secret in list_secrets(client, name.namespace.as_str()).await? {
        let variable = secret_variable(&secret);
        let is_read = names.contains(&variable) || prefixes.iter().any(|prefix| variable.starts_with(prefix));
        if is_read && !is_bound(&function.spec, &named, &variable) {
            output::print_note(format_args!("note: {name} gets the secret {secret}, which its code reads"));
            function.spec.secrets.push(secret);
            names.retain(|name| *name != variable);
        }
    }

    if let Some(first) = names.first() {
        output::print_note(format_args!(
            "warning: {name}: the code reads variables that are not set: {}. For a secret, run \
             `onrush secret set {first} @FILE`, and deploy again",
            output::join_names(&names)
        ));
    }
    if !patterns.is_empty() && prefixes.is_empty() {
        output::print_note(format_args!(
            "warning: {name}: the code computes names in `env`. It gets such a secret only if that is listed, in \
             `secrets.required` of the Wrangler file or in `secrets` of onrush.toml"
        ));
    }
    Ok(())
}

/// Empty if the token may not list them.
async fn list_secrets(client: &ApiClient, namespace: &str) -> Result<Vec<String>, CliError> {
    let request = ListSecretsRequest { namespace: namespace.to_owned(), fresh: true };
    match client.secrets().list(request).await.map_err(CliError::from) {
        Ok(response) => Ok(response.into_inner().secrets.into_iter().map(|secret| secret.name).collect()),
        Err(CliError::Failed { code: Code::Forbidden, .. }) => Ok(Vec::new()),
        Err(error) => Err(error),
    }
}

/// `named` is the content of [`BINDINGS_VARIABLE`].
fn is_bound(spec: &FunctionSpec, named: &Value, name: &str) -> bool {
    let lists = [&spec.secrets, &spec.stores, &spec.calls, &spec.workflows, &spec.channels, &spec.databases];
    let mut listed = lists.into_iter().flatten().map(|entry| secret_variable(entry));
    let is_listed = listed.any(|variable| variable == name || variable == name.trim_end_matches("_BUCKET"));
    let is_provided = name == "ASSETS" || name == "NODE_ENV" || name.starts_with("ONRUSH_");
    is_listed || is_provided || named.get(name).is_some() || spec.environment.contains_key(name)
}
