//! Who gets the next connection: the caller that holds the fewest. Pure.

use std::{collections::BTreeMap, time::Duration};

use tokio::time::Instant;

use crate::{
    Caller,
    concurrency_limit::{Completion, ConcurrencyLimit},
};

/// The limits of one pool's queue. The callers that wait share them equally.
const MAX_WAITING: usize = 10_000;
const MAX_WAITING_BYTES: usize = 64 << 20;

/// How long a connection is kept free for a function after its last request.
const RESERVATION: Duration = Duration::from_secs(10);

/// The place of a request in its caller's queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Ticket(u64);

/// Why a request does not wait.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    QueueFull,
    /// With the estimated time until it would finish.
    TooSlow(Duration),
}

/// What admission needs to know of a request.
pub(crate) struct Demand {
    pub(crate) bytes: usize,
    pub(crate) max_wait: Duration,
}

pub(crate) struct FairQueue<Job> {
    callers: BTreeMap<Caller, CallerQueue<Job>>,
    last_ticket: u64,
    waiting: usize,
}

struct CallerQueue<Job> {
    jobs: BTreeMap<Ticket, (Job, usize)>,
    bytes: usize,
    running: u32,
    limit: ConcurrencyLimit,
    /// When a request last started or finished. Breaks ties, which makes equal callers take turns.
    served_at: Option<Instant>,
    /// Moving average of the time that its requests hold a connection.
    mean_time: Duration,
}

impl<Job> CallerQueue<Job> {
    const fn new() -> Self {
        Self {
            jobs: BTreeMap::new(),
            bytes: 0,
            running: 0,
            limit: ConcurrencyLimit::new(),
            served_at: None,
            mean_time: Duration::ZERO,
        }
    }

    fn was_served_recently(&self, now: Instant) -> bool {
        self.served_at.is_some_and(|at| now < at + RESERVATION)
    }
}

impl<Job> FairQueue<Job> {
    pub(crate) const fn new() -> Self {
        Self { callers: BTreeMap::new(), last_ticket: 0, waiting: 0 }
    }

    pub(crate) const fn waiting(&self) -> usize {
        self.waiting
    }

    /// A caller without waiting requests is never refused. The others have to finish within `max_wait`, since a
    /// statement that is cancelled at its deadline has loaded the server in vain.
    pub(crate) fn push(
        &mut self,
        caller: &Caller,
        job: Job,
        demand: &Demand,
        connections: u32,
    ) -> Result<Ticket, Refusal> {
        let contenders = self.callers.values().filter(|queue| !queue.jobs.is_empty()).count();
        let running: u32 = self.callers.values().map(|queue| queue.running).sum();
        let queue = self.callers.entry(caller.clone()).or_insert_with(CallerQueue::new);
        if !queue.jobs.is_empty() {
            if queue.jobs.len() >= MAX_WAITING / contenders
                || queue.bytes + demand.bytes > MAX_WAITING_BYTES / contenders
            {
                return Err(Refusal::QueueFull);
            }
            // The requests that run or start before this one, and this one.
            let (ahead, running, connections) = match queue.limit.current() {
                Some(limit) if limit as usize * contenders < connections as usize => (queue.jobs.len(), limit, limit),
                _ => (queue.jobs.len() * contenders, running, connections),
            };
            let requests = u32::try_from(ahead).unwrap_or(u32::MAX).saturating_add(running + 1);
            let time = queue.mean_time.saturating_mul(requests) / connections.max(1);
            if requests > connections && time > demand.max_wait {
                queue.limit.record_refusal();
                return Err(Refusal::TooSlow(time));
            }
        }

        self.last_ticket += 1;
        self.waiting += 1;
        queue.bytes += demand.bytes;
        queue.jobs.insert(Ticket(self.last_ticket), (job, demand.bytes));
        Ok(Ticket(self.last_ticket))
    }

    /// `None` if the request does not wait any more.
    pub(crate) fn remove(&mut self, caller: &Caller, ticket: Ticket) -> Option<Job> {
        let queue = self.callers.get_mut(caller)?;
        let (job, bytes) = queue.jobs.remove(&ticket)?;
        queue.bytes -= bytes;
        self.waiting -= 1;
        Some(job)
    }

    /// Removes a caller's oldest request if that would probably be cancelled, while its newest one would not.
    pub(crate) fn remove_late(&mut self, caller: &Caller, time_left: impl Fn(&Job) -> Duration) -> Option<Job> {
        let queue = self.callers.get(caller)?;
        let is_late = |job| time_left(job) < queue.mean_time * 3 / 2;
        let (ticket, (oldest, _)) = queue.jobs.first_key_value()?;
        let (_, (newest, _)) = queue.jobs.last_key_value()?;
        if !is_late(oldest) || is_late(newest) {
            return None;
        }
        self.remove(caller, *ticket)
    }

