use std::assert_matches;

use onrush_types::FunctionName;
use proptest::prelude::*;

use super::*;
use crate::{call_counts::Capacity, function_table::FunctionTable, overload::OverloadThresholds};

const MS: Duration = Duration::from_millis(1);

/// A queue with the counts that admission control keeps beside it. The ticket of a call is a number.
struct TestQueue {
    queue: CallQueue<u32>,
    counts: CallCounts,
    functions: FunctionTable,
    now: Instant,
    /// When the calls of [`flood`] arrived, by ticket.
    arrivals: Vec<Instant>,
}

const LIMITS: AdmissionLimits = AdmissionLimits {
    capacity: Capacity { slots: 1, permits: 8 },
    spare_slots: 0,
    function_permits: 8,
    namespace_permits: 7,
    min_adaptive_limit: 1,
    queued_calls: 20,
    queued_bytes: 1_000,
    function_queue_percent: 75,
    namespace_queue_percent: 90,
    overload: OverloadThresholds {
        target_delay: Duration::from_millis(5),
        interval: Duration::from_millis(100),
        patience: Duration::from_secs(1),
        max_delay: Duration::from_secs(10),
    },
    overload_wait: Duration::from_millis(20),
};

impl TestQueue {
    fn new(limits: AdmissionLimits) -> Self {
        Self {
            queue: CallQueue::new(limits),
            counts: CallCounts::default(),
            functions: FunctionTable::default(),
            now: Instant::now(),
            arrivals: Vec::new(),
        }
    }

    /// A function whose calls compute for this long.
    fn function(&mut self, namespace: &str, name: &str, compute_time: Duration) -> Arc<FunctionState> {
        let name = FunctionName::new(namespace.parse().unwrap(), name.parse().unwrap());
        let function = self.functions.get_or_insert(&name);
        for average in [&function.compute_time, &function.slice_time, &function.residence_time] {
            average.add(compute_time);
        }
        function
    }

    fn request<'a>(&self, function: &'a Arc<FunctionState>) -> QueueRequest<'a> {
        let deadline = self.now + Duration::from_secs(60);
        QueueRequest { function, bytes: 0, deadline, is_retry: false, had_reservation: false }
    }

    fn enqueue(&mut self, function: &Arc<FunctionState>, ticket: u32) -> Result<u64, QueueRefusal> {
        self.enqueue_request(&self.request(function), ticket)
    }

    fn enqueue_request(&mut self, request: &QueueRequest<'_>, ticket: u32) -> Result<u64, QueueRefusal> {
        self.queue.enqueue(request, &self.counts, self.now, ticket)
    }

    fn enqueue_resuming(&mut self, function: &Arc<FunctionState>, ticket: u32) -> u64 {
        self.queue.enqueue_resuming(function, &self.counts, self.now, ticket)
    }

    fn start_next(&mut self) -> Option<u32> {
        self.queue.start_next(&self.counts, self.now).map(|started| started.ticket)
    }

    fn start_on_spare_slot(&mut self, function: &FunctionState) -> Option<u32> {
        let started = self.queue.start_next_on_spare_slot(&function.namespace, &self.counts, self.now);
        started.map(|started| started.ticket)
    }

    /// Ends a computing call that computed for `extra` longer than it was charged.
    fn finish(&mut self, function: &FunctionState, extra: Duration) {
        function.release(true);
        self.counts.release(true);
        self.queue.adjust_charge(function, i64::try_from(extra.as_nanos()).unwrap());
        self.queue.update_demand(function.id);
    }

    fn pause(&mut self, function: &FunctionState) {
        function.namespace.pause();
        self.counts.pause();
    }

    fn assert_empty(&self) {
        assert_eq!(self.counts.snapshot(), CallCounts::default().snapshot());
        let queue = &self.queue;
        assert_eq!((queue.calls, queue.reservations.calls, queue.bytes, queue.backlog), (0, 0, 0, 0));
        assert!(queue.namespaces.is_empty() && queue.scheduler.is_idle());
    }
}

