//! `deploy` and `up`: uploads the code, deploys the functions, and sets the rest of the manifest.

mod addresses; // where a release is served
mod baseline; // what was live when the command started
mod code; // reads and uploads the code of a function
mod engine_change; // a live script keeps its engine unless another is named
mod function_hosts; // whether NAME.localhost works
mod release; // a manifest as one change
mod rollback; // restores a release
mod script; // which function a script is
mod site; // packs and uploads static files
mod takeover; // functions that belong to another project
mod unbound_variables; // variables that a script reads, and does not get
mod uncalled_handlers; // `scheduled` without a schedule, `queue` without a sender
mod upload; // sends the artifacts that the cluster lacks
mod worker_secrets; // secrets that a Worker reads, and does not list

use std::path::{Path, PathBuf};

use onrush_api::{
    operations::{BEFORE_RELEASE_STEP, ERROR_STEP, WARNING_STEP},
    views::{DeployedView, NotReadyView, RouteSetView},
};
use onrush_js_bundle::{BundleRules, is_script};
use onrush_project::{
    CREDENTIALS_WARNING,
    artifact::bundle_options,
    manifest::{AssetFolder, Manifest, is_wrangler_file},
};
use onrush_proto::v1::{self, DeployRequest, DeployStep, DescribeRequest, RollbackFunctionRequest};
use onrush_types::{CallDestination, Code, FunctionName, Label, RequestId, RuntimeKind, RuntimeName};
use serde::Serialize;

use self::{
    code::{CodeSource, FunctionToDeploy, SourceCache},
    engine_change::check_chosen_engine,
    script::{ScriptTarget, find_script_target},
    unbound_variables::describe_unbound_variables,
    uncalled_handlers::find_uncalled_handlers,
};
pub(super) use self::{
    release::{ReleaseFlags, find_app, follow, user_name},
    rollback::roll_back_app,
};
use super::{CommandContext, build, ineffective_settings::find_ineffective_settings, missing_function};
use crate::{
    args::{DeployArgs, OutputFormat, UpArgs},
    client::{ApiClient, parse_function_name, parse_function_ref},
    error::CliError,
    manifest_file, output,
    progress::ProgressReporter,
};

pub(super) async fn run(context: &CommandContext, args: &DeployArgs) -> Result<(), CliError> {
    let bundle = bundle_options(args.settings.to_settings().engine, &BundleRules::default(), Path::new("."));
    let files = |runtime: RuntimeName, path: &PathBuf| CodeSource::Files {
        runtime,
        path: path.clone(),
        bundle: bundle.clone(),
    };
    let runtime = args.runtime.map_or(RuntimeName::Plain(RuntimeKind::Process), RuntimeName::Managed);
    let source = match (&args.js, &args.wasm, &args.process, &args.image) {
        (Some(file), ..) => Some(files(RuntimeKind::Js.into(), file)),
        (_, Some(file), ..) => Some(files(RuntimeKind::Wasm.into(), file)),
        (.., Some(package), _) => Some(files(runtime, package)),
        (.., Some(name)) => {
            Some(CodeSource::Image { name, directory: Path::new(""), uses_runtime_api: args.runtime_api })
        }
        (None, None, None, None) => args.assets.as_ref().map(|folder| files(RuntimeKind::Static.into(), folder)),
    };
    if let (Some(name), Some(source)) = (&args.name, source) {
        let settings = args.settings.to_settings();
        let has_flags = args.settings.changes_settings() || args.assets.is_some();
        let script = args.js.as_deref().filter(|file| *file == Path::new(name) && is_script(file));
        let target = script.map(|file| {
            // A manifest with an error may list the file, so it is not taken for a missing one.
            let manifest = find_own_manifest().map(|path| context.read_manifest(Some(&path)));
            find_script_target(file, manifest.transpose()?, has_flags)
        });
        let name = match target.transpose()? {
            Some(ScriptTarget::Listed { manifest, name }) => {
                context.check_environment(&manifest)?;
                return deploy_manifest(context, &manifest, Some(name.as_str()), ReleaseFlags::default()).await;
            }
            Some(ScriptTarget::Standalone(name)) => function_name(context, &name)?,
            None => parse_function_name(name, context.namespace.as_deref())?,
        };
        warn_of_unused_manifest(&name);
        let folders = site::SiteFolders { assets: args.assets.clone().map(AssetFolder::new), project: ".".as_ref() };
        let function =
            FunctionToDeploy::read(context, name, source, folders, settings, &mut SourceCache::default()).await?;
        warn_of_script(&function, None);
        let client = context.connect().await?;
        check_chosen_engine(&client, &function).await?;
        let deployed = deploy_functions(context, &client, vec![function]).await?;
        return print_result(context, deployed, Vec::new(), true);
    }
    let manifest = context.read_manifest(args.file.as_deref())?;
    context.check_environment(&manifest)?;
    let flags = ReleaseFlags::default().starting_from(context, &manifest).await?;
    deploy_manifest(context, &manifest, args.name.as_deref(), flags).await
}