    pub(crate) fn remove_all(&mut self) -> Vec<Job> {
        self.waiting = 0;
        let mut jobs = Vec::new();
        for queue in self.callers.values_mut() {
            queue.bytes = 0;
            jobs.extend(std::mem::take(&mut queue.jobs).into_values().map(|(job, _)| job));
        }
        jobs
    }

    /// Whether a caller may take one of `free` connections. The last one is kept for a recently active function that
    /// holds none, so that its query does not wait for the slow statements of a flood.
    pub(crate) fn may_start(&self, caller: &Caller, free: u32, now: Instant) -> bool {
        let own = self.callers.get(caller);
        if own.is_some_and(|queue| !queue.limit.admits(queue.running, now)) {
            return false;
        }
        let holds_any = own.is_some_and(|queue| queue.running > 0);
        let has_reservation = |(other, queue): (&Caller, &CallerQueue<Job>)| {
            *other != Caller::Operator && queue.running == 0 && queue.was_served_recently(now)
        };
        free > 1 || free == 1 && !(holds_any && self.callers.iter().any(has_reservation))
    }

    /// The caller whose request is next, if it may start.
    pub(crate) fn next_caller(&self, free: u32, now: Instant) -> Option<Caller> {
        let is_ready = |queue: &CallerQueue<Job>| !queue.jobs.is_empty() && queue.limit.admits(queue.running, now);
        let waiting = self.callers.iter().filter(|(_, queue)| is_ready(queue));
        let (caller, _) = waiting.min_by_key(|(_, queue)| (queue.running, queue.served_at))?;
        self.may_start(caller, free, now).then(|| caller.clone())
    }

    /// Takes a caller's oldest request, which counts as running until [`Self::finish`].
    pub(crate) fn start(&mut self, caller: &Caller, now: Instant) -> Option<Job> {
        let queue = self.callers.get_mut(caller)?;
        let ticket = *queue.jobs.keys().next()?;
        queue.limit.record_start(queue.running);
        queue.running += 1;
        queue.served_at = Some(now);
        self.remove(caller, ticket)
    }

    pub(crate) fn finish(&mut self, caller: &Caller, time: Duration, now: Instant) {
        let Some(queue) = self.callers.get_mut(caller) else { return };
        let was_limited = queue.limit.current().is_some();
        let (running, waiting) = (queue.running, queue.jobs.len());
        queue.limit.record(&Completion { time, running, waiting }, now);
        if !was_limited && queue.limit.current().is_some() {
            // The average includes the waits in the server, which the limit has ended.
            queue.mean_time = time;
        }

        queue.running -= 1;
        queue.served_at = Some(now);
        // One slow statement must not make the estimate refuse many quick ones.
        let sample = time.min(queue.mean_time * 8 + Duration::from_millis(10));
        queue.mean_time = (queue.mean_time * 7 + sample) / 8;
    }

