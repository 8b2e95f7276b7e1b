//! `up --watch`: builds and deploys again whenever a file of the project is saved.

mod function_output; // follows the logs of the functions
mod rebuild_rule; // tells files that were saved during a build from those that it wrote
mod snapshot; // the watched files and their modification times

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use onrush_project::manifest::Manifest;
use onrush_types::{Code, FunctionName};
use tokio::{
    sync::{oneshot, watch},
    time::{Instant, sleep},
};

use self::{
    rebuild_rule::RebuildRule,
    snapshot::{MAX_ENTRIES, Snapshot, WatchScope},
};
use super::{CommandContext, build, deploy};
use crate::{
    args::{OutputFormat, UpArgs},
    error::CliError,
    manifest_file, output,
};

/// The shortest pause between two scans.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// In large projects, a pause is this many times as long as a scan, which bounds the processor time.
const PAUSE_PER_SCAN: u32 = 10;

/// Editors save in several steps, so a build starts when files have not changed for this time.
const SETTLE_TIME: Duration = Duration::from_millis(20);

/// After this many scans with further changes, the build starts nevertheless.
const MAX_SETTLE_SCANS: usize = 25;

/// The pause between attempts to reach the cluster.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// How often the deploy of one build is repeated. Waiting for a node to answer does not count.
const MAX_DEPLOY_RETRIES: usize = 5;

pub(super) async fn run(context: &CommandContext, args: &UpArgs) -> Result<(), CliError> {
    let file = manifest_file::find(args.file.as_deref())?;
    // A wrong path or address ends the command, because saving a file does not correct it.
    if !file.is_file() {
        Manifest::read(&file, None)?;
    }
    deploy::check_cluster(context).await?;
    let scope = WatchScope::new(std::path::absolute(&file)?);
    let (functions, followed) = watch::channel(Vec::new());
    let watcher = ProjectWatcher {
        context,
        args,
        name: args.name.as_deref(),
        file,
        snapshot: Snapshot::scan(&scope),
        scope,
        rule: RebuildRule::default(),
        functions,
    };
    tokio::select! {
        biased;
        interrupted = tokio::signal::ctrl_c() => interrupted.map_err(CliError::from),
        result = Box::pin(function_output::follow(context, followed)) => result,
        () = Box::pin(watcher.run()) => Ok(()),
    }
}

/// Builds and deploys a project after each change.
struct ProjectWatcher<'a> {
    context: &'a CommandContext,
    /// The only function to deploy; `None` means all.
    args: &'a UpArgs,
    name: Option<&'a str>,
    /// The manifest.
    file: PathBuf,
    scope: WatchScope,
    /// The files as of the last scan that was acted on.
    snapshot: Snapshot,
    rule: RebuildRule,
    /// The functions whose logs are shown.
    functions: watch::Sender<Vec<FunctionName>>,
}

impl ProjectWatcher<'_> {
    /// Never returns.
    async fn run(mut self) {
        if self.snapshot.is_truncated {
            output::print_note(format_args!(
                "warning: only the first {MAX_ENTRIES} files and folders are watched; list others in .onrushignore"
            ));
        }
        loop {
            let started = Instant::now();
            let built = self.build().await;
            if self.is_build_outdated() {
                if let Err(error) = built {
                    self.report_error(error);
                }
                continue;
            }
            let (context, args) = (self.context, self.args);
            let (scope, snapshot) = (&self.scope, &self.snapshot);
            let deploy_and_wait = async {
                match built {
                    Ok(manifest) => deploy_until_answered(context, &manifest, args, started, scope, snapshot).await,
                    Err(error) => self.report_error(error),
                }
                print_status(context, "watching for changes; Ctrl-C ends");
                wait_for_change(scope, snapshot).await
            };
            let current = Box::pin(deploy_and_wait).await;
            let saved = current.changes_since(&self.snapshot);
            print_status(context, &format!("changed: {}", self.join_paths(&saved)));
            self.rule.start_series(saved);
            self.snapshot = current;
        }
    }

    /// Reads the manifest and runs its build commands.
    async fn build(&mut self) -> Result<Arc<Manifest>, CliError> {
        let manifest = Arc::new(manifest_file::read(&self.file, self.context.environment.as_deref())?);
        self.context.check_environment(&manifest)?;
        let selected = manifest.select(self.name)?;
        let scope = self.scope.with_functions(selected.iter().map(|(_, function)| *function));
        if scope != self.scope {
            self.snapshot = self.snapshot.rescope(&scope);
            self.scope = scope;
        }
        let names = selected.iter().map(|(label, _)| deploy::function_name(self.context, label));
        let names = names.collect::<Result<Vec<_>, _>>()?;
        let is_changed = *self.functions.borrow() != names;
        if is_changed {
            self.functions.send_replace(names);
        }
        run_build_commands(Arc::clone(&manifest), self.name.map(str::to_owned)).await?;
        Ok(manifest)
    }

    /// Whether a file was saved during the build that has just ended.
    fn is_build_outdated(&mut self) -> bool {
        let current = Snapshot::scan(&self.scope);
        let decision = self.rule.after_build(current.changes_since(&self.snapshot));
        self.snapshot = current;
        if !decision.ignored.is_empty() {
            output::print_note(format_args!(
                "note: changed during each build, so taken for its output: {}. List outputs in .gitignore; if it is \
                 a source, save it again",
                self.join_paths(&decision.ignored)
            ));
        }
        if !decision.saved.is_empty() {
            print_status(self.context, &format!("changed during the build: {}", self.join_paths(&decision.saved)));
        }
        !decision.saved.is_empty()
    }

    fn report_error(&self, error: CliError) {
        self.context.connection.explain(error).print(self.context.format);
    }

    fn join_paths(&self, paths: &[PathBuf]) -> String {
        let directory: &Path = self.scope.directory();
        let names = paths.iter().map(|path| path.trim_prefix(directory).display().to_string());
        output::replace_control_characters(&output::join_names(&names.collect::<Vec<_>>()))
    }
}

