//! The file `_headers`: patterns, each followed by lines `Name: value` or `! Name`. All rules that match apply. Pure.

use std::borrow::Cow;

use http::{
    HeaderMap, HeaderName, HeaderValue,
    header::{CONTENT_TYPE, SET_COOKIE},
};

use crate::{
    RuleError,
    path_pattern::{PathPattern, strip_scheme},
    site::rule_lines,
};

/// Each request is compared with all of them.
const MAX_RULES: usize = 100;

/// Maximum number of headers in all rules.
const MAX_CHANGES: usize = 1_000;

/// Headers that describe the transfer, which the gateway sets.
const RESERVED: [&str; 10] = [
    "connection",
    "content-length",
    "content-range",
    "etag",
    "http2-settings",
    "keep-alive",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
];

/// Headers for the gateway and for proxies, which no client gets from a function.
const RESERVED_PREFIXES: [&str; 4] = ["grip-", "grip_", "proxy-", "x-onrush-"];

#[derive(Debug, Default)]
pub(crate) struct HeaderRules(Vec<HeaderRule>);

#[derive(Debug)]
struct HeaderRule {
    line: usize,
    pattern: PathPattern,
    has_host: bool,
    /// The pattern ends with `.html`, which a page's address usually lacks.
    names_page_file: bool,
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
        // As on Cloudflare, a rule's `!` does not remove what the same rule sets.
        rules.0.iter_mut().for_each(|rule| rule.changes.sort_by_key(|it| matches!(it, HeaderChange::Set(..))));
        match rules.0.iter().find(|rule| rule.changes.is_empty()) {
            Some(empty) => Err(RuleError::in_line("_headers", empty.line, "no header follows this path".to_owned())),
            None => Ok(rules),
        }
    }

    fn add(&mut self, line: usize, content: &str) -> Result<(), String> {
        let with_host = strip_scheme(content).map(normalize_host).transpose()?;
        if with_host.is_some() || content.starts_with('/') {
            self.0.push(HeaderRule {
                line,
                pattern: PathPattern::with_placeholders(with_host.as_deref().unwrap_or(content))?,
                has_host: with_host.is_some(),
                names_page_file: content.ends_with(".html"),
                changes: Vec::new(),
            });
        } else {
            let rule = self.0.last_mut().ok_or("expected a path such as /* before the first header")?;
            rule.changes.push(parse_change(content)?);
        }
        if self.0.len() > MAX_RULES || self.0.iter().map(|rule| rule.changes.len()).sum::<usize>() > MAX_CHANGES {
            return Err(format!("too many rules: the limits are {MAX_RULES} paths and {MAX_CHANGES} headers"));
        }
        Ok(())
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The first rule that sets a header replaces its default; later ones add to its list of values.
    pub(crate) fn apply(&self, host: &str, path: &str, file_path: &str, headers: &mut HeaderMap) {
        let mut already_set = Vec::new();
        for rule in &self.0 {
            let mut subject = rule.find_match(host, path);
            if subject.is_none() && rule.names_page_file {
                subject = rule.find_match(host, file_path);
            }
            let Some(subject) = subject.as_deref() else { continue };
            for change in &rule.changes {
                match change {
                    HeaderChange::Remove(name) => drop(headers.remove(name)),
                    HeaderChange::Set(name, value) if already_set.contains(&name) && name != CONTENT_TYPE => {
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
    /// The text that the pattern matches, if it does.
    fn find_match<'p>(&self, host: &str, path: &'p str) -> Option<Cow<'p, str>> {
        let subject = if self.has_host { Cow::Owned(host.to_ascii_lowercase() + path) } else { Cow::Borrowed(path) };
        self.pattern.matches(&subject).then_some(subject)
    }

    fn expand(&self, subject: &str, value: &HeaderValue) -> HeaderValue {
        let Ok(template) = value.to_str() else { return value.clone() };
        let expanded = self.pattern.expand(subject, template);
        if expanded == template {
            return value.clone();
        }
        HeaderValue::from_bytes(expanded.as_bytes()).unwrap_or_else(|_| value.clone())
    }
}

/// A pattern with its host in lower case, except for the names of placeholders.
fn normalize_host(pattern: &str) -> Result<String, String> {
    let default_path = if pattern.ends_with('*') { "" } else { "/" };
    let (host, path) = pattern.find('/').map_or((pattern, default_path), |slash| pattern.split_at(slash));
    if host.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok()) {
        return Err(format!("{host} has a port, but only the host is compared; remove it"));
    }
    let labels = host.split('.');
    let labels: Vec<_> =
        labels.map(|label| if label.contains(':') { label.to_owned() } else { label.to_ascii_lowercase() }).collect();
    Ok(labels.join(".") + path)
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
    if name == "basic-auth" {
        return Err(
            "Basic-Auth would protect nothing and send its password to every client; use the filter `auth`".into()
        );
    }
    if RESERVED.contains(&name.as_str()) || RESERVED_PREFIXES.iter().any(|prefix| name.as_str().starts_with(prefix)) {
        return Err(format!("the gateway sets {name}; remove this line"));
    }
    Ok(name)
}
