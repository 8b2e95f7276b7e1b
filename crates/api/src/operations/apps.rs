//! Releases and rollbacks: the steps of a deploy for all functions of a manifest, and then a single commit.

mod changes; // the difference that a release makes (pure)
mod databases; // migrations, between the checks and the commit
mod lost_guards; // the paths that a removed route would open (pure)
mod reply; // the state that a release has made (pure)
mod safeguards; // what a rollback restores; refusals and warnings beyond those of the catalog

use std::{collections::BTreeSet, sync::Arc};

use bytesize::ByteSize;
use futures::future::try_join_all;
use onrush_catalog::{App, AppName, Catalog, Command, Proposal, ReleaseContent, ReleaseOrigin, ReleasePlan};
use onrush_filters::check_route;
use onrush_proto::catalog::encode_command;
use onrush_types::{Code, FunctionName, Label, RequestId, WorkflowName};

pub(super) use self::lost_guards::check_rollback;
pub(crate) use self::{changes::ReleaseChange, databases::ReleaseMigrations, reply::Released};
use self::{
    databases::migration_changes,
    lost_guards::refuse_lost_guards,
    reply::{ReleaseScope, ReleaseSummary},
    safeguards::{
        previous_release, refuse_hosts_of_others, refuse_moved_databases, refuse_pruning_of_published, warn_of_effects,
        warn_of_rollback,
    },
};
use super::{
    Change, DeployRequest, MigrationNames, Progress,
    databases::add_applied,
    deploy::{apply_file_rules, check_default_engine, needs_before_release, reuse_parts},
};
use crate::{
    Api, ApiError, Operation,
    audit::{self, AuditedChange},
};

/// Longer authors and commits are truncated.
const MAX_ORIGIN_CHARS: usize = 200;

/// A request to release the content of a manifest.
#[derive(Debug)]
pub(crate) struct ReleaseRequest {
    pub(crate) namespace: Label,
    pub(crate) app: Option<Label>,
    pub(crate) content: ReleaseContent,
    /// The functions whose engine the client has named.
    pub(crate) named_engines: BTreeSet<Label>,
    pub(crate) migrations: ReleaseMigrations,
    pub(crate) commit: String,
    pub(crate) prune: bool,
    /// The newest release when the client began; none means the newest one now.
    pub(crate) expected: Option<u64>,
    pub(crate) options: ReleaseOptions,
}

/// What releases and rollbacks share.
#[derive(Debug)]
pub(crate) struct ReleaseOptions {
    /// The author if the cluster has no tokens.
    pub(crate) user: String,
    pub(crate) is_dry_run: bool,
    pub(crate) request: RequestId,
}

impl ReleaseOptions {
    /// A dry run is not the repetition of any request.
    fn change_id(&self) -> RequestId {
        if self.is_dry_run { RequestId::new() } else { self.request }
    }
}

impl Api {
    /// Makes all changes of a release, or none.
    pub(crate) async fn release(
        self: &Arc<Self>,
        request: ReleaseRequest,
        progress: Progress,
    ) -> Result<Released, ApiError> {
        let change = identify_release(&request);
        let ReleaseRequest { namespace, app, mut content, migrations, commit, prune, expected, options, .. } = request;
        let subject = format!("{namespace}/{}", app.as_ref().map_or("*", Label::as_str));
        audit::about(AuditedChange::new("release", subject, Some(options.request)));
        self.allow(Some(&namespace), Operation::ChangeFunction)?;
        if prune && app.is_none() {
            return Err(ApiError::bad_request("--prune needs `app` in the manifest, which says what belongs to it"));
        }
        if expected.is_some() && app.is_none() {
            return Err(ApiError::bad_request(
                "`expected_release` needs `app`, because only applications have releases",
            ));
        }

        let catalog = self.catalog_for(&change).await?;
        if let Some(first) = change.find_outcome(&catalog)? {
            let scope = ReleaseScope { namespace: &namespace, app: app.as_ref(), content: Some(&content) };
            return self.await_release(scope.describe_repeated(&catalog, &change, &first)?).await;
        }

        let mut specs = Vec::new();
        for (name, spec) in &mut content.functions {
            let function = FunctionName::new(namespace.clone(), name.clone());
            if !request.named_engines.contains(name) {
                check_default_engine(&catalog, &function, spec)?;
            }
            specs.push((function, spec));
        }
        if options.is_dry_run {
            for (name, spec) in specs {
                reuse_parts(&catalog, &name, spec);
            }
        } else {
            self.admit_code(specs).await?;
        }
        let name = app.clone().map(|name| AppName { namespace: namespace.clone(), name });
        let newest = name.and_then(|name| catalog.apps.get(&name)).map_or(0, |app| app.release_number());
        for (name, spec) in &mut content.bindings.workflows {
            let deployed = catalog.workflows.get(&WorkflowName::new(namespace.clone(), name.clone()));
            *spec = spec.replacing(deployed.map(Arc::as_ref));
        }
        let plan = ReleasePlan {
            expected: expected.unwrap_or(newest),
            may_use_any_host: self.may(None, Operation::SetRoute),
            origin: release_origin(&options, &commit, None),
            namespace,
            app,
            content,
            prune,
        };
        self.run_plan(&catalog, change, plan, migrations, options.is_dry_run, progress).await
    }