/// Builds on a thread, so that logs are shown meanwhile. With `spawn_blocking`, Ctrl-C would wait for the build.
async fn run_build_commands(manifest: Arc<Manifest>, name: Option<String>) -> Result<(), CliError> {
    let (sender, result) = oneshot::channel();
    std::thread::Builder::new().name("build".to_owned()).spawn(move || {
        let _interrupted = sender.send(build_selected(&manifest, name.as_deref())).is_err();
    })?;
    result.await.map_err(|_| CliError::internal("the build ended without a result"))?
}

fn build_selected(manifest: &Manifest, name: Option<&str>) -> Result<(), CliError> {
    for (label, function) in manifest.select(name)? {
        if function.build.is_some() {
            build::build_function(manifest, label, function)?;
        }
    }
    Ok(())
}

/// Deploys and reports the outcome. While the cluster is unavailable, it tries again, until a file changes.
async fn deploy_until_answered(
    context: &CommandContext,
    manifest: &Manifest,
    args: &UpArgs,
    started: Instant,
    scope: &WatchScope,
    snapshot: &Snapshot,
) {
    for retries_left in (0..=MAX_DEPLOY_RETRIES).rev() {
        let Err(error) =
            Box::pin(deploy::deploy_manifest(context, manifest, args.name.as_deref(), deploy::ReleaseFlags::of(args)))
                .await
        else {
            print_status(context, &format!("ready after {:.2} s", started.elapsed().as_secs_f64()));
            return;
        };
        let error = context.connection.explain(error);
        error.print(context.format);
        // A connection that breaks off has no code of its own.
        let is_retried = retries_left > 0 && (is_temporary(&error) || deploy::check_cluster(context).await.is_err());
        if !is_retried {
            return;
        }
        print_status(context, "deploying again when the cluster answers");
        tokio::select! {
            () = wait_for_cluster(context) => {}
            _ = wait_for_change(scope, snapshot) => return,
        }
    }
}

/// Whether the same deploy may succeed later. Repeating one that has succeeded changes nothing.
fn is_temporary(error: &CliError) -> bool {
    matches!(error, CliError::Failed { code, .. } if code.properties().retryable || *code == Code::OutcomeUnknown)
}

async fn wait_for_cluster(context: &CommandContext) {
    loop {
        sleep(RETRY_INTERVAL).await;
        if deploy::check_cluster(context).await.is_ok() {
            return;
        }
    }
}

/// Polls until the files differ from `known` and have settled. Returns their state.
async fn wait_for_change(scope: &WatchScope, known: &Snapshot) -> Snapshot {
    loop {
        let started = Instant::now();
        let current = Snapshot::scan(scope);
        let pause = POLL_INTERVAL.max(started.elapsed() * PAUSE_PER_SCAN);
        if current != *known {
            let settled = wait_until_settled(scope, current).await;
            // The change may have been a temporary file.
            if settled != *known {
                return settled;
            }
        }
        sleep(pause).await;
    }
}

async fn wait_until_settled(scope: &WatchScope, mut last: Snapshot) -> Snapshot {
    for _ in 0..MAX_SETTLE_SCANS {
        sleep(SETTLE_TIME).await;
        let current = Snapshot::scan(scope);
        if current == last {
            break;
        }
        last = current;
    }
    last
}

/// Prints progress, except with `-o json`.
fn print_status(context: &CommandContext, text: &str) {
    if context.format == OutputFormat::Table {
        output::print_note(text);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_errors_of_the_cluster_are_retried() {
        for (code, expected) in [
            (Code::Unavailable, true),
            (Code::OutcomeUnknown, true),
            (Code::BadRequest, false),
            (Code::Forbidden, false),
            (Code::FunctionFailed, false),
        ] {
            assert_eq!(is_temporary(&CliError::new(code, "why")), expected, "{code:?}");
        }
    }
}
