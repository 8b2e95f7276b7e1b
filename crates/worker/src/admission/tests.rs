use std::{
    future::poll_fn,
    task::{Context, Poll, Waker},
};

use futures::future::join_all;
use onrush_runtime::{CallPriority, Permit};
use onrush_types::Code;

use super::*;

fn name(function: &str) -> FunctionName {
    FunctionName::new("default".parse().unwrap(), function.parse().unwrap())
}

fn admission(slots: u32, permits: usize) -> Arc<AdmissionController> {
    let config = Config {
        max_running: permits,
        function_share: 100,
        namespace_share: 100,
        slots,
        spare_slots: 0,
        ..Config::default()
    };
    AdmissionController::new(&config, Arc::new(WorkerMetrics::new()))
}

fn request(function: &Arc<FunctionState>) -> AdmissionRequest<'_> {
    let timeout = Duration::from_secs(60);
    AdmissionRequest {
        function,
        concurrency_cap: 100,
        body_bytes: 3,
        has_body: true,
        deadline: Instant::now() + timeout,
        timeout,
        is_streaming: false,
        attempt: 1,
    }
}

fn is_computing(permit: &mut CallPermit) -> bool {
    match permit.poll_compute(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(outcome) => outcome.map(|()| true).unwrap(),
        Poll::Pending => false,
    }
}

async fn compute(permit: &mut CallPermit) -> Result<(), InvokeError> {
    poll_fn(|cx| permit.poll_compute(cx)).await
}

fn assert_idle(admission: &AdmissionController) {
    let counts = admission.counts.snapshot();
    assert_eq!((counts.computing(), counts.running(), counts.queued(), counts.resuming()), (0, 0, 0, 0));
    let queue = admission.lock_queue();
    assert_eq!((admission.reserved.load(Ordering::SeqCst), queue.bytes(), queue.backlog()), (0, 0, 0));
}

#[tokio::test]
async fn a_synchronous_call_with_a_free_slot_overtakes_asynchronous_calls() {
    let admission = admission(4, 8);
    let function = admission.function(&name("f"));
    let admit = async |function| {
        let mut permit = admission.admit(&request(function)).unwrap();
        (poll_fn(|cx| permit.poll_turn(cx)).await, permit)
    };
    assert_eq!(admit(&function).await.0, CallPriority::Normal, "without asynchronous calls");

    let (job, _job_permit) = admit(function.background()).await;
    let (first, _first_permit) = admit(&function).await;
    let (second, _second_permit) = admit(&function).await;
    assert_eq!([job, first, second], [CallPriority::Normal, CallPriority::Express, CallPriority::Normal]);
}

#[tokio::test]
async fn a_slot_that_is_returned_goes_to_a_waiting_call() {
    let admission = admission(1, 8);
    let function = admission.function(&name("f"));
    let mut first = admission.admit(&request(&function)).unwrap();
    assert!(first.ticket().is_none() && is_computing(&mut first));
    let mut second = admission.admit(&request(&function)).unwrap();
    assert!(second.ticket().is_some() && !is_computing(&mut second));
    assert_eq!((admission.load().in_flight, admission.load().queued, admission.load().busy), (2, 1, 2));
    first.pause();
    assert!(is_computing(&mut second), "while the first call is paused");
    assert_eq!((admission.load().in_flight, admission.load().queued, admission.load().busy), (2, 0, 1));
    assert!(!is_computing(&mut first), "it resumes when the second call pauses");
    second.pause();
    assert!(is_computing(&mut first));
    drop((first, second));
    assert_idle(&admission);
}

#[tokio::test]
async fn a_call_that_is_cancelled_in_the_queue_is_not_counted_any_more() {
    let admission = admission(1, 8);
    let function = admission.function(&name("f"));
    let mut running = admission.admit(&request(&function)).unwrap();
    let cancelled = admission.admit(&request(&function)).unwrap();
    let next = admission.admit(&request(&function)).unwrap();
    drop(cancelled);
    assert_eq!((admission.load().in_flight, admission.load().queued, admission.lock_queue().bytes()), (2, 1, 3));
    running.pause();
    assert!(next.ticket().unwrap().has_started());
    // The paused call waits for the slot of the started one, which is dropped before it has polled.
    assert!(!is_computing(&mut running));
    drop(next);
    assert!(is_computing(&mut running));
    drop(running);
    assert_idle(&admission);
}

