//! The rollback of a function or an alias brings back files and handlers, but not the routes that guarded them. Pure.

use onrush_catalog::{Catalog, Function, FunctionVersion};
use onrush_types::{Code, FunctionName, FunctionSpec, RouteSpec};

use super::{covers, describe, find_open_route, has_filter, list_guards, overlap};
use crate::ApiError;

/// Refuses to go back from the spec `live` to the retained version with the spec `wanted`, if that opens a path.
pub(in crate::operations) fn check_rollback(
    catalog: &Catalog,
    name: &FunctionName,
    live: &FunctionSpec,
    wanted: &FunctionSpec,
) -> Result<(), ApiError> {
    let Some(function) = catalog.functions.get(name) else { return Ok(()) };
    let Some(version) = function.versions.values().rfind(|version| version.spec == *wanted) else { return Ok(()) };
    let routes: Vec<_> = catalog.routes_to(name).map(|route| &route.spec).collect();

    let has_other_files = wanted.assets.is_some() && wanted.assets != live.assets;
    let has_other_code = wanted.artifact != live.artifact || wanted.process.image != live.process.image;
    let of_release = || find_in_release(catalog, version, &routes).filter(|_| has_other_files || has_other_code);
    let of_files = || find_withheld(function, version, &routes).filter(|_| has_other_files);
    let Some(path) = of_release().or_else(of_files) else { return Ok(()) };
    let why = format!(
        "version {} of {name} would now serve {path} without the guards that it had. Restore the whole release with \
         `onrush rollback`, or guard the path with `onrush route set` first; to publish it, deploy its source again",
        version.number
    );
    Err(ApiError::new(Code::Conflict, why))
}

/// A path that was stricter in the last release with this version.
fn find_in_release(catalog: &Catalog, version: &FunctionVersion, routes: &[&RouteSpec]) -> Option<String> {
    let FunctionName { namespace, name } = &version.function;
    let releases = catalog.apps_in(namespace).flat_map(|app| &app.releases);
    let with_version = releases.filter(|release| release.functions.get(name).is_some_and(|it| it.spec == version.spec));
    let release = with_version.max_by_key(|release| release.revision)?;

    let old: Vec<_> = release.bindings.routes.values().map(|it| &it.spec).filter(|it| it.function == *name).collect();
    let mut changed = old.iter().filter(|route| !routes.contains(route));
    changed.find(|route| find_open_route(route, &old, routes).is_some()).map(|route| describe(route))
}

/// A path that has been opened since the version was deployed, also without a release.
fn find_withheld(function: &Function, version: &FunctionVersion, routes: &[&RouteSpec]) -> Option<String> {
    let is_guarded = |route: &RouteSpec| list_guards(route).next().is_some();
    let is_open = |path: &str| {
        let is_shielded = |open: &RouteSpec| {
            routes.iter().any(|it| is_guarded(it) && covers(&it.path, path) && covers(&open.path, &it.path))
        };
        let mut open = routes.iter().filter(|route| !is_guarded(route) && !has_filter(route, "redirect"));
        open.any(|route| (overlap(&route.path, path) || has_filter(route, "rewrite")) && !is_shielded(route))
    };
    let mut withheld = function.withheld_files.iter().filter(|(_, last)| version.number <= **last);
    withheld.find(|(path, _)| is_open(path)).map(|(path, _)| path.clone())
}
