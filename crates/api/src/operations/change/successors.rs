//! An alias or a route moves to another program only after the workers have started it. Until then, its present
//! versions serve.

use std::{sync::Arc, time::Duration};

use futures::future::{join, join_all, try_join_all};
use onrush_catalog::{Catalog, Command, FunctionVersion, Proposal, Readiness, VersionName};
use onrush_sql::Database;
use onrush_types::{Code, FunctionName, Qualifier, RequestId, RouteName};
use tokio::time::timeout;

use crate::{Api, ApiError, operations::TrialJob};

/// Clients of the Lambda API give up after a minute.
const MAX_START_WAIT: Duration = Duration::from_secs(30);

/// What leads calls to some versions.
enum Entrance {
    Alias(FunctionName, Qualifier),
    Route(RouteName),
}

impl Entrance {
    /// Those that a command sets.
    fn list(command: &Command) -> Vec<Self> {
        if let Command::SetAlias { name, alias, .. } = command {
            return vec![Self::Alias(name.clone(), Qualifier::Alias(alias.clone()))];
        }
        if let Command::SetRoute { name, .. } = command {
            return vec![Self::Route(name.clone())];
        }
        let Command::ApplyRelease(plan) = command else { return Vec::new() };
        let route = |name| Self::Route(RouteName { namespace: plan.namespace.clone(), name });
        plan.content.bindings.routes.keys().cloned().map(route).collect()
    }

    fn versions<'c>(&self, catalog: &'c Catalog) -> Vec<&'c Arc<FunctionVersion>> {
        let reachable = |name: &FunctionName, qualifier| Some(catalog.functions.get(name)?.reachable(qualifier));
        let versions = match self {
            Self::Alias(function, alias) => reachable(function, alias),
            Self::Route(name) => {
                catalog.routes.get(name).and_then(|it| reachable(&it.spec.target(&name.namespace), &it.spec.qualifier))
            }
        };
        versions.unwrap_or_default()
    }

    /// The versions that have its calls before a change. A manifest names a route after its function, so a route of
    /// another name may have had them.
    fn earlier_versions<'c>(&self, before: &'c Catalog, after: &Catalog) -> Vec<&'c Arc<FunctionVersion>> {
        let mut versions = self.versions(before);
        if let Self::Route(name) = self
            && versions.is_empty()
            && let Some(route) = after.routes.get(name)
        {
            let removed = before
                .routes
                .iter()
                .filter(|(other, _)| other.namespace == name.namespace && !after.routes.contains_key(*other));
            for (other, _) in removed.filter(|(_, earlier)| earlier.spec.conflict_with(&route.spec).is_some()) {
                versions.extend(Self::Route(other.clone()).versions(before));
            }
        }
        versions
    }
}

impl Api {
    /// Starts the programs to which a command moves calls, and refuses the command if no worker can start one.
    pub(super) async fn start_successors(&self, request: RequestId, command: &Command) -> Result<(), ApiError> {
        let entrances = Entrance::list(command);
        if entrances.is_empty() {
            return Ok(());
        }
        let before = self.catalog(false).await?;
        let mut after = Catalog::clone(&before);
        after.apply(&Proposal { request, at_ms: self.deps.clock.now_ms(), command: command.clone() });

        let mut successors = Vec::new();
        for entrance in &entrances {
            let present = entrance.earlier_versions(&before, &after);
            let is_successor = |next: &&Arc<FunctionVersion>| {
                // A worker runs the version before a new one of the same function, until that has started.
                let is_deploy =
                    next.revision > before.revision && present.iter().any(|it| it.function == next.function);
                next.spec.has_processes() && !present.is_empty() && !present.contains(next) && !is_deploy
            };
            successors.extend(entrance.versions(&after).into_iter().filter(is_successor));
        }
        successors.sort_by_key(|version| (version.function.clone(), version.number));
        successors.dedup();

        let (upcoming, stored): (Vec<_>, Vec<_>) = successors.into_iter().partition(|it| it.revision > before.revision);
        let databases = match command {
            Command::ApplyRelease(plan) if !upcoming.is_empty() => self.define_for_trials(&before, plan)?,
            _ => Vec::new(),
        };
        let stored = try_join_all(stored.into_iter().map(|version| self.start_successor(version)));
        let upcoming = join_all(upcoming.into_iter().map(|version| self.start_upcoming(version, &databases)));
        join(stored, upcoming).await.0.map(drop)
    }

    /// Starts a version that the command adds. It has passed its trial, so a worker that fails refuses nothing.
    async fn start_upcoming(&self, version: &FunctionVersion, databases: &[Arc<Database>]) {
        let job = &TrialJob {
            function: version.function.clone(),
            spec: version.spec.clone(),
            databases: databases.to_vec(),
            kept_as: Some(version.number),
        };
        let status = &self.deps.control.status();
        let workers = status.nodes.iter().filter(|node| node.alive && node.roles.worker);
        let starts = workers.map(|node| async move {
            match self.deps.command_peers.as_ref().filter(|_| node.id != status.answered_by) {
                Some(peers) => peers.try_start(node.id, job).await.ok(),
                None => self.try_start_here(job).await.ok(),
            }
        });
        timeout(MAX_START_WAIT, join_all(starts)).await.ok();
    }

    /// Some workers may fail, because gateways avoid those.
    async fn start_successor(&self, version: &FunctionVersion) -> Result<(), ApiError> {
        let FunctionVersion { function, number, revision, .. } = version;
        let name = VersionName { function: function.clone(), number: *number, revision: *revision };
        let not_ready = self.deps.control.await_ready(&name, Readiness::Started, MAX_START_WAIT).await;
        let nodes = self.deps.control.status().nodes;
        let mut workers = nodes.iter().filter(|node| node.alive && node.roles.worker);
        let is_nowhere_ready = workers.all(|worker| not_ready.iter().any(|it| it.node == worker.id));
        let Some(failure) = not_ready.first().filter(|_| is_nowhere_ready) else { return Ok(()) };
        let why = format!(
            "no worker has started version {number} of {function}, so the calls stay where they are: {}. See `onrush \
             logs {function}`, or try again if it only starts slowly",
            failure.why
        );
        Err(ApiError::new(Code::Conflict, why))
    }
}