#[test]
fn namespaces_take_turns_before_functions_do_and_a_functions_calls_keep_their_order() {
    let mut node = TestQueue::new(LIMITS);
    let [a1, a2, a3] = ["f", "g", "h"].map(|name| node.function("a", name, MS));
    let b = node.function("b", "f", MS);
    for (function, ticket) in [(&a1, 10), (&a1, 11), (&a2, 20), (&a3, 30), (&b, 40), (&b, 41), (&b, 42)] {
        node.enqueue(function, ticket).unwrap();
    }
    let mut order = Vec::new();
    while let Some(ticket) = node.start_next() {
        assert!(node.start_next().is_none(), "one slot, one call");
        order.push(ticket);
        let function = [&a1, &a2, &a3, &b][ticket as usize / 10 - 1].clone();
        node.finish(&function, Duration::ZERO);
    }
    let of_b: Vec<_> = (0..order.len()).filter(|at| order[*at] >= 40).collect();
    assert_eq!(order.len(), 7);
    assert!(of_b[0] <= 1 && of_b[1] <= 3 && of_b[2] <= 5, "every other call is of b, which is one of two: {order:?}");
    let first_three: Vec<_> = order.iter().filter(|ticket| **ticket < 40).take(3).map(|ticket| ticket / 10).collect();
    assert!([1, 2, 3].iter().all(|function| first_three.contains(function)), "{order:?}");
    assert!(order.iter().position(|ticket| *ticket == 10) < order.iter().position(|ticket| *ticket == 11));
    node.assert_empty();
}

#[test]
fn shares_are_of_compute_time_and_not_of_calls() {
    let mut node = TestQueue::new(AdmissionLimits { queued_calls: 10_000, ..LIMITS });
    let heavy = node.function("heavy", "f", 10 * MS);
    let light = node.function("light", "f", MS);
    for ticket in 0..1_000 {
        node.enqueue(&heavy, ticket).unwrap();
        node.enqueue(&light, 10_000 + ticket).unwrap();
    }
    let mut heavy_calls = 0;
    let mut light_calls = 0;
    for _ in 0..550 {
        if node.start_next().unwrap() < 10_000 {
            heavy_calls += 1;
            node.finish(&heavy, Duration::ZERO);
        } else {
            light_calls += 1;
            node.finish(&light, Duration::ZERO);
        }
    }
    assert!((45..=55).contains(&heavy_calls) && light_calls >= 495, "{heavy_calls} of 10 ms, {light_calls} of 1 ms");
}

#[test]
fn a_function_that_computes_longer_than_estimated_is_charged_afterwards() {
    let mut node = TestQueue::new(LIMITS);
    let long = node.function("long", "f", MS);
    let usual = node.function("usual", "f", MS);
    for ticket in 0..8 {
        node.enqueue(&long, ticket).unwrap();
        node.enqueue(&usual, 100 + ticket).unwrap();
    }
    let mut order = Vec::new();
    for _ in 0..8 {
        let ticket = node.start_next().unwrap();
        order.push(ticket);
        if ticket < 100 { node.finish(&long, 5 * MS) } else { node.finish(&usual, Duration::ZERO) }
    }
    assert_eq!(order.iter().filter(|ticket| **ticket < 100).count(), 2, "six for one: {order:?}");
}

