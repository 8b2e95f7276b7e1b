//! The clock that the components of a node read. Reading it takes no lock.

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering::SeqCst},
};

use onrush_catalog::{Catalog, Eras};
use onrush_proto::internal::TimeReport;
use onrush_seams::WallClock;
use parking_lot::Mutex;
use tokio::{
    sync::{Notify, watch},
    time::Instant,
};

use crate::{
    ClockReport,
    steering::{Estimate, TOLERANCE_MS},
};

/// Instead of an offset: the time is that of the system clock, including its steps.
const FOLLOWS_SYSTEM: i64 = i64::MIN;

/// The latest time that the cluster had in an era. Marks are ordered by era first.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct TimeMark {
    /// The era.
    pub era: u64,
    /// The time, in milliseconds since the epoch.
    pub latest_ms: u64,
}

/// What a node stores to notice a step back across a restart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StoredTime {
    /// The latest time that this node has seen.
    pub seen: TimeMark,
    /// The latest time that it knows a majority of the members to have seen.
    pub agreed: TimeMark,
}

/// The cluster's time on this node. Until [`ClockSync`](crate::ClockSync) has heard other members, it is the time of
/// the system clock.
pub struct ClusterClock {
    system: Arc<dyn WallClock>,
    started: Instant,
    /// The time minus the monotonic clock.
    offset_ms: AtomicI64,
    is_confirmed: AtomicBool,
    era: AtomicU64,
    /// The latest confirmed time in `era`.
    latest_ms: AtomicU64,
    /// The latest time that a majority of the members has seen. Nodes pass it on, so it outlasts those members. Its
    /// era may be one that this node's catalog does not have yet.
    agreed: Mutex<TimeMark>,
    eras: Mutex<Eras>,
    /// Notified when a member asks for the time while it is unconfirmed: that member may confirm it.
    pub(crate) asked: Notify,
    /// The end of an era that a majority has seen and the catalog may lack.
    pub(crate) rewind: watch::Sender<Option<TimeMark>>,
}

impl ClusterClock {
    /// `stored` is the last [`mark`](Self::mark) of this node's previous process.
    pub fn new(system: Arc<dyn WallClock>, stored: Option<StoredTime>) -> Arc<Self> {
        let mark = stored.map(|stored| stored.seen);
        Arc::new(Self {
            system,
            started: Instant::now(),
            offset_ms: FOLLOWS_SYSTEM.into(),
            is_confirmed: false.into(),
            era: mark.map_or(0, |mark| mark.era).into(),
            latest_ms: mark.map_or(0, |mark| mark.latest_ms).into(),
            agreed: Mutex::new(stored.map(|stored| stored.agreed).unwrap_or_default()),
            eras: Mutex::default(),
            asked: Notify::new(),
            rewind: watch::Sender::default(),
        })
    }

    /// How far the system clock is ahead of the cluster's time; negative if it is behind, and 0 while it is right.
    pub fn deviation_ms(&self) -> i64 {
        let deviation_ms = to_signed(self.system.now_ms()) - to_signed(self.now_ms());
        if deviation_ms.unsigned_abs() <= TOLERANCE_MS { 0 } else { deviation_ms }
    }

    /// What a later process of this node should know.
    pub fn mark(&self) -> StoredTime {
        let seen = TimeMark { era: self.era(), latest_ms: self.raise_latest() };
        StoredTime { seen, agreed: *self.agreed.lock() }
    }

    /// Answers the other members' requests for the time.
    pub fn time_reporter(self: &Arc<Self>) -> impl Fn() -> TimeReport + Send + Sync + use<> {
        let clock = Arc::clone(self);
        move || clock.answer().into()
    }

    pub(crate) fn answer(&self) -> ClockReport {
        let report = self.report();
        if !report.is_confirmed {
            self.asked.notify_one();
        }
        report
    }

    pub(crate) fn report(&self) -> ClockReport {
        let is_confirmed = self.is_confirmed();
        let mark = TimeMark { era: self.era(), latest_ms: self.raise_latest() };
        let agreed = *self.agreed.lock();
        ClockReport { system_ms: self.system.now_ms(), cluster_ms: self.now_ms(), is_confirmed, mark, agreed }
    }

    pub(crate) fn monotonic_ms(&self) -> i64 {
        i64::try_from(self.started.elapsed().as_millis()).unwrap_or(i64::MAX)
    }

