//! Many projects have a function `web`. Without the same `app`, a manifest must not replace that of another site.

use onrush_project::manifest::Manifest;
use onrush_proto::v1::{ListRoutesRequest, ReleaseDone, Route};
use onrush_types::{Code, Label};

use crate::{
    client::ApiClient,
    commands::namespace_users::{NamespaceUsers, empty_if_forbidden},
    error::CliError,
};

/// Refuses a plan that changes a function of another application, or one without an application that has routes
/// outside of the manifest.
pub(super) async fn refuse_takeover(
    client: &ApiClient,
    namespace: &Label,
    manifest: &Manifest,
    planned: &ReleaseDone,
) -> Result<(), CliError> {
    let changed = planned.changes.iter().filter(|change| change.kind == "function" && change.action == "changed");
    let changed: Vec<_> = changed.map(|change| change.name.as_str()).collect();
    if changed.is_empty() {
        return Ok(());
    }

    let users = NamespaceUsers::read(client, namespace, manifest).await?;
    let request = ListRoutesRequest { namespace: namespace.to_string(), fresh: false, ..Default::default() };
    let routes = empty_if_forbidden(client.routes().list(request).await)?.routes;
    let describe_problem = |function: &str| match users.owner_of(function) {
        // The cluster decides between two applications.
        Some(_) if manifest.app.is_some() => None,
        Some(owner) => Some(format!(
            "function {function} belongs to the application {owner}. Rename the function or, if this is that \
             project, add app = \"{owner}\" to the manifest"
        )),
        None => {
            let route = routes.iter().find(|route| route.function == function && !is_listed(manifest, route))?;
            let Route { name, host, path, .. } = route;
            Some(format!(
                "function {function} serves {host}{path}, which is not in this manifest, so it may belong to another \
                 project. Rename the function, or run `onrush route remove {name} -n {namespace}`; to serve that \
                 route with this code, run `onrush up --replace`, which a manifest with `app` needs only once"
            ))
        }
    };
    let problems: Vec<_> = changed.into_iter().filter_map(describe_problem).collect();
    if problems.is_empty() { Ok(()) } else { Err(CliError::new(Code::Conflict, problems.join("\n"))) }
}

/// Default names do not contain the host, so two sites may have routes of the same name.
fn is_listed(manifest: &Manifest, live: &Route) -> bool {
    let mut same_name = manifest.routes.iter().filter(|route| route.name.as_str() == live.name);
    same_name.any(|route| live.host.is_empty() || route.spec.host.as_ref() == Some(&live.host))
}
