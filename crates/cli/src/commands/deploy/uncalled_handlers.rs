//! Handlers of a script that nothing would call.

use onrush_js_bundle::Handler;
use onrush_project::manifest::Manifest;
use onrush_types::{Label, TriggerSource};

/// A warning for each such handler of a function. `manifest` is the one that it is deployed from, if any.
pub(super) fn find_uncalled_handlers(name: &Label, handlers: &[Handler], manifest: Option<&Manifest>) -> Vec<String> {
    let mut own_triggers = manifest.iter().flat_map(|it| &it.triggers).filter(|trigger| trigger.function == *name);
    let has_schedule = own_triggers.any(|trigger| matches!(trigger.spec.source, TriggerSource::Schedule(_)));
    let mut callees = manifest.iter().flat_map(|it| it.functions.values()).flat_map(|function| &function.calls);
    let has_sender = callees.any(|callee| callee == name.as_str());

    let describe = |Handler { name: handler, place }: &Handler| {
        let need = match handler.as_str() {
            "scheduled" if !has_schedule => format!("a [[schedule]] with function = \"{name}\""),
            "queue" if !has_sender => format!("a function that sends to it, with calls = [\"{name}\"]"),
            _ => return None,
        };
        Some(format!("{place}: nothing in this deploy calls the handler `{handler}`; it needs {need}"))
    };
    handlers.iter().filter_map(describe).collect()
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::*;

    fn uncalled(rest: Option<&str>) -> String {
        let functions = "[function.app]\nsource = 'a.ts'\n[function.other]\nsource = 'b.ts'\n";
        let manifest = rest.map(|rest| Manifest::parse(&format!("{functions}{rest}"), PathBuf::from(".")).unwrap());
        let handlers =
            ["fetch", "scheduled", "queue"].map(|name| Handler { name: name.to_owned(), place: "a.ts:1".to_owned() });
        let warnings = find_uncalled_handlers(&"app".parse().unwrap(), &handlers, manifest.as_ref());
        warnings.iter().filter_map(|warning| warning.split('`').nth(1)).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn a_handler_needs_its_own_schedule_or_sender() {
        assert_eq!(uncalled(None), "scheduled queue");
        for (rest, expected) in [
            ("calls = ['other']\n[[schedule]]\nfunction = 'other'\nevery = '1m'", "scheduled queue"),
            ("[[trigger]]\nfunction = 'app'\nobjects = { store = 'photos' }", "scheduled queue"),
            ("[[schedule]]\nfunction = 'app@live'\nevery = '1m'", "queue"),
            ("calls = ['app']", "scheduled"),
        ] {
            assert_eq!(uncalled(Some(rest)), expected, "{rest}");
        }
    }
}