    pub(crate) fn forget_inactive(&mut self, now: Instant) {
        self.callers.retain(|_, queue| queue.running > 0 || !queue.jobs.is_empty() || queue.was_served_recently(now));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PATIENT: Demand = Demand { bytes: 1, max_wait: Duration::MAX };

    fn function(name: &str) -> Caller {
        Caller::Function(name.parse().unwrap())
    }

    fn start_next(queue: &mut FairQueue<u32>, free: u32, now: Instant) -> Option<u32> {
        let caller = queue.next_caller(free, now)?;
        queue.start(&caller, now)
    }

    #[test]
    fn the_caller_with_the_fewest_connections_is_next_and_each_keeps_its_order() {
        let mut queue = FairQueue::new();
        for (name, job) in [("flood", 1), ("flood", 2), ("flood", 3), ("quiet", 10), ("quiet", 11)] {
            queue.push(&function(name), job, &PATIENT, 9).unwrap();
        }
        let started: Vec<_> = std::iter::from_fn(|| start_next(&mut queue, 9, Instant::now())).collect();
        assert_eq!(started, [1, 10, 2, 11, 3]);
        assert_eq!(queue.waiting(), 0);
    }

    #[test]
    fn the_last_connection_is_kept_for_a_recently_active_function() {
        let now = Instant::now();
        let mut queue = FairQueue::new();
        queue.push(&function("quiet"), 0, &PATIENT, 2).unwrap();
        start_next(&mut queue, 2, now).unwrap();
        queue.finish(&function("quiet"), Duration::ZERO, now);

        for job in [1, 2] {
            queue.push(&function("flood"), job, &PATIENT, 2).unwrap();
        }
        assert_eq!(start_next(&mut queue, 1, now), Some(1), "a caller without a connection gets the last one");
        assert_eq!(start_next(&mut queue, 1, now), None);
        assert_eq!(start_next(&mut queue, 1, now + RESERVATION), Some(2));
    }

    #[test]
    fn only_the_caller_that_fills_the_queue_is_refused() {
        let mut queue = FairQueue::new();
        let accepted = (0..).take_while(|job| queue.push(&function("flood"), *job, &PATIENT, 1).is_ok()).count();
        assert_eq!(accepted, MAX_WAITING);

        let large = Demand { bytes: MAX_WAITING_BYTES / 4, ..PATIENT };
        let outcomes = [0, 1, 2].map(|job| queue.push(&function("large"), job, &large, 1).err());
        assert_eq!(outcomes, [None, None, Some(Refusal::QueueFull)]);
    }

    #[test]
    fn a_flood_that_saturates_the_server_leaves_connections_free_and_is_admitted_by_its_real_rate() {
        let now = Instant::now();
        let (flood, quiet) = (function("flood"), function("quiet"));
        let mut queue = FairQueue::new();
        (0..200).for_each(|job| _ = queue.push(&flood, job, &PATIENT, 20).unwrap());
        // The server has one core, and a statement needs it for 50 ms.
        let mut running = 0;
        for _ in 0..100 {
            while start_next(&mut queue, 20 - running, now).is_some() {
                running += 1;
            }
            queue.finish(&flood, Duration::from_millis(50) * running, now);
            running -= 1;
        }
        start_next(&mut queue, 19, now).unwrap();
        assert_eq!((running, start_next(&mut queue, 18, now)), (1, None));

        queue.push(&quiet, 1000, &PATIENT, 20).unwrap();
        assert_eq!(start_next(&mut queue, 18, now), Some(1000));
        let demand = Demand { bytes: 1, max_wait: Duration::from_secs(10) };
        while queue.push(&flood, 0, &demand, 20).is_ok() {}
        assert!((190..=200).contains(&queue.waiting()), "{}", queue.waiting());
    }

    #[test]
    fn a_flood_is_limited_also_if_its_deadline_keeps_the_queue_short() {
        let now = Instant::now();
        let flood = function("flood");
        let mut queue = queue_with_history(&flood, 1_800, 20);
        let demand = Demand { bytes: 1, max_wait: Duration::from_secs(2) };
        let mut running = 20;
        for _ in 0..100 {
            while queue.push(&flood, 0, &demand, 20).is_ok() {}
            queue.finish(&flood, Duration::from_millis(90) * running, now);
            running -= 1;
            while start_next(&mut queue, 20 - running, now).is_some() {
                running += 1;
            }
        }
        assert_eq!(running, 2);
    }

    /// A queue that has seen many statements of this time. `busy` further ones are running.
    fn queue_with_history(caller: &Caller, millis: u64, busy: u32) -> FairQueue<u32> {
        let now = Instant::now();
        let mut queue = FairQueue::new();
        for job in 0..100 + busy {
            queue.push(caller, job, &PATIENT, 1).unwrap();
            queue.start(caller, now).unwrap();
        }
        for _ in 0..100 {
            queue.finish(caller, Duration::from_millis(millis), now);
        }
        queue
    }

    #[test]
    fn a_late_request_gives_way_only_to_one_that_has_time() {
        let caller = function("flood");
        let mut queue = queue_with_history(&caller, 100, 0);
        let time_left = |millis: &u32| Duration::from_millis((*millis).into());
        for (millis, expected) in [(50, &[][..]), (140, &[]), (160, &[50, 140]), (900, &[])] {
            queue.push(&caller, millis, &PATIENT, 1).unwrap();
            let removed: Vec<_> = std::iter::from_fn(|| queue.remove_late(&caller, time_left)).collect();
            assert_eq!(removed, expected);
        }
    }

    #[test]
    fn a_request_that_would_finish_too_late_is_refused_immediately() {
        // The time of a statement in ms, the connections, the busy ones, and the requests that may wait.
        for (millis, connections, busy, expected) in [(100, 2, 0, 20), (400, 10, 10, 15), (2_000, 10, 4, 6)] {
            let caller = function("flood");
            let mut queue = queue_with_history(&caller, millis, busy);
            let demand = Demand { bytes: 1, max_wait: Duration::from_secs(1) };
            let accepted = (0..).take_while(|job| queue.push(&caller, *job, &demand, connections).is_ok()).count();
            assert_eq!(accepted, expected, "{millis} ms");
        }
    }
}
