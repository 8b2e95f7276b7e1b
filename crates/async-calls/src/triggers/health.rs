//! The state and the last error of each trigger.
//!
//! Any node can see a trigger fail: the leader follows sources and fires schedules, and every gateway receives
//! webhooks. Each node collects its reports in memory and periodically merges them into the trigger's row, so a flood
//! of failures causes a bounded number of writes and log lines. A failure expires unless it is reported again, because
//! a different node may see the next success.

use std::{collections::BTreeMap, time::Duration};

use bytes::Bytes;
use onrush_catalog::Catalog;
use onrush_kv::{Change, Consistency, Key, StoreError, Write};
use onrush_types::{Label, TriggerSource, to_millis};
use parking_lot::Mutex;
use prost::Message;
use tokio::time::Instant;
use tracing::{debug, warn};

use super::EventSink;
use crate::{
    CallQueue,
    changes::delete_unchanged_row,
    encoding::{Stored, decode_message, encode_message, unreadable},
    metrics,
    rows::{CallsView, health_key, health_prefix},
};

/// Minimum time between two writes of a node for one trigger.
const WRITE_INTERVAL: Duration = Duration::from_secs(5);

/// Minimum time between two log lines about one trigger.
const LOG_INTERVAL: Duration = Duration::from_secs(30);

/// How long a failure counts without another report, and how long a node relies on its own last report.
const REPORT_LIFETIME: Duration = Duration::from_mins(1);

const MAX_ERROR_CHARS: usize = 400;

/// Maximum number of rows per read and write.
const PAGE: usize = 200;

/// The health of a trigger, as operators see it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TriggerState {
    /// No failure is known.
    Active,
    /// The leader has not reached the broker yet.
    Connecting,
    /// Its events cannot be fetched or stored.
    Failing,
    /// An operator has paused the schedule.
    Paused,
    /// It comes from a backup, and waits for its release.
    Held,
    /// The cluster version is below 8, or the state cannot be read.
    Unknown,
}

/// The row of a trigger.
#[derive(Clone, PartialEq, Message)]
pub(super) struct TriggerHealth {
    /// The revision of the catalog that last changed the trigger.
    #[prost(uint64, tag = "1")]
    pub(super) definition: u64,
    /// Empty if there was none.
    #[prost(string, tag = "2")]
    pub(super) last_error: String,
    #[prost(uint64, tag = "3")]
    pub(super) last_error_ms: u64,
    /// When it was last seen to fail; `None` if it has worked since.
    #[prost(uint64, optional, tag = "4")]
    failed_ms: Option<u64>,
}

/// What this node has observed of triggers, by the key of their row.
#[derive(Default)]
pub(crate) struct HealthReports(Mutex<BTreeMap<Key, LocalReports>>);

#[derive(Default)]
struct LocalReports {
    definition: u64,
    /// Whether the last report was a success.
    is_working: bool,
    unwritten: Option<HealthChange>,
    written_at: Option<Instant>,
    logged_at: Option<Instant>,
}

/// The combined effect of several reports.
#[derive(Clone, Default)]
struct HealthChange {
    /// A sender's mistake does not change whether the trigger is failing.
    verdict: Option<Verdict>,
    /// The most recent error.
    error: Option<TimedError>,
    /// Whether a trigger without a row counts as connecting.
    needs_row: bool,
}

#[derive(Clone)]
struct TimedError {
    message: String,
    at_ms: u64,
}

/// A change on its way to a trigger's row.
struct PendingChange {
    key: Key,
    /// The revision of the trigger's definition that the reports are about.
    definition: u64,
    change: HealthChange,
}

#[derive(Clone, Copy)]
enum Verdict {
    Working,
    Failed { at_ms: u64 },
}

impl TriggerState {
    /// The name in responses.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Connecting => "connecting",
            Self::Failing => "failing",
            Self::Paused => "paused",
            Self::Held => "held",
            Self::Unknown => "unknown",
        }
    }
}

impl TriggerHealth {
    pub(super) fn is_failing(&self, now_ms: u64) -> bool {
        self.failed_ms.is_some_and(|failed_ms| failed_ms.abs_diff(now_ms) < to_millis(REPORT_LIFETIME))
    }
}

impl Stored for TriggerHealth {
    fn encode(&self) -> Bytes {
        encode_message(self)
    }

    fn decode(bytes: &Bytes) -> Result<Self, StoreError> {
        decode_message(bytes).ok_or_else(unreadable)
    }
}

impl HealthChange {
    /// The new row; `None` if the stored one stays.
    fn apply(self, definition: u64, stored: Option<TriggerHealth>) -> Option<TriggerHealth> {
        if stored.as_ref().is_some_and(|stored| stored.definition > definition) {
            return None;
        }
        let stored = stored.filter(|stored| stored.definition == definition);
        let must_create = self.needs_row && stored.is_none();
        let before = stored.unwrap_or_else(|| TriggerHealth { definition, ..TriggerHealth::default() });

        let mut health = before.clone();
        if let Some(TimedError { message, at_ms }) = self.error {
            health.last_error = message;
            health.last_error_ms = at_ms;
        }
        match self.verdict {
            Some(Verdict::Working) => health.failed_ms = None,
            Some(Verdict::Failed { at_ms }) => health.failed_ms = Some(at_ms),
            None => {}
        }
        (must_create || health != before).then_some(health)
    }
}

impl EventSink {
    /// Records that the trigger works, for example because its source is connected.
    pub fn report_working(&self) {
        self.update_reports(|reports| {
            if !std::mem::replace(&mut reports.is_working, true) {
                let change = reports.unwritten.get_or_insert_default();
                change.verdict = Some(Verdict::Working);
                change.needs_row = matches!(self.source(), TriggerSource::Nats(_));
            }
        });
    }

