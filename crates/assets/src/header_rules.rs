//! The file `_headers`: patterns, each followed by lines `Name: value` or `! Name`. All rules that match apply. Pure.

use http::{HeaderMap, HeaderName, HeaderValue, header::SET_COOKIE};

use crate::{RuleError, path_pattern::PathPattern, site::rule_lines};

/// Each request is compared with all of them.
const MAX_RULES: usize = 100;

/// Maximum number of headers in all rules.
const MAX_CHANGES: usize = 1_000;

/// Headers that describe the transfer, which the gateway sets.
const RESERVED: [&str; 8] =
    ["connection", "content-length", "content-range", "etag", "keep-alive", "trailer", "transfer-encoding", "upgrade"];

#[derive(Debug, Default)]
pub(crate) struct HeaderRules(Vec<HeaderRule>);

#[derive(Debug)]
struct HeaderRule {
    line: usize,
    pattern: PathPattern,
    has_host: bool,
    changes: Vec<HeaderChange>,
}

#[derive(Debug)]
enum HeaderChange {
    Set(HeaderName, HeaderValue),
    Remove(HeaderName),
}

impl HeaderRules {
    pub(crate) fn parse(text: &str) -> Result<Self, RuleError> {
        let mut rules = Self::default();
        for (line, content) in rule_lines(text) {
            rules.add(line, content).map_err(|why| RuleError::in_line("_headers", line, why))?;
        }
        match rules.0.iter().find(|rule| rule.changes.is_empty()) {
            Some(empty) => Err(RuleError::in_line("_headers", empty.line, "no header follows this path".to_owned())),
            None => Ok(rules),
        }
    }

    fn add(&mut self, line: usize, content: &str) -> Result<(), String> {
        let with_host = content.strip_prefix("https://").or_else(|| content.strip_prefix("http://"));
        if with_host.is_some() || content.starts_with('/') {
            let pattern = PathPattern::with_placeholders(with_host.unwrap_or(content))?;
            self.0.push(HeaderRule { line, pattern, has_host: with_host.is_some(), changes: Vec::new() });
        } else {
            let rule = self.0.last_mut().ok_or("expected a path such as /* before the first header")?;
            rule.changes.push(parse_change(content)?);
        }
        if self.0.len() > MAX_RULES || self.0.iter().map(|rule| rule.changes.len()).sum::<usize>() > MAX_CHANGES {
            return Err(format!("too many rules: the limits are {MAX_RULES} paths and {MAX_CHANGES} headers"));
        }
        Ok(())
    }

    /// The first rule that sets a header replaces its default; later ones add to its list of values.
    pub(crate) fn apply(&self, host: &str, path: &str, headers: &mut HeaderMap) {
        let mut already_set = Vec::new();
        for rule in &self.0 {
            let with_host = rule.has_host.then(|| format!("{host}{path}"));
            let subject = with_host.as_deref().unwrap_or(path);
            if !rule.pattern.matches(subject) {
                continue;
            }
            for change in &rule.changes {
                match change {
                    HeaderChange::Remove(name) => drop(headers.remove(name)),
                    HeaderChange::Set(name, value) if already_set.contains(&name) => {
                        add_value(headers, name, rule.expand(subject, value));
                    }
                    HeaderChange::Set(name, value) => {
                        headers.insert(name, rule.expand(subject, value));
                        already_set.push(name);
                    }
                }
            }
        }
    }
}

impl HeaderRule {
    fn expand(&self, subject: &str, value: &HeaderValue) -> HeaderValue {
        let Ok(template) = value.to_str() else { return value.clone() };
        let expanded = self.pattern.expand(subject, template);
        if expanded == template {
            return value.clone();
        }
        HeaderValue::from_str(&expanded).unwrap_or_else(|_| value.clone())
    }
}

fn add_value(headers: &mut HeaderMap, name: &HeaderName, value: HeaderValue) {
    let first = headers.get(name).filter(|_| name != SET_COOKIE);
    let joined = first.map(|first| [first.as_bytes(), b", ", value.as_bytes()].concat());
    match joined.and_then(|joined| HeaderValue::from_bytes(&joined).ok()) {
        Some(joined) => drop(headers.insert(name, joined)),
        None => drop(headers.append(name, value)),
    }
}

fn parse_change(line: &str) -> Result<HeaderChange, String> {
    if let Some(name) = line.strip_prefix('!') {
        return parse_name(name).map(HeaderChange::Remove);
    }
    let (name, value) = line.split_once(':').ok_or("expected a path, `Name: value` or `! Name`")?;
    let name = parse_name(name)?;
    let value = HeaderValue::from_bytes(value.trim().as_bytes());
    let value = value.map_err(|_| format!("the value of {name} has a control character"))?;
    Ok(HeaderChange::Set(name, value))
}

fn parse_name(text: &str) -> Result<HeaderName, String> {
    let text = text.trim();
    let name: HeaderName = text.parse().map_err(|_| format!("{text:?} is not the name of a header"))?;
    if RESERVED.contains(&name.as_str()) || name.as_str().starts_with("x-onrush-") {
        return Err(format!("the gateway sets {name}; remove this line"));
    }
    Ok(name)
}
