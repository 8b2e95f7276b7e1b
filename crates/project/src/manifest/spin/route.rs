//! Converts Spin's routes to routes of Onrush.

use std::collections::BTreeSet;

use onrush_filters::wildcard_prefix;
use onrush_types::Label;
use toml::{Table, Value};

/// The parameter for the `...` at the end of a pattern.
const REST: &str = "{*trailing}";

/// The `[[route]]` tables for pairs of component and pattern.
///
/// In Spin, `/a/...` also matches `/a` and `/a/`, and `/a` also matches `/a/`, unless another trigger has exactly that
/// path.
pub(super) fn route_tables(base: &str, routes: &[(Label, String)]) -> Vec<Table> {
    let mut used_paths: BTreeSet<String> = BTreeSet::new();
    let mut tables = Vec::new();
    let base = base.trim_end_matches('/');
    // Exact patterns come first, because they take precedence.
    let (wildcards, exact): (Vec<_>, Vec<_>) =
        routes.iter().partition(|(_, pattern)| wildcard_prefix(pattern).is_some());
    for (component, pattern) in exact.into_iter().chain(wildcards) {
        let is_exact = wildcard_prefix(pattern).is_none();
        let prefix = convert_parameters(&format!("{base}{}", wildcard_prefix(pattern).unwrap_or(pattern)));
        let prefix = prefix.trim_end_matches('/');
        let first = if prefix.is_empty() { "/".to_owned() } else { prefix.to_owned() };
        let mut paths = vec![(first, "")];
        if !prefix.is_empty() {
            paths.push((format!("{prefix}/"), "-slash"));
        }
        if !is_exact {
            paths.push((format!("{prefix}/{REST}"), "-rest"));
        }
        for (index, (path, suffix)) in paths.into_iter().enumerate() {
            // A repeated exact pattern is added nevertheless, so that the check of the routes reports it.
            if used_paths.insert(without_parameter_names(&path)) || (is_exact && index == 0) {
                tables.push(create_table(component, base, pattern, &path, suffix));
            }
        }
    }
    tables
}

/// Converts `/shop/:order` to `/shop/{order}`.
fn convert_parameters(pattern: &str) -> String {
    let segments = pattern.split('/').map(|segment| match segment.strip_prefix(':') {
        Some(name) => format!("{{{name}}}"),
        None => segment.to_owned(),
    });
    segments.collect::<Vec<_>>().join("/")
}

/// Two paths that match the same requests are equal without the names of their parameters.
fn without_parameter_names(path: &str) -> String {
    let segments = path.split('/').map(|segment| match segment {
        REST => REST,
        parameter if parameter.starts_with('{') => "{}",
        literal => literal,
    });
    segments.collect::<Vec<_>>().join("/")
}

fn create_table(component: &Label, base: &str, pattern: &str, path: &str, suffix: &str) -> Table {
    let mut filter = Table::from_iter([("use".to_owned(), "spin".into()), ("route".to_owned(), pattern.into())]);
    if !base.is_empty() {
        filter.insert("base".to_owned(), base.into());
    }
    let name = route_name(component, pattern, suffix);
    Table::from_iter([
        ("name".to_owned(), name.into()),
        ("path".to_owned(), path.into()),
        ("function".to_owned(), component.as_str().into()),
        ("filters".to_owned(), Value::Array(vec![Value::Table(filter)])),
    ])
}

/// A name of at most 63 characters. It must not change between versions of Onrush, because the next deploy replaces
/// the route by this name.
fn route_name(component: &Label, pattern: &str, suffix: &str) -> String {
    let words = pattern.split(|letter: char| !letter.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
    let mut name = [component.as_str()].into_iter().chain(words).collect::<Vec<_>>().join("-").to_ascii_lowercase();
    name.truncate(63 - suffix.len());
    format!("{}{suffix}", name.trim_end_matches('-'))
}
