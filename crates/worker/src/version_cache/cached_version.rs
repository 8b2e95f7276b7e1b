//! One version on this node, and how far its preparation is.

use std::sync::{
    Arc, OnceLock,
    atomic::{AtomicU32, AtomicU64, Ordering},
};

use onrush_catalog::{Function, FunctionVersion};
use onrush_invoke::InvokeError;
use onrush_runtime::Prepared;
use onrush_types::{Revision, SecretValue};
use parking_lot::Mutex;
use tokio::{sync::watch, time::Instant};

use super::retirement::Retirement;
use crate::{cap_share::CachedShare, function_table::FunctionState};

/// Stands for "the function has no cap of its own".
const NO_CAP: u32 = u32::MAX;

pub(crate) struct CachedVersion {
    /// The version in the catalog.
    pub(crate) definition: Arc<FunctionVersion>,
    /// The function's state in admission control; set by the first call.
    pub(crate) function_state: OnceLock<Arc<FunctionState>>,
    pub(crate) cap_share: CachedShare,
    /// The function's own cap, which overrides the version's.
    function_cap: AtomicU32,
    /// When its secrets were last changed. With other secrets the version is prepared anew.
    pub(super) secrets_changed: Mutex<Revision>,
    /// Those with which it is prepared.
    pub(super) secrets: Mutex<Option<Vec<(String, SecretValue)>>>,
    pub(super) prepared: OnceLock<Arc<dyn Prepared>>,
    pub(super) state: watch::Sender<PrepareState>,
    /// The number of its last use; see [`VersionCache::mark_used`](super::VersionCache).
    pub(super) last_used: AtomicU64,
    /// None unless it is replaced.
    pub(super) retirement: Mutex<Option<Retirement>>,
}

#[derive(Clone)]
pub(super) enum PrepareState {
    NotStarted,
    InProgress { failures: u32, since: Instant },
    Ready,
    Failed { failures: u32, error: InvokeError, retry_at: Instant },
}

impl CachedVersion {
    pub(super) fn new(definition: Arc<FunctionVersion>, secrets_changed: Revision) -> Arc<Self> {
        Arc::new(Self {
            definition,
            function_state: OnceLock::new(),
            cap_share: CachedShare::default(),
            function_cap: AtomicU32::new(NO_CAP),
            secrets_changed: Mutex::new(secrets_changed),
            secrets: Mutex::default(),
            prepared: OnceLock::new(),
            state: watch::Sender::new(PrepareState::NotStarted),
            last_used: AtomicU64::new(0),
            retirement: Mutex::default(),
        })
    }

    /// Maximum concurrent calls in the whole cluster.
    pub(crate) fn concurrency_cap(&self) -> Option<u32> {
        match self.function_cap.load(Ordering::Relaxed) {
            NO_CAP => self.definition.spec.limits.concurrency,
            cap => Some(cap),
        }
    }

    /// Takes over the function's own cap; returns whether it has changed.
    pub(super) fn update_cap(&self, function: &Function) -> bool {
        let cap = function.cap.unwrap_or(NO_CAP);
        self.function_cap.swap(cap, Ordering::Relaxed) != cap
    }

    /// The prepared code, if the version is ready.
    pub(crate) fn prepared(&self) -> Option<&Arc<dyn Prepared>> {
        self.prepared.get()
    }

    /// When the preparation began, if it is in progress.
    pub(crate) fn preparing_since(&self) -> Option<Instant> {
        match *self.state.borrow() {
            PrepareState::InProgress { since, .. } => Some(since),
            PrepareState::NotStarted | PrepareState::Ready | PrepareState::Failed { .. } => None,
        }
    }

    pub(super) fn has_failed(&self) -> bool {
        matches!(*self.state.borrow(), PrepareState::Failed { .. })
    }

    /// Why it could not be prepared, or why its instances do not start.
    pub(super) fn start_failure(&self) -> Option<String> {
        if let PrepareState::Failed { error, .. } = &*self.state.borrow() {
            return Some(error.to_string());
        }
        self.prepared()?.start_failure()
    }

    /// Consecutive failures to prepare it.
    pub(super) fn failures(&self) -> u32 {
        match *self.state.borrow() {
            PrepareState::InProgress { failures, .. } | PrepareState::Failed { failures, .. } => failures,
            PrepareState::NotStarted | PrepareState::Ready => 0,
        }
    }
}
