//! Why a command has no outcome, and why a group stops.

use onrush_types::Code;

/// Why a command has no outcome, or why a linearizable read failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// Not in the log: no quorum, no leader, or the node shuts down.
    #[error("{0}")]
    Unavailable(String),
    /// Not in the log: too many commands or reads are waiting.
    #[error("{0}")]
    Overloaded(String),
    /// The command was sent to the log, and whether it took effect is unknown. Repeating it is safe.
    #[error("{0}")]
    OutcomeUnknown(String),
    /// A bug, or a failed disk.
    #[error("{0}")]
    Internal(String),
}

impl ProposeError {
    /// The error code for the sender of a forwarded command.
    pub const fn code(&self) -> Code {
        match self {
            Self::Unavailable(_) => Code::Unavailable,
            Self::Overloaded(_) => Code::Overloaded,
            Self::OutcomeUnknown(_) => Code::OutcomeUnknown,
            Self::Internal(_) => Code::Internal,
        }
    }

    pub(crate) fn outcome_unknown(why: &str) -> Self {
        Self::OutcomeUnknown(format!(
            "{why}; it may have taken effect or may still do so, so repeat it only with the same request id or condition"
        ))
    }
}

/// openraft refused to start.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("Raft did not start: {0}")]
pub struct StartError(pub(crate) String);

/// Why a group no longer runs on this node. Final: a restart in place does not repair a disk.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum GroupError {
    /// The disk failed, or a bug.
    #[error("{0}")]
    Stopped(String),
    /// [`RaftGroup::run`](crate::RaftGroup::run) was called twice.
    #[error("the group's tasks are running already")]
    AlreadyRunning,
}