    /// Restores the release with this number, or the last one that differs from what is live.
    pub(crate) async fn roll_back_app(
        self: &Arc<Self>,
        name: AppName,
        number: Option<u64>,
        options: ReleaseOptions,
        progress: Progress,
    ) -> Result<Released, ApiError> {
        audit::about(AuditedChange::new(
            "rollback",
            format_args!("{}/{}", name.namespace, name.name),
            Some(options.request),
        ));
        self.allow(Some(&name.namespace), Operation::ChangeFunction)?;
        let sent = format!("{name} {}", number.unwrap_or_default());
        let change = Change::new(options.change_id(), &[b"app rollback", sent.as_bytes()]);
        let catalog = self.catalog_for(&change).await?;
        if let Some(first) = change.find_outcome(&catalog)? {
            let scope = ReleaseScope { namespace: &name.namespace, app: Some(&name.name), content: None };
            return self.await_release(scope.describe_repeated(&catalog, &change, &first)?).await;
        }

        let unknown =
            || ApiError::new(Code::NotFound, format!("there is no application {name}; see `onrush app list`"));
        let app = catalog.apps.get(&name).ok_or_else(unknown)?;

        let newest = app.release_number();
        let number = number.or_else(|| previous_release(&catalog, app)).unwrap_or(newest.saturating_sub(1));
        let Some(release) = app.releases.iter().find(|release| release.number == number) else {
            let oldest = app.releases.first().map_or(newest, |oldest| oldest.number);
            let why = match oldest == newest {
                true if app.releases.is_empty() => format!("{name} has no release yet"),
                true => format!("{name} has only release {newest}, so there is no previous one"),
                false => format!("{name} has no release {number}; it retains {oldest} to {newest}"),
            };
            return Err(ApiError::new(Code::Conflict, why));
        };
        warn_of_rollback(&catalog, app, release, &progress);
        let plan = ReleasePlan {
            namespace: name.namespace.clone(),
            app: Some(name.name.clone()),
            content: release.content(),
            origin: release_origin(&options, &release.origin.commit, Some(number)),
            prune: false,
            may_use_any_host: self.may(None, Operation::SetRoute),
            expected: newest,
        };
        self.run_plan(&catalog, change, plan, ReleaseMigrations::new(), options.is_dry_run, progress).await
    }

    /// Applications of one namespace, or of all that the caller may read.
    pub(crate) async fn apps(&self, namespace: Option<&Label>) -> Result<Vec<Arc<App>>, ApiError> {
        self.allow_list(namespace, Operation::ReadFunctions)?;
        let is_wanted = |own: &Label| namespace.is_none_or(|wanted| wanted == own);
        let is_shown = |own: &Label| is_wanted(own) && self.may(Some(own), Operation::ReadFunctions);
        Ok(self.catalog(false).await?.apps.values().filter(|app| is_shown(&app.name.namespace)).cloned().collect())
    }

