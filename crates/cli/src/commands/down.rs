//! `down`: removes a preview. Each step skips what is gone already, so an interrupted run can be repeated.

use std::collections::BTreeSet;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use onrush_proto::v1::{
    App, ForgetAppRequest, ListKeysReply, ListKeysRequest, ListRoutesRequest, ListSecretsRequest, ListStoresRequest,
    ReleaseAppRequest, RemoveRequest, RemoveSecretRequest, Store,
};
use onrush_types::{Code, Label, RequestId};
use serde::Serialize;

use super::{
    CommandContext,
    deploy::{find_app, follow, function_name, user_name},
};
use crate::{
    args::{DownArgs, OutputFormat},
    client::ApiClient,
    error::CliError,
    output,
};

/// How many keys or objects are deleted concurrently.
const CONCURRENT_DELETES: usize = 32;

/// What was removed.
#[derive(Default, Serialize)]
struct RemovedPreview {
    namespace: String,
    functions: usize,
    routes: usize,
    secrets: usize,
    keys: usize,
    objects: usize,
}

pub(super) async fn run(context: &CommandContext, args: &DownArgs) -> Result<(), CliError> {
    let manifest = context.read_manifest(args.file.as_deref())?;
    let Some(app) = manifest.app.as_ref().filter(|_| manifest.is_preview) else {
        let why = "`down` removes only previews: --env must name one that matches a pattern, such as pr-7 for \
                   [env.\"pr-*\"]";
        return Err(CliError::Usage(why.to_owned()));
    };
    let name = function_name(context, app)?;
    let namespace = &name.namespace;
    let client = context.connect().await?;

    let app = find_app(&client, &name).await?;
    let is_deployed = app.is_some();
    let mut stores: BTreeSet<_> = manifest.functions.values().flat_map(|function| function.stores.clone()).collect();
    // The manifest may be from another branch.
    let deployed = client.list(Some(namespace.as_str())).await?;
    let function_count = deployed.len();
    stores.extend(deployed.into_iter().filter_map(|function| function.latest?.spec).flat_map(|spec| spec.stores));

    let mut removed = RemovedPreview { namespace: namespace.to_string(), ..RemovedPreview::default() };
    if let Some(app) = app {
        let route_count = count_routes(&client, namespace).await?;
        removed.functions = empty_app(&client, app).await?;
        removed.routes = route_count.saturating_sub(count_routes(&client, namespace).await?);
    }
    if function_count > removed.functions {
        output::print_note(format_args!(
            "note: namespace {namespace} has other functions, so its secrets and data stay; see `onrush list -n \
             {namespace}`"
        ));
    } else {
        // Without the application, the namespace may belong to another project.
        let mut listed: BTreeSet<_> = manifest.functions.values().flat_map(|it| it.secrets.clone()).collect();
        listed.extend(manifest.databases.values().map(|database| database.spec.secret.to_string()));
        removed.secrets = remove_secrets(&client, namespace, |secret| is_deployed || listed.contains(secret)).await?;
        removed.keys = delete_keys(&client, namespace, |store| is_deployed || stores.contains(store)).await?;
        removed.objects = delete_objects(&client, namespace, &stores).await?;
    }
    // Last, so that a repeated run still finds the application.
    if is_deployed {
        let request = ForgetAppRequest {
            namespace: namespace.to_string(),
            name: name.name.to_string(),
            request_id: RequestId::new().to_string(),
        };
        client.apps().forget(request).await?;
    }

    if context.format == OutputFormat::Json {
        return output::print_json(&removed);
    }
    let RemovedPreview { functions, routes, secrets, keys, objects, .. } = removed;
    if !is_deployed && secrets + keys + objects == 0 {
        return output::print_line(format_args!(
            "there is no preview {name}; `onrush app list` shows those that exist"
        ));
    }
    if !manifest.databases.is_empty() {
        output::print_note("note: its PostgreSQL databases keep their tables and rows");
    }
    output::print_line(format_args!(
        "removed preview {name} (functions: {functions}, routes: {routes}, secrets: {secrets}, keys: {keys}, objects: \
         {objects})"
    ))
}