/// `onrush deploy FILE` deploys only that file, whatever a Wrangler file says about it.
fn find_own_manifest() -> Option<PathBuf> {
    manifest_file::find(None).ok().filter(|path| !is_wrangler_file(&Manifest::locate(path)))
}

/// The new version has only the settings of the flags, so it would silently lose its stores and secrets.
fn warn_of_unused_manifest(name: &FunctionName) {
    let label = &name.name;
    let manifest = manifest_file::read_if_present();
    if manifest.is_some_and(|manifest| manifest.functions.contains_key(label)) {
        output::print_note(format_args!(
            "warning: {name}: its settings in the manifest are not used; `onrush up {label}` deploys it with them"
        ));
    }
}

pub(super) async fn up(context: &CommandContext, args: &UpArgs) -> Result<(), CliError> {
    let manifest = context.read_manifest(args.file.as_deref())?;
    context.check_environment(&manifest)?;
    let selected = manifest.select(args.name.as_deref())?;
    check_cluster(context).await?;
    let flags = ReleaseFlags::of(args).starting_from(context, &manifest).await?;
    for (name, function) in selected.into_iter().filter(|(_, function)| function.build.is_some()) {
        build::build_function(&manifest, name, function)?;
    }
    deploy_manifest(context, &manifest, args.name.as_deref(), flags).await
}

/// Checks that a node answers, before a build that may take minutes.
pub(super) async fn check_cluster(context: &CommandContext) -> Result<(), CliError> {
    match context.connect().await?.brief_status().await.map_err(CliError::from) {
        // A token that may deploy does not have to allow this.
        Ok(_) | Err(CliError::Failed { code: Code::Forbidden, .. }) => Ok(()),
        Err(error) => Err(error),
    }
}

/// Deploys a manifest, or only the function with this name and its routes and triggers.
pub(super) async fn deploy_manifest(
    context: &CommandContext,
    manifest: &Manifest,
    name: Option<&str>,
    flags: ReleaseFlags,
) -> Result<(), CliError> {
    let mut functions = Vec::new();
    let mut sources = SourceCache::default();
    for (label, function) in manifest.select(name)? {
        let directory = &manifest.directory;
        let source = match &function.image {
            Some(name) => CodeSource::Image { name, directory, uses_runtime_api: function.runtime_api },
            None => CodeSource::Files {
                runtime: function.runtime(),
                path: directory.join(&function.source),
                bundle: bundle_options(function.engine, &function.bundle, directory),
            },
        };
        let name = function_name(context, label)?;
        let assets = function.assets.as_ref().map(|assets| assets.below(directory));
        let folders = site::SiteFolders { assets, project: directory };
        let mut settings = function.settings();
        // The version lacks the command, so the next `up` is a change, and runs it.
        if flags.is_watching && settings.before_release.take().is_some() {
            output::print_note(format_args!("note: {name}: --watch does not run before-release; `onrush up` does"));
        }
        functions.push(FunctionToDeploy::read(context, name, source, folders, settings, &mut sources).await?);
    }
    functions.iter().try_for_each(|function| function.check_pages(&manifest.routes))?;
    functions.iter().for_each(|function| warn_of_script(function, Some(manifest)));

    let client = context.connect().await?;
    for function in &functions {
        check_chosen_engine(&client, function).await?;
    }
    worker_secrets::bind_secrets(context, &client, manifest, &mut functions, flags.replace).await?;
    release::run(context, &client, manifest, functions, name, flags).await
}

pub(super) fn function_name(context: &CommandContext, name: &Label) -> Result<FunctionName, CliError> {
    Ok(parse_function_ref(name.as_str(), context.namespace.as_deref())?.function)
}

/// The JSON result for a function, with its routes from the manifest.
#[derive(Serialize)]
struct DeployResult {
    #[serde(flatten)]
    function: DeployedView,
    routes: Vec<RouteSetView>,
}

