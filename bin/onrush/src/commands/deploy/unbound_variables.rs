//! What a Worker reads from `env` without declaring it. On Cloudflare, its secrets need no declaration.

use std::collections::BTreeSet;

use onrush_proto::v1::ListSecretsRequest;
use onrush_types::{Code, FunctionSpec, secret_variable};
use serde_json::Value;

use super::FunctionToDeploy;
use crate::{client::ApiClient, error::CliError, manifest::wrangler::BINDINGS_VARIABLE, output};

/// Gives a Worker the secrets of its namespace that its own code names, and warns of the names that remain.
pub(super) async fn bind_secrets(client: &ApiClient, function: &mut FunctionToDeploy) -> Result<(), CliError> {
    let unbound = function.main_file().and_then(|code| find_unbound_variables(&function.spec, &code.variables));
    let Some(mut unbound) = unbound.filter(|names| !names.is_empty()) else { return Ok(()) };

    let name = &function.name;
    let request = ListSecretsRequest { namespace: name.namespace.to_string(), fresh: true };
    let secrets = match client.secrets().list(request).await.map_err(CliError::from) {
        Ok(response) => response.into_inner().secrets,
        Err(CliError::Failed { code: Code::Forbidden, .. }) => Vec::new(),
        Err(error) => return Err(error),
    };
    for secret in secrets {
        if unbound.remove(&secret_variable(&secret.name)) {
            output::print_note(format_args!("note: {name} gets the secret {}, which its code reads", secret.name));
            function.spec.secrets.push(secret.name);
        }
    }

    if let Some(first) = unbound.first() {
        output::print_note(format_args!(
            "warning: {name}: the code reads variables that are not set: {}. For a secret, run \
             `onrush secret set {first}`, and deploy again",
            output::join_names(&Vec::from_iter(unbound.iter().cloned()))
        ));
    }
    Ok(())
}

/// `None` unless the function is a Worker. `variables` are the names that its code reads.
fn find_unbound_variables(spec: &FunctionSpec, variables: &BTreeSet<String>) -> Option<BTreeSet<String>> {
    let named: Value = serde_json::from_str(spec.environment.get(BINDINGS_VARIABLE)?).ok()?;
    let lists = [&spec.secrets, &spec.stores, &spec.calls, &spec.workflows, &spec.channels, &spec.databases];
    let listed: BTreeSet<_> = lists.into_iter().flatten().map(|name| secret_variable(name)).collect();

    let mut unbound = BTreeSet::new();
    for name in variables {
        let is_provided = name == "ASSETS" || name == "NODE_ENV" || name.starts_with("ONRUSH_");
        let is_listed = listed.contains(name) || listed.contains(name.trim_end_matches("_BUCKET"));
        if !is_provided && !is_listed && named.get(name).is_none() && !spec.environment.contains_key(name) {
            unbound.insert(name.clone());
        }
    }
    Some(unbound)
}
