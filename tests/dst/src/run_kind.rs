//! The kinds of runs, and what differs between them for the nodes and their clients.

use std::{fmt, time::Duration};

/// What a seed draws.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum RunKind {
    /// A fault at all times, on a fixed set of machines.
    Faults,
    /// An operator's commands, wrong clocks and floods, while machines come and go.
    Operator,
}

impl RunKind {
    /// The clients of the catalog, of keys and of synchronous calls at every node.
    pub(crate) const fn clients_per_node(self) -> usize {
        match self {
            Self::Faults => 2,
            Self::Operator => 1,
        }
    }
}

impl fmt::Display for RunKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Faults => "faults",
            Self::Operator => "operator",
        })
    }
}

/// What holds for all nodes of a run.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RunSettings {
    pub(crate) kind: RunKind,
    /// How long calls and runs are tried, and how long their results and idempotency keys are kept.
    pub(crate) retention: Duration,
}
