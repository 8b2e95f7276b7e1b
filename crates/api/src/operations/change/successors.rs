//! An alias or a route moves to another program only after the workers have started it. Until then, its present
//! versions serve.

use std::{sync::Arc, time::Duration};

use futures::future::try_join_all;
use onrush_catalog::{Catalog, Command, FunctionVersion, Proposal, Readiness, VersionName};
use onrush_types::{Code, FunctionName, Qualifier, RequestId, RouteName};

use crate::{Api, ApiError};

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
}

impl Api {
    /// Starts the programs to which a command moves calls, and refuses the command if no worker can start one. Versions
    /// that the command adds have had their trial.
    pub(super) async fn start_successors(&self, request: RequestId, command: &Command) -> Result<(), ApiError> {
        let entrances = Entrance::list(command);
        if entrances.is_empty() {
            return Ok(());
        }
        let before = self.catalog(false).await?;
        let mut after = Catalog::clone(&before);
        after.apply(&Proposal { request, at_ms: self.parts.clock.now_ms(), command: command.clone() });

        let mut successors = Vec::new();
        for entrance in &entrances {
            let present = entrance.versions(&before);
            let added = entrance.versions(&after).into_iter().filter(|it| !present.is_empty() && !present.contains(it));
            successors.extend(added.filter(|it| it.spec.has_processes() && it.revision <= before.revision));
        }
        try_join_all(successors.into_iter().map(|version| self.start_successor(version))).await.map(drop)
    }

    /// Some workers may fail, because gateways avoid those.
    async fn start_successor(&self, version: &FunctionVersion) -> Result<(), ApiError> {
        let FunctionVersion { function, number, revision, .. } = version;
        let name = VersionName { function: function.clone(), number: *number, revision: *revision };
        let not_ready = self.parts.control.await_ready(&name, Readiness::Started, MAX_START_WAIT).await;
        let nodes = self.parts.control.status().nodes;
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