#[test]
fn a_resuming_call_goes_before_queued_ones_of_its_function_and_shares_with_other_functions() {
    let mut node = TestQueue::new(LIMITS);
    let f = node.function("a", "f", MS);
    let g = node.function("b", "g", MS);
    node.enqueue(&f, 1).unwrap();
    assert_eq!(node.start_next(), Some(1));
    node.pause(&f);
    for ticket in [2, 3] {
        node.enqueue(&f, ticket).unwrap();
        node.enqueue(&g, 10 + ticket).unwrap();
    }
    node.enqueue_resuming(&f, 100);
    let mut order = Vec::new();
    for _ in 0..4 {
        let ticket = node.start_next().unwrap();
        order.push(ticket);
        let is_of_g = (10..100).contains(&ticket);
        node.finish(if is_of_g { &g } else { &f }, Duration::ZERO);
    }
    let of_f: Vec<_> = order.iter().filter(|ticket| !(10..100).contains(*ticket)).copied().collect();
    assert_eq!(of_f, [100, 2], "{order:?}");
    assert_eq!(order.iter().filter(|ticket| (10..100).contains(*ticket)).count(), 2, "{order:?}");
}

#[test]
fn without_a_free_permit_only_resuming_calls_start() {
    let capacity = Capacity { slots: 1, permits: 1 };
    let mut node = TestQueue::new(AdmissionLimits { capacity, namespace_permits: 1, ..LIMITS });
    let f = node.function("a", "f", MS);
    let g = node.function("b", "g", MS);
    node.enqueue(&f, 1).unwrap();
    assert_eq!(node.start_next(), Some(1));
    node.pause(&f);
    node.enqueue(&g, 2).unwrap();
    assert_eq!(node.start_next(), None, "a free slot is not enough");
    node.enqueue_resuming(&f, 3);
    assert_eq!(node.start_next(), Some(3));
    node.finish(&f, Duration::ZERO);
    assert_eq!(node.start_next(), Some(2));
    node.finish(&g, Duration::ZERO);
    node.assert_empty();
}

#[test]
fn a_namespace_cannot_hold_all_permits_and_a_functions_cap_limits_no_other_function() {
    let capacity = Capacity { slots: 100, permits: 4 };
    let mut node = TestQueue::new(AdmissionLimits { capacity, namespace_permits: 3, ..LIMITS });
    let capped = node.function("a", "f", MS);
    let uncapped = node.function("a", "g", MS);
    let other = node.function("b", "f", MS);
    capped.set_concurrency_cap(2);
    for ticket in 0..3 {
        node.enqueue(&capped, ticket).unwrap();
        node.enqueue(&uncapped, 10 + ticket).unwrap();
    }
    let started: Vec<_> = std::iter::from_fn(|| node.start_next()).collect();
    assert_eq!(started.len(), 3, "three of four: {started:?}");
    assert!(started.iter().filter(|ticket| **ticket < 10).count() <= 2);
    node.enqueue(&other, 20).unwrap();
    assert_eq!(node.start_next(), Some(20));
    node.finish(&other, Duration::ZERO);
    assert_eq!(node.start_next(), None);
    node.finish(&capped, Duration::ZERO);
    assert!(node.start_next().is_some());
}

#[test]
fn a_namespace_without_computing_calls_may_use_a_spare_slot() {
    let mut node = TestQueue::new(AdmissionLimits { spare_slots: 1, ..LIMITS });
    let busy = node.function("a", "f", MS);
    let quiet = node.function("b", "f", MS);
    let third = node.function("c", "f", MS);
    for ticket in 0..5 {
        node.enqueue(&busy, ticket).unwrap();
    }
    assert_eq!(node.start_next(), Some(0));
    assert_eq!(node.start_on_spare_slot(&busy), None, "it has a computing call");
    for ticket in [10, 11] {
        node.enqueue(&quiet, ticket).unwrap();
    }
    assert_eq!((node.start_next(), node.start_on_spare_slot(&quiet)), (None, Some(10)));
    assert_eq!(node.start_on_spare_slot(&quiet), None, "one at a time");
    node.enqueue(&third, 20).unwrap();
    assert_eq!(node.start_on_spare_slot(&third), None, "there is only one spare slot");
    node.finish(&quiet, Duration::ZERO);
    assert_eq!((node.start_next(), node.start_on_spare_slot(&third)), (None, Some(20)));
    node.finish(&busy, Duration::ZERO);
    assert_eq!(node.start_next(), None, "a call on a spare slot counts, so that the spare slot becomes free again");
    node.finish(&third, Duration::ZERO);
    assert!(node.start_next().is_some());
}