async fn count_routes(client: &ApiClient, namespace: &Label) -> Result<usize, CliError> {
    let request = ListRoutesRequest { namespace: namespace.to_string(), fresh: false };
    Ok(client.routes().list(request).await?.into_inner().routes.len())
}

/// Removes all that the application owns, and returns the number of its functions.
async fn empty_app(client: &ApiClient, app: App) -> Result<usize, CliError> {
    let App { namespace, name, releases, left } = app;
    let released = releases.iter().take(1).flat_map(|newest| newest.functions.keys().map(String::as_str));
    let mut count = 0;
    // One by one, because pruning refuses functions with aliases or published versions.
    for function in released.chain(left.iter().filter_map(|resource| resource.strip_prefix("function "))) {
        let request = RemoveRequest {
            namespace: namespace.clone(),
            name: function.to_owned(),
            request_id: RequestId::new().to_string(),
            with_routes: true,
        };
        match client.functions().remove(request).await.map_err(CliError::from) {
            Ok(_) => count += 1,
            Err(CliError::Failed { code: Code::NotFound, .. }) => {}
            Err(error) => return Err(error),
        }
    }

    // An empty release prunes the workflows and databases.
    let request =
        ReleaseAppRequest { namespace, app: name, user: user_name(), prune: true, ..ReleaseAppRequest::default() };
    follow(client.apps().release(request).await?.into_inner(), None).await?;
    Ok(count)
}

async fn remove_secrets(
    client: &ApiClient,
    namespace: &Label,
    is_own: impl Fn(&str) -> bool,
) -> Result<usize, CliError> {
    let request = ListSecretsRequest { namespace: namespace.to_string(), fresh: true };
    let mut secrets = client.secrets().list(request).await?.into_inner().secrets;
    secrets.retain(|secret| is_own(&secret.name));
    for secret in &secrets {
        let request = RemoveSecretRequest {
            namespace: namespace.to_string(),
            name: secret.name.clone(),
            request_id: RequestId::new().to_string(),
        };
        client.secrets().remove(request).await?;
    }
    Ok(secrets.len())
}

async fn delete_keys(client: &ApiClient, namespace: &Label, is_own: impl Fn(&str) -> bool) -> Result<usize, CliError> {
    let request = ListStoresRequest { namespace: namespace.to_string() };
    let stores = client.stores().list_stores(request).await?.into_inner().stores;
    let mut count = 0;
    for Store { namespace, name, .. } in stores.into_iter().filter(|store| is_own(&store.name)) {
        let store = client.keys(&format!("{name}.{namespace}"))?;
        let mut request = ListKeysRequest { namespace, store: name, ..ListKeysRequest::default() };
        loop {
            let ListKeysReply { keys, more } = client.stores().list(request.clone()).await?.into_inner();
            let deletes = stream::iter(&keys).map(|listed| store.delete(&listed.key));
            deletes.buffer_unordered(CONCURRENT_DELETES).try_collect::<()>().await?;
            count += keys.len();
            let Some(last) = keys.last().filter(|_| more) else { break };
            request.after.clone_from(&last.key);
        }
    }
    Ok(count)
}

/// The API has no list of the stores that contain objects.
async fn delete_objects(client: &ApiClient, namespace: &Label, stores: &BTreeSet<String>) -> Result<usize, CliError> {
    let mut count = 0;
    for store in stores {
        let store = client.objects(&format!("{store}.{namespace}"))?;
        let objects = store.list("").await?;
        let deletes = stream::iter(&objects).map(|listed| store.delete(&listed.key));
        deletes.buffer_unordered(CONCURRENT_DELETES).try_collect::<()>().await?;
        count += objects.len();
    }
    Ok(count)
}
