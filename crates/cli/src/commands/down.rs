//! `down`: removes a preview. Each step skips what is gone already, so an interrupted run can be repeated.

use std::collections::BTreeSet;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use onrush_proto::v1::{
    App, CancelCallRequest, DeadLetterFilter, ForgetAppRequest, ListAppsRequest, ListCallsReply, ListCallsRequest,
    ListKeysReply, ListKeysRequest, ListRoutesRequest, ListSecretsRequest, ListStoresRequest, PurgeRequest,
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

    // Without the application, the namespace may belong to another project.
    let mut removed = RemovedPreview { namespace: namespace.to_string(), ..RemovedPreview::default() };
    let Some(app) = find_app(&client, &name).await? else {
        return match context.format {
            OutputFormat::Json => output::print_json(&removed),
            OutputFormat::Table => {
                output::print_line(format_args!("there is no preview {name}; `onrush app list` shows those that exist"))
            }
        };
    };
    let mut stores: BTreeSet<_> = manifest.functions.values().flat_map(|function| function.stores.clone()).collect();
    // The manifest may be from another branch.
    let deployed = client.list(Some(namespace.as_str())).await?;
    let function_count = deployed.len();
    stores.extend(deployed.into_iter().filter_map(|function| function.latest?.spec).flat_map(|spec| spec.stores));

    let route_count = count_routes(&client, namespace).await?;
    removed.functions = empty_app(&client, app).await?;
    removed.routes = route_count.saturating_sub(count_routes(&client, namespace).await?);
    let apps = client.apps().list(ListAppsRequest { namespace: namespace.to_string() }).await?.into_inner().apps;
    if function_count > removed.functions || apps.len() > 1 {
        output::print_note(format_args!(
            "note: namespace {namespace} has other functions or applications, so its secrets and data stay; see \
             `onrush list -n {namespace}`"
        ));
    } else {
        discard_calls(&client, namespace).await?;
        removed.secrets = remove_secrets(&client, namespace).await?;
        removed.keys = delete_keys(&client, namespace).await?;
        removed.objects = delete_objects(&client, namespace, &stores).await?;
    }
    // Last, so that a repeated run still finds the application.
    let request = ForgetAppRequest {
        namespace: namespace.to_string(),
        name: name.name.to_string(),
        request_id: RequestId::new().to_string(),
    };
    client.apps().forget(request).await?;

    if context.format == OutputFormat::Json {
        return output::print_json(&removed);
    }
    if !manifest.databases.is_empty() {
        output::print_note("note: its PostgreSQL databases keep their tables and rows");
    }
    let RemovedPreview { functions, routes, secrets, keys, objects, .. } = removed;
    output::print_line(format_args!(
        "removed preview {name} (functions: {functions}, routes: {routes}, secrets: {secrets}, keys: {keys}, objects: \
         {objects})"
    ))
}

async fn count_routes(client: &ApiClient, namespace: &Label) -> Result<usize, CliError> {
    let request = ListRoutesRequest { namespace: namespace.to_string(), fresh: false, ..Default::default() };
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

/// Cancels the waiting calls, which the next preview of this name would run, and deletes the dead letters.
async fn discard_calls(client: &ApiClient, namespace: &Label) -> Result<(), CliError> {
    let mut request = ListCallsRequest { namespace: namespace.to_string(), ..ListCallsRequest::default() };
    loop {
        let ListCallsReply { calls, next } = client.calls().list(request.clone()).await?.into_inner();
        for call in calls {
            match client.calls().cancel(CancelCallRequest { id: call.id }).await.map_err(CliError::from) {
                Ok(_) | Err(CliError::Failed { code: Code::Conflict | Code::NotFound, .. }) => {}
                // Without `invoke`, they are left to fail, because their functions are gone.
                Err(CliError::Failed { code: Code::Forbidden, .. }) => break,
                Err(error) => return Err(error),
            }
        }
        if next.is_empty() {
            break;
        }
        request.after = next;
    }

    let filter = Some(DeadLetterFilter { namespace: namespace.to_string(), ..DeadLetterFilter::default() });
    while client.calls().purge(PurgeRequest { filter: filter.clone() }).await?.into_inner().more {}
    Ok(())
}

async fn remove_secrets(client: &ApiClient, namespace: &Label) -> Result<usize, CliError> {
    let request = ListSecretsRequest { namespace: namespace.to_string(), fresh: true, ..Default::default() };
    let secrets = client.secrets().list(request).await?.into_inner().secrets;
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

async fn delete_keys(client: &ApiClient, namespace: &Label) -> Result<usize, CliError> {
    let request = ListStoresRequest { namespace: namespace.to_string() };
    let stores = client.stores().list_stores(request).await?.into_inner().stores;
    let mut count = 0;
    for Store { namespace, name, .. } in stores {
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