#[test]
fn a_call_that_would_miss_its_deadline_is_refused_at_once() {
    let mut node = TestQueue::new(LIMITS);
    let function = node.function("a", "f", 100 * MS);
    let short = |node: &TestQueue, function| QueueRequest { deadline: node.now + 350 * MS, ..node.request(function) };
    for ticket in 0..3 {
        node.enqueue_request(&short(&node, &function), ticket).unwrap();
        if ticket == 0 {
            assert_eq!(node.start_next(), Some(0));
        }
    }
    assert_eq!(node.enqueue_request(&short(&node, &function), 9), Err(QueueRefusal::WaitTooLong(300 * MS)));
    let retry = QueueRequest { is_retry: true, ..short(&node, &function) };
    assert_eq!(node.enqueue_request(&retry, 9), Err(QueueRefusal::WaitTooLong(300 * MS)));
    let late = QueueRequest { deadline: node.now, ..retry };
    assert_matches!(node.enqueue_request(&late, 9), Err(QueueRefusal::WaitTooLong(_)));
}

#[test]
fn a_call_that_has_too_little_time_left_starts_only_after_those_that_can_finish() {
    let mut node = TestQueue::new(LIMITS);
    let function = node.function("a", "f", 100 * MS);
    for (ticket, timeout) in [(0, 500), (1, 1_000), (2, 1_000)] {
        let request = QueueRequest { deadline: node.now + timeout * MS, ..node.request(&function) };
        node.enqueue_request(&request, ticket).unwrap();
    }
    node.now += 450 * MS;
    for expected in [1, 2, 0] {
        assert_eq!(node.start_next(), Some(expected));
        node.finish(&function, Duration::ZERO);
    }
    node.assert_empty();
}

#[test]
fn the_queue_is_bounded_by_calls_and_bytes_and_keeps_its_last_places_for_retries() {
    let limits =
        AdmissionLimits { function_queue_percent: 100, namespace_queue_percent: 100, queued_bytes: 250, ..LIMITS };
    let mut node = TestQueue::new(limits);
    let function = node.function("a", "f", MS);
    for ticket in 0..18 {
        node.enqueue(&function, ticket).unwrap();
    }
    assert_eq!(node.enqueue(&function, 99), Err(QueueRefusal::TooManyCalls));
    let retry = QueueRequest { is_retry: true, ..node.request(&function) };
    node.enqueue_request(&QueueRequest { bytes: 200, ..retry }, 99).unwrap();
    let large = QueueRequest { bytes: 60, ..retry };
    assert_eq!(node.enqueue_request(&large, 99), Err(QueueRefusal::TooManyBytes));
    assert_eq!(node.queue.reserve(&function, 60), Err(QueueRefusal::TooManyBytes));
    node.enqueue_request(&retry, 99).unwrap();
    assert_eq!(node.enqueue_request(&retry, 99), Err(QueueRefusal::TooManyCalls));
    assert_eq!(node.queue.reserve(&function, 0), Err(QueueRefusal::TooManyCalls));
}

