//! Finds the paths that a release would open by removing a route. Pure, and errs on the side of refusing.

mod rollback; // the paths that an earlier version would open

use onrush_catalog::{Catalog, ReleasePlan, Route};
use onrush_types::{Code, PathSegment, RouteFilter, RouteSpec, segments};

pub(in crate::operations) use self::rollback::check_rollback;
use crate::ApiError;

const GUARDS: [&str; 3] = ["auth", "ip-allow", "waiting-room"];

/// Refuses to remove a route whose requests would then reach one without its guards.
pub(super) fn refuse_lost_guards(before: &Catalog, after: &Catalog, plan: &ReleasePlan) -> Vec<ApiError> {
    if plan.prune || plan.origin.restores.is_some() {
        return Vec::new();
    }
    let old: Vec<_> = before.routes_in(&plan.namespace).map(|route| &route.spec).collect();
    let new: Vec<_> = after.routes_in(&plan.namespace).map(|route| &route.spec).collect();

    // A route that keeps its name and gets another address leaves the old one too.
    let has_stayed = |route: &Route| {
        let successor = after.routes.get(&route.name);
        successor.is_some_and(|it| plan.app.is_none() || describe(&it.spec) == describe(&route.spec))
    };

    let mut problems = Vec::new();
    for removed in before.routes_in(&plan.namespace).filter(|route| !has_stayed(route)) {
        let Some(open) = find_open_route(&removed.spec, &old, &new) else { continue };
        let why = format!(
            "the route for {} has left the manifest, and the one for {} lacks its guards. Put it back, or remove it \
             with --prune",
            describe(&removed.spec),
            describe(open)
        );
        problems.push(ApiError::new(Code::Conflict, why));
    }
    problems
}

fn describe(route: &RouteSpec) -> String {
    format!("{}{}", route.host.as_deref().unwrap_or_default(), route.path)
}

/// A route among `new` that would serve what `removed` has guarded.
fn find_open_route<'r>(removed: &RouteSpec, old: &[&RouteSpec], new: &[&'r RouteSpec]) -> Option<&'r RouteSpec> {
    new.iter().copied().find(|route| {
        lacks_guards(route, removed)
            && shares_requests(route, removed)
            && !(old.contains(route) && is_exception(route, removed))
            && !new.iter().any(|successor| shields(successor, removed, route))
    })
}

fn has_filter(route: &RouteSpec, name: &str) -> bool {
    route.filters.iter().any(|used| used.filter == name)
}

fn list_guards(route: &RouteSpec) -> impl Iterator<Item = &RouteFilter> {
    route.filters.iter().filter(|used| GUARDS.contains(&used.filter.as_str()))
}

/// Whether the route drops a private cluster's demand for a token, which `removed` had.
fn drops_token(route: &RouteSpec, removed: &RouteSpec) -> bool {
    has_filter(route, "public") && !has_filter(removed, "public") && !has_filter(removed, "auth")
}

fn lacks_guards(route: &RouteSpec, removed: &RouteSpec) -> bool {
    // No handler runs for a redirect.
    let has_handlers = !has_filter(route, "redirect") && !has_filter(removed, "redirect");
    has_handlers && (drops_token(route, removed) || list_guards(removed).any(|guard| !route.filters.contains(guard)))
}

/// A function may have one handler for all hosts and methods. Only a guard for writes does not hold for reads.
fn shares_requests(route: &RouteSpec, removed: &RouteSpec) -> bool {
    let is_read = |method: &String| ["GET", "HEAD", "OPTIONS"].contains(&method.as_str());
    let guards_writes = !removed.methods.is_empty() && !removed.methods.iter().any(is_read);
    let serves_reads = !route.methods.is_empty() && route.methods.iter().all(is_read);
    (route.host == removed.host || route.function == removed.function)
        && !(guards_writes && serves_reads)
        && overlap(&route.path, &removed.path)
}

/// Whether the route had priority over `removed`, and so was open already.
fn is_exception(route: &RouteSpec, removed: &RouteSpec) -> bool {
    covers(&removed.path, &route.path) && (route.host != removed.host || !covers(&route.path, &removed.path))
}

