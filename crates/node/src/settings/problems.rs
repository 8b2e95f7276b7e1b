//! Collects the problems of settings, each under the name that its source gives the setting.

use std::fmt::Display;

use super::{SettingSources, SettingsProblem};

pub(super) struct Problems {
    sources: SettingSources,
}

impl Problems {
    /// Begins with what could not be read from the sources.
    pub(super) const fn new(sources: SettingSources) -> Self {
        Self { sources }
    }

    /// `key` is the setting's path in the file, such as `name` or `tune.stores.timeout`.
    pub(super) fn add(&mut self, key: &str, why: impl Display) {
        let setting = self.sources.locate(key);
        self.sources.problems.push(SettingsProblem { setting, why: why.to_string() });
    }

    /// Adds a missing setting, unless its value was reported as unreadable.
    pub(super) fn add_missing(&mut self, key: &str, why: &str) {
        if !self.sources.has_unreadable(key) {
            self.add(key, why);
        }
    }

    /// Adds the violated rules of a component, which have the form `key: why`.
    pub(super) fn add_table(&mut self, table: &str, rules: impl IntoIterator<Item = impl AsRef<str>>) {
        for rule in rules {
            match rule.as_ref().split_once(": ") {
                Some((key, why)) => self.add(&format!("{table}.{key}"), why),
                None => self.add(table, rule.as_ref()),
            }
        }
    }

    /// Unwraps a value, or adds its error.
    pub(super) fn check<T, E: Display>(&mut self, key: &str, value: Result<T, E>) -> Option<T> {
        value.map_err(|error| self.add(key, error)).ok()
    }

    pub(super) fn into_list(self) -> Vec<SettingsProblem> {
        self.sources.problems
    }
}
