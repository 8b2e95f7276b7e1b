//! `app list|describe|forget` and `host grant|revoke|list`.

use onrush_api::views::{AppReleaseView, AppView, HostView, RouteView};
use onrush_proto::v1::{
    ForgetAppRequest, GrantHostRequest, ListAppsRequest, ListHostsRequest, ListRoutesRequest, RevokeHostRequest,
};
use onrush_types::{Code, FunctionName, RequestId};
use serde_json::json;

use super::CommandContext;
use crate::{
    args::{AppCommand, HostCommand, OutputFormat},
    client::{ApiClient, parse_function_name},
    error::CliError,
    output,
};

pub(super) async fn app(context: &CommandContext, command: &AppCommand) -> Result<(), CliError> {
    let name = |text: &str| parse_function_name(text, context.namespace.as_deref());
    match command {
        AppCommand::List(_) => list(context).await,
        AppCommand::Describe(args) => describe(context, &name(&args.name)?).await,
        AppCommand::Forget(args) => forget(context, &name(&args.name)?).await,
    }
}

async fn read_apps(context: &CommandContext, namespace: String) -> Result<Vec<AppView>, CliError> {
    let apps = context.connect().await?.apps().list(ListAppsRequest { namespace }).await?.into_inner().apps;
    Ok(apps.into_iter().map(Into::into).collect())
}

async fn list(context: &CommandContext) -> Result<(), CliError> {
    let apps = read_apps(context, context.namespace.clone().unwrap_or_default()).await?;
    match context.format {
        OutputFormat::Json => output::print_json(&apps),
        OutputFormat::Table if apps.is_empty() => {
            output::print_note("no applications; `onrush up` makes one from a manifest with app = \"NAME\"");
            Ok(())
        }
        OutputFormat::Table => {
            let rows = apps.iter().map(|app| {
                let [release, time, author, commit, _] = app.releases.first().map(release_row).unwrap_or_default();
                [app.name.clone(), app.namespace.clone(), release, time, author, commit]
            });
            output::print_line(output::format_table(["NAME", "NAMESPACE", "RELEASE", "TIME", "AUTHOR", "COMMIT"], rows))
        }
    }
}

async fn describe(context: &CommandContext, name: &FunctionName) -> Result<(), CliError> {
    let apps = read_apps(context, name.namespace.to_string()).await?;
    let unknown = || CliError::new(Code::NotFound, format!("there is no application {name}; see `onrush app list`"));
    let app = apps.into_iter().find(|app| app.name == name.name.as_str()).ok_or_else(unknown)?;
    if context.format == OutputFormat::Json {
        return output::print_json(&app);
    }

    let head = ["RELEASE", "TIME", "AUTHOR", "COMMIT", "FUNCTIONS"];
    output::print_line(output::format_table(head, app.releases.iter().map(release_row)))?;
    if !app.left.is_empty() {
        output::print_line(format_args!("\nno longer in the manifest: {}", app.left.join(", ")))?;
    }
    Ok(())
}

fn release_row(release: &AppReleaseView) -> [String; 5] {
    let restores = release.restores.map(|number| format!(" (restores {number})")).unwrap_or_default();
    let functions: Vec<_> = release.functions.iter().map(|(name, version)| format!("{name}@{version}")).collect();
    [
        format!("{}{restores}", release.number),
        output::format_time(release.created_ms),
        release.author.clone().unwrap_or_default(),
        release.commit.clone().unwrap_or_default(),
        functions.join(" "),
    ]
}

async fn forget(context: &CommandContext, name: &FunctionName) -> Result<(), CliError> {
    let request = ForgetAppRequest {
        namespace: name.namespace.to_string(),
        name: name.name.to_string(),
        request_id: RequestId::new().to_string(),
    };
    let revision = context.connect().await?.apps().forget(request).await?.into_inner().revision;
    output::print_note(format_args!(
        "warning: the next application in namespace {namespace} gets its secrets and data. Remove what it must not \
         have; see `onrush secret list -n {namespace}`",
        namespace = name.namespace
    ));
    match context.format {
        OutputFormat::Json => {
            output::print_json(&json!({ "name": name.name, "namespace": name.namespace, "revision": revision }))
        }
        OutputFormat::Table => {
            output::print_line(format_args!("forgot application {name}; its functions, routes and workflows stay"))
        }
    }
}

pub(super) async fn host(context: &CommandContext, command: &HostCommand) -> Result<(), CliError> {
    let namespace = context.namespace.clone().unwrap_or_default();
    let request_id = RequestId::new().to_string();
    let (host, reply, done) = match command {
        HostCommand::List(_) => return list_hosts(context, namespace).await,
        HostCommand::Grant(_) if namespace.is_empty() => {
            return Err(CliError::Usage("name the namespace that gets the host: -n NAMESPACE".to_owned()));
        }
        HostCommand::Grant(args) => {
            let done = format!("granted {} to namespace {namespace}", args.host);
            let client = context.connect().await?;
            let request = GrantHostRequest { host: args.host.clone(), namespace: namespace.clone(), request_id };
            let reply = client.hosts().grant(request).await?;
            warn_of_other_routes(&client, &args.host, &namespace).await;
            (&args.host, reply, done)
        }
        HostCommand::Revoke(args) => {
            let request = RevokeHostRequest { host: args.host.clone(), request_id };
            let done = format!("revoked the grant of {}; its routes stay", args.host);
            (&args.host, context.connect().await?.hosts().revoke(request).await?, done)
        }
    };
    match context.format {
        OutputFormat::Json => output::print_json(&json!({ "host": host, "revision": reply.into_inner().revision })),
        OutputFormat::Table => output::print_line(done),
    }
}

/// Only a hint, so errors are ignored.
async fn warn_of_other_routes(client: &ApiClient, host: &str, namespace: &str) {
    let Ok(reply) = client.routes().list(ListRoutesRequest::default()).await else { return };
    for route in reply.into_inner().routes.into_iter().map(RouteView::from) {
        if route.namespace != namespace && route.host.as_deref().is_some_and(|own| own.eq_ignore_ascii_case(host)) {
            let RouteView { name, namespace: owner, .. } = route;
            output::print_note(format_args!(
                "warning: route {name}.{owner} is on this host, and routes of {namespace} can now take paths from it"
            ));
        }
    }
}

async fn list_hosts(context: &CommandContext, namespace: String) -> Result<(), CliError> {
    let hosts = context.connect().await?.hosts().list(ListHostsRequest { namespace }).await?.into_inner().hosts;
    let hosts: Vec<_> =
        hosts.into_iter().map(|grant| HostView { host: grant.host, namespace: grant.namespace }).collect();
    match context.format {
        OutputFormat::Json => output::print_json(&hosts),
        OutputFormat::Table if hosts.is_empty() => {
            output::print_note("no hosts are granted; grant one with `onrush host grant HOST -n NAMESPACE`");
            Ok(())
        }
        OutputFormat::Table => {
            let rows = hosts.into_iter().map(|grant| [grant.host, grant.namespace]);
            output::print_line(output::format_table(["HOST", "NAMESPACE"], rows))
        }
    }
}
