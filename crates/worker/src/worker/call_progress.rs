//! How far a call has got on this node.

use std::sync::{Arc, OnceLock};

use onrush_invoke::{Reached, WorkerTiming};
use tokio::time::Instant;

use crate::ticket::Ticket;

/// How far a call got: needed when its deadline passes.
pub(super) struct CallProgress {
    pub(super) started: Instant,
    /// Set on admission; holds the ticket if the call was queued.
    admitted: OnceLock<Option<Arc<Ticket>>>,
}

impl CallProgress {
    pub(super) fn start() -> Self {
        Self { started: Instant::now(), admitted: OnceLock::new() }
    }

    pub(super) fn set_admitted(&self, ticket: Option<Arc<Ticket>>) {
        // A call is admitted once.
        self.admitted.set(ticket).ok();
    }

    /// How the time of a call was divided, which took this many microseconds.
    pub(super) fn timing(&self, elapsed_us: u32) -> WorkerTiming {
        let queued_us = match self.admitted.get() {
            Some(None) => 0,
            Some(Some(ticket)) if ticket.has_started() => ticket.waited(),
            // The call was refused.
            Some(Some(_)) | None => elapsed_us,
        };
        WorkerTiming { queued_us, instance_us: elapsed_us.saturating_sub(queued_us) }
    }

    pub(super) fn reached(&self) -> Reached {
        let has_started = |ticket: &Option<Arc<Ticket>>| ticket.as_ref().is_none_or(|ticket| ticket.has_started());
        if self.admitted.get().is_some_and(has_started) { Reached::MaybeRan } else { Reached::NotSent }
    }
}