#[test]
fn reservations_of_one_function_leave_places_for_those_of_others() {
    let mut node = TestQueue::new(LIMITS);
    let names = [("a", "f"), ("a", "g"), ("b", "f")];
    let functions = names.map(|(namespace, name)| node.function(namespace, name, MS));
    let mut reserve_all =
        |function: &Arc<FunctionState>, bytes| (0..99).filter(|_| node.queue.reserve(function, bytes).is_ok()).count();
    let reserved = functions.each_ref().map(|function| reserve_all(function, 0));
    assert!(reserved.iter().all(|calls| *calls > 0), "{reserved:?}");
    for (function, calls) in functions.iter().zip(reserved) {
        (0..calls).for_each(|_| node.queue.release_reservation(function, 0));
    }
    let mut reserve_all =
        |function: &Arc<FunctionState>, bytes| (0..99).filter(|_| node.queue.reserve(function, bytes).is_ok()).count();
    let with_bodies = [reserve_all(&functions[0], 100), reserve_all(&functions[2], 50)];
    assert!(with_bodies.iter().all(|calls| *calls > 0) && with_bodies[0] < 10, "{with_bodies:?}");
}

#[test]
fn neither_a_function_nor_a_namespace_can_fill_the_queue() {
    let mut node = TestQueue::new(LIMITS);
    let f = node.function("a", "f", MS);
    let g = node.function("a", "g", MS);
    let other = node.function("b", "f", MS);
    assert_eq!((0..20).filter(|ticket| node.enqueue(&f, *ticket).is_ok()).count(), 15);
    assert_eq!((0..20).filter(|ticket| node.enqueue(&g, *ticket).is_ok()).count(), 3);
    let number = node.enqueue(&other, 77).unwrap();
    assert!(node.queue.cancel(&other, number, &node.counts));
}

#[test]
fn in_a_full_queue_a_quiet_namespace_displaces_a_call_of_the_largest() {
    let mut node =
        TestQueue::new(AdmissionLimits { namespace_queue_percent: 100, function_queue_percent: 100, ..LIMITS });
    let busy = node.function("busy", "f", MS);
    let quiet = node.function("quiet", "f", MS);
    for ticket in 0..18 {
        node.enqueue(&busy, ticket).unwrap();
    }
    assert_eq!(node.enqueue(&busy, 99), Err(QueueRefusal::TooManyCalls));
    node.enqueue(&quiet, 100).unwrap();
    assert_eq!(node.queue.take_dropped(), [(0, DropReason::Displaced)]);
    assert_eq!((node.queue.calls, node.counts.snapshot().queued()), (18, 18));
}

/// What became of the calls of a flood.
#[derive(Default)]
struct FloodOutcome {
    /// The time in the queue of each call that was started.
    waits: Vec<Duration>,
    dropped: usize,
    refused: usize,
}

/// Serves one call at a time while `arrivals(ms)` calls arrive in each millisecond.
fn flood(
    node: &mut TestQueue,
    function: &Arc<FunctionState>,
    length_ms: u64,
    arrivals: impl Fn(u64) -> usize,
) -> FloodOutcome {
    let mut outcome = FloodOutcome::default();
    let mut busy_until = 0;
    let begin = node.now;
    for ms in 0..length_ms {
        node.now = begin + Duration::from_millis(ms);
        for _ in 0..arrivals(ms) {
            node.arrivals.push(node.now);
            let ticket = u32::try_from(node.arrivals.len() - 1).unwrap();
            outcome.refused += usize::from(node.enqueue(function, ticket).is_err());
        }
        if ms >= busy_until {
            if node.counts.snapshot().computing() > 0 {
                node.finish(function, Duration::ZERO);
            }
            if let Some(ticket) = node.start_next() {
                outcome.waits.push(node.now - node.arrivals[ticket as usize]);
                busy_until = ms + u64::try_from(function.compute_time.get().as_millis()).unwrap();
            }
        }
        outcome.dropped += node.queue.take_dropped().len();
    }
    outcome
}

