//! Flows: the calls of a function that share a key. Flows are served round-robin, and each can have its own limits.

use std::borrow::Cow;

use onrush_types::{FlowLimits, QueueLimits};

/// Identifies the flow of a call. Stored from cluster version 8.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FlowKey {
    /// The header `x-onrush-key`. The function's limits per key apply.
    Client(String),
    /// A step of a workflow, which has its own limit.
    Step {
        /// Unique among all steps. Must not contain a slash.
        name: String,
        /// Maximum number of the step's calls that run concurrently.
        concurrency: u32,
        /// The position of this call in its step. Lower positions start first.
        index: u32,
    },
}

impl FlowKey {
    /// The flow's name in row keys. It contains no slash, and encodes which limits apply.
    pub(crate) fn flow_name(&self) -> String {
        match self {
            Self::Client(key) => format!("k{}", escape_slashes(key)),
            Self::Step { name, concurrency, .. } => format!("s{concurrency}-{name}"),
        }
    }

    pub(crate) const fn rank(&self) -> u32 {
        match self {
            Self::Client(_) => 0,
            Self::Step { index, .. } => *index,
        }
    }

    /// The key, if a client has set it.
    pub fn of_client(&self) -> Option<&str> {
        match self {
            Self::Client(key) => Some(key),
            Self::Step { .. } => None,
        }
    }
}

/// The limits of the flow with this name.
pub(crate) fn limits_of_flow(name: &str, function: &QueueLimits) -> FlowLimits {
    match name.strip_prefix('s').and_then(|rest| rest.split_once('-')) {
        Some((concurrency, _)) => FlowLimits { rate: None, concurrency: concurrency.parse().ok() },
        None => function.per_key,
    }
}

/// Keys are ASCII, so the replacement occurs in none of them.
fn escape_slashes(key: &str) -> Cow<'_, str> {
    if key.contains('/') { key.replace('/', "\u{f7}").into() } else { key.into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_flow_tells_its_limits_and_has_no_slash() {
        let per_key = FlowLimits { rate: "1/s".parse().ok(), concurrency: None };
        let function = QueueLimits { per_key, ..QueueLimits::default() };
        let client = FlowKey::Client("s3-a/b".to_owned()).flow_name();
        assert!(!client.contains('/'));
        assert_eq!(limits_of_flow(&client, &function), per_key);
        let step = FlowKey::Step { name: "a-1".to_owned(), concurrency: 20, index: 3 }.flow_name();
        assert_eq!(limits_of_flow(&step, &function), FlowLimits { rate: None, concurrency: Some(20) });
    }
}