/// Prints the result as JSON. With the table format, each step has already been reported.
fn print_result(
    context: &CommandContext,
    deployed: Vec<DeployedView>,
    set: Vec<RouteSetView>,
    is_single: bool,
) -> Result<(), CliError> {
    if context.format == OutputFormat::Table {
        return Ok(());
    }
    let with_routes = |function: DeployedView| {
        let routes = set.iter().filter(|set| set.route.function == function.function.name).cloned().collect();
        DeployResult { function, routes }
    };
    let results: Vec<_> = deployed.into_iter().map(with_routes).collect();
    if is_single { results.first().map_or(Ok(()), output::print_json) } else { output::print_json(&results) }
}

async fn deploy_functions(
    context: &CommandContext,
    client: &ApiClient,
    functions: Vec<FunctionToDeploy>,
) -> Result<Vec<DeployedView>, CliError> {
    functions.iter().try_for_each(check_queue_limits)?;
    functions.iter().try_for_each(check_image)?;
    let mut results = Vec::new();
    for function in &functions {
        warn_of_ineffective_settings(function);
        let progress = ProgressReporter::new(context.format);
        function.upload(client, &progress, &mut Vec::new()).await?;
        let deployed = deploy(client, &function.name, function.to_wire(), &progress).await?;
        drop(progress);
        if context.format == OutputFormat::Table {
            report(client, &function.name, &deployed).await?;
        }
        results.push(deployed);
    }
    for function in &functions {
        warn_of_missing_destinations(context, function).await;
    }
    Ok(results)
}

fn warn_of_ineffective_settings(function: &FunctionToDeploy) {
    for warning in find_ineffective_settings(&function.spec) {
        output::print_note(format_args!("warning: {}: {warning}", function.name));
    }
}

fn warn_of_script(function: &FunctionToDeploy, manifest: Option<&Manifest>) {
    let Some(code) = function.main_file() else { return };
    let uncalled = find_uncalled_handlers(&function.name.name, &code.handlers, manifest);
    for warning in uncalled.into_iter().chain(describe_unbound_variables(&function.spec, code)) {
        output::print_note(format_args!("warning: {}: {warning}", function.name));
    }
}

/// A missing destination is not an error, because it may be deployed next.
async fn warn_of_missing_destinations(context: &CommandContext, function: &FunctionToDeploy) {
    let policy = &function.spec.async_policy;
    for (key, destination) in [("on-success", &policy.on_success), ("on-failure", &policy.on_failure)] {
        let Some(Ok(CallDestination::Function(name))) = destination.as_ref().map(|text| text.parse()) else {
            continue;
        };
        let destination = FunctionName::new(function.name.namespace.clone(), name);
        if let Some(why) = missing_function::describe_if_missing(context, &destination).await {
            output::print_note(format_args!("warning: {}: {key}: {why}", function.name));
        }
    }
}

/// Deploys the code and settings of the previous version again, as a new version.
pub(super) async fn roll_back(context: &CommandContext, name: &FunctionName) -> Result<(), CliError> {
    let client = context.connect().await?;
    let request = DescribeRequest { namespace: name.namespace.to_string(), name: name.name.to_string(), fresh: true };
    let function = client.functions().describe(request).await?.into_inner();
    let mut numbers: Vec<_> = function.versions.iter().map(|version| version.version).collect();
    numbers.sort_unstable();
    // Without a previous version, the cluster refuses.
    let number = numbers.into_iter().nth_back(1).unwrap_or_default();
    let request = RollbackFunctionRequest {
        namespace: name.namespace.to_string(),
        name: name.name.to_string(),
        version: number,
        expected_revision: Some(function.changed_revision),
        request_id: RequestId::new().to_string(),
    };
    let progress = ProgressReporter::new(context.format);
    let on_step = |step: DeployStep| show_step(&progress, name, &step.step, &step.detail);
    let deployed: DeployedView = client.roll_back(request, on_step).await?.into();
    drop(progress);
    if context.format == OutputFormat::Json {
        return output::print_json(&deployed);
    }
    output::print_line(format_args!("{name}: the code and settings of version {number} are back"))?;
    report(&client, name, &deployed).await
}

/// Deploys a version whose code is on the cluster, and reports the steps.
async fn deploy(
    client: &ApiClient,
    name: &FunctionName,
    spec: v1::FunctionSpec,
    progress: &ProgressReporter,
) -> Result<DeployedView, CliError> {
    let request = DeployRequest {
        namespace: name.namespace.to_string(),
        name: name.name.to_string(),
        spec: Some(spec),
        expected_revision: None,
        request_id: RequestId::new().to_string(),
    };
    let on_step = |step: DeployStep| show_step(progress, name, &step.step, &step.detail);
    Ok(client.deploy_uploaded(request, on_step).await?.into())
}

