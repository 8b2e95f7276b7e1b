//! The keys `assets` and `bundle` of a function, for one environment of a Wrangler file.

use onrush_assets::NotFound;
use onrush_js_bundle::BundleRules;
use serde_json::{Value, json};

use super::config::{RuleType, WorkerConfig};
use crate::manifest::assets::FunctionFirst;

/// From this compatibility date on, a navigation without a file gets the page of `not_found_handling`.
const NAVIGATION_DATE: &str = "2025-04-01";
const NAVIGATION_FLAG: &str = "assets_navigation_prefers_asset_serving";
const NO_NAVIGATION_FLAG: &str = "assets_navigation_has_no_effect";

const NO_DIRECTORY: &str =
    "assets has no `directory`. If Cloudflare's plugin for Vite sets it, build the project first";

/// An environment inherits each of these keys as a whole, except for `define`.
pub(super) struct InheritedConfig<'a> {
    pub(super) own: &'a WorkerConfig,
    /// The same as `own`, for the top level.
    pub(super) top: &'a WorkerConfig,
}

impl<'a> InheritedConfig<'a> {
    fn get<T>(&self, key: impl Fn(&'a WorkerConfig) -> &'a Option<T>) -> Option<&'a T> {
        key(self.own).as_ref().or(key(self.top).as_ref())
    }

    pub(super) fn translate_assets(&self) -> Result<Option<Value>, String> {
        let Some(assets) = self.get(|config| &config.assets) else { return Ok(None) };
        if assets.directory.is_none() {
            return Err(NO_DIRECTORY.to_owned());
        }
        let has_page = assets.not_found_handling.is_some_and(|handling| handling != NotFound::None);
        let has_patterns =
            matches!(assets.run_worker_first, Some(FunctionFirst::Paths(_) | FunctionFirst::Always(true)));
        let has_code = self.get(|config| &config.main).is_some();

        let mut table = json!(assets);
        if self.gives_navigations_to_code()? && has_page && has_code && !has_patterns {
            table["function-gets-navigations"] = true.into();
        }
        Ok(Some(table))
    }

    /// Cloudflare deploys no file without a date, so such a file gets the newest rules.
    fn gives_navigations_to_code(&self) -> Result<bool, String> {
        let date = self.get(|config| &config.compatibility_date).map_or(NAVIGATION_DATE, String::as_str);
        if !date.bytes().map(|byte| if byte.is_ascii_digit() { b'0' } else { byte }).eq(*b"0000-00-00") {
            return Err(format!("compatibility_date: expected a date such as {NAVIGATION_DATE}, got {date:?}"));
        }
        let has_flag =
            |name: &str| self.get(|config| &config.compatibility_flags).into_iter().flatten().any(|it| it == name);
        Ok(!has_flag(NAVIGATION_FLAG) && (has_flag(NO_NAVIGATION_FLAG) || date < NAVIGATION_DATE))
    }

    /// Imports are followed in any case, so rules for JavaScript have nothing to add.
    pub(super) fn translate_bundle(&self) -> BundleRules {
        let mut rules = BundleRules::default();
        if self.get(|config| &config.no_bundle) != Some(&true) {
            rules.define.clone_from(&self.own.define);
            rules.alias.clone_from(&self.top.alias);
        }
        for rule in self.get(|config| &config.rules).into_iter().flatten() {
            let patterns = match rule.kind {
                RuleType::Text => &mut rules.text,
                RuleType::Data => &mut rules.data,
                RuleType::CompiledWasm => &mut rules.wasm,
                RuleType::EsModule | RuleType::CommonJs => continue,
            };
            patterns.extend(rule.globs.iter().cloned());
        }
        rules
    }
}

/// Adds the defaults of the keys that only the top level sets, because a manifest would merge the two tables.
pub(super) fn hide_inherited_assets(own: &mut Value, top: &Value) {
    for (key, default) in [
        ("not-found", json!("none")),
        ("html-handling", json!("auto-trailing-slash")),
        ("function-first", json!(false)),
        ("function-gets-navigations", json!(false)),
    ] {
        if own.get(key).is_none() && top.get(key).is_some() {
            own[key] = default;
        }
    }
}
