//! A manifest as one change of the cluster.

use std::{
    path::Path,
    process::{Command, Stdio},
};

use onrush_api::views::{DeployedView, ReleaseView, RouteSetView};
use onrush_project::manifest::{Manifest, ManifestTrigger};
use onrush_proto::v1::{
    App, ListAppsRequest, ReleaseAppRequest, ReleaseChange, ReleaseDatabase, ReleaseDone, ReleaseEvent,
    ReleaseFunction, TriggerDefinition, Workflow, release_event::Event,
};
use onrush_types::{Code, DatabaseName, FunctionName, Label, RequestId, RouteName};
use serde::Serialize;
use tonic::Streaming;

use super::{
    FunctionToDeploy, addresses::print_addresses, baseline::Baseline, check_queue_limits, code::PackageListing,
    print_result, report_version, show_step,
};
use crate::{
    args::{OutputFormat, UpArgs},
    client::{ApiClient, parse_function_name},
    commands::{CommandContext, db, dev, routes, triggers},
    error::CliError,
    output,
    progress::ProgressReporter,
};

/// How many of the namespace's other resources a note names.
const MAX_NAMED: usize = 10;

/// `--dry-run`, `--prune`, `--replace`, and the state that the command started from.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ReleaseFlags {
    is_dry_run: bool,
    prune: bool,
    pub(super) replace: bool,
    /// A file that was just saved may be unfinished, so migrations are only named, and `before-release` is left out.
    pub(super) is_watching: bool,
    /// `None` if anything may be replaced.
    baseline: Option<Baseline>,
}

impl ReleaseFlags {
    pub(crate) const fn of(args: &UpArgs) -> Self {
        Self {
            is_dry_run: args.dry_run,
            prune: args.prune,
            replace: args.replace,
            is_watching: args.watch,
            baseline: None,
        }
    }

    /// Notes what is live, so that whatever another pipeline deploys from now on is kept.
    pub(crate) async fn starting_from(self, context: &CommandContext, manifest: &Manifest) -> Result<Self, CliError> {
        Ok(Self { baseline: Baseline::read(context, manifest).await?, ..self })
    }
}

/// The application with this name, if the cluster has it.
pub(crate) async fn find_app(client: &ApiClient, name: &FunctionName) -> Result<Option<App>, CliError> {
    let apps = client.apps().list(ListAppsRequest { namespace: name.namespace.to_string() }).await?.into_inner().apps;
    Ok(apps.into_iter().find(|app| app.name == name.name.as_str()))
}

/// Releases the manifest or, with `only`, that function with its routes and triggers.
pub(super) async fn run(
    context: &CommandContext,
    client: &ApiClient,
    manifest: &Manifest,
    mut functions: Vec<FunctionToDeploy>,
    only: Option<&str>,
    flags: ReleaseFlags,
) -> Result<(), CliError> {
    functions.iter().try_for_each(check_queue_limits)?;
    functions.iter().for_each(super::warn_of_ineffective_settings);
    let namespace = routes::manifest_namespace(context)?;
    if let Some(baseline) = flags.baseline {
        baseline.check(context, manifest, &functions).await.map_err(note_no_change)?;
    }
    let mut request = ReleaseAppRequest {
        prune: flags.prune,
        expected_release: flags.baseline.and_then(|baseline| baseline.release).filter(|_| only.is_none()),
        databases: prepare_databases(context, manifest, &mut functions, only).await.map_err(note_no_change)?,
        ..build_request(manifest, &namespace, &functions, only)?
    };

    // First without the code, whose upload may take minutes.
    let progress = ProgressReporter::on_terminal(context.format);
    let check = client.apps().release(ReleaseAppRequest { dry_run: true, ..request.clone() }).await?.into_inner();
    let planned = follow(check, flags.is_dry_run.then_some(&progress)).await.map_err(note_no_change)?;
    if !flags.replace {
        super::takeover::refuse_takeover(client, &namespace, manifest, &planned).await.map_err(note_no_change)?;
    }
    if flags.is_dry_run {
        drop(progress);
        let packages: Vec<_> = functions.iter().filter_map(FunctionToDeploy::list_package).collect();
        return print_plan(context, &planned, &packages, only.is_none());
    }

    if flags.is_watching {
        withhold_migrations(&mut request, &planned);
    }

    let mut uploaded = Vec::new();
    for function in &functions {
        function.upload(client, &progress, &mut uploaded).await?;
    }
    if let Some(baseline) = flags.baseline {
        baseline.check(context, manifest, &functions).await.map_err(note_no_change)?;
    }
    let request_id = RequestId::new().to_string();
    let events = client.apps().release(ReleaseAppRequest { request_id, ..request }).await?.into_inner();
    let done = follow(events, Some(&progress)).await.map_err(note_no_change)?;
    drop(progress);

    if context.format == OutputFormat::Table {
        print_changes(&namespace, &done, Some(manifest))?;
    }
    if only.is_none() {
        note_unlisted(&done.changes, &namespace);
    }
    if only.is_some() || manifest.app.is_none() {
        routes::report_unlisted_routes(client, &namespace, manifest).await;
    }
    for function in &functions {
        super::warn_of_missing_destinations(context, function).await;
    }
    triggers::report_released(client, &namespace, manifest, only).await;
    if context.format == OutputFormat::Table {
        if let Some(app) = manifest.app.as_ref().filter(|_| only.is_none()) {
            output::print_line(describe_release(app, &namespace, &done))?;
        }
        print_addresses(client, &namespace, manifest, only).await?;
    }
    let routes = done.routes.into_iter().map(Into::into).collect();
    print_result(context, done.functions.into_iter().map(Into::into).collect(), routes, only.is_some())
}