    /// The system clock minus the monotonic clock.
    pub(crate) fn system_offset(&self) -> i64 {
        // A thread that was suspended between the two readings would see a step.
        let read = || {
            let before_ms = self.monotonic_ms();
            let offset = to_signed(self.system.now_ms()) - before_ms;
            (offset, self.monotonic_ms() - before_ms <= 1)
        };
        let exact = std::iter::repeat_with(read).take(3).find(|(_, is_exact)| *is_exact);
        exact.unwrap_or_else(read).0
    }

    /// The current time, for the system clock's offset `system`.
    pub(crate) fn estimate(&self, system: i64) -> Estimate {
        let offset = Some(self.offset_ms.load(SeqCst)).filter(|offset| *offset != FOLLOWS_SYSTEM);
        Estimate { offset: offset.unwrap_or(system), is_confirmed: self.is_confirmed() }
    }

    /// Sets the time. With `follows_system` it also makes the next steps of the system clock.
    pub(crate) fn set(&self, estimate: Estimate, follows_system: bool) {
        self.raise_latest();
        self.offset_ms.store(if follows_system { FOLLOWS_SYSTEM } else { estimate.offset }, SeqCst);
        // After the offset, so that the previous time never counts as confirmed.
        self.is_confirmed.store(estimate.is_confirmed, SeqCst);
    }

    /// Takes the eras from the catalog, and stops following the system clock when the first other member joins.
    pub(crate) fn follow_catalog(&self, catalog: &Catalog) {
        self.eras.lock().clone_from(&catalog.eras);
        if self.era.swap(catalog.eras.current, SeqCst) != catalog.eras.current {
            self.latest_ms.store(self.agreed_ms(), SeqCst);
        }

        let was_alone = self.is_confirmed() && self.offset_ms.load(SeqCst) == FOLLOWS_SYSTEM;
        if was_alone && catalog.nodes.values().filter(|node| !node.roles.ephemeral).count() > 1 {
            self.set(self.estimate(self.system_offset()), false);
            self.raise_agreed(TimeMark { era: self.era(), latest_ms: self.raise_latest() });
        }
    }

    /// Adopts a time that a majority has seen, whether or not this node has seen it.
    pub(crate) fn raise_agreed(&self, mark: TimeMark) {
        let mut agreed = self.agreed.lock();
        *agreed = mark.max(*agreed);
        drop(agreed);
        self.latest_ms.fetch_max(self.agreed_ms(), SeqCst);
    }

    /// Forgets that this node has seen a later time than the majority.
    pub(crate) fn limit_latest_to_agreed(&self) {
        self.latest_ms.fetch_min(self.agreed_ms(), SeqCst);
    }

    /// The latest time that a majority has seen in the current era; 0 if none is known.
    fn agreed_ms(&self) -> u64 {
        let agreed = *self.agreed.lock();
        if agreed.era == self.era() { agreed.latest_ms } else { 0 }
    }

    /// Records the current time if it is confirmed. Returns the latest recorded one.
    fn raise_latest(&self) -> u64 {
        let latest_ms = self.latest_ms.load(SeqCst);
        let now_ms = if self.is_confirmed() { self.now_ms() } else { 0 };
        // At most one write in a millisecond, so that cores rarely compete for the value.
        if now_ms > latest_ms {
            self.latest_ms.fetch_max(now_ms, SeqCst);
        }
        latest_ms.max(now_ms)
    }
}

impl WallClock for ClusterClock {
    fn now_ms(&self) -> u64 {
        match self.offset_ms.load(SeqCst) {
            FOLLOWS_SYSTEM => self.system.now_ms(),
            offset => u64::try_from(self.monotonic_ms().saturating_add(offset)).unwrap_or(0),
        }
    }

    fn is_confirmed(&self) -> bool {
        self.is_confirmed.load(SeqCst)
    }

    fn era(&self) -> u64 {
        self.era.load(SeqCst)
    }

    fn latest_ms_since(&self, era: u64) -> u64 {
        let current = self.era();
        // A later era is one that this node's catalog does not have yet.
        let in_current_ms = if era <= current { self.raise_latest() } else { 0 };
        let in_ended_ms = if era < current { self.eras.lock().latest_ms_since(era) } else { 0 };
        self.now_ms().max(in_current_ms).max(in_ended_ms)
    }
}

/// A time as a signed number, small enough that sums and differences of two do not overflow.
pub(crate) fn to_signed(time_ms: u64) -> i64 {
    i64::try_from(time_ms).unwrap_or(i64::MAX).min(i64::MAX / 4)
}
