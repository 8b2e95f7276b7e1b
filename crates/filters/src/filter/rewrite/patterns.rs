//! The paths that `rewrite` can produce for a route, as patterns.

use onrush_types::{PathSegment, RouteSpec, segments};
use regex::Regex;

use super::{RewriteFilter, TemplatePart};

/// The paths that the function of a route can see.
#[derive(Debug, PartialEq, Eq)]
pub struct RewrittenPaths {
    /// The results of `rewrite`, written like the path of a route. A parameter may also be a part of a segment, and
    /// text may follow `{*name}`. `None` if no path changes. For `regex` this is an approximation.
    pub pattern: Option<String>,
    /// Whether some paths of the route stay as they are.
    pub keeps_some: bool,
}

impl RewrittenPaths {
    pub(crate) const UNCHANGED: Self = Self { pattern: None, keeps_some: true };
}

impl RewriteFilter {
    /// What becomes of the paths that match `route_path`.
    pub(crate) fn rewritten_paths(&self, route_path: &str) -> RewrittenPaths {
        let route_path = RouteSpec::normal_path(route_path);
        match self {
            Self::Prefix { prefix, to } => replace_prefix(&route_path, prefix, to),
            Self::Regex { regex, to } => {
                RewrittenPaths { pattern: replace_match(&route_path, regex, to), keeps_some: true }
            }
            Self::Template(parts) => {
                let is_rest = |name: &str| segments(&route_path).any(|segment| segment == PathSegment::Rest(name));
                let parts = parts.iter().map(|part| match part {
                    TemplatePart::Text(text) => text.as_str(),
                    TemplatePart::Parameter(name) if is_rest(name) => "{*rest}",
                    TemplatePart::Parameter(_) => "{name}",
                });
                RewrittenPaths { pattern: Some(parts.collect()), keeps_some: false }
            }
        }
    }
}

fn replace_prefix(route_path: &str, prefix: &str, to: &str) -> RewrittenPaths {
    let mut remaining = segments(route_path);
    let mut keeps_some = false;
    for expected in prefix.split('/').skip(1) {
        match remaining.next() {
            Some(PathSegment::Literal(text)) if text == expected => {}
            Some(PathSegment::Parameter(_)) => keeps_some = true,
            Some(PathSegment::Rest(_)) => {
                return RewrittenPaths { pattern: Some(format!("{to}/{{*rest}}")), keeps_some: true };
            }
            Some(PathSegment::Literal(_)) | None => return RewrittenPaths::UNCHANGED,
        }
    }

    let mut pattern = to.to_owned();
    for segment in route_path.split('/').skip(prefix.split('/').count()) {
        pattern.push('/');
        pattern.push_str(segment);
    }
    if pattern.is_empty() {
        pattern.push('/');
    }
    RewrittenPaths { pattern: Some(pattern), keeps_some }
}

/// An anchored expression replaces the beginning of the path with `to`. Another one is applied to the route's own path.
fn replace_match(route_path: &str, regex: &Regex, to: &str) -> Option<String> {
    let source = regex.as_str();
    let source = source.strip_prefix("(?i)").unwrap_or(source);
    if !source.starts_with('^') {
        return Some(regex.replace(route_path, to).into_owned()).filter(|pattern| pattern != route_path);
    }

    let beginning = to.split('$').next().unwrap_or_default();
    let end = match (to.rsplit_once('$'), source.ends_with('$')) {
        (None, true) => return Some(to.to_owned()),
        (Some((_, group)), true) if group.starts_with('{') => group.split_once('}').map_or("", |(_, end)| end),
        (Some((_, group)), true) => group.trim_start_matches(|next: char| next.is_ascii_alphanumeric() || next == '_'),
        (_, false) => "",
    };
    let beginning = if beginning.is_empty() { "/" } else { beginning };
    Some(format!("{beginning}{{*rest}}{end}"))
}

#[cfg(test)]
mod tests {
    use super::super::tests::rewrite;

    #[test]
    fn the_results_of_a_rewrite_are_described_by_a_pattern() {
        for (route, prefix, regex, to, pattern, keeps_some) in [
            ("/api/{*rest}", Some("/api"), None, "/", Some("/{*rest}"), false),
            ("/api", Some("/api"), None, "/", Some("/"), false),
            ("/api/u/{id}", Some("/api"), None, "/v2", Some("/v2/u/{id}"), false),
            ("/u/{id}", Some("/"), None, "/v2", Some("/v2/u/{id}"), false),
            ("/{*rest}", Some("/old"), None, "/new", Some("/new/{*rest}"), true),
            ("/{a}/x", Some("/old"), None, "/new", Some("/new/x"), true),
            ("/other/{*rest}", Some("/old"), None, "/new", None, true),
            ("/f/{a}/{*b}", None, None, "/pub/{a}.d/{b}", Some("/pub/{name}.d/{*rest}"), false),
            ("/i/{id}", None, Some("^/i/([0-9]+)$"), "/img/$1.png", Some("/img/{*rest}.png"), true),
            ("/i/{id}", None, Some("^/i/([0-9]+)$"), "/img/${1}x", Some("/img/{*rest}x"), true),
            ("/i/{id}", None, Some("^/i/"), "/img/", Some("/img/{*rest}"), true),
            ("/i/{id}", None, Some("^/i/.*$"), "/img", Some("/img"), true),
            ("/a/img/{id}", None, Some("img"), "pictures", Some("/a/pictures/{id}"), true),
            ("/a/{id}", None, Some("htm$"), "html", None, true),
        ] {
            let paths = rewrite(prefix, regex, to).unwrap().rewritten_paths(route);
            assert_eq!((paths.pattern.as_deref(), paths.keeps_some), (pattern, keeps_some), "{route} {to}");
        }
    }
}