/// Names the new migrations instead of applying them.
fn withhold_migrations(request: &mut ReleaseAppRequest, planned: &ReleaseDone) {
    for change in planned.changes.iter().filter(|change| change.kind == "migration") {
        let database = change.detail.rsplit(' ').next().unwrap_or_default();
        let name = &change.name;
        output::print_note(format_args!("note: migration {name} is new; `onrush db migrate {database}` applies it"));
    }
    for database in &mut request.databases {
        database.migrations.clear();
    }
}

/// The manifest's databases or, for a single function, the ones that it lists.
async fn prepare_databases(
    context: &CommandContext,
    manifest: &Manifest,
    functions: &mut [FunctionToDeploy],
    only: Option<&str>,
) -> Result<Vec<ReleaseDatabase>, CliError> {
    let namespace = routes::manifest_namespace(context)?;
    let is_listed = |name: &Label| functions.iter().flat_map(|it| &it.spec.databases).any(|it| it == name.as_str());
    let mut databases = Vec::new();
    for (name, database) in manifest.databases.iter().filter(|(name, _)| only.is_none() || is_listed(name)) {
        let name = DatabaseName::new(namespace.clone(), name.clone());
        databases.push(Box::pin(db::prepare_database(context, manifest, &name, database)).await?);
    }
    allow_local_databases(context, manifest, functions).await?;
    Ok(databases)
}

/// A manifest cannot know the address of a database that `onrush dev` has created, so a function with its own driver
/// and the database's secret gets that entry of `egress`.
async fn allow_local_databases(
    context: &CommandContext,
    manifest: &Manifest,
    functions: &mut [FunctionToDeploy],
) -> Result<(), CliError> {
    let Some(api_port) = context.connection.loopback_port() else { return Ok(()) };
    let is_url = |secret: &String| manifest.databases.values().any(|database| database.spec.secret.as_str() == secret);
    for FunctionToDeploy { spec, .. } in functions {
        if spec.has_processes() && spec.secrets.iter().any(is_url) {
            let entry = dev::find_database_egress(api_port).await?.filter(|entry| !spec.egress.contains(entry));
            spec.egress.extend(entry);
        }
    }
    Ok(())
}

