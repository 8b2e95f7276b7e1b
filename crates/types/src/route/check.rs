//! The validation of routes, apart from filters and functions.

use serde_json::Value;

use super::{
    ROUTE_METHODS, RouteFilter, RouteProblem, RouteSpec,
    path::{self, shortened},
};
use crate::Label;

/// Maximum length of a host, in bytes (RFC 1035).
const MAX_HOST_BYTES: usize = 253;

/// Maximum number of filters of one route.
const MAX_FILTERS: usize = 32;

/// Maximum size of the parameters of all filters of one route, as JSON.
const MAX_PARAMETER_BYTES: usize = 32 << 10;

/// Maximum nesting depth of arrays and objects in a parameter.
const MAX_PARAMETER_DEPTH: usize = 16;

impl RouteSpec {
    /// All problems of the route by itself; empty means that it may be committed. `onrush-filters` checks the filters'
    /// parameters, and the catalog whether the function exists.
    ///
    /// Checked before a command is proposed *and* inside `apply`, so that no replica ever stores a route that its
    /// gateway cannot match.
    pub fn problems(&self) -> Vec<RouteProblem> {
        let mut problems = Vec::new();
        let mut add = |place: &str, why: String| problems.push(RouteProblem { place: place.to_owned(), why });
        if let Some(why) = self.host.as_deref().and_then(route_host_problem) {
            add("host", why);
        }
        for why in path::problems(&self.path) {
            add("path", why);
        }
        for (at, method) in self.methods.iter().enumerate().take(2 * ROUTE_METHODS.len()) {
            if let Some(why) = method_problem(method, &self.methods[..at]) {
                add(&format!("methods[{at}]"), why);
            }
        }
        if self.filters.len() > MAX_FILTERS {
            add("filters", format!("at most {MAX_FILTERS}, not {}", self.filters.len()));
            return problems;
        }
        for (at, used) in self.filters.iter().enumerate() {
            filter_problems(used, |field, why| add(&format!("filters[{at}]{field}"), why));
        }
        let bytes: usize = self.filters.iter().map(parameter_bytes).sum();
        if bytes > MAX_PARAMETER_BYTES {
            add("filters", format!("their parameters have at most {MAX_PARAMETER_BYTES} bytes in all, not {bytes}"));
        }
        problems
    }
}

/// Why this text cannot be the host of a route.
pub fn route_host_problem(host: &str) -> Option<String> {
    let form = || {
        let shown = shortened(host);
        format!("must be a name in lower case without a port, such as example.com or *.example.com, not {shown:?}")
    };
    if host.len() > MAX_HOST_BYTES {
        return Some(format!("has at most {MAX_HOST_BYTES} bytes, not {}", host.len()));
    }
    if !host.is_ascii() {
        return Some(format!("{}; write an international name in punycode, which begins with xn--", form()));
    }
    let name = host.trim_prefix("*.");
    name.split('.').any(|label| label.parse::<Label>().is_err()).then(form)
}

fn method_problem(method: &str, before: &[String]) -> Option<String> {
    if !ROUTE_METHODS.contains(&method) {
        let known = ROUTE_METHODS.join(", ");
        let shown = shortened(method);
        return Some(format!("must be one of {known}, not {shown:?}; leave methods out for all"));
    }
    before.iter().any(|earlier| earlier == method).then(|| format!("{method} is listed twice"))
}

fn filter_problems(used: &RouteFilter, mut add: impl FnMut(&str, String)) {
    if used.filter.parse::<Label>().is_err() {
        add(
            ".use",
            format!(
                "{:?} is not the name of a filter; `onrush filter list` shows those there are",
                shortened(&used.filter)
            ),
        );
    }
    for (name, value) in &used.parameters {
        let field = format!(".{}", shortened(name));
        if name == "use" {
            add(&field, "is the name of the filter, not a parameter".to_owned());
        }
        if depth(value) > MAX_PARAMETER_DEPTH {
            add(&field, format!("lists and tables may be nested at most {MAX_PARAMETER_DEPTH} deep"));
        } else if !reads_back(value) {
            add(&field, "has a number with more digits than are kept; write fewer".to_owned());
        }
    }
}

/// Whether a value survives a round trip through text, which is how replicas receive parameters. Rounding would make
/// their catalogs differ.
fn reads_back(value: &Value) -> bool {
    serde_json::to_string(value).ok().and_then(|text| serde_json::from_str::<Value>(&text).ok()).as_ref() == Some(value)
}

fn depth(value: &Value) -> usize {
    match value {
        Value::Array(items) => 1 + items.iter().map(depth).max().unwrap_or(0),
        Value::Object(fields) => 1 + fields.values().map(depth).max().unwrap_or(0),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => 0,
    }
}

fn parameter_bytes(used: &RouteFilter) -> usize {
    serde_json::to_string(&used.parameters).map_or(usize::MAX / 64, |text| text.len())
}
