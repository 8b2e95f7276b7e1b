//! Conversions of routes and filters.

use onrush_catalog::Route;
use onrush_filters::{FilterDoc, ParameterDoc};
use onrush_proto::v1;
use onrush_types::{Revision, RouteFilter};
use serde_json::{Map, Value};

use super::missing;
use crate::{
    ApiError,
    operations::{RouteRequest, SetRouteOutcome},
    parse::{RouteText, request_id, route_name, route_spec},
};

/// A request to set a route.
pub(crate) fn route_request(request: v1::SetRouteRequest) -> Result<RouteRequest, ApiError> {
    let route = request.route.ok_or_else(|| missing("route"))?;
    let name = route_name(&route.namespace, &route.name)?;
    let mut filters = Vec::with_capacity(route.filters.len());
    for (at, used) in route.filters.into_iter().enumerate() {
        let parameters = if used.parameters.is_empty() { "{}" } else { &used.parameters };
        let mut parameters: Map<String, Value> = serde_json::from_str(parameters).map_err(|error| {
            let place = format!("route \"{}\": filters[{at}].parameters", name.name);
            ApiError::bad_request(format!("{place}: must be a JSON object: {error}"))
        })?;
        parameters.insert("use".to_owned(), used.r#use.into());
        filters.push(parameters);
    }
    let text = RouteText {
        host: Some(route.host).filter(|host| !host.is_empty()),
        path: route.path,
        methods: route.methods,
        function: route.function,
        qualifier: route.qualifier,
        filters,
    };
    let spec = route_spec(&name, text)?;
    let expected = request.expected_revision.map(Revision);
    Ok(RouteRequest { name, spec, expected, request: request_id(&request.request_id)? })
}

pub(crate) fn route_to_wire(route: &Route) -> v1::Route {
    let spec = &route.spec;
    let used = |used: &RouteFilter| v1::RouteFilter {
        r#use: used.filter.clone(),
        parameters: Value::Object(used.parameters.clone()).to_string(),
    };
    v1::Route {
        namespace: route.name.namespace.to_string(),
        name: route.name.name.to_string(),
        host: spec.host.clone().unwrap_or_default(),
        path: spec.path.clone(),
        methods: spec.methods.clone(),
        function: spec.function.to_string(),
        qualifier: spec.qualifier.to_string(),
        filters: spec.filters.iter().map(used).collect(),
        revision: route.changed.0,
    }
}

/// The reply to a request that sets a route.
pub(crate) fn set_route_reply(set: &SetRouteOutcome) -> v1::SetRouteReply {
    v1::SetRouteReply { route: Some(route_to_wire(&set.route)), revision: set.revision.0, changed: set.changed }
}

/// The documentation of all filters.
pub(crate) fn filters_to_wire(filters: Vec<FilterDoc>) -> Vec<v1::Filter> {
    let parameter = |parameter: ParameterDoc| v1::FilterParameter {
        name: parameter.name.to_owned(),
        form: parameter.form.to_owned(),
        default: parameter.default,
        meaning: parameter.meaning.to_owned(),
    };
    let filter = |filter: FilterDoc| v1::Filter {
        name: filter.name.to_owned(),
        summary: filter.summary.to_owned(),
        parameters: filter.parameters.into_iter().map(parameter).collect(),
        example: filter.example.to_owned(),
    };
    filters.into_iter().map(filter).collect()
}