#[tokio::test]
async fn a_reservation_counts_as_queued_and_admits_its_call_on_a_draining_node() {
    let admission = admission(1, 8);
    let function = admission.function(&name("f"));
    let reservation = admission.reserve(&name("f"), 7).unwrap();
    let cancelled = admission.reserve(&name("f"), 7).unwrap();
    assert_eq!((admission.load().in_flight, admission.load().queued, admission.lock_queue().bytes()), (2, 2, 14));
    assert_eq!(admission.load().busy, 2, "both are about to compute");
    drop(cancelled);
    admission.set_draining(true);
    let permit = reservation.admit(&request(&function)).unwrap();
    let refused = admission.admit(&request(&function)).err().unwrap();
    assert_eq!(refused.code, Code::Unavailable);
    assert!(refused.may_retry_elsewhere(false) && refused.retry_after.is_some());
    assert_eq!(refused.load.unwrap().in_flight, 1);
    drop(permit);
    assert_idle(&admission);
}

#[tokio::test]
async fn waiting_for_idle_includes_queued_and_reserved_calls() {
    let admission = admission(1, 8);
    let function = admission.function(&name("f"));
    admission.wait_until_idle().await;
    let running = admission.admit(&request(&function)).unwrap();
    let queued = admission.admit(&request(&function)).unwrap();
    let idle = admission.wait_until_idle();
    tokio::pin!(idle);
    drop(running);
    assert!(futures::poll!(&mut idle).is_pending());
    drop(queued);
    idle.await;
    let reservation = admission.reserve(&name("f"), 1).unwrap();
    let idle = admission.wait_until_idle();
    tokio::pin!(idle);
    assert!(futures::poll!(&mut idle).is_pending());
    drop(reservation);
    idle.await;
}

#[tokio::test(start_paused = true)]
async fn the_expected_wait_follows_from_how_long_calls_compute() {
    let admission = admission(1, 8);
    let function = admission.function(&name("f"));
    let mut first = admission.admit(&request(&function)).unwrap();
    tokio::time::advance(Duration::from_millis(400)).await;
    first.pause();
    tokio::time::advance(Duration::from_secs(9)).await;
    drop(first);
    assert_eq!(function.compute_time.get(), Duration::from_millis(400), "a paused call does not compute");
    let _running = admission.admit(&request(&function)).unwrap();
    assert_eq!(admission.load().expected_wait, Duration::from_millis(400));
    let short = AdmissionRequest { deadline: Instant::now() + Duration::from_millis(300), ..request(&function) };
    let refused = admission.admit(&short).err().unwrap();
    assert_eq!(refused.code, Code::Overloaded);
    let retry_after = refused.retry_after.unwrap();
    assert!((Duration::from_secs(1)..=Duration::from_secs(3)).contains(&retry_after), "{retry_after:?}");
}

#[tokio::test]
async fn while_memory_is_short_only_calls_with_a_body_are_refused() {
    let admission = admission(1, 8);
    let function = admission.function(&name("f"));
    admission.set_memory_short(true);
    let refused = admission.admit(&request(&function)).err().unwrap();
    assert_eq!((refused.code, refused.may_retry_elsewhere(false)), (Code::Overloaded, true));
    assert!(refused.retry_after.is_some());
    admission.admit(&AdmissionRequest { has_body: false, ..request(&function) }).unwrap();
    admission.set_memory_short(false);
    admission.admit(&request(&function)).unwrap();
}

#[tokio::test]
async fn a_node_without_a_share_of_the_cap_refuses_calls() {
    let admission = admission(1, 8);
    let function = admission.function(&name("f"));
    let refused = admission.admit(&AdmissionRequest { concurrency_cap: 0, ..request(&function) }).err().unwrap();
    assert_eq!((refused.code, refused.may_retry_elsewhere(false)), (Code::Overloaded, true));
    assert_idle(&admission);
}