#[test]
fn in_an_overload_a_short_queue_is_kept_and_the_slot_stays_busy() {
    let mut node = TestQueue::new(AdmissionLimits { queued_calls: 10_000, ..LIMITS });
    let function = node.function("a", "f", 5 * MS);
    let FloodOutcome { mut waits, dropped, refused } = flood(&mut node, &function, 20_000, |_| 2);
    assert!(waits.len() >= 3_990, "goodput {} of 4,000", waits.len());
    assert_eq!(node.queue.overloaded_functions(), 1);
    assert!(dropped > 1_000 && refused > 30_000, "{dropped} dropped, {refused} refused");
    assert!(node.queue.calls <= 10);
    waits.sort_unstable();
    assert!(waits[waits.len() * 99 / 100] <= 40 * MS, "{:?}", waits[waits.len() * 99 / 100]);
    // The overload ends soon after the flood.
    let waits = flood(&mut node, &function, 1_000, |ms| usize::from(ms > 500 && ms % 10 == 0)).waits;
    assert!(waits[waits.len() - 10..].iter().all(|wait| *wait <= MS));
    node.now += Duration::from_secs(1);
    node.queue.remove_idle_queues(node.now);
    assert_eq!(node.queue.overloaded_functions(), 0);
}

#[test]
fn a_burst_is_served_completely_and_in_order_once_it_is_over() {
    let mut node = TestQueue::new(AdmissionLimits { queued_calls: 10_000, ..LIMITS });
    let function = node.function("a", "f", 5 * MS);
    let outcome = flood(&mut node, &function, 20_000, |ms| if ms < 400 { 3 } else { 0 });
    let waits = outcome.waits;
    assert_eq!((waits.len(), outcome.dropped, outcome.refused), (1_200, 0, 0));
    assert!(waits[60] < 20 * MS, "newest first while it grows: {:?}", waits[60]);
    assert!(waits.windows(2).skip(150).all(|pair| pair[0] <= pair[1] + 5 * MS || pair[0] > Duration::from_secs(4)));
}

#[test]
fn a_queued_call_whose_deadline_has_passed_is_dropped_instead_of_started() {
    let mut node = TestQueue::new(LIMITS);
    let function = node.function("a", "f", MS);
    let short = QueueRequest { deadline: node.now + Duration::from_secs(1), ..node.request(&function) };
    node.enqueue_request(&short, 1).unwrap();
    node.enqueue(&function, 2).unwrap();
    node.now += Duration::from_secs(2);
    assert_eq!(node.start_next(), Some(2));
    assert_eq!(node.queue.take_dropped(), [(1, DropReason::DeadlinePassed)]);
    node.finish(&function, Duration::ZERO);
    node.queue.remove_idle_queues(node.now);
    node.assert_empty();
}

/// A waiting call of the property test.
#[derive(Clone, Copy)]
struct WaitingCall {
    /// Index of its function.
    function: usize,
    number: u64,
    is_resuming: bool,
}

