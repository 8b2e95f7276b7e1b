//! The file `_redirects`: one rule per line, `SOURCE DESTINATION [STATUS]`. The first rule that matches applies. Pure.

use std::{
    borrow::Cow,
    collections::{BTreeMap, HashMap},
};

use http::StatusCode;

use crate::{
    RuleError,
    path_pattern::{
        PathPattern, check_bare_path, decode_path, encode_url, has_placeholders, placeholder_name, strip_scheme,
    },
    site::rule_lines,
};

const MAX_EXACT_RULES: usize = 2_000;

/// Each request is compared with all of these.
const MAX_PATTERN_RULES: usize = 100;

#[derive(Debug, Default)]
pub(crate) struct RedirectRules {
    exact: HashMap<String, Destination>,
    /// In the order of the file.
    patterns: Vec<(PathPattern, Destination)>,
}

#[derive(Debug)]
struct Destination {
    line: usize,
    url: String,
    status: StatusCode,
}

/// Where a rule leads. With status 200, the file at `url` is served in place of the requested one.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Redirect<'r> {
    pub(crate) url: Cow<'r, str>,
    pub(crate) status: StatusCode,
}

impl RedirectRules {
    pub(crate) fn parse(text: &str) -> Result<Self, RuleError> {
        let mut rules = Self::default();
        for (line, rule) in rule_lines(text) {
            rules.add(line, rule).map_err(|why| RuleError::in_line("_redirects", line, why))?;
        }
        Ok(rules)
    }

    fn add(&mut self, line: usize, rule: &str) -> Result<(), String> {
        let words: Vec<_> = rule.split_whitespace().take_while(|word| !word.starts_with('#')).collect();
        let (source, url, status) = match words[..] {
            [source, url] => (source, url, StatusCode::FOUND),
            [source, url, status] => (source, url, parse_status(status)?),
            _ => return Err("expected SOURCE DESTINATION and an optional status, such as /old /new 301".to_owned()),
        };
        if !source.starts_with('/') {
            return Err(format!("the source {source} is not a path; redirect hosts with the filter `redirect`"));
        }
        check_bare_path(source)?;
        let is_absolute = strip_scheme(url).is_some();
        if !is_absolute && (!url.starts_with('/') || url.starts_with("//")) {
            return Err(format!("the destination {url} is neither a path such as /new nor an https:// address"));
        }
        if is_absolute && status == StatusCode::OK {
            return Err(format!("status 200 serves another file of this site, and cannot fetch {url}"));
        }
        if source == url && status != StatusCode::OK {
            return Err(format!("{source} redirects to itself"));
        }

        let destination = Destination { line, url: encode_url(url).into_owned(), status };
        let pattern = has_placeholders(source).then(|| PathPattern::with_placeholders(source)).transpose()?;
        for name in url.split("/:").skip(1).filter_map(placeholder_name) {
            if !pattern.as_ref().is_some_and(|pattern| pattern.captures(name)) {
                return Err(format!("the destination has :{name}, which the source {source} does not define"));
            }
        }
        if let Some(pattern) = pattern {
            self.patterns.push((pattern, destination));
        } else {
            let path = decode_path(source).ok_or_else(|| format!("{source} is not a valid path"))?;
            self.exact.entry(path.into_owned()).or_insert(destination);
        }
        if self.exact.len() > MAX_EXACT_RULES || self.patterns.len() > MAX_PATTERN_RULES {
            return Err(format!(
                "too many rules: the limits are {MAX_EXACT_RULES} for exact paths and {MAX_PATTERN_RULES} for patterns"
            ));
        }
        Ok(())
    }

    /// The line and the destination of each rule that always leads to the same path of the site.
    pub(crate) fn fixed_destinations(&self) -> BTreeMap<usize, Redirect<'_>> {
        let all = self.exact.values().chain(self.patterns.iter().map(|(_, destination)| destination));
        let fixed = all.filter(|destination| !destination.url.contains(':'));
        fixed.map(|Destination { line, url, status }| (*line, Redirect { url: url.into(), status: *status })).collect()
    }

    pub(crate) fn find(&self, path: &str) -> Option<Redirect<'_>> {
        let exact = self.exact.get(path);
        let last_line = exact.map_or(usize::MAX, |exact| exact.line);
        for (pattern, destination) in self.patterns.iter().take_while(|(_, rule)| rule.line < last_line) {
            if pattern.matches(path) {
                let mut url = pattern.expand(path, &destination.url);
                // `/old//example.com` must not lead to another host.
                if url.starts_with("//") {
                    url = Cow::Owned(format!("/{}", url.trim_start_matches('/')));
                }
                return Some(Redirect { url, status: destination.status });
            }
        }
        exact.map(|exact| Redirect { url: Cow::Borrowed(&exact.url), status: exact.status })
    }
}

/// Gives sources such as `old/*` their first slash, as Cloudflare does. Lines keep their numbers.
pub(crate) fn complete_sources(text: &str) -> String {
    let complete = |line: &str| {
        let source =
            line.split_whitespace().next().filter(|word| !word.starts_with(['/', '#']) && !word.contains("://"));
        if source.is_some() { format!("/{}", line.trim_start()) } else { line.to_owned() }
    };
    text.split_inclusive(['\n', '\r']).map(complete).collect()
}

/// Netlify's `!` says that a rule applies even if a file exists, as redirects always do here.
fn parse_status(text: &str) -> Result<StatusCode, String> {
    let number = text.strip_suffix('!').filter(|number| *number != "200").unwrap_or(text).parse().ok();
    let status = number.filter(|number| matches!(number, 200 | 301..=303 | 307 | 308));
    let status = status.and_then(|number| StatusCode::from_u16(number).ok());
    let advice = match text {
        "404" => "remove this line, and name the page 404.html, which `not-found = \"404-page\"` serves",
        "200!" => "a rule with 200 never replaces an existing file; remove the `!`",
        _ => "expected 301, 302, 303, 307, 308 or 200",
    };
    status.ok_or_else(|| format!("invalid status {text}: {advice}"))
}
