//! The steps of a deploy or a release, on their way to the client.

use onrush_types::{Code, FunctionName};
use tokio::{sync::mpsc, time::timeout};

use crate::{ApiError, operations::KEEP_ALIVE_INTERVAL};

/// The name of steps that are warnings about the function, not progress.
pub const WARNING_STEP: &str = "warning";

/// The name of steps with the lines of an error that is too long for a gRPC status.
pub const ERROR_STEP: &str = "error";

/// More steps than the largest release reports without waiting, so that a slow reader misses none.
pub(crate) const STEP_BUFFER: usize = 1 << 16;

/// The output of a command waits while this many steps are unread, which leaves the rest of the buffer to the others.
const MAX_UNREAD_LINES: usize = 256;

/// A step of a deploy, as users see it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Step {
    /// Empty for a step of a single deploy, or of a whole release.
    pub(crate) function: String,
    pub(crate) step: &'static str,
    pub(crate) detail: String,
}

/// Reports the steps of a deploy. The default discards them.
#[derive(Clone, Default)]
pub struct Progress {
    listener: Option<mpsc::Sender<Step>>,
    function: String,
}

impl Progress {
    pub(crate) const fn new(listener: mpsc::Sender<Step>) -> Self {
        Self { listener: Some(listener), function: String::new() }
    }

    /// Reports the steps of one function of a release.
    pub(in crate::operations) fn of_function(&self, function: &FunctionName) -> Self {
        Self { listener: self.listener.clone(), function: function.to_string() }
    }

    pub(super) const fn has_listener(&self) -> bool {
        self.listener.is_some()
    }

    /// Whether the client that asked for the steps has gone.
    pub(in crate::operations) fn is_abandoned(&self) -> bool {
        self.listener.as_ref().is_some_and(mpsc::Sender::is_closed)
    }

    pub(in crate::operations) fn report(&self, step: &'static str, detail: impl Into<String>) {
        if let Some(listener) = &self.listener {
            drop(listener.try_send(Step { function: self.function.clone(), step, detail: detail.into() }));
        }
    }

    /// Runs long work with a step now and then, until the client disconnects.
    pub(super) async fn keep_alive<T>(&self, work: impl Future<Output = T>) -> Result<T, ApiError> {
        let Some(listener) = &self.listener else { return Ok(work.await) };
        let watch = async {
            while timeout(KEEP_ALIVE_INTERVAL, listener.closed()).await.is_err() {
                self.report("waiting", "for before-release");
            }
        };
        tokio::select! {
            outcome = work => Ok(outcome),
            () = watch => Err(ApiError::new(Code::Conflict, "the client has disconnected")),
        }
    }

    /// Unlike [`Progress::report`], it waits for a slow listener.
    pub(super) async fn deliver(&self, step: &'static str, detail: String) {
        let Some(listener) = &self.listener else { return };
        let free = listener.max_capacity().saturating_sub(MAX_UNREAD_LINES).max(1);
        if let Ok(mut permits) = listener.reserve_many(free).await
            && let Some(permit) = permits.next()
        {
            permit.send(Step { function: self.function.clone(), step, detail });
        }
    }
}
