//! Operations on routes. All problems of a route are reported at once, before anything is proposed.

use std::sync::Arc;

use onrush_catalog::{Catalog, Command, Committed, Function, Outcome, Route};
use onrush_filters::check_route;
use onrush_types::{Code, FunctionName, Label, Qualifier, RequestId, Revision, RouteName, RouteSpec};

use super::{Change, is_expected};
use crate::{
    Api, ApiError, Operation,
    audit::{self, AuditedChange},
};

/// A request to set a route.
#[derive(Debug, Clone)]
pub(crate) struct RouteRequest {
    pub(crate) name: RouteName,
    pub(crate) spec: RouteSpec,
    pub(crate) expected: Option<Revision>,
    pub(crate) request: RequestId,
}

/// The route after it was set.
#[derive(Debug, Clone)]
pub(crate) struct SetRouteOutcome {
    pub(crate) route: Arc<Route>,
    pub(crate) revision: Revision,
    pub(crate) changed: bool,
}

impl Api {
    /// Creates or replaces a route.
    pub(crate) async fn set_route(self: &Arc<Self>, request: RouteRequest) -> Result<SetRouteOutcome, ApiError> {
        let RouteName { namespace, name } = &request.name;
        audit::about(AuditedChange::new("route set", format_args!("{namespace}/{name}"), Some(request.request)));
        // Hosts and paths belong to the whole cluster: a route can take over another namespace's requests.
        if let Err(refusal) = self.allow(None, Operation::SetRoute) {
            self.allow(Some(namespace), Operation::ChangeFunction).map_err(|_| refusal)?;
            let host = request.spec.host.as_deref();
            let is_granted = |catalog: Arc<Catalog>| catalog.is_host_granted(namespace, host);
            // The grant may have just been made through another node.
            if !is_granted(self.catalog(false).await?) && !is_granted(self.catalog(true).await?) {
                return Err(Catalog::host_not_granted(&request.name, host).into());
            }
        }
        let route = request.name.clone();
        let expected = request.expected;
        let sent =
            Command::SetRoute { name: route.clone(), spec: request.spec.clone(), needs_idempotence: false, expected };
        let change = Change::of_command(request.request, &sent);
        let set = self.run_change(change, |api, change| async move { api.commit_route(&change, request).await }).await;
        let current = |catalog: &Catalog| catalog.routes.get(&route).map(|route| route.changed);
        let set = set.map_err(|error| self.mark_outdated(error, |catalog| is_expected(expected, current(catalog))))?;
        self.await_spread(set.revision).await;
        Ok(set)
    }

    async fn commit_route(&self, change: &Change, request: RouteRequest) -> Result<SetRouteOutcome, ApiError> {
        let RouteRequest { name, spec, expected, .. } = request;
        let catalog = self.catalog_for(change).await?;
        if change.find_outcome(&catalog)?.is_none() {
            check_route_request(&catalog, &name, &spec)?;
            check_host_owner(&catalog, &name, &spec)?;
        }
        let needs_idempotence = !check_route(&spec, false).is_empty();
        let command = Command::SetRoute { name: name.clone(), spec: spec.clone(), needs_idempotence, expected };
        let Committed { revision, outcome, .. } = self.commit(change, command).await?;
        let Outcome::RoutePut { changed } = outcome else { return Err(change.reused()) };
        let route = route_at(&*self.catalog(false).await?, Route { name, changed: revision, spec, needs_idempotence });
        Ok(SetRouteOutcome { route, revision, changed })
    }

    /// Routes of one namespace or of all, by name.
    pub(crate) async fn routes(&self, namespace: Option<Label>, fresh: bool) -> Result<Vec<Arc<Route>>, ApiError> {
        let catalog = self.catalog(fresh).await?;
        let Some(namespace) = &namespace else {
            let visible = |route: &&Arc<Route>| self.may(Some(&route.name.namespace), Operation::ReadRoutes);
            self.allow_somewhere(Operation::ReadRoutes)?;
            return Ok(catalog.routes.values().filter(visible).cloned().collect());
        };
        self.allow(Some(namespace), Operation::ReadRoutes)?;
        Ok(catalog.routes_in(namespace).cloned().collect())
    }

    /// One route.
    pub(crate) async fn describe_route(&self, name: &RouteName, fresh: bool) -> Result<Arc<Route>, ApiError> {
        self.allow(Some(&name.namespace), Operation::ReadRoutes)?;
        self.catalog(fresh).await?.routes.get(name).cloned().ok_or_else(|| {
            let why = format!("there is no route {name}; `onrush route list` shows those there are");
            ApiError::new(Code::NotFound, why)
        })
    }