fn build_request(
    manifest: &Manifest,
    namespace: &Label,
    functions: &[FunctionToDeploy],
    only: Option<&str>,
) -> Result<ReleaseAppRequest, CliError> {
    let encode_function = |function: &FunctionToDeploy| {
        let define = |trigger: &ManifestTrigger| {
            output::to_json_line(&trigger.spec).map(|spec| TriggerDefinition { name: trigger.name.to_string(), spec })
        };
        let own = manifest.triggers.iter().filter(|trigger| trigger.function == function.name.name);
        let triggers = own.map(define).collect::<Result<_, _>>()?;
        Ok(ReleaseFunction { name: function.name.name.to_string(), spec: Some(function.to_wire()), triggers })
    };
    let routes = manifest.routes.iter().filter(|route| only.is_none_or(|only| route.spec.function.as_str() == only));
    let routes =
        routes.map(|route| routes::encode_route(&RouteName::new(namespace.clone(), route.name.clone()), &route.spec));
    let workflows = manifest.workflows.iter().filter(|_| only.is_none()).map(|(name, spec)| {
        output::to_json_line(&spec.steps).map(|steps| Workflow {
            namespace: String::new(),
            name: name.to_string(),
            steps,
        })
    });

    // A single function is not a release of the application, whose other resources would seem to have left.
    let app = manifest.app.as_ref().filter(|_| only.is_none());
    Ok(ReleaseAppRequest {
        namespace: namespace.to_string(),
        app: app.map(ToString::to_string).unwrap_or_default(),
        functions: functions.iter().map(encode_function).collect::<Result<_, CliError>>()?,
        routes: routes.collect(),
        workflows: workflows.collect::<Result<_, _>>()?,
        commit: app.and_then(|_| describe_commit(&manifest.directory)).unwrap_or_default(),
        user: user_name(),
        ..ReleaseAppRequest::default()
    })
}

/// The commit that is checked out, with `-dirty` if tracked files differ from it. None outside of a Git repository.
fn describe_commit(directory: &Path) -> Option<String> {
    let mut git = Command::new("git");
    git.args(["describe", "--always", "--dirty", "--abbrev=12", "--exclude=*"]).current_dir(directory);
    let described = git.stdin(Stdio::null()).stderr(Stdio::null()).output().ok()?;
    Some(String::from_utf8(described.stdout).ok()?.trim().to_owned())
}

pub(crate) fn user_name() -> String {
    ["USER", "LOGNAME"].into_iter().find_map(std::env::var_os).unwrap_or_default().to_string_lossy().into_owned()
}

/// Shows the steps, and returns the outcome.
pub(crate) async fn follow(
    mut events: Streaming<ReleaseEvent>,
    progress: Option<&ProgressReporter>,
) -> Result<ReleaseDone, CliError> {
    while let Some(ReleaseEvent { event }) = events.message().await? {
        match (event, progress) {
            (Some(Event::Done(done)), _) => return Ok(done),
            (Some(Event::Step(step)), Some(progress)) => {
                let subject = if step.function.is_empty() { "release" } else { &step.function };
                show_step(progress, subject, &step.step, &step.detail);
            }
            (Some(Event::Step(_)) | None, _) => {}
        }
    }
    let why =
        "the node did not report the outcome; either all of the release is live, or none of it. Run the command again";
    Err(CliError::new(Code::OutcomeUnknown, why))
}

/// Adds that a refusal has changed nothing. After other errors that is not known.
fn note_no_change(error: CliError) -> CliError {
    match error {
        CliError::Failed {
            code: code @ (Code::BadRequest | Code::NotFound | Code::Conflict | Code::Forbidden),
            message,
        } => CliError::new(code, format!("{message}\nNothing was deployed")),
        other => other,
    }
}

fn describe_change(change: &ReleaseChange) -> String {
    let detail = if change.detail.is_empty() { String::new() } else { format!(" ({})", change.detail) };
    format!("{} {}{detail}", change.kind, change.name)
}

/// The result of `--dry-run` as JSON.
#[derive(Serialize)]
struct PlanView<'a> {
    #[serde(flatten)]
    release: ReleaseView,
    packages: &'a [PackageListing],
}

