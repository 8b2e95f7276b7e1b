//! The `egress` of functions of both APIs. On Lambda and OpenFaaS, functions reach the internet without asking.

use onrush_api::Api;

/// The tag or annotation that replaces the nodes' default.
pub(crate) const EGRESS_KEY: &str = "onrush.egress";

/// The entries in the value of [`EGRESS_KEY`], which may be `none`; the default of the nodes without a value.
pub(crate) fn egress_of(api: &Api, value: Option<&String>) -> Vec<String> {
    match value {
        Some(value) => {
            let entries = value.split([' ', ',', '\n', '\r', '\t']).filter(|entry| !entry.is_empty());
            entries.filter(|entry| !entry.eq_ignore_ascii_case("none")).map(str::to_owned).collect()
        }
        None => api.config().default_egress.clone(),
    }
}
