//! On Cloudflare, a Worker's secrets need no declaration. Here they belong to a namespace, so a Worker gets only those
//! that its code names in full, and that are neither the URL of a database nor used by another project.

use std::collections::BTreeSet;

use onrush_api::views::DatabaseView;
use onrush_project::manifest::{BINDINGS_VARIABLE, Manifest, take_missing_bindings};
use onrush_proto::v1::Secret;
use onrush_types::{Code, Label};
use serde_json::Value;

use super::{FunctionToDeploy, unbound_variables::is_bound};
use crate::{
    client::ApiClient,
    commands::{CommandContext, namespace_users::NamespaceUsers, routes::manifest_namespace},
    error::CliError,
    output,
};

const HOW_TO_LIST: &str = "`secrets.required` of the Wrangler file, or `secrets` of onrush.toml";

/// A secret of the namespace.
struct Candidate {
    secret: Secret,
    /// Whose secret it is, if not this project's.
    other_user: Option<String>,
}

/// Adds the secrets that Workers read without listing them. With `may_lose`, live versions may have had more.
pub(super) async fn bind_secrets(
    context: &CommandContext,
    client: &ApiClient,
    manifest: &Manifest,
    functions: &mut [FunctionToDeploy],
    may_lose: bool,
) -> Result<(), CliError> {
    if functions.iter().all(|function| list_unbound(function).is_empty()) {
        return Ok(());
    }
    let candidates = list_candidates(client, &manifest_namespace(context)?, manifest).await?;
    functions.iter_mut().try_for_each(|function| bind_to_worker(function, manifest, &candidates, may_lose))
}

fn bind_to_worker(
    function: &mut FunctionToDeploy,
    manifest: &Manifest,
    candidates: &[Candidate],
    may_lose: bool,
) -> Result<(), CliError> {
    let (patterns, mut names): (Vec<_>, Vec<_>) = list_unbound(function).into_iter().partition(|it| it.ends_with('*'));
    let prefixes: Vec<_> = patterns.iter().filter_map(|it| it.strip_suffix('*')).filter(|it| !it.is_empty()).collect();
    let name = &function.name;
    for Candidate { secret, other_user } in candidates {
        let variable = &secret.variable;
        let is_named = names.contains(variable);
        names.retain(|name| name != variable);
        let has_prefix = prefixes.iter().any(|prefix| variable.starts_with(prefix));
        let reason = match other_user {
            None if is_named => {
                output::print_note(format_args!("note: {name} gets the secret {}, which its code reads", secret.name));
                function.spec.secrets.push(secret.name.clone());
                continue;
            }
            Some(user) if is_named => format!("it belongs to {user}"),
            None if has_prefix && !function.spec.secrets.contains(&secret.name) => "its name is computed".to_owned(),
            Some(_) | None => continue,
        };

        let why = format!("{name} does not get {variable}, because {reason}. To allow it, list it in {HOW_TO_LIST}");
        // The live version may depend on it.
        if !may_lose && secret.functions.iter().any(|user| user == name.name.as_str()) {
            let why = format!("{why}; to deploy without it, run `onrush up --replace`\nNothing was deployed");
            return Err(CliError::new(Code::Conflict, why));
        }
        output::print_note(format_args!("warning: {why}"));
    }

    if let Some(why) = take_missing_bindings(&manifest.directory, &mut names) {
        output::print_note(format_args!("warning: {name}: calls that use them fail, because {why}"));
    }
    names.retain(|name| function.main_file().is_none_or(|code| !code.optional_variables.contains(name)));
    if let Some(first) = names.first() {
        output::print_note(format_args!(
            "warning: {name}: the code reads variables that are not set: {}. For a secret, run \
             `onrush secret set {first} @FILE`, and deploy again",
            output::join_names(&names)
        ));
    }
    let is_left_out = |it: &Candidate| it.other_user.is_none() && !function.spec.secrets.contains(&it.secret.name);
    if !patterns.is_empty() && candidates.iter().any(is_left_out) {
        output::print_note(format_args!(
            "note: {name}: the code computes names in `env`. It gets such a secret only if that is listed in \
             {HOW_TO_LIST}"
        ));
    }
    Ok(())
}

/// The names that a Worker reads and does not get; a computed one ends with `*`. Empty for other functions.
fn list_unbound(function: &FunctionToDeploy) -> Vec<String> {
    let named = function.spec.environment.get(BINDINGS_VARIABLE);
    let named = named.and_then(|text| serde_json::from_str::<Value>(text).ok());
    let (Some(named), Some(code)) = (named, function.main_file()) else { return Vec::new() };
    code.variables.iter().filter(|name| !is_bound(&function.spec, &named, name)).cloned().collect()
}

async fn list_candidates(
    client: &ApiClient,
    namespace: &Label,
    manifest: &Manifest,
) -> Result<Vec<Candidate>, CliError> {
    let users = NamespaceUsers::read(client, namespace, manifest).await?;
    let secrets = users.list_secrets().await?;
    if secrets.is_empty() {
        return Ok(Vec::new());
    }

    let mut urls = list_database_secrets(client, namespace).await?;
    urls.extend(manifest.databases.values().map(|database| database.spec.secret.to_string()));
    let candidate = |secret: Secret| {
        let function = secret.functions.iter().find(|function| !users.is_own(function));
        let of_function = function.map(|function| format!("the function {function} of another project"));
        let other_user = urls.contains(&secret.name).then(|| "a database".to_owned()).or(of_function);
        Candidate { secret, other_user }
    };
    Ok(secrets.into_iter().map(candidate).collect())
}

async fn list_database_secrets(client: &ApiClient, namespace: &Label) -> Result<BTreeSet<String>, CliError> {
    let request = http::Request::get(format!("/v1/databases?namespace={namespace}")).body(reqwest::Body::default());
    let response = client.send(request.map_err(|error| CliError::internal(error.to_string()))?).await?;
    let databases = response.json::<Vec<DatabaseView>>().await;
    let databases = databases.map_err(|error| CliError::internal(format!("invalid response of the node: {error}")))?;
    Ok(databases.into_iter().map(|database| database.secret).collect())
}