/// The result of `--dry-run`. A plan for a single function says nothing about the others.
pub(super) fn print_plan(
    context: &CommandContext,
    planned: &ReleaseDone,
    packages: &[PackageListing],
    is_whole: bool,
) -> Result<(), CliError> {
    let mut planned = planned.clone();
    planned.changes.retain(|change| is_whole || change.action != "other");
    if context.format == OutputFormat::Json {
        return output::print_json(&PlanView { release: ReleaseView::from(&planned), packages });
    }

    for PackageListing { function, files, dependencies, assets } in packages {
        output::print_line(format_args!("the package of {function} has:"))?;
        files.iter().try_for_each(|name| output::print_line(format_args!("  {name}")))?;
        assets.iter().try_for_each(|name| output::print_line(format_args!("  static file {name}")))?;
        dependencies.iter().try_for_each(|name| output::print_line(format_args!("  dependency {name}")))?;
    }
    for change in &planned.changes {
        let verb = match change.action.as_str() {
            "added" if change.kind == "migration" => "apply",
            "added" => "add",
            "changed" => "change",
            "removed" => "remove",
            _ => continue,
        };
        output::print_line(format_args!("would {verb} {}", describe_change(change)))?;
    }
    note_unlisted(&planned.changes, &routes::manifest_namespace(context)?);
    let is_different = planned.changes.iter().any(|change| ["added", "changed", "removed"].contains(&&*change.action));
    output::print_line(if is_different { "dry run: nothing was changed" } else { "dry run: everything is up to date" })
}

/// One line for each function, and for everything else that has changed.
pub(super) fn print_changes(
    namespace: &Label,
    done: &ReleaseDone,
    manifest: Option<&Manifest>,
) -> Result<(), CliError> {
    for deployed in done.functions.iter().cloned().map(DeployedView::from) {
        report_version(&parse_function_name(&deployed.function.name, Some(namespace.as_str()))?, &deployed, "")?;
    }
    for set in done.routes.iter().cloned().map(RouteSetView::from).filter(|set| set.changed) {
        output::print_line(routes::describe_change(&set))?;
    }

    for change @ ReleaseChange { kind, name, action, .. } in &done.changes {
        let trigger = manifest.and_then(|manifest| manifest.triggers.iter().find(|it| it.name.as_str() == name));
        match (kind.as_str(), action.as_str(), trigger) {
            (_, "removed", _) if manifest.is_some() => {
                output::print_line(format_args!("removed {kind} {name}, which is not in the manifest"))?;
            }
            (_, "removed", _) => output::print_line(format_args!("removed {kind} {name}"))?,
            ("database", "added" | "changed", _) => {
                output::print_line(format_args!("set {}", describe_change(change)))?
            }
            ("migration", ..) => output::print_line(format_args!("applied {}", describe_change(change)))?,
            ("workflow", "added" | "changed", _) => {
                output::print_line(format_args!("set workflow {name}.{namespace}"))?
            }
            ("schedule" | "trigger", "added" | "changed", Some(trigger)) => {
                output::print_line(triggers::describe_set(trigger))?
            }
            ("schedule" | "trigger", "added" | "changed", None) => {
                output::print_line(format_args!("set {kind} {name}"))?
            }
            _ => {}
        }
    }
    Ok(())
}

pub(super) fn describe_release(app: &Label, namespace: &Label, done: &ReleaseDone) -> String {
    let state = if done.changed { "is live" } else { "is unchanged" };
    format!("release {} of {app}.{namespace} {state}", done.release)
}

/// Names what exists beside the manifest.
fn note_unlisted(changes: &[ReleaseChange], namespace: &Label) {
    let join = |mut changes: Vec<&ReleaseChange>| {
        // Functions that triggers still start come first.
        changes.sort_by_key(|change| change.kind != "function" || change.detail.is_empty());
        let mut names: Vec<_> = changes.iter().take(MAX_NAMED).map(|change| describe_change(change)).collect();
        names.extend((changes.len() > MAX_NAMED).then(|| format!("and {} more", changes.len() - MAX_NAMED)));
        Some(names.join(", ")).filter(|names| !names.is_empty())
    };
    if let Some(names) = join(changes.iter().filter(|change| change.action == "left").collect()) {
        output::print_note(format_args!("note: no longer in the manifest: {names}. `onrush up --prune` removes them"));
    }
    // Routes have a note of their own.
    if let Some(names) =
        join(changes.iter().filter(|change| change.action == "other" && change.kind != "route").collect())
    {
        output::print_note(format_args!("note: namespace {namespace} also has, beside this manifest: {names}"));
    }
}
