//! Settings of workflows: `[tune.workflows]`.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Settings of workflows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Config {
    /// Maximum number of unfinished [runs](docs/guides/workflows.md) per namespace; further ones get 429.
    pub runs: u32,
    /// How long a run may take, beside its `wait` steps and the timeouts of its signals; at most
    /// `[tune.calls] keep-results`.
    #[serde(with = "humantime_serde")]
    pub max_time: Duration,
}

impl Default for Config {
    fn default() -> Self {
        Self { runs: 10_000, max_time: Duration::from_hours(24) }
    }
}

impl Config {
    /// Validates the settings. Each message starts with the name of a setting.
    pub fn problems(&self, calls: &onrush_async_calls::Config) -> Vec<String> {
        let rules = [
            (self.runs > 0, "runs: must be above 0"),
            (!self.max_time.is_zero(), "max-time: must be above 0"),
            (
                self.max_time <= calls.keep_results,
                "max-time: must not be above [tune.calls] keep-results, because steps read the results of earlier ones",
            ),
        ];
        rules.into_iter().filter(|(holds, _)| !holds).map(|(_, problem)| problem.to_owned()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_are_valid_and_read_back() {
        let config = Config::default();
        let calls = onrush_async_calls::Config::default();
        assert_eq!(config.problems(&calls), Vec::<String>::new());
        assert_eq!(toml::from_str::<Config>(&toml::to_string(&config).unwrap()).unwrap(), config);
        let invalid = Config { runs: 0, max_time: Duration::from_hours(25) };
        assert_eq!(invalid.problems(&calls).len(), 2);
    }
}
