//! Routes. The function of a route exists and is idempotent if its filters need that; two routes never conflict.

use std::sync::Arc;

use onrush_types::{Code, CodedError, Feature, FunctionName, Qualifier, Revision, RouteName, RouteSpec};

use super::{Effect, refuse};
use crate::{Catalog, Outcome, ROUTES_IN_ALL, ROUTES_PER_NAMESPACE, Resource, ResourceKind, Route};

/// Maximum number of routes that a refusal names; there may be a thousand.
const MAX_NAMED: usize = 10;

impl Catalog {
    /// A route that is changed outside of a release no longer belongs to an application, and outlasts its manifest.
    pub(super) fn set_route_by_hand(
        &mut self,
        name: &RouteName,
        spec: &RouteSpec,
        needs_idempotence: bool,
        expected: Option<Revision>,
    ) -> Result<Effect, CodedError> {
        let effect = self.set_route(name, spec, needs_idempotence, expected)?;
        if matches!(effect, Effect::Changed(_)) && self.level().supports(Feature::RouteOwnership) {
            let route = Resource { kind: ResourceKind::Route, name: name.name.clone() };
            self.retain_owned(&name.namespace, |_, resource| *resource != route);
        }
        Ok(effect)
    }

    pub(super) fn set_route(
        &mut self,
        name: &RouteName,
        spec: &RouteSpec,
        needs_idempotence: bool,
        expected: Option<Revision>,
    ) -> Result<Effect, CodedError> {
        let at = |what: &str| format!("route \"{}\": {what}", name.name);
        let problems: Vec<_> = spec.problems().iter().map(ToString::to_string).collect();
        if !problems.is_empty() {
            return Err(refuse(Code::BadRequest, at(&problems.join("; "))));
        }
        self.check_target(name, spec, needs_idempotence).map_err(|why| refuse(why.code, at(&why.why)))?;
        let known = self.routes.get(name);
        let changed = known.map_or(Revision(0), |route| route.changed);
        if expected.is_some_and(|expected| expected != changed) {
            let why = format!("was changed by revision {changed} in the meantime; look at it and try again");
            return Err(refuse(Code::Conflict, at(&why)));
        }
        if known.is_some_and(|route| route.spec == *spec && route.needs_idempotence == needs_idempotence) {
            return Ok(Effect::Unchanged(Outcome::RoutePut { changed: false }));
        }
        if known.is_none() {
            self.check_route_limits(name).map_err(|why| refuse(Code::Conflict, at(&why)))?;
        }
        self.check_conflicts(name, spec).map_err(|why| refuse(Code::Conflict, at(&why)))?;
        let route = Route { name: name.clone(), changed: self.revision.next(), spec: spec.clone(), needs_idempotence };
        self.routes.insert(name.clone(), Arc::new(route));
        Ok(Effect::Changed(Outcome::RoutePut { changed: true }))
    }

    pub(super) fn remove_route(&mut self, name: &RouteName) -> Result<Effect, CodedError> {
        self.routes.remove(name).ok_or_else(|| {
            refuse(Code::NotFound, format!("there is no route {name}; `onrush route list` shows those there are"))
        })?;
        self.disown_removed(&name.namespace);
        Ok(Effect::Changed(Outcome::Done))
    }

    /// Before a function is removed: removes its routes too, or refuses if there are any.
    pub(super) fn detach_routes(&mut self, function: &FunctionName, with_routes: bool) -> Result<(), CodedError> {
        let routes: Vec<_> = self.routes_to(function).map(|route| route.name.clone()).collect();
        if !routes.is_empty() && !with_routes {
            let why = format!(
                "routes point to {function}: {}. Remove them first (`onrush route remove NAME`), or together with it \
                 (`onrush remove {} --with-routes`)",
                join_names(&routes),
                function.name,
            );
            return Err(refuse(Code::Conflict, why));
        }
        for route in &routes {
            self.routes.remove(route);
        }
        Ok(())
    }

    /// Refuses a newest version that is not idempotent if filters of routes that follow the newest version need
    /// idempotence.
    pub(super) fn check_idempotence(&self, function: &FunctionName, idempotent: bool) -> Result<(), CodedError> {
        if idempotent {
            return Ok(());
        }
        let follows = |qualifier: &Qualifier| match self.functions.get(function) {
            Some(function) => function.follows_newest(qualifier),
            None => *qualifier == Qualifier::Latest,
        };
        let needing = |route: &&Arc<Route>| route.needs_idempotence && follows(&route.spec.qualifier);
        let routes: Vec<_> = self.routes_to(function).filter(needing).map(|route| route.name.clone()).collect();
        if routes.is_empty() {
            return Ok(());
        }
        let why = format!(
            "{function} cannot be deployed: idempotent: filters of its routes need it: {}. Set those routes without \
             the filters first, or leave the function idempotent",
            join_names(&routes)
        );
        Err(refuse(Code::Conflict, why))
    }

    fn check_target(&self, name: &RouteName, spec: &RouteSpec, needs_idempotence: bool) -> Result<(), CodedError> {
        let target = spec.target(&name.namespace);
        let Some(function) = self.functions.get(&target) else {
            let why = format!(
                "function: there is no function {target}; deploy it first, `onrush list` shows those there are"
            );
            return Err(refuse(Code::NotFound, why));
        };
        let versions = function.reachable(&spec.qualifier);
        if versions.is_empty() {
            let why = format!(
                "qualifier: {target} has no version or alias {}; its newest version is {}",
                spec.qualifier, function.latest.number
            );
            return Err(refuse(Code::NotFound, why));
        }
        if needs_idempotence && versions.iter().any(|version| !version.spec.idempotent) {
            let why = format!("filters: they need a function that may be called twice, and {target} is not idempotent");
            return Err(refuse(Code::Conflict, why));
        }
        // An old version may name secrets that were removed since.
        versions.iter().try_for_each(|version| self.check_secrets(&target, &version.spec))
    }

    fn check_route_limits(&self, name: &RouteName) -> Result<(), String> {
        let advice = "remove one first";
        if self.routes.len() >= ROUTES_IN_ALL {
            return Err(format!("the cluster has {ROUTES_IN_ALL} routes, as many as it may; {advice}"));
        }
        if self.routes_in(&name.namespace).count() >= ROUTES_PER_NAMESPACE {
            let namespace = &name.namespace;
            return Err(format!(
                "namespace {namespace} has {ROUTES_PER_NAMESPACE} routes, as many as it may; {advice}"
            ));
        }
        Ok(())
    }

    fn check_conflicts(&self, name: &RouteName, spec: &RouteSpec) -> Result<(), String> {
        let others = self.routes.values().filter(|route| route.name != *name);
        let conflicts = others.filter_map(|other| Some((other, spec.conflict_with(&other.spec)?)));
        let conflicts = conflicts.map(|(other, why)| format!("clashes with route {}: {why}", other.name));
        let conflicts: Vec<_> = conflicts.take(MAX_NAMED).collect();
        if conflicts.is_empty() { Ok(()) } else { Err(conflicts.join("; ")) }
    }
}

pub(super) fn join_names(routes: &[RouteName]) -> String {
    let mut names: Vec<_> = routes.iter().take(MAX_NAMED).map(ToString::to_string).collect();
    if routes.len() > MAX_NAMED {
        names.push(format!("and {} more", routes.len() - MAX_NAMED));
    }
    names.join(", ")
}
