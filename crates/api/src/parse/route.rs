//! Parses the definition of a route.

use std::str::FromStr;

use onrush_types::{Qualifier, RouteFilter, RouteName, RouteSpec};
use serde_json::{Map, Value};

use super::{field, namespace};
use crate::ApiError;

/// The definition of a route before its fields are parsed.
#[derive(Debug, Default)]
pub(crate) struct RouteText {
    pub(crate) host: Option<String>,
    /// Empty for the whole site of `host`.
    pub(crate) path: String,
    pub(crate) methods: Vec<String>,
    pub(crate) function: String,
    /// Empty for the newest version.
    pub(crate) qualifier: String,
    /// Objects with a member `use`.
    pub(crate) filters: Vec<Map<String, Value>>,
}

/// Parses the name of a route.
pub(crate) fn route_name(namespace_text: &str, name: &str) -> Result<RouteName, ApiError> {
    Ok(RouteName::new(namespace(namespace_text)?, field("name", name)?))
}

/// Parses a route's definition; an error names all invalid fields.
pub(crate) fn route_spec(name: &RouteName, text: RouteText) -> Result<RouteSpec, ApiError> {
    let mut problems = Vec::new();
    let function = parse_field(&mut problems, "function", &text.function);
    let qualifier = match text.qualifier.as_str() {
        "" => Some(Qualifier::Latest),
        qualifier => parse_field(&mut problems, "qualifier", qualifier),
    };
    let path = match (text.path.is_empty(), &text.host) {
        (true, Some(_)) => RouteSpec::WHOLE_SITE.to_owned(),
        _ => text.path,
    };
    if path.is_empty() {
        problems.push("path: missing; set it, or set host for a whole site".to_owned());
    }
    let mut filters = Vec::with_capacity(text.filters.len());
    for (at, mut parameters) in text.filters.into_iter().enumerate() {
        match parameters.remove("use") {
            Some(Value::String(filter)) => filters.push(RouteFilter { filter, parameters }),
            Some(_) => problems.push(format!("filters[{at}].use: must be a filter's name")),
            None => problems.push(format!("filters[{at}].use: missing; it names the filter")),
        }
    }
    match (function, qualifier) {
        (Some(function), Some(qualifier)) if problems.is_empty() => {
            Ok(RouteSpec { host: text.host, path, methods: text.methods, function, qualifier, filters })
        }
        _ => Err(ApiError::bad_request(format!("route \"{}\": {}", name.name, problems.join("; ")))),
    }
}

/// Parses one field, or adds a problem.
fn parse_field<T: FromStr>(problems: &mut Vec<String>, name: &str, text: &str) -> Option<T>
where
    T::Err: std::fmt::Display,
{
    if text.is_empty() {
        problems.push(format!("{name}: missing"));
        return None;
    }
    text.parse().map_err(|error| problems.push(format!("{name}: {error}"))).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_without_a_path_is_the_whole_site() {
        let name = route_name("default", "site").unwrap();
        let text = |host: Option<&str>| RouteText {
            host: host.map(str::to_owned),
            function: "web".to_owned(),
            ..RouteText::default()
        };
        assert_eq!(route_spec(&name, text(Some("shop.example"))).unwrap().path, "/{*rest}");
        assert!(route_spec(&name, text(None)).unwrap_err().to_string().contains("path: missing"));
    }
}