    /// `catalog` is from the start of the request.
    async fn run_plan(
        self: &Arc<Self>,
        catalog: &Catalog,
        mut change: Change,
        mut plan: ReleasePlan,
        migrations: ReleaseMigrations,
        is_dry_run: bool,
        progress: Progress,
    ) -> Result<Released, ApiError> {
        for (name, spec) in &mut plan.content.functions {
            change.seen.push(catalog.see_function(&FunctionName::new(plan.namespace.clone(), name.clone())));
            self.fill_in_size(spec).await?;
        }
        let app = plan.app.clone().map(|name| AppName { namespace: plan.namespace.clone(), name });
        let expected = plan.expected;
        let is_current = |now: &Catalog| {
            app.as_ref().and_then(|name| now.apps.get(name)).is_none_or(|app| app.release_number() == expected)
        };
        let checked = self.check_plan(&plan, change.id).await.map_err(|error| self.mark_outdated(error, is_current))?;
        if is_dry_run {
            warn_of_effects(&checked.before, &checked.after, &plan, &progress);
            let pending = Box::pin(self.preview_migrations(&checked.before, &plan, &migrations, &progress)).await?;
            let summary = checked.summarize(&plan, pending);
            let previewed = ReleaseScope::of_plan(&plan).describe(&checked.after, checked.after.revision, summary);
            return previewed.map_err(|lost| ApiError::new(Code::Internal, format!("the preview lacks {lost}")));
        }

        let steps = |api: Arc<Self>, change| async move {
            let released = api.commit_plan(change, plan, migrations, &progress).await?;
            progress.report("preparing", "on all nodes; the previous versions serve until then");
            api.await_release(released).await
        };
        self.run_change(change, steps).await.map_err(|error| self.mark_outdated(error, is_current))
    }

    /// Reports all problems that can be known without the code.
    async fn check_plan(&self, plan: &ReleasePlan, request: RequestId) -> Result<ReleasePreview, ApiError> {
        let mut problems = Vec::new();
        let mut expected = plan.clone();
        let before = self.catalog(false).await?;
        for (name, spec) in &mut expected.content.functions {
            let name = FunctionName::new(plan.namespace.clone(), name.clone());
            problems.extend(self.check_runtime(spec).err().map(|error| about_function(&name, &error)));
            if plan.origin.restores.is_none() {
                self.assume_base_image(&before, &name, spec);
                apply_file_rules(&before, &name, spec);
            }
        }
        for (name, route) in &plan.content.bindings.routes {
            // The catalog checks the rest, also whether the function is idempotent.
            let of_filters = check_route(&route.spec, true).into_iter().filter(|_| route.spec.problems().is_empty());
            problems.extend(of_filters.map(|problem| ApiError::bad_request(format!("route \"{name}\": {problem}"))));
        }
        for triggers in plan.content.bindings.triggers.values() {
            problems.extend(self.check_triggers(triggers).await.err());
        }
        problems.extend(self.check_sizes(&expected, request).await);

        match self.preview_plan(before, &expected, request) {
            Ok(preview) => {
                problems.extend(refuse_pruning_of_published(&preview.before, &preview.after, plan));
                problems.extend(refuse_lost_guards(&preview.before, &preview.after, plan));
                problems.extend(refuse_hosts_of_others(&preview.before, plan));
                problems.extend(refuse_moved_databases(&preview.before, plan));
                if problems.is_empty() {
                    return Ok(preview);
                }
            }
            Err(refusal) => problems.push(refusal),
        }
        Err(join_problems(&problems))
    }

    /// The limits that the upload and the commit would apply.
    async fn check_sizes(&self, plan: &ReleasePlan, request: RequestId) -> Vec<ApiError> {
        let limit = self.config.max_artifact;
        let mut problems = Vec::new();
        // What a rollback restores is on the cluster already.
        for (name, spec) in plan.content.functions.iter().filter(|_| plan.origin.restores.is_none()) {
            let own = [Some(spec.artifact), spec.process.dependencies, spec.assets].into_iter().flatten();
            if let Some(artifact) = own.max_by_key(|artifact| artifact.size).filter(|largest| largest.size > limit) {
                let why = format!(
                    "{name}.{}: its code has {}; the limit is {} ([tune.artifacts] max-artifact)",
                    plan.namespace,
                    ByteSize(artifact.size),
                    ByteSize(limit)
                );
                problems.push(ApiError::new(Code::TooLarge, why));
            }
        }

        let command = Command::ApplyRelease(Box::new(plan.clone()));
        let proposal = Proposal { request, at_ms: self.deps.clock.now_ms(), command };
        problems.extend(self.deps.store.check_limits(&proposal).await.err().map(ApiError::from));
        problems
    }

