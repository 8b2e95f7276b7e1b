//! `route set|list|remove`, `filter list`, and the routes of a manifest.

use std::path::Path;

use onrush_api::views::{FilterView, RouteSetView, RouteView};
use onrush_project::manifest::{Manifest, ManifestRoute, explain_foreign_pattern, to_ascii_host};
use onrush_proto::v1::{self, ListFiltersRequest, ListRoutesRequest, RemoveRouteRequest, SetRouteRequest};
use onrush_types::{Code, FunctionRef, Label, Qualifier, RequestId, RouteFilter, RouteName, RouteSpec};
use serde_json::{Value, json};

use super::CommandContext;
use crate::{
    args::{FilterCommand, OutputFormat, RouteCommand, RouteSetArgs},
    client::{ApiClient, parse_function_ref, parse_route_name},
    error::CliError,
    manifest_file, output,
};

pub(super) async fn route(context: &CommandContext, command: RouteCommand) -> Result<(), CliError> {
    match command {
        RouteCommand::Set(args) => match &args.file {
            Some(file) => set_from_manifest(context, file, args.name.as_deref()).await,
            None => set_from_args(context, &args).await,
        },
        RouteCommand::List(args) => list(context, args.fresh).await,
        RouteCommand::Remove(args) => remove(context, &args.name).await,
    }
}

async fn set_from_args(context: &CommandContext, args: &RouteSetArgs) -> Result<(), CliError> {
    let path = args.path.as_deref().or(args.host.as_ref().map(|_| RouteSpec::WHOLE_SITE));
    let (Some(name), Some(path), Some(function)) = (&args.name, path, &args.function) else {
        return Err(CliError::Usage("a route requires a name, --function, and --path or --host".to_owned()));
    };
    if let Some(why) = explain_foreign_pattern(path) {
        return Err(CliError::Usage(format!("--path: {why}")));
    }
    let name = parse_route_name(name, context.namespace.as_deref())?;
    let FunctionRef { function, qualifier } = parse_function_ref(function, Some(name.namespace.as_str()))?;
    if function.namespace != name.namespace {
        let why = format!("--function: {function} must be in the namespace of the route, {}", name.namespace);
        return Err(CliError::Usage(why));
    }
    let spec = RouteSpec {
        host: args.host.as_deref().map(to_ascii_host),
        path: path.to_owned(),
        methods: args.methods.clone(),
        function: function.name,
        qualifier,
        filters: args.filters.clone(),
    };
    let set = set_route(&context.connect().await?, &name, &spec).await?;
    match context.format {
        OutputFormat::Json => output::print_json(&set),
        OutputFormat::Table => output::print_line(describe_change(&set)),
    }
}

async fn set_from_manifest(context: &CommandContext, file: &Path, name: Option<&str>) -> Result<(), CliError> {
    let manifest = manifest_file::read(file, context.environment.as_deref())?;
    context.check_environment(&manifest)?;
    let selected: Vec<_> =
        manifest.routes.iter().filter(|route| name.is_none_or(|name| route.name.as_str() == name)).collect();
    if selected.is_empty() {
        let known: Vec<_> = manifest.routes.iter().map(|route| route.name.as_str()).collect();
        let why = match name {
            Some(name) if !known.is_empty() => format!("unknown route {name:?}; the manifest has {}", known.join(", ")),
            Some(_) | None => "the manifest has no routes".to_owned(),
        };
        return Err(CliError::bad_request(format!("{}: {why}", file.display())));
    }
    let namespace = manifest_namespace(context)?;
    let (set, outcome) = set_routes(&context.connect().await?, &namespace, &selected).await;
    match (context.format, name) {
        (OutputFormat::Table, _) => set.iter().try_for_each(|set| output::print_line(describe_change(set)))?,
        (OutputFormat::Json, None) => output::print_json(&set)?,
        (OutputFormat::Json, Some(_)) => set.first().map_or(Ok(()), output::print_json)?,
    }
    outcome
}

/// The namespace of the functions and routes of a manifest.
pub(super) fn manifest_namespace(context: &CommandContext) -> Result<Label, CliError> {
    let namespace = context.namespace.as_deref().unwrap_or(onrush_types::DEFAULT_NAMESPACE);
    namespace.parse().map_err(|error| CliError::Usage(format!("--namespace: {error}")))
}

/// Sets routes one by one. If the cluster refuses one, the others are set nevertheless; the error has all refusals.
async fn set_routes(
    client: &ApiClient,
    namespace: &Label,
    routes: &[&ManifestRoute],
) -> (Vec<RouteSetView>, Result<(), CliError>) {
    let mut done = Vec::new();
    let mut first_code = None;
    let mut refusals = Vec::new();
    for route in routes {
        match set_route(client, &RouteName::new(namespace.clone(), route.name.clone()), &route.spec).await {
            Ok(set) => done.push(set),
            Err(CliError::Failed { code, message }) => {
                first_code.get_or_insert(code);
                // Other refusals name the route themselves.
                let is_forbidden = code == Code::Forbidden;
                refusals.push(if is_forbidden {
                    format!("cannot set route {}: {message}", route.name)
                } else {
                    message
                });
            }
            Err(other @ (CliError::Unreachable(_) | CliError::Usage(_) | CliError::OutputClosed)) => {
                return (done, Err(other));
            }
        }
    }
    let error = first_code.map(|code| CliError::new(code, refusals.join("\n")));
    (done, error.map_or(Ok(()), Err))
}

