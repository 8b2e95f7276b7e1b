//! The reply to a call, and the load report that comes with it.

use std::{sync::Arc, time::Duration};

use onrush_types::{CallOutcome, VersionNumber};

use crate::{Body, WorkerTiming};

/// The load of a worker. Each reply carries one, and so does each refusal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct LoadReport {
    /// Admitted calls: queued, computing, or waiting for I/O.
    pub in_flight: u32,
    /// Calls in the queue for a slot.
    pub queued: u32,
    /// Calls that can compute at the same time.
    pub slots: u32,
    /// Estimated time in the queue for a new call.
    pub expected_wait: Duration,
    /// Calls that compute or are ready to. The rest of the calls in flight wait for something else, such as I/O.
    pub busy: u32,
    /// How long recent calls have computed on average, in microseconds; zero if the worker does not tell.
    pub compute_us: u32,
    /// How long the call took with which the report comes; zero in a report without a call.
    pub timing: WorkerTiming,
}

/// The reply to a call. Its body may still be streaming.
#[derive(Debug)]
pub struct Reply {
    /// The function's response. Its body holds the permit and the instance.
    pub response: http::Response<Body>,
    /// The node that ran the call; sent as `x-onrush-node`.
    pub node: Arc<str>,
    /// That node's load.
    pub load: LoadReport,
}

impl Reply {
    /// The outcome of the call, for statistics.
    pub fn outcome(&self) -> CallOutcome {
        CallOutcome::of_reply(self.response.status().as_u16())
    }
}

/// In the extensions of a reply's response: this earlier version ran instead of the one that was asked for, which was
/// not ready. Such a reply must not be cached for the version that was asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EarlierVersion(pub VersionNumber);