    fn preview_plan(
        &self,
        before: Arc<Catalog>,
        plan: &ReleasePlan,
        request: RequestId,
    ) -> Result<ReleasePreview, ApiError> {
        let command = Command::ApplyRelease(Box::new(plan.clone()));
        before.allows(&command)?;
        let mut after = Catalog::clone(&before);
        after.apply(&Proposal { request, at_ms: self.deps.clock.now_ms(), command }).accepted()?;
        Ok(ReleasePreview { before, after })
    }

    async fn commit_plan(
        &self,
        mut change: Change,
        mut plan: ReleasePlan,
        migrations: ReleaseMigrations,
        progress: &Progress,
    ) -> Result<Released, ApiError> {
        let request = change.id;
        let seen = self.catalog(false).await?;
        let with_commands = self.prepare_functions(&mut plan, request, progress).await?;
        let code = self.keep_code(plan.content.functions.values());
        let commands = Box::pin(self.reserve_commands(&seen, with_commands, progress)).await?;
        let preview = self.preview_plan(self.catalog(false).await?, &plan, request)?;
        let command = Command::ApplyRelease(Box::new(plan.clone()));
        // Migrations and commands do not run for a release that its commit would refuse.
        if !preview.before.requests.contains_key(&request) {
            preview.before.check_unchanged(&change.seen, &command).map_err(|why| ApiError::from(why).outdated())?;
        }
        if !plan.content.bindings.triggers.is_empty() {
            self.deps.calls.prepare_triggers().await?;
        }
        for name in preview.before.workflows.keys().filter(|name| !preview.after.workflows.contains_key(*name)) {
            self.remove_shadowed_workflow(name).await?;
        }

        let applied = Box::pin(self.apply_migrations(&preview.before, &plan, &migrations, progress)).await?;
        let databases = self.define_for_trials(&preview.before, &plan)?;
        let ran = Box::pin(self.run_before_release(&commands, &databases, progress)).await;
        ran.map_err(|error| add_applied(error, &applied))?;
        code.confirm().await.map_err(|error| add_applied(commands.add_finished(error), &applied))?;

        progress.report("committing", "");
        let summary = preview.summarize(&plan, applied.clone());
        change.summary = summary.encode();
        let committed = self.commit(&change, command).await;
        let committed = committed.map_err(|error| add_applied(commands.add_finished(error), &applied))?;
        drop(commands);

        warn_of_effects(&preview.before, &preview.after, &plan, progress);
        let current = self.catalog(false).await?;
        let scope = ReleaseScope::of_plan(&plan);
        // A repetition of the request may have run beside this one.
        if preview.before.requests.contains_key(&request) {
            return scope.describe_repeated(&current, &change, &committed);
        }
        let is_changed = committed.receipt.as_ref().map_or(summary.is_changed, |receipt| receipt.is_changed);
        let released = scope.describe(&current, committed.revision, ReleaseSummary { is_changed, ..summary });
        released.map_err(|lost| change.superseded(&committed, lost))
    }

    /// Waits until the live nodes can run the functions of a release, and notes those that cannot.
    async fn await_release(&self, mut released: Released) -> Result<Released, ApiError> {
        let waits = released.functions.iter_mut().map(|deployed| async {
            self.await_ready(&deployed.function.latest).await.map(|not_ready| deployed.not_ready = not_ready)
        });
        try_join_all(waits).await?;
        // Gateways need the routes, and every node may start a workflow.
        self.await_spread(released.revision).await;
        Ok(released)
    }

