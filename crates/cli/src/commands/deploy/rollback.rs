//! `rollback` without a function: restores a release of an application.

use onrush_api::views::ReleaseView;
use onrush_proto::v1::RollbackAppRequest;
use onrush_types::{FunctionName, RequestId};

use super::release::{describe_release, find_app, follow, print_changes, print_plan, user_name};
use crate::{
    args::{OutputFormat, RollbackArgs},
    client::{ApiClient, parse_function_name},
    commands::CommandContext,
    error::CliError,
    manifest_file, output,
    progress::ProgressReporter,
};

pub(crate) async fn roll_back_app(context: &CommandContext, args: &RollbackArgs) -> Result<(), CliError> {
    let name = find_app_name(context, args)?;
    let request = RollbackAppRequest {
        namespace: name.namespace.to_string(),
        name: name.name.to_string(),
        release: args.to.unwrap_or_default(),
        user: user_name(),
        dry_run: args.dry_run,
        request_id: RequestId::new().to_string(),
    };
    let client = context.connect().await?;
    let progress = ProgressReporter::on_terminal(context.format);
    let done = follow(client.apps().rollback(request).await?.into_inner(), Some(&progress)).await?;
    drop(progress);

    match context.format {
        OutputFormat::Json if args.dry_run => print_plan(context, &done, &[], true),
        OutputFormat::Json => output::print_json(&ReleaseView::from(&done)),
        OutputFormat::Table => {
            let restored = describe_restored(&client, &name, done.restores).await;
            if args.dry_run {
                restored.map_or(Ok(()), |restored| output::print_line(format_args!("would restore {restored}")))?;
                return print_plan(context, &done, &[], true);
            }
            print_changes(&name.namespace, &done, None)?;
            let restored = restored.map(|restored| format!(", and restores {restored}")).unwrap_or_default();
            output::print_line(format_args!("{}{restored}", describe_release(&name.name, &name.namespace, &done)))
        }
    }
}

/// The release with its time and commit, as far as the cluster still has them.
async fn describe_restored(client: &ApiClient, name: &FunctionName, number: Option<u64>) -> Option<String> {
    let number = number?;
    let releases = find_app(client, name).await.ok().flatten().map(|app| app.releases).unwrap_or_default();
    let origin = releases.iter().find(|release| release.number == number).map(|release| {
        let commit = if release.commit.is_empty() { String::new() } else { format!(", commit {}", release.commit) };
        format!(" ({}{commit})", output::format_time(release.created_ms))
    });
    Some(format!("release {number}{}", origin.unwrap_or_default()))
}

fn find_app_name(context: &CommandContext, args: &RollbackArgs) -> Result<FunctionName, CliError> {
    if let Some(app) = &args.app {
        return parse_function_name(app, context.namespace.as_deref());
    }
    let usage = |why: &str| {
        CliError::Usage(format!("{why}. Name a function to roll back only that, or an application with --app NAME"))
    };
    let path = manifest_file::find(args.file.as_deref()).map_err(|_| usage("there is no manifest here"))?;
    let manifest = context.read_manifest(Some(&path)).inspect_err(|_| {
        output::print_note("note: `onrush rollback --app NAME -n NAMESPACE` needs no manifest");
    })?;
    let app = manifest.app.as_ref().ok_or_else(|| usage("the manifest has no `app`, so it has no releases"))?;
    parse_function_name(app.as_str(), context.namespace.as_deref())
}