/// One call whose steps, and whether it is cancelled after some of them, depend on its number.
async fn run_call(admission: Arc<AdmissionController>, number: u32) -> Result<(), InvokeError> {
    let name = name(&format!("f-{}", number % 7));
    let function = admission.function(&name);
    let request = AdmissionRequest { concurrency_cap: 3, ..request(&function) };
    let mut permit = if number.is_multiple_of(3) {
        let reservation = admission.reserve(&name, 3)?;
        tokio::task::yield_now().await;
        if number.is_multiple_of(9) {
            return Ok(());
        }
        reservation.admit(&request)?
    } else {
        admission.admit(&request)?
    };
    for _ in 0..number % 4 {
        if number.is_multiple_of(5) {
            // Cancelled after a few polls: before, while or after it starts.
            for _ in 0..number % 6 {
                if futures::poll!(poll_fn(|cx| permit.poll_compute(cx))).is_ready() {
                    break;
                }
                tokio::task::yield_now().await;
            }
            return Ok(());
        }
        compute(&mut permit).await?;
        tokio::task::yield_now().await;
        permit.pause();
        if number.is_multiple_of(2) {
            tokio::task::yield_now().await;
        }
    }
    compute(&mut permit).await
}

/// P8 under real threads: calls are cancelled at every point, none waits for ever, and all counts return to zero.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn counts_return_to_zero_and_no_call_is_forgotten_wherever_calls_are_cancelled() {
    for (slots, permits) in [(1, 1), (2, 8), (3, 4)] {
        let admission = admission(slots, permits);
        let tasks = (0..4_000_u32).map(|number| tokio::spawn(run_call(Arc::clone(&admission), number)));
        let done = tokio::time::timeout(Duration::from_secs(60), join_all(tasks)).await.expect("a call waits for ever");
        let served = done.into_iter().filter(|outcome| outcome.as_ref().unwrap().is_ok()).count();
        assert!(served > 1_000, "{served}");
        let idle = tokio::time::timeout(Duration::from_secs(10), admission.wait_until_idle());
        idle.await.expect("a count that never returns to zero");
        assert_idle(&admission);
        assert_eq!(admission.function(&name("f-1")).running.get(), 0);
    }
}

/// While capacity is free, a call is admitted, pauses, resumes and ends although the lock of the queue is held.
#[tokio::test]
async fn a_call_on_an_idle_node_takes_no_lock() {
    let admission = admission(2, 8);
    let function = admission.function(&name("f"));
    let locked = admission.lock_queue();
    let mut permit = admission.admit(&request(&function)).unwrap();
    assert!(is_computing(&mut permit));
    permit.pause();
    assert!(is_computing(&mut permit));
    assert_eq!(admission.load().in_flight, 1);
    drop(permit);
    drop(locked);
    assert_idle(&admission);
}

#[tokio::test(start_paused = true)]
async fn a_function_whose_calls_time_out_waiting_gets_fewer_permits() {
    let admission = admission(1, 40);
    let function = admission.function(&name("hangs"));
    let start_hanging_call = async || {
        let mut permit = admission.admit(&request(&function)).unwrap();
        assert!(is_computing(&mut permit));
        tokio::time::advance(Duration::from_millis(1)).await;
        permit.pause();
        permit
    };
    let mut hanging = Vec::new();
    for _ in 0..40 {
        hanging.push(start_hanging_call().await);
    }
    let other = admission.function(&name("other"));
    let queued = admission.admit(&request(&other)).unwrap();
    assert!(queued.ticket().is_some(), "every permit is taken");
    tokio::time::advance(Duration::from_secs(60)).await;
    hanging.clear();
    assert_eq!(function.permit_limit(), 20);
    drop(queued);
    for _ in 0..20 {
        hanging.push(start_hanging_call().await);
    }
    assert!(!is_computing(&mut admission.admit(&request(&function)).unwrap()), "the function is at its limit");
    assert!(is_computing(&mut admission.admit(&request(&other)).unwrap()), "other functions get permits");
    hanging.clear();
    assert!(function.permit_limit() > 20, "these calls ended in time");
    assert_idle(&admission);
}

#[tokio::test(start_paused = true)]
async fn timeouts_of_calls_with_short_deadlines_do_not_limit_a_function() {
    let admission = admission(1, 40);
    let function = admission.function(&name("slow"));
    let mut running = Vec::new();
    for _ in 0..40 {
        let short = AdmissionRequest { deadline: Instant::now() + Duration::from_secs(1), ..request(&function) };
        let mut permit = admission.admit(&short).unwrap();
        assert!(is_computing(&mut permit));
        tokio::time::advance(Duration::from_millis(1)).await;
        permit.pause();
        running.push(permit);
    }
    tokio::time::advance(Duration::from_secs(1)).await;
    running.clear();
    assert_eq!(function.permit_limit(), 40);
    assert_idle(&admission);
}
