//! The part of a function's settings that its script sees. `library/runtime/settings.js` reads it.

use onrush_types::{FunctionSpec, WarmUpRequest, secret_variable};
use serde_json::json;

/// One line of JSON. It has the names of secrets, never their values: a call reads those from the host.
pub(crate) fn script_settings(spec: &FunctionSpec) -> String {
    let secrets: Vec<_> = spec.secrets.iter().map(|name| secret_variable(name)).collect();
    let mut settings = json!({
        "variables": spec.environment,
        "secrets": secrets,
        "stores": spec.stores,
        "calls": spec.calls,
        "workflows": spec.workflows,
    });
    // Only if they are used, so that the settings of other functions stay the same.
    if spec.assets.is_some() {
        settings["hasAssets"] = json!(true);
    }
    if spec.pictures.is_some() {
        settings["hasPictures"] = json!(true);
    }
    if !spec.channels.is_empty() {
        settings["channels"] = json!(spec.channels);
    }
    if !spec.databases.is_empty() {
        settings["databases"] = json!(spec.databases);
    }
    if !spec.warm_up.is_empty() {
        // Invalid entries were refused when the version was deployed.
        let requests: Vec<WarmUpRequest> = spec.warm_up.iter().filter_map(|entry| entry.parse().ok()).collect();
        settings["warmUp"] = json!(requests);
    }
    settings.to_string()
}