/// Whether `successor` takes the place of `removed` in front of `open`, with the same kinds of guards.
fn shields(successor: &RouteSpec, removed: &RouteSpec, open: &RouteSpec) -> bool {
    let has_methods = successor.methods.is_empty()
        || (!removed.methods.is_empty() && removed.methods.iter().all(|method| successor.methods.contains(method)));
    let has_guards = list_guards(removed).all(|guard| has_filter(successor, &guard.filter));
    [&removed.host, &open.host].contains(&&successor.host)
        && has_methods
        && has_guards
        && !drops_token(successor, removed)
        && covers(&successor.path, &removed.path)
        && covers(&open.path, &successor.path)
}

/// Whether `outer` matches every path that `inner` matches.
fn covers(outer: &str, inner: &str) -> bool {
    let mut inner = segments(inner);
    for segment in segments(outer) {
        match (segment, inner.next()) {
            (PathSegment::Rest(_), _) => return true,
            (PathSegment::Parameter(_), Some(PathSegment::Parameter(_) | PathSegment::Literal(_))) => {}
            (PathSegment::Literal(left), Some(PathSegment::Literal(right))) if left == right => {}
            _ => return false,
        }
    }
    inner.next().is_none()
}

/// Whether a server may take a path of one for a path of the other: in any case, and with or without a last slash.
fn overlap(left: &str, right: &str) -> bool {
    let mut left = segments(left.trim_end_matches('/'));
    let mut right = segments(right.trim_end_matches('/'));
    loop {
        match (left.next(), right.next()) {
            (None, None) | (Some(PathSegment::Rest(_)), _) | (_, Some(PathSegment::Rest(_))) => return true,
            (None, _) | (_, None) => return false,
            (Some(PathSegment::Literal(one)), Some(PathSegment::Literal(other)))
                if !one.eq_ignore_ascii_case(other) =>
            {
                return false;
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// `[HOST]PATH [METHOD] [FILTER]`
    fn route(line: &str) -> RouteSpec {
        let mut words = line.split(' ');
        let address = words.next().unwrap();
        let (host, path) = address.split_at(address.find('/').unwrap());
        let (methods, filters): (Vec<_>, Vec<_>) = words.partition(|word| word.starts_with(char::is_uppercase));
        let filters: Vec<_> = filters.iter().map(|name| json!({ "use": name })).collect();
        let host = (!host.is_empty()).then_some(host);
        let spec = json!({ "host": host, "path": path, "methods": methods, "function": "web", "filters": filters });
        serde_json::from_value(spec).unwrap()
    }

    #[test]
    fn a_route_goes_only_if_no_path_loses_its_guards() {
        let site = "/{*rest} public";
        for (removed, kept, added, is_refused) in [
            ("/admin auth", &[site][..], &[][..], true),
            ("/admin/{*rest} ip-allow", &["/{*rest}"], &[], true),
            ("/admin", &[site], &[], true),
            ("/admin auth", &["/{page} public"], &[], true),
            ("/admin auth", &["/Admin/ public"], &[], true),
            ("/admin GET auth", &["/admin POST public"], &[], true),
            ("a.test/admin auth", &["b.test/{*rest} public"], &[], true),
            ("a.test/{*rest} auth", &[], &["b.test/{*rest} public"], true),
            ("/admin/{*rest} auth", &[site], &["/admin/users auth"], true),
            ("/admin auth", &[site], &["/admin POST auth"], true),
            ("/admin auth", &["/shop public"], &[], false),
            ("/admin auth", &["/{*rest} auth"], &[], false),
            ("/admin auth", &["/{*rest} public redirect"], &[], false),
            ("/admin", &["/{*rest}"], &[], false),
            ("/old public", &[site], &[], false),
            ("/items POST auth", &["/items GET public"], &[], false),
            ("/{*rest} auth", &["/pub/{*rest} public"], &[], false),
            ("/admin auth", &[site], &["/admin/{*rest} auth"], false),
            ("a.test/{*rest} auth", &["b.test/{*rest} public"], &[], false),
            ("a.test/{*rest} public", &[], &["b.test/{*rest} auth"], false),
        ] {
            let routes: Vec<_> = kept.iter().chain(added).map(|line| route(line)).collect();
            let new: Vec<_> = routes.iter().collect();
            let open = find_open_route(&route(removed), &new[..kept.len()], &new);
            assert_eq!(open.is_some(), is_refused, "{removed}, {kept:?}, {added:?}");
        }
    }
}
