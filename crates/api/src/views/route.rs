//! Documents of routes and filters.

use onrush_proto::v1;
use serde::Serialize;
use serde_json::{Map, Value};
use utoipa::ToSchema;

use super::non_empty;

/// A route.
#[derive(Debug, Clone, PartialEq, Serialize, ToSchema)]
#[schema(as = Route)]
pub struct RouteView {
    /// The name.
    pub name: String,
    /// The namespace.
    pub namespace: String,
    /// The host; none for all hosts.
    pub host: Option<String>,
    /// The path pattern.
    pub path: String,
    /// The methods; empty for all methods.
    pub methods: Vec<String>,
    /// The function, in the same namespace.
    pub function: String,
    /// The version: `latest`, a number or an alias.
    pub qualifier: String,
    /// The filters, each an object with `use` and its parameters, as in a manifest.
    #[schema(value_type = Vec<Object>)]
    pub filters: Vec<Map<String, Value>>,
    /// The revision that last changed the route. Send it as `expected_revision` to change only this state.
    pub revision: u64,
}

impl From<v1::Route> for RouteView {
    fn from(route: v1::Route) -> Self {
        Self {
            name: route.name,
            namespace: route.namespace,
            host: non_empty(route.host),
            path: route.path,
            methods: route.methods,
            function: route.function,
            qualifier: non_empty(route.qualifier).unwrap_or_else(|| "latest".to_owned()),
            filters: route.filters.into_iter().map(filter_object).collect(),
            revision: route.revision,
        }
    }
}

fn filter_object(filter: v1::RouteFilter) -> Map<String, Value> {
    let mut object = Map::new();
    object.insert("use".to_owned(), filter.r#use.into());
    // Nodes only send objects.
    let parameters: Map<String, Value> = serde_json::from_str(&filter.parameters).unwrap_or_default();
    object.extend(parameters);
    object
}

/// The result of setting a route.
#[derive(Debug, Clone, PartialEq, Serialize, ToSchema)]
#[schema(as = RouteSet)]
pub struct RouteSetView {
    /// The route.
    #[serde(flatten)]
    pub route: RouteView,
    /// The catalog's revision after the change.
    pub catalog_revision: u64,
    /// False if the route was equal.
    pub changed: bool,
}

impl From<v1::SetRouteReply> for RouteSetView {
    fn from(reply: v1::SetRouteReply) -> Self {
        Self { route: reply.route.unwrap_or_default().into(), catalog_revision: reply.revision, changed: reply.changed }
    }
}

/// The documentation of a filter.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = Filter)]
pub struct FilterView {
    /// The name, as in `use`.
    pub name: String,
    /// What the filter does, in one sentence.
    pub summary: String,
    /// Its parameters.
    pub parameters: Vec<ParameterView>,
    /// An example for a manifest.
    pub example: String,
}

/// The documentation of a filter's parameter.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = FilterParameter)]
pub struct ParameterView {
    /// The name.
    pub name: String,
    /// The form of its value, such as `100/s`.
    pub form: String,
    /// The default; none if the parameter is required.
    pub default: Option<String>,
    /// The meaning, with unit and limits.
    pub meaning: String,
}

impl From<v1::Filter> for FilterView {
    fn from(filter: v1::Filter) -> Self {
        let parameter = |parameter: v1::FilterParameter| ParameterView {
            name: parameter.name,
            form: parameter.form,
            default: parameter.default,
            meaning: parameter.meaning,
        };
        Self {
            name: filter.name,
            summary: filter.summary,
            parameters: filter.parameters.into_iter().map(parameter).collect(),
            example: filter.example,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_route_has_the_documented_fields() {
        let filter = v1::RouteFilter { r#use: "rate-limit".into(), parameters: r#"{"rate":"100/s"}"#.into() };
        let route = v1::Route { name: "r".into(), path: "/".into(), filters: vec![filter], ..Default::default() };
        let json = serde_json::to_value(RouteView::from(route)).unwrap();
        let fields: Vec<_> = json.as_object().unwrap().keys().map(String::as_str).collect();
        let mut promised =
            ["name", "namespace", "host", "path", "methods", "function", "qualifier", "filters", "revision"];
        promised.sort_unstable();
        let mut fields = fields;
        fields.sort_unstable();
        assert_eq!(fields, promised);
        assert_eq!(json["host"], Value::Null);
        assert_eq!(json["qualifier"], "latest");
        assert_eq!(json["filters"], serde_json::json!([{ "use": "rate-limit", "rate": "100/s" }]));
    }
}
