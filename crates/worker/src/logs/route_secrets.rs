//! Tells a runtime which segments of a path are secret because of the function's routes, as with `/join/{token}`.

use std::sync::Arc;

use onrush_catalog::Catalog;
use onrush_runtime::GuestLog;
use onrush_stats::{RefusedRequest, count_public_segments};
use onrush_types::{FunctionName, InvocationId, LogStream, PathSegment, RouteSpec, segments};
use tokio::sync::watch;

/// A function's log that knows the function's routes.
pub(crate) struct RoutedLog {
    pub(crate) log: Arc<dyn GuestLog>,
    pub(crate) function: FunctionName,
    pub(crate) catalog: watch::Receiver<Arc<Catalog>>,
}

impl GuestLog for RoutedLog {
    fn line(&self, invocation: Option<InvocationId>, stream: LogStream, text: &str) {
        self.log.line(invocation, stream, text);
    }

    fn count_refusal(&self, request: RefusedRequest<'_>) {
        self.log.count_refusal(request);
    }

    fn count_public_segments(&self, path: &str) -> usize {
        count_routed_segments(&self.catalog, &self.function, path)
    }
}

/// How many segments of a path no route of the function names like a credential.
pub(crate) fn count_routed_segments(
    catalog: &watch::Receiver<Arc<Catalog>>,
    function: &FunctionName,
    path: &str,
) -> usize {
    let catalog = catalog.borrow().clone();
    catalog.routes_to(function).filter_map(|route| find_secret(&route.spec, path)).min().unwrap_or(usize::MAX)
}

/// The position of the route's first secret parameter, if the function may have got this path through the route.
fn find_secret(route: &RouteSpec, path: &str) -> Option<usize> {
    let position = Some(count_public_segments(&route.path)).filter(|position| *position < usize::MAX)?;
    if route.filters.iter().any(|used| used.filter == "rewrite") {
        // The parameter may be anywhere.
        return Some(0);
    }
    let mut public = segments(&route.path).zip(path.split('/').skip(1)).take(position);
    public
        .all(|(pattern, text)| !matches!(pattern, PathSegment::Literal(literal) if literal != text))
        .then_some(position)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_route_that_may_have_led_to_a_path_hides_its_segments() {
        for (route, filters, expected) in [
            ("/join/{team}/{token}", json!([]), Some(2)),
            ("/leave/{token}", json!([]), None),
            ("/join/{team}", json!([{ "use": "rewrite", "to": "/" }]), None),
            ("/leave/{token}", json!([{ "use": "rewrite", "to": "/" }]), Some(0)),
        ] {
            let spec = serde_json::from_value(json!({ "path": route, "function": "f", "filters": filters })).unwrap();
            assert_eq!(find_secret(&spec, "/join/red/x7"), expected, "{route}");
        }
    }
}