proptest! {
    /// After any sequence of steps the counts are right, limits hold, no call waits although it could start, and in
    /// the end nothing is left.
    #[test]
    fn the_counts_agree_with_the_calls(steps in prop::collection::vec((0_u8..7, 0_usize..4, 1_usize..4), 1..200)) {
        let capacity = Capacity { slots: 2, permits: 5 };
        let mut node = TestQueue::new(AdmissionLimits { capacity, namespace_permits: 4, ..LIMITS });
        let names = [("x", "a"), ("x", "b"), ("y", "a"), ("z", "a")];
        let functions = names.map(|(namespace, name)| node.function(namespace, name, MS));
        // Functions of the computing and of the paused calls, by index; waiting calls by ticket.
        let mut computing = Vec::<usize>::new();
        let mut paused = Vec::<usize>::new();
        let mut waiting = HashMap::<u32, WaitingCall>::new();
        for (index, (step, function, cap)) in steps.into_iter().enumerate() {
            let ticket = u32::try_from(index).unwrap();
            match step {
                0..=2 => {
                    functions[function].set_concurrency_cap(cap);
                    if let Ok(number) = node.enqueue(&functions[function], ticket) {
                        waiting.insert(ticket, WaitingCall { function, number, is_resuming: false });
                    }
                }
                3 if !waiting.is_empty() => {
                    let oldest = *waiting.keys().min().unwrap();
                    let call = waiting.remove(&oldest).unwrap();
                    let function = &functions[call.function];
                    prop_assert!(node.queue.cancel(function, call.number, &node.counts));
                    prop_assert!(!node.queue.cancel(function, call.number, &node.counts), "it is gone");
                    if call.is_resuming {
                        function.release(false);
                        node.counts.release(false);
                        node.queue.update_demand(function.id);
                    }
                }
                4 if !computing.is_empty() => {
                    let function = computing.swap_remove(function % computing.len());
                    node.finish(&functions[function], Duration::ZERO);
                }
                5 if !computing.is_empty() => {
                    let function = computing.swap_remove(function % computing.len());
                    node.pause(&functions[function]);
                    paused.push(function);
                }
                6 if !paused.is_empty() => {
                    let function = paused.swap_remove(function % paused.len());
                    let number = node.enqueue_resuming(&functions[function], ticket);
                    waiting.insert(ticket, WaitingCall { function, number, is_resuming: true });
                }
                _ => {}
            }
            for (ticket, reason) in node.queue.take_dropped() {
                prop_assert_eq!(reason, DropReason::Displaced);
                prop_assert!(waiting.remove(&ticket).is_some_and(|call| !call.is_resuming));
            }
            while let Some(ticket) = node.start_next() {
                computing.push(waiting.remove(&ticket).unwrap().function);
            }
            let counts = node.counts.snapshot();
            let resuming = waiting.values().filter(|call| call.is_resuming).count();
            let queued = waiting.len() - resuming;
            prop_assert_eq!((counts.computing(), counts.resuming()), (computing.len(), resuming));
            prop_assert_eq!(counts.running(), computing.len() + paused.len() + resuming);
            prop_assert_eq!((counts.queued(), node.queue.calls), (queued, queued));
            prop_assert!(counts.computing() <= 2 && counts.running() <= 5);
            let has_free_permit = |function: &FunctionState| {
                counts.running() < 5
                    && function.running.get() < function.permit_limit()
                    && function.namespace.running() < 4
            };
            let could_start = |call: &WaitingCall| call.is_resuming || has_free_permit(&functions[call.function]);
            prop_assert!(
                counts.computing() == 2 || !waiting.values().any(could_start),
                "a slot is free, and a call that could take it waits"
            );
        }
        for (_, call) in waiting {
            let function = &functions[call.function];
            node.queue.cancel(function, call.number, &node.counts);
            if call.is_resuming {
                function.release(false);
                node.counts.release(false);
            }
        }
        computing.iter().for_each(|function| node.finish(&functions[*function], Duration::ZERO));
        for function in paused {
            functions[function].release(false);
            node.counts.release(false);
        }
        node.queue.remove_idle_queues(node.now);
        node.assert_empty();
    }
}

#[test]
fn calls_of_a_quiet_namespace_are_sparse_and_those_of_a_flood_are_not() {
    let mut node = TestQueue::new(LIMITS);
    let busy = node.function("busy", "f", 20 * MS);
    let quiet = node.function("quiet", "f", 20 * MS);
    for ticket in 0..10 {
        node.enqueue(&busy, ticket).unwrap();
    }
    node.enqueue(&quiet, 99).unwrap();
    let mut sparse = Vec::new();
    while let Some(started) = node.queue.start_next(&node.counts, node.now) {
        if started.is_sparse {
            sparse.push(started.ticket);
        }
        node.finish(if started.ticket == 99 { &quiet } else { &busy }, Duration::ZERO);
    }
    assert_eq!(sparse, [99]);
    node.assert_empty();
}

