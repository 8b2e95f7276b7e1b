//! `headers`: removes, sets and adds headers.

use std::collections::BTreeMap;

use http::{HeaderMap, HeaderName, HeaderValue, header};
use serde::Deserialize;

use super::{FieldError, Filter, FilterParameter};
use crate::{
    GatewayCount,
    parameter_types::{HeaderParameter, OneOrMany, StringList},
};

#[derive(Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct HeadersSettings {
    #[serde(default)]
    request: EditSettings,
    #[serde(default)]
    response: EditSettings,
}

#[derive(Debug, PartialEq, Eq, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct EditSettings {
    #[serde(default)]
    set: BTreeMap<String, String>,
    #[serde(default)]
    add: BTreeMap<String, StringList>,
    #[serde(default)]
    remove: OneOrMany<String>,
}

/// Limit for requests and for responses.
const MAX_EDITS: usize = 64;
const MAX_VALUE_BYTES: usize = 4_096;

#[derive(Debug)]
pub(crate) struct HeadersFilter {
    pub(crate) request: HeaderEdits,
    pub(crate) response: HeaderEdits,
}

/// Changes to headers, in the order of the fields.
#[derive(Debug, Default)]
pub(crate) struct HeaderEdits {
    remove: Vec<HeaderName>,
    set: Vec<(HeaderName, HeaderValue)>,
    add: Vec<(HeaderName, HeaderValue)>,
}

impl Filter for HeadersFilter {
    const NAME: &'static str = "headers";
    const SUMMARY: &'static str = "Removes, sets and adds headers, in this order: those of the request before the \
        function gets it, those of the reply before the client does.";
    const EXAMPLE: &'static str = r#"{ use = "headers", request = { remove = ["x-debug"] }, response = { set = { "cache-control" = "no-store" } } }"#;
    const PARAMETERS: &'static [FilterParameter] = &[
        FilterParameter {
            name: "request",
            form: r#"{ remove = ["x-debug"], set = { "x-tenant" = "shop" }, add = { "x-tag" = ["a", "b"] } }"#,
            default: Some("{}"),
            meaning: "changes to the request's headers; at most 64, with values of up to 4096 bytes",
        },
        FilterParameter {
            name: "response",
            form: r#"{ set = { "strict-transport-security" = "max-age=31536000" } }"#,
            default: Some("{}"),
            meaning: "changes to the reply's headers. Hop-by-hop headers, `host`, `content-length` and \
                `x-onrush-...` cannot be changed, neither here nor in the request",
        },
    ];
    type Settings = HeadersSettings;

    fn build(settings: HeadersSettings, _: &GatewayCount) -> Result<Self, Vec<FieldError>> {
        let mut errors = Vec::new();
        let request = build_edits("request", settings.request, &mut errors);
        let response = build_edits("response", settings.response, &mut errors);
        if errors.is_empty() && request.is_empty() && response.is_empty() {
            errors.push(FieldError::new(
                "",
                "set `request`, `response` or both: without them the filter changes nothing",
            ));
        }
        if errors.is_empty() { Ok(Self { request, response }) } else { Err(errors) }
    }
}

/// Builds the valid edits and adds the errors of the others. `side` is `request` or `response`.
fn build_edits(side: &str, settings: EditSettings, errors: &mut Vec<FieldError>) -> HeaderEdits {
    let mut edits = HeaderEdits::default();
    let mut name = |action: &str, text: &str| match parse_editable_name(text) {
        Ok(name) => Some(name),
        Err(reason) => {
            errors.push(FieldError::new(format!("{side}.{action}"), reason));
            None
        }
    };
    edits.remove = settings.remove.0.iter().filter_map(|text| name("remove", text)).collect();
    let set = settings.set.iter().filter_map(|(text, value)| Some((name("set", text)?, value.clone())));
    let set: Vec<_> = set.collect();
    let add = settings.add.into_iter().filter_map(|(text, values)| Some((name("add", &text)?, values.into_vec())));
    let add: Vec<_> =
        add.flat_map(|(name, values)| values.into_iter().map(move |value| (name.clone(), value))).collect();
    let mut parse_value = |action: &str, name: HeaderName, text: String| match HeaderValue::from_bytes(text.as_bytes())
    {
        Ok(value) if text.len() <= MAX_VALUE_BYTES => Some((name, value)),
        _ => {
            errors.push(FieldError::new(
                format!("{side}.{action}.{name}"),
                format!("invalid value: expected at most {MAX_VALUE_BYTES} bytes without control characters"),
            ));
            None
        }
    };
    edits.set = set.into_iter().filter_map(|(name, text)| parse_value("set", name, text)).collect();
    edits.add = add.into_iter().filter_map(|(name, text)| parse_value("add", name, text)).collect();
    if edits.remove.len() + edits.set.len() + edits.add.len() > MAX_EDITS {
        errors.push(FieldError::new(side, format!("at most {MAX_EDITS} headers")));
    }
    edits
}

/// Refuses hop-by-hop headers and those that the platform sets.
fn parse_editable_name(text: &str) -> Result<HeaderName, String> {
    let name = HeaderParameter::parse(text)?.0;
    let fixed = [
        header::CONNECTION,
        header::CONTENT_LENGTH,
        header::HOST,
        header::TE,
        header::TRAILER,
        header::TRANSFER_ENCODING,
        header::UPGRADE,
    ];
    if fixed.contains(&name) || name.as_str() == "keep-alive" || name.as_str().starts_with("x-onrush-") {
        return Err(format!("{name} is set by the platform and cannot be changed"));
    }
    Ok(name)
}

impl HeaderEdits {
    pub(crate) fn is_empty(&self) -> bool {
        self.remove.is_empty() && self.set.is_empty() && self.add.is_empty()
    }

    pub(crate) fn changes(&self, name: &HeaderName) -> bool {
        self.remove.contains(name) || self.set.iter().chain(&self.add).any(|(edited, _)| edited == name)
    }

    /// Also removes other spellings of the headers that are removed or set: to servers that turn headers into
    /// variables, a client's `x_tenant` is `x-tenant`.
    pub(crate) fn apply_to_request(&self, headers: &mut HeaderMap) {
        let controlled = || self.remove.iter().chain(self.set.iter().map(|(name, _)| name));
        let is_alias = |name: &&HeaderName| {
            controlled().any(|known| known != *name && is_same_variable(known.as_str(), name.as_str()))
        };
        let aliases: Vec<_> = headers.keys().filter(is_alias).cloned().collect();
        for name in aliases {
            headers.remove(name);
        }
        self.apply(headers);
    }

    pub(crate) fn apply(&self, headers: &mut HeaderMap) {
        for name in &self.remove {
            headers.remove(name);
        }
        for (name, value) in &self.set {
            headers.insert(name, value.clone());
        }
        for (name, value) in &self.add {
            headers.append(name, value.clone());
        }
    }
}

/// Whether CGI, WSGI or PHP give two headers the same name. Both names are in lower case.
pub fn is_same_variable(one: &str, other: &str) -> bool {
    let unify = |byte: u8| if matches!(byte, b'_' | b'.') { b'-' } else { byte };
    one.len() == other.len() && one.bytes().map(unify).eq(other.bytes().map(unify))
}