fn show_step(progress: &ProgressReporter, subject: impl std::fmt::Display, step: &str, detail: &str) {
    // The packaging has shown this one, with the user's own paths and rules.
    if step == WARNING_STEP && detail.contains(CREDENTIALS_WARNING) {
        return;
    }
    if step == WARNING_STEP {
        return progress.warn(format_args!("{subject}: {detail}"));
    }
    if step == BEFORE_RELEASE_STEP || step == ERROR_STEP {
        return progress.print(format_args!("{subject}: {step}: {detail}"));
    }
    let detail = if detail.is_empty() { String::new() } else { format!(" ({detail})") };
    progress.start_step(format!("{subject}: {step}{detail}"));
}

/// Zero stands for "no limit" in the request, so the node could not refuse it.
fn check_queue_limits(function: &FunctionToDeploy) -> Result<(), CliError> {
    let Some(why) = function.spec.async_policy.queue.problem() else { return Ok(()) };
    Err(CliError::new(Code::BadRequest, format!("{} cannot be deployed: queue: {why}", function.name)))
}

/// The node would refuse an image with too many layers only after their upload.
fn check_image(function: &FunctionToDeploy) -> Result<(), CliError> {
    let problems: Vec<_> = function.spec.problems().iter().map(ToString::to_string).collect();
    if problems.is_empty() || !function.spec.is_image() {
        return Ok(());
    }
    Err(CliError::bad_request(format!("{} cannot be deployed: {}", function.name, problems.join("; "))))
}

/// Prints the result of a deploy, followed by `detail`, and names the nodes that are not ready.
fn report_version(name: &FunctionName, deployed: &DeployedView, detail: &str) -> Result<(), CliError> {
    let version = deployed.function.latest.version;
    let outcome = if deployed.changed { "deployed" } else { "unchanged" };
    output::print_line(format_args!("{outcome} {name} version {version}{detail}"))?;
    for NotReadyView { node, why } in &deployed.not_ready {
        output::print_note(format_args!("node {node} cannot run version {version} yet: {why}"));
    }
    if !deployed.not_ready.is_empty() {
        output::print_note("until then, these nodes run the previous version, or their calls go to other nodes");
    }
    Ok(())
}

/// Prints the result of a deploy, and how to call the function.
async fn report(client: &ApiClient, name: &FunctionName, deployed: &DeployedView) -> Result<(), CliError> {
    report_version(name, deployed, &format!(" (revision {})", deployed.catalog_revision))?;
    if client.is_private() {
        return output::print_line(format_args!("call it: onrush invoke {}", gateway_name(name)));
    }
    // This is only a hint, so an error must not make the deploy fail.
    if let Ok(gateway) = client.gateway().await {
        output::print_line(format_args!("call it: curl {gateway}/function/{}", gateway_name(name)))?;
    }
    Ok(())
}

/// The URL of the gateway, without a path, with the scheme that its clients need.
pub(super) async fn find_gateway_url(client: &ApiClient) -> Result<String, CliError> {
    let gateway = client.gateway().await?;
    Ok(if client.is_private() { gateway.replacen("http://", "https://", 1) } else { gateway })
}

/// The name of a function in paths of the gateway: without the default namespace.
pub(super) fn gateway_name(name: &FunctionName) -> String {
    if name.namespace.as_str() == onrush_types::DEFAULT_NAMESPACE {
        return name.name.to_string();
    }
    name.to_string()
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;
    use crate::{
        args::{Cli, CliCommand},
        client::ConnectionOptions,
    };

    #[tokio::test]
    async fn nothing_is_built_without_a_cluster() {
        let home = tempfile::tempdir().unwrap();
        let file = home.path().join("onrush.toml");
        std::fs::write(&file, "[function.a]\nsource = 'a.wasm'\nbuild = 'touch built'").unwrap();
        let file = file.to_str().unwrap();
        let cli = Cli::try_parse_from(["onrush", "up", "--api", "127.0.0.1:1", "-f", file]).unwrap();
        let context = CommandContext {
            connection: ConnectionOptions::new(&cli),
            format: OutputFormat::Table,
            namespace: None,
            environment: None,
        };
        let CliCommand::Up(args) = &cli.command else { panic!() };
        let Err(CliError::Failed { code: Code::Unavailable, .. }) = up(&context, args).await else { panic!() };
        assert!(!home.path().join("built").is_file());
    }
}