/// Starts and ends 100 calls of `short`, which always has this many, beside the long queue of another namespace.
/// Returns which of them were sparse.
fn sparse_beside_a_long_queue(node: &mut TestQueue, short: &Arc<FunctionState>, calls: usize) -> Vec<bool> {
    let long = node.function("long", "f", MS);
    for _ in 0..200 {
        node.enqueue(&long, 0).unwrap();
    }
    let mut sparse = Vec::new();
    let mut sent = 0;
    while sparse.len() < 100 {
        while sent < 100 && sent < sparse.len() + calls {
            node.enqueue(short, 1).unwrap();
            sent += 1;
        }
        let started = node.queue.start_next(&node.counts, node.now).unwrap();
        if started.ticket == 1 {
            sparse.push(started.is_sparse);
        }
        node.finish(if started.ticket == 1 { short } else { &long }, Duration::ZERO);
    }
    sparse
}

#[test]
fn a_short_queue_is_sparse_for_50_ms_after_its_namespace_was_idle() {
    let mut node = TestQueue::new(AdmissionLimits { queued_calls: 2_000, ..LIMITS });
    let short = node.function("short", "f", MS);
    for _ in 0..2 {
        assert_eq!(sparse_beside_a_long_queue(&mut node, &short, 4), [[true; 50], [false; 50]].concat());
    }
    assert_eq!(sparse_beside_a_long_queue(&mut node, &short, 1), [true; 100], "it is idle after each call");
}

#[test]
fn a_namespace_that_computes_without_a_queue_is_not_idle() {
    let mut node =
        TestQueue::new(AdmissionLimits { capacity: Capacity { slots: 2, permits: 8 }, queued_calls: 2_000, ..LIMITS });
    let short = node.function("short", "f", MS);
    node.enqueue(&short, 1).unwrap();
    assert_eq!(node.start_next(), Some(1));
    assert_eq!(sparse_beside_a_long_queue(&mut node, &short, 1), [&[true; 49][..], &[false; 51]].concat());
}

#[test]
fn asynchronous_calls_get_a_small_share_beside_synchronous_ones_and_no_spare_slot() {
    let mut node = TestQueue::new(AdmissionLimits { spare_slots: 1, queued_calls: 2_000, ..LIMITS });
    let function = node.function("a", "f", MS);
    let kinds = [Arc::clone(&function), Arc::clone(function.background())];
    kinds[1].slice_time.add(MS);
    for ticket in 0..1_000 {
        node.enqueue(&kinds[ticket as usize % 2], ticket).unwrap();
    }
    assert_eq!(node.start_on_spare_slot(&kinds[1]), None);

    let mut started = [0; 2];
    for _ in 0..420 {
        let kind = node.start_next().unwrap() as usize % 2;
        started[kind] += 1;
        node.finish(&kinds[kind], Duration::ZERO);
    }
    assert_eq!(started, [400, 20]);
}

#[test]
fn a_synchronous_call_does_not_wait_for_an_asynchronous_one_that_computes() {
    let mut node = TestQueue::new(AdmissionLimits { spare_slots: 1, ..LIMITS });
    let function = node.function("a", "f", MS);
    node.enqueue(function.background(), 1).unwrap();
    assert_eq!(node.start_next(), Some(1));
    node.enqueue(&function, 2).unwrap();
    assert_eq!(node.start_on_spare_slot(&function), Some(2));
}

#[test]
fn an_asynchronous_call_waits_for_a_permit_only_if_it_can_still_finish() {
    // The deadline is in a minute.
    for (seconds_per_call, is_queued) in [(None, false), (Some(25), false), (Some(1), true)] {
        let mut node = TestQueue::new(LIMITS);
        let function = node.function("a", "f", MS);
        let background = function.background();
        seconds_per_call.inspect(|seconds| background.residence_time.add(Duration::from_secs(*seconds)));
        background.set_concurrency_cap(1);
        node.enqueue(background, 1).unwrap();
        assert_eq!(node.start_next(), Some(1));
        assert_eq!(node.enqueue(background, 2).is_ok(), is_queued, "{seconds_per_call:?}");
    }
}
