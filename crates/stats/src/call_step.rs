//! The steps of a call: its requests to other hosts, and to the cluster's bindings.

use serde::{Deserialize, Serialize};

/// What a step asks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum StepKind {
    /// Another host.
    Fetch,
    /// A key-value store.
    Keys,
    /// An object store.
    Objects,
    /// A database.
    Sql,
    /// The picture service.
    Pictures,
    /// Another function, with a synchronous call.
    Function,
    /// The queue of asynchronous calls.
    Queue,
    /// A channel.
    Channel,
    /// A workflow or one of its runs.
    Workflow,
    /// The function's cache.
    Cache,
    /// The function's static files.
    Files,
}

impl StepKind {
    /// The word for logs, traces and metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Fetch => "fetch",
            Self::Keys => "keys",
            Self::Objects => "objects",
            Self::Sql => "sql",
            Self::Pictures => "pictures",
            Self::Function => "function",
            Self::Queue => "queue",
            Self::Channel => "channel",
            Self::Workflow => "workflow",
            Self::Cache => "cache",
            Self::Files => "files",
        }
    }
}

/// One step. It has no keys, paths, queries or headers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CallStep {
    /// What it asks.
    pub kind: StepKind,
    /// The method, and the host or the name of the binding.
    pub detail: String,
    /// Microseconds since the call reached its worker.
    pub start_us: u64,
    /// Microseconds for which the call has waited for the head and the body of the answer.
    pub duration_us: u64,
    /// A status, an error code, `ok`, `failed`, `cancelled` or `unfinished`.
    pub outcome: String,
}

impl CallStep {
    /// Whether it has failed through the other side, or has not ended.
    pub fn is_error(&self) -> bool {
        let is_good_status = self.outcome.parse::<u16>().is_ok_and(|status| status < 500);
        !is_good_status && !matches!(self.outcome.as_str(), "ok" | "not_found" | "conflict")
    }
}

/// The first steps of a call, and the sum of the others.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CallSteps {
    /// In the order of their start.
    pub listed: Vec<CallStep>,
    /// The number of further steps.
    pub further: u64,
    /// The sum of their microseconds.
    pub further_us: u64,
}