async fn set_route(client: &ApiClient, name: &RouteName, spec: &RouteSpec) -> Result<RouteSetView, CliError> {
    let request = SetRouteRequest {
        route: Some(encode_route(name, spec)),
        expected_revision: None,
        request_id: RequestId::new().to_string(),
    };
    Ok(client.routes().set(request).await?.into_inner().into())
}

pub(super) fn encode_route(name: &RouteName, spec: &RouteSpec) -> v1::Route {
    let encode_filter = |filter: &RouteFilter| v1::RouteFilter {
        r#use: filter.filter.clone(),
        parameters: Value::Object(filter.parameters.clone()).to_string(),
    };
    v1::Route {
        namespace: name.namespace.to_string(),
        name: name.name.to_string(),
        host: spec.host.clone().unwrap_or_default(),
        path: spec.path.clone(),
        methods: spec.methods.clone(),
        function: spec.function.to_string(),
        qualifier: if spec.qualifier == Qualifier::Latest { String::new() } else { spec.qualifier.to_string() },
        filters: spec.filters.iter().map(encode_filter).collect(),
        revision: 0,
    }
}

/// The result of a change, as one line.
pub(super) fn describe_change(set: &RouteSetView) -> String {
    let RouteView { name, namespace, .. } = &set.route;
    let methods = format_methods(&set.route);
    let location = format_location(&set.route);
    let target = format_target(&set.route);
    let outcome = if set.changed { "set" } else { "unchanged" };
    let revision = set.catalog_revision;
    format!("{outcome} route {name}.{namespace}: {methods} {location} to {target} (revision {revision})")
}

/// Reports routes of the cluster that point to functions of the manifest, but are not in it. They are not removed,
/// because they may have been set by hand.
pub(super) async fn report_unlisted_routes(client: &ApiClient, namespace: &Label, manifest: &Manifest) {
    let request = ListRoutesRequest { namespace: namespace.to_string(), fresh: false, ..Default::default() };
    // This is only a hint, so an error must not make the deploy fail.
    let Ok(reply) = client.routes().list(request).await else { return };
    let routes = reply.into_inner().routes.into_iter().map(RouteView::from);
    for route in unlisted_routes(routes, manifest) {
        output::print_note(format_args!(
            "note: route {name} ({location}) also points to {function}, but is not in the manifest. To remove it, run \
             `onrush route remove {name} -n {namespace}`",
            name = route.name,
            location = format_location(&route),
            function = route.function,
        ));
    }
}

fn unlisted_routes(routes: impl Iterator<Item = RouteView>, manifest: &Manifest) -> impl Iterator<Item = RouteView> {
    let is_function_listed =
        move |route: &RouteView| manifest.functions.keys().any(|name| name.as_str() == route.function);
    let is_listed = move |route: &RouteView| manifest.routes.iter().any(|known| known.name.as_str() == route.name);
    routes.filter(move |route| is_function_listed(route) && !is_listed(route))
}

async fn list(context: &CommandContext, fresh: bool) -> Result<(), CliError> {
    let client = context.connect().await?;
    let request =
        ListRoutesRequest { namespace: context.namespace.clone().unwrap_or_default(), fresh, ..Default::default() };
    let routes = client.routes().list(request).await?.into_inner().routes;
    let routes: Vec<RouteView> = routes.into_iter().map(Into::into).collect();
    match context.format {
        OutputFormat::Json => output::print_json(&routes),
        OutputFormat::Table if routes.is_empty() => {
            let namespace = context.namespace.as_ref().map(|name| format!(" in namespace {name}")).unwrap_or_default();
            output::print_note(format_args!(
                "no routes{namespace}; add one with `onrush route set NAME --path PATH --function NAME`"
            ));
            Ok(())
        }
        OutputFormat::Table => {
            let head = ["NAME", "NAMESPACE", "METHODS", "PLACE", "FUNCTION", "FILTERS"];
            output::print_line(output::format_table(head, routes.into_iter().map(route_row)))
        }
    }
}

fn route_row(route: RouteView) -> [String; 6] {
    let filters = route.filters.iter().filter_map(|filter| filter.get("use")?.as_str());
    let filters = filters.collect::<Vec<_>>().join(",");
    let methods = format_methods(&route);
    let location = format_location(&route);
    let target = format_target(&route);
    [route.name, route.namespace, methods, location, target, filters]
}

fn format_methods(route: &RouteView) -> String {
    if route.methods.is_empty() { "*".to_owned() } else { route.methods.join(",") }
}

fn format_location(route: &RouteView) -> String {
    format!("{}{}", route.host.as_deref().unwrap_or_default(), route.path)
}

fn format_target(route: &RouteView) -> String {
    match route.qualifier.as_str() {
        "latest" => route.function.clone(),
        qualifier => format!("{}@{qualifier}", route.function),
    }
}