    /// Compiles or starts each function that changes, and copies all code to a majority. Goes on after a failure, so
    /// that the refusal has them all. Returns the versions that can start only after their `before-release`.
    async fn prepare_functions(
        &self,
        plan: &mut ReleasePlan,
        request: RequestId,
        progress: &Progress,
    ) -> Result<Vec<DeployRequest>, ApiError> {
        let catalog = self.catalog(false).await?;
        let mut with_commands = Vec::new();
        let databases = self.define_for_trials(&catalog, plan)?;
        let mut problems = Vec::new();
        let mut base_images = std::collections::HashMap::new();
        for (name, spec) in &mut plan.content.functions {
            let name = FunctionName::new(plan.namespace.clone(), name.clone());
            let progress = progress.of_function(&name);
            let mut deploy =
                DeployRequest { name, spec: spec.clone(), expected: None, is_engine_named: false, request };
            let prepared = async {
                self.warn_if_unconfined(&deploy.spec, &progress);
                if plan.origin.restores.is_none() {
                    self.add_base_image_of_release(&mut deploy, &mut base_images, &progress).await?;
                    apply_file_rules(&catalog, &deploy.name, &mut deploy.spec);
                }
                if plan.origin.restores.is_none() && needs_before_release(&catalog, &deploy) {
                    with_commands.push(deploy.clone());
                } else if catalog.functions.get(&deploy.name).is_none_or(|known| known.latest.spec != deploy.spec) {
                    self.prepare(&deploy, &databases, &progress).await?;
                }
                self.secure_code(&deploy, &progress).await
            };
            let outcome = prepared.await;
            problems.extend(outcome.err().map(|error| about_function(&deploy.name, &error)));
            *spec = deploy.spec;
        }
        if problems.is_empty() { Ok(with_commands) } else { Err(join_problems(&problems)) }
    }

    /// Deletes a definition that a workflow of a release shadows, which would otherwise come back after its removal.
    pub(super) async fn remove_shadowed_workflow(&self, name: &WorkflowName) -> Result<(), ApiError> {
        match self.deps.workflows.remove(name).await {
            Err(error) if error.code != Code::NotFound => Err(error.into()),
            Ok(()) | Err(_) => Ok(()),
        }
    }
}

/// The catalog before and after a release.
struct ReleasePreview {
    before: Arc<Catalog>,
    after: Catalog,
}

impl ReleasePreview {
    fn summarize(&self, plan: &ReleasePlan, migrations: MigrationNames) -> ReleaseSummary {
        let Self { before, after } = self;
        let app = after.apps_in(&plan.namespace).find(|app| Some(&app.name.name) == plan.app.as_ref());
        let mut changes = changes::list_changes(before, after, plan);
        changes.extend(migration_changes(migrations));
        ReleaseSummary {
            number: app.map_or(0, |app| app.release_number()),
            restores: plan.origin.restores,
            is_changed: after.revision != before.revision,
            changes,
        }
    }
}

/// A request for a release, by what its client has sent.
fn identify_release(request: &ReleaseRequest) -> Change {
    let ReleaseRequest { namespace, app, content, migrations, commit, prune, expected, options, .. } = request;
    let plan = ReleasePlan {
        namespace: namespace.clone(),
        app: app.clone(),
        content: content.clone(),
        origin: ReleaseOrigin { author: options.user.clone(), commit: commit.clone(), restores: None },
        prune: *prune,
        may_use_any_host: false,
        expected: expected.unwrap_or(u64::MAX),
    };
    let command = encode_command(&Command::ApplyRelease(Box::new(plan)));
    let mut parts = vec![&command[..]];
    for (database, files) in migrations {
        parts.extend(
            files.checksums().flat_map(|(name, checksum)| [database.as_str(), name, checksum].map(str::as_bytes)),
        );
    }
    Change::new(options.change_id(), &parts)
}

fn release_origin(options: &ReleaseOptions, commit: &str, restores: Option<u64>) -> ReleaseOrigin {
    let clean = |text: &str| text.chars().filter(|letter| !letter.is_control()).take(MAX_ORIGIN_CHARS).collect();
    let author = audit::principal().unwrap_or_else(|| options.user.clone());
    ReleaseOrigin { author: clean(&author), commit: clean(commit), restores }
}

fn about_function(name: &FunctionName, error: &ApiError) -> ApiError {
    ApiError::new(error.code, format!("{name}: {error}"))
}

/// One problem per line, with the code of the first.
fn join_problems(problems: &[ApiError]) -> ApiError {
    let lines: Vec<_> = problems.iter().map(|problem| problem.message.as_str()).collect();
    ApiError::new(problems.first().map_or(Code::Internal, |first| first.code), lines.join("\n"))
}