    /// Records that events cannot be fetched or stored. Call it at least once a minute while the failure lasts.
    pub fn report_failure(&self, reason: &str) {
        metrics::count_trigger_failure(self.source().kind());
        let error = self.describe_error(reason);
        let must_log = self.update_reports(|reports| {
            reports.is_working = false;
            let change = reports.unwritten.get_or_insert_default();
            change.verdict = Some(Verdict::Failed { at_ms: error.at_ms });
            change.error = Some(error);
            let must_log = reports.logged_at.is_none_or(|at| at.elapsed() >= LOG_INTERVAL);
            if must_log {
                reports.logged_at = Some(Instant::now());
            }
            must_log
        });
        if must_log {
            warn!(trigger = %self.name(), function = %self.function(), why = reason, "trigger is failing");
        }
    }

    /// Records an event that was refused through its sender's fault. Any client can cause this, so the trigger's state
    /// does not change.
    pub fn report_refusal(&self, reason: &str) {
        let error = self.describe_error(reason);
        self.update_reports(|reports| reports.unwritten.get_or_insert_default().error = Some(error));
    }

    /// Timestamps an error, and makes its text safe for terminals.
    fn describe_error(&self, reason: &str) -> TimedError {
        let printable = reason.chars().map(|letter| if letter.is_control() { ' ' } else { letter });
        TimedError { message: printable.take(MAX_ERROR_CHARS).collect(), at_ms: self.queue.deps.clock.now_ms() }
    }

    fn update_reports<T>(&self, update: impl FnOnce(&mut LocalReports) -> T) -> T {
        let key = health_key(&self.function().namespace, self.name());
        let mut all = self.queue.health.0.lock();
        let reports = all.entry(key).or_default();
        if reports.definition != self.definition.0 {
            *reports = LocalReports { definition: self.definition.0, ..LocalReports::default() };
        }
        update(reports)
    }
}

impl HealthReports {
    /// Takes one page of the changes that are due to be written.
    fn take_due(&self) -> Vec<PendingChange> {
        let mut all = self.0.lock();
        let is_younger = |at: Option<Instant>, age| at.is_some_and(|at: Instant| at.elapsed() < age);
        all.retain(|_, reports| reports.unwritten.is_some() || is_younger(reports.written_at, REPORT_LIFETIME));
        let due = all.iter_mut().filter(|(_, reports)| !is_younger(reports.written_at, WRITE_INTERVAL));
        let taken = due.filter_map(|(key, reports)| {
            let change = reports.unwritten.take()?;
            reports.written_at = Some(Instant::now());
            Some(PendingChange { key: key.clone(), definition: reports.definition, change })
        });
        taken.take(PAGE).collect()
    }

    /// Puts back changes that were not written, unless newer changes exist.
    fn requeue(&self, changes: Vec<PendingChange>) {
        let mut all = self.0.lock();
        for PendingChange { key, definition, change } in changes {
            if let Some(reports) = all.get_mut(&key).filter(|reports| reports.definition == definition) {
                reports.unwritten.get_or_insert(change);
            }
        }
    }
}

impl CallQueue {
    /// Writes the reports that are due.
    pub(super) async fn write_health(&self) {
        loop {
            let changes = self.health.take_due();
            if changes.is_empty() {
                return;
            }
            if let Err(error) = self.write_health_page(&changes).await {
                debug!(%error, "states of triggers were not written, trying again");
                return self.health.requeue(changes);
            }
        }
    }

    async fn write_health_page(&self, changes: &[PendingChange]) -> Result<(), StoreError> {
        let keys: Vec<_> = changes.iter().map(|pending| pending.key.clone()).collect();
        let entries = self.deps.keys.get(&self.store, &keys, Consistency::Fresh).await?;
        let mut writes = Vec::new();
        for (PendingChange { key, definition, change }, entry) in changes.iter().zip(entries) {
            let stored = entry.and_then(|entry| <TriggerHealth as Stored>::decode(&entry.value).ok());
            if let Some(health) = change.clone().apply(*definition, stored) {
                writes.push(Write::new(key.clone(), Change::Set { value: Stored::encode(&health), expires_ms: None }));
            }
        }
        if !writes.is_empty() {
            self.deps.keys.write(&self.store, writes).await?;
        }
        Ok(())
    }
}

/// What the leader finds in the rows of all triggers.
#[derive(Default)]
pub(super) struct HealthSurvey {
    /// The kind of each failing trigger.
    pub(super) failing: Vec<&'static str>,
    /// Deletes the rows of triggers that were changed or removed.
    pub(super) outdated: Vec<Vec<Write>>,
}

pub(super) fn survey_health(view: CallsView<'_>, catalog: &Catalog) -> HealthSurvey {
    let find_trigger = |key: &Key| {
        let (namespace, name) = key.as_str().get(2..)?.split_once('/')?;
        let (_, trigger) = catalog.trigger(&namespace.parse::<Label>().ok()?, &name.parse().ok()?)?;
        Some(trigger)
    };

    let mut survey = HealthSurvey::default();
    for (key, entry) in view.entries(&health_prefix(None)) {
        let Ok(health) = <TriggerHealth as Stored>::decode(&entry.value) else { continue };
        match find_trigger(&key).filter(|trigger| trigger.changed.0 == health.definition) {
            Some(trigger) if health.is_failing(view.now_ms) => survey.failing.push(trigger.spec.source.kind()),
            None if health.definition <= catalog.revision.0 => {
                survey.outdated.push(delete_unchanged_row(key, entry.revision));
            }
            Some(_) | None => {}
        }
    }
    survey
}

#[cfg(test)]
mod tests;