async fn remove(context: &CommandContext, name: &str) -> Result<(), CliError> {
    let name = parse_route_name(name, context.namespace.as_deref())?;
    let request = RemoveRouteRequest {
        namespace: name.namespace.to_string(),
        name: name.name.to_string(),
        request_id: RequestId::new().to_string(),
    };
    let revision = context.connect().await?.routes().remove(request).await?.into_inner().revision;
    match context.format {
        OutputFormat::Json => {
            output::print_json(&json!({ "name": name.name, "namespace": name.namespace, "revision": revision }))
        }
        OutputFormat::Table => output::print_line(format_args!("removed route {name} (revision {revision})")),
    }
}

pub(super) async fn filter(context: &CommandContext, command: FilterCommand) -> Result<(), CliError> {
    let FilterCommand::List(args) = command;
    let client = context.connect().await?;
    let filters = client.routes().list_filters(ListFiltersRequest {}).await?.into_inner().filters;
    let mut filters: Vec<FilterView> = filters.into_iter().map(Into::into).collect();
    let Some(name) = &args.name else {
        return match context.format {
            OutputFormat::Json => output::print_json(&filters),
            OutputFormat::Table => {
                let rows = filters.into_iter().map(|filter| [filter.name, filter.summary]);
                output::print_line(output::format_table(["NAME", "WHAT IT DOES"], rows))
            }
        };
    };
    let known = filters.iter().map(|filter| filter.name.as_str()).collect::<Vec<_>>().join(", ");
    let unknown = CliError::new(Code::NotFound, format!("unknown filter {name:?}; expected one of: {known}"));
    filters.retain(|filter| filter.name == *name);
    let filter = filters.pop().ok_or(unknown)?;
    match context.format {
        OutputFormat::Json => output::print_json(&filter),
        OutputFormat::Table => print_filter(filter),
    }
}

fn print_filter(filter: FilterView) -> Result<(), CliError> {
    output::print_line(format_args!("{}: {}", filter.name, filter.summary))?;
    if !filter.parameters.is_empty() {
        let rows = filter.parameters.into_iter().map(|parameter| {
            let default = parameter.default.unwrap_or_else(|| "(required)".to_owned());
            [parameter.name, parameter.form, default, parameter.meaning]
        });
        output::print_line("")?;
        output::print_line(output::format_table(["PARAMETER", "FORM", "DEFAULT", "MEANING"], rows))?;
    }
    output::print_line(format_args!("\nExample: {}", filter.example))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shape(name: &str, function: &str) -> RouteView {
        let route = v1::Route {
            name: name.to_owned(),
            namespace: "default".to_owned(),
            host: "*.example.com".to_owned(),
            path: "/thumb/{*rest}".to_owned(),
            methods: vec!["GET".to_owned(), "PUT".to_owned()],
            function: function.to_owned(),
            qualifier: "3".to_owned(),
            filters: vec![v1::RouteFilter { r#use: "cache".to_owned(), parameters: "{}".to_owned() }],
            revision: 7,
        };
        route.into()
    }

    #[test]
    fn a_row_shows_methods_location_function_and_filters() {
        let expected = ["r", "default", "GET,PUT", "*.example.com/thumb/{*rest}", "thumbnail@3", "cache"];
        assert_eq!(route_row(shape("r", "thumbnail")), expected);
        let set = RouteSetView { route: shape("r", "thumbnail"), catalog_revision: 7, changed: true };
        let text = "set route r.default: GET,PUT *.example.com/thumb/{*rest} to thumbnail@3 (revision 7)";
        assert_eq!(describe_change(&set), text);
    }

    #[test]
    fn an_encoded_route_has_all_fields() {
        let parameters = [("ttl".to_owned(), Value::from("60s"))].into_iter().collect();
        let spec = RouteSpec {
            host: None,
            path: "/".to_owned(),
            methods: vec![],
            function: "f".parse().unwrap(),
            qualifier: Qualifier::Latest,
            filters: vec![RouteFilter { filter: "cache".to_owned(), parameters }],
        };
        let name = RouteName::new("shop".parse().unwrap(), "r".parse().unwrap());
        let shape = RouteView::from(encode_route(&name, &spec));
        assert_eq!((shape.name.as_str(), shape.namespace.as_str(), shape.host), ("r", "shop", None));
        assert_eq!(shape.qualifier, "latest");
        assert_eq!(shape.filters, [json!({ "use": "cache", "ttl": "60s" }).as_object().unwrap().clone()]);
    }

    #[test]
    fn routes_that_are_no_longer_in_the_manifest_are_reported() {
        let text = "[function.thumbnail]\nsource = 'a'\n[[route]]\nname = 'kept'\npath = '/'\nfunction = 'thumbnail'";
        let manifest = Manifest::parse(text, ".".into()).unwrap();
        let routes = [shape("kept", "thumbnail"), shape("removed", "thumbnail"), shape("unrelated", "other")];
        let names: Vec<_> = unlisted_routes(routes.into_iter(), &manifest).map(|route| route.name).collect();
        assert_eq!(names, ["removed"]);
    }
}