    /// Removes a route.
    pub(crate) async fn remove_route(
        self: &Arc<Self>,
        name: RouteName,
        request: RequestId,
    ) -> Result<Revision, ApiError> {
        self.change(request, Command::RemoveRoute { name }).await
    }
}

/// The route that a request has set at the revision `set.changed`: the catalog's, unless that has changed since.
pub(super) fn route_at(catalog: &Catalog, set: Route) -> Arc<Route> {
    let unchanged = catalog.routes.get(&set.name).filter(|live| live.changed <= set.changed);
    unchanged.map_or_else(|| Arc::new(set), Arc::clone)
}

/// Refuses a route that gateways would never serve.
fn check_host_owner(catalog: &Catalog, name: &RouteName, spec: &RouteSpec) -> Result<(), ApiError> {
    let Some(host) = &spec.host else { return Ok(()) };
    let Some(owner) = catalog.hosts.get(host).filter(|owner| **owner != name.namespace) else { return Ok(()) };
    let why = format!(
        "route \"{}\": {host} is granted to namespace {owner}. Choose another host, or run `onrush host revoke {host}`",
        name.name
    );
    Err(ApiError::new(Code::Conflict, why))
}

/// Refuses an invalid route with all its problems.
fn check_route_request(catalog: &Catalog, name: &RouteName, spec: &RouteSpec) -> Result<(), ApiError> {
    let mut problems: Vec<_> = spec.problems().into_iter().map(|problem| (problem.place, problem.why)).collect();
    let target = spec.target(&name.namespace);
    let function = catalog.functions.get(&target);
    let versions = function.map(|function| function.reachable(&spec.qualifier)).unwrap_or_default();
    // Without versions this is true, so that a missing function is reported without a second problem about it.
    let is_idempotent = versions.iter().all(|version| version.spec.idempotent);
    for problem in check_route(spec, is_idempotent) {
        if problems.iter().all(|(place, _)| *place != problem.place) {
            problems.push((problem.place, problem.why));
        }
    }
    let code = if problems.is_empty() { Code::NotFound } else { Code::BadRequest };
    let is_reported = function.is_some() && problems.iter().any(|(place, _)| place == "qualifier");
    if versions.is_empty() && !is_reported {
        problems.push(missing_target(&target, function, &spec.qualifier));
    }
    if problems.is_empty() {
        return Ok(());
    }
    let problems: Vec<_> = problems.iter().map(|(place, why)| format!("{place}: {why}")).collect();
    Err(ApiError::new(code, format!("route \"{}\": {}", name.name, problems.join("; "))))
}

fn missing_target(target: &FunctionName, function: Option<&Arc<Function>>, qualifier: &Qualifier) -> (String, String) {
    match function {
        None => {
            let why = format!("there is no function {target}; deploy it first, `onrush list` shows those there are");
            ("function".to_owned(), why)
        }
        Some(function) => {
            let newest = function.latest.number;
            (
                "qualifier".to_owned(),
                format!("{target} has no version or alias {qualifier}; its newest version is {newest}"),
            )
        }
    }
}

/// Refuses a newest version that is not idempotent if filters of routes that follow it need idempotence. The error
/// names the filters.
pub(super) fn check_idempotence(catalog: &Catalog, function: &FunctionName, idempotent: bool) -> Result<(), ApiError> {
    if idempotent {
        return Ok(());
    }
    let known = catalog.functions.get(function);
    let follows =
        |qualifier: &Qualifier| known.map_or(*qualifier == Qualifier::Latest, |known| known.follows_newest(qualifier));
    let followers = catalog.routes_to(function).filter(|route| follows(&route.spec.qualifier));
    let problems = followers.flat_map(|route| {
        // A route of an older build may have other problems, which must not stop a deploy.
        let unrelated = check_route(&route.spec, true);
        let mut problems = check_route(&route.spec, false);
        problems.retain(|problem| !unrelated.contains(problem));
        problems.into_iter().map(move |problem| format!("route \"{}\": {problem}", route.name.name))
    });
    let problems: Vec<_> = problems.take(MAX_NAMED).collect();
    if problems.is_empty() {
        return Ok(());
    }
    let why = format!(
        "{function} cannot be deployed without idempotent = true, because filters of its routes need it: {}. Remove \
         the filters from those routes first (`onrush route set`)",
        problems.join("; ")
    );
    Err(ApiError::new(Code::Conflict, why))
}

/// Maximum number of problems in one error; a function may have a thousand routes.
const MAX_NAMED: usize = 20;

#[cfg(test)]
mod tests;
