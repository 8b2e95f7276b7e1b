//! How fast, and how many at a time, the asynchronous calls of a function start.

use std::fmt;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::Rate;

/// Limits that delay asynchronous calls instead of refusing them. They hold for the whole cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct QueueLimits {
    /// Attempts that start per time, such as `200/s`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub rate: Option<Rate>,
    /// Attempts that run concurrently.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub concurrency: Option<u32>,
    /// The limits for each value of the header `x-onrush-key`.
    #[serde(alias = "per-key", skip_serializing_if = "FlowLimits::is_unlimited")]
    pub per_key: FlowLimits,
}

/// A rate and a concurrency, for the calls of a function or of one key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct FlowLimits {
    /// Attempts that start per time, such as `200/s`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub rate: Option<Rate>,
    /// Attempts that run concurrently.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub concurrency: Option<u32>,
}

impl QueueLimits {
    /// The limits for all calls, and those for each key.
    pub const fn new(total: FlowLimits, per_key: FlowLimits) -> Self {
        Self { rate: total.rate, concurrency: total.concurrency, per_key }
    }

    /// The limits for all calls of the function together.
    pub const fn total(&self) -> FlowLimits {
        FlowLimits { rate: self.rate, concurrency: self.concurrency }
    }

    /// Whether no limit is set.
    pub const fn is_unlimited(&self) -> bool {
        self.total().is_unlimited() && self.per_key.is_unlimited()
    }

    /// What is wrong with the limits, and what to do.
    pub fn problem(&self) -> Option<String> {
        let has_zero = self.concurrency == Some(0) || self.per_key.concurrency == Some(0);
        has_zero.then(|| "concurrency must be at least 1; `onrush queue pause` stops all calls".to_owned())
    }
}

impl FlowLimits {
    /// Whether no limit is set.
    pub const fn is_unlimited(&self) -> bool {
        self.rate.is_none() && self.concurrency.is_none()
    }
}

impl fmt::Display for FlowLimits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.rate, self.concurrency) {
            (Some(rate), Some(calls)) => write!(f, "rate {rate}, concurrency {calls}"),
            (Some(rate), None) => write!(f, "rate {rate}"),
            (None, Some(calls)) => write!(f, "concurrency {calls}"),
            (None, None) => f.write_str("no limit"),
        }
    }
}

impl fmt::Display for QueueLimits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; per key: {}", self.total(), self.per_key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_read_back_with_both_spellings_and_mistakes_are_refused() {
        let read = serde_json::from_str::<QueueLimits>;
        let limits = read(r#"{"rate": "200/s", "per-key": {"rate": "5/10s", "concurrency": 1}}"#).unwrap();
        assert_eq!(limits.to_string(), "rate 200/s; per key: rate 5/10s, concurrency 1");
        let written = serde_json::to_string(&limits).unwrap();
        assert_eq!(written, r#"{"rate":"200/s","per_key":{"rate":"5/10s","concurrency":1}}"#);
        assert_eq!(serde_json::from_str::<QueueLimits>(&written).unwrap(), limits);
        assert!(read(r#"{"rate": "200"}"#).is_err() && read(r#"{"per_key": {"burst": 1}}"#).is_err());
        assert!(read(r#"{"per_key": {"concurrency": 0}}"#).unwrap().problem().is_some());
    }
}
