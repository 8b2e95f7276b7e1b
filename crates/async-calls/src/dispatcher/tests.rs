//! The dispatcher over fake stores and functions. Time is paused, so hours pass instantly.

mod clock_errors;
mod follow_ups;
mod limits;
mod log_lines;

use async_trait::async_trait;
use http::Response;
use onrush_catalog::{CatalogStore as _, Command, Proposal, fake::FakeStore};
use onrush_invoke::{Body, Invocation, InvokeError, LoadReport, Reply, fake::FakeInvoke};
use onrush_kv::fake::FakeKeyValueStore;
use onrush_types::{ArtifactRef, AsyncPolicy, Code, Digest, FunctionName, FunctionSpec, RequestId, RuntimeKind};
use parking_lot::Mutex;
use tokio::time::sleep;

use super::*;
use crate::{
    CallOptions, Config, LetterFilter, NewCall,
    changes::start_writes,
    fake::{FakeClock, catalog_with, queue_with_clock, view_of_nodes},
    record::{CallEnd, Lease, StoredBody, StoredCall},
    rows::call_key,
};

/// Longer than any call of these tests takes.
const LONG: Duration = Duration::from_hours(24);

struct Bench {
    keys: Arc<FakeKeyValueStore>,
    queue: Arc<CallQueue>,
    catalog: Arc<FakeStore>,
    nodes: watch::Sender<Arc<ClusterView>>,
}

impl Bench {
    /// A queue whose calls run with `invoke`. Only the function `mail` exists.
    async fn start(invoke: Arc<dyn Invoke>) -> Self {
        Self::start_with_clock(invoke, FakeClock::default()).await
    }

    async fn start_with_clock(invoke: Arc<dyn Invoke>, clock: FakeClock) -> Self {
        let keys = Arc::new(FakeKeyValueStore::default());
        let catalog = catalog_with(&[]).await;
        let queue = queue_with_clock(Config::default(), &keys, catalog.watch(), clock);
        let nodes = watch::Sender::new(Arc::new(view_of_nodes(&[(1, 1, true)])));
        let dispatcher = Dispatcher::new(Arc::clone(&queue), invoke, keys.clone(), nodes.subscribe());
        tokio::spawn(dispatcher.run(CancellationToken::new()));
        let bench = Self { keys, queue, catalog, nodes };
        bench.deploy(AsyncPolicy::default()).await;
        bench
    }

    async fn deploy(&self, async_policy: AsyncPolicy) {
        let artifact = ArtifactRef { digest: Digest([7; 32]), size: 1 };
        let spec = FunctionSpec { async_policy, ..FunctionSpec::new(RuntimeKind::Wasm, artifact) };
        self.change(Command::PutFunction { name: mail(), spec, expected: None }).await;
    }

    async fn change(&self, command: Command) {
        let proposal = Proposal { request: RequestId::new(), at_ms: 0, command };
        self.catalog.commit(proposal, LONG).await.unwrap().accepted().unwrap();
    }

    async fn accept(&self, body: &'static str, options: CallOptions) -> InvocationId {
        self.queue.accept(new_call(body, options)).await.unwrap()
    }

    async fn end_of(&self, id: InvocationId) -> EndedCall {
        self.end_within(id, Duration::from_mins(30)).await
    }

    async fn end_within(&self, id: InvocationId, limit: Duration) -> EndedCall {
        match self.queue.wait_for_end(id, limit).await.unwrap() {
            Some(StoredCall::Ended(ended)) => *ended,
            other => panic!("{other:?}"),
        }
    }
}

fn new_call(body: &'static str, options: CallOptions) -> NewCall {
    let request = http::Request::post("http://mail/").body(Body::from(body)).unwrap();
    NewCall { id: InvocationId::new(), function: "mail".parse().unwrap(), request, event: None, options }
}

fn mail() -> FunctionName {
    FunctionName::new("default".parse().unwrap(), "mail".parse().unwrap())
}

fn trap() -> Result<Response<Body>, InvokeError> {
    Err(InvokeError::function(Code::FunctionFailed, "trap"))
}

#[tokio::test(start_paused = true)]
async fn a_call_runs_and_its_reply_is_kept() {
    let invoke = FakeInvoke::new();
    let bench = Bench::start(invoke.clone()).await;
    let id = bench.accept("hello", CallOptions::default()).await;
    let ended = bench.end_of(id).await;
    let answer = ended.answer.unwrap();
    assert_eq!((ended.end, answer.status, answer.body), (CallEnd::Finished, 200, StoredBody::Inline("hello".into())));
    assert_eq!(invoke.seen().await[0].0, id, "the function sees the same id");
    assert_eq!(bench.queue.find(InvocationId::new()).await, Ok(None));
}

#[tokio::test(start_paused = true)]
async fn a_redrive_in_parts_sends_each_letter_once_although_it_fails_again() {
    let invoke = FakeInvoke::new();
    let bench = Bench::start(invoke.clone()).await;
    for _ in 0..20 {
        invoke.then(Ok(Response::builder().status(400).body(Body::empty()).unwrap())).await;
    }
    let mut ids = Vec::new();
    for _ in 0..5 {
        ids.push(bench.accept("a", CallOptions::default()).await);
    }

    let mut filter = LetterFilter::default();
    for expected in [(2, true), (2, true), (1, false)] {
        for id in &ids {
            bench.end_of(*id).await;
        }
        let change = bench.queue.redrive(&filter, None, 2).await.unwrap();
        assert_eq!((change.changed, change.next.is_some()), expected);
        filter.after = change.next;
    }

    bench.end_of(ids[0]).await;
    for (namespace, expected) in [("other", 0), ("default", 1)] {
        let one = LetterFilter { namespace: namespace.parse().ok(), id: Some(ids[0]), ..LetterFilter::default() };
        assert_eq!(bench.queue.purge(&one, 9).await.unwrap().changed, expected, "{namespace}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_failing_call_is_repeated_and_then_a_dead_letter_that_can_be_sent_again() {
    let invoke = FakeInvoke::new();
    let bench = Bench::start(invoke.clone()).await;
    for _ in 0..3 {
        invoke.then(trap()).await;
    }
    let id = bench.accept("a", CallOptions::default()).await;
    let ended = bench.end_of(id).await;
    assert_eq!((ended.end, ended.call.attempts, ended.call.history.len()), (CallEnd::RetriesExhausted, 3, 2));
    assert_eq!(ended.why, "trap");

    let filter = LetterFilter { namespace: Some(mail().namespace), ..LetterFilter::default() };
    let letters = bench.queue.dead_letters(&filter).await.unwrap().letters;
    assert_eq!(letters.iter().map(|(id, _)| *id).collect::<Vec<_>>(), [id]);

    assert_eq!(bench.queue.redrive(&filter, Some(1), 10).await.unwrap().changed, 1);
    assert_eq!(bench.end_of(id).await.end, CallEnd::Finished);
    assert!(bench.queue.dead_letters(&filter).await.unwrap().letters.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_redrive_keeps_a_rate_that_does_not_divide_a_second() {
    let invoke = FakeInvoke::new();
    let bench = Bench::start(invoke.clone()).await;
    bench.deploy(AsyncPolicy { retries: Some(0), ..AsyncPolicy::default() }).await;
    let mut ids = Vec::new();
    for _ in 0..4 {
        invoke.then(trap()).await;
        let id = bench.accept("a", CallOptions::default()).await;
        assert_eq!(bench.end_of(id).await.end, CallEnd::RetriesExhausted);
        ids.push(id);
    }

    let filter = LetterFilter { namespace: Some(mail().namespace), ..LetterFilter::default() };
    assert_eq!(bench.queue.redrive(&filter, Some(600), 10).await.unwrap().changed, 4);
    let mut longest_delay_ms = 0;
    for id in ids {
        let call = bench.end_of(id).await.call;
        longest_delay_ms = longest_delay_ms.max(call.due_ms.saturating_sub(call.accepted_ms));
    }
    assert_eq!(longest_delay_ms, 5, "three intervals of 1/600 s");
}

#[tokio::test(start_paused = true)]
async fn without_retries_no_call_runs_twice() {
    let invoke = FakeInvoke::new();
    let bench = Bench::start(invoke.clone()).await;
    bench.deploy(AsyncPolicy { retries: Some(0), ..AsyncPolicy::default() }).await;
    invoke.then(Err(InvokeError::interrupted(Code::OutcomeUnknown, "connection reset"))).await;
    let id = bench.accept("a", CallOptions::default()).await;
    assert_eq!(bench.end_of(id).await.end, CallEnd::RetriesExhausted);
    assert_eq!(invoke.seen().await.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn refusals_are_no_attempts_and_end_with_the_maximum_age() {
    struct Refusing;
    #[async_trait]
    impl Invoke for Refusing {
        async fn invoke(&self, _: Invocation) -> Result<Reply, InvokeError> {
            Err(InvokeError::refused(Code::Overloaded, "full"))
        }
    }

    let bench = Bench::start(Arc::new(Refusing)).await;
    let id = bench.accept("a", CallOptions::default()).await;
    let ended = bench.end_within(id, LONG).await;
    assert_eq!((ended.end, ended.call.attempts), (CallEnd::TooOld, 0));
    assert!(ended.call.refusals > 10 && ended.ended_ms > 5 * 3_600_000, "{ended:?}");
}

#[tokio::test(start_paused = true)]
async fn a_backlog_of_new_calls_does_not_starve_one_that_has_waited() {
    /// Always has calls in its queue, so that only one call at a time is sent to it.
    struct Busy;
    #[async_trait]
    impl Invoke for Busy {
        async fn invoke(&self, _: Invocation) -> Result<Reply, InvokeError> {
            sleep(Duration::from_secs(1)).await;
            let load = LoadReport { queued: 1, ..LoadReport::default() };
            Ok(Reply { response: Response::new(Body::empty()), node: "n".into(), load })
        }
    }

    let bench = Bench::start(Arc::new(Busy)).await;
    let delayed = bench.accept("a", CallOptions { delay: Duration::from_secs(10), ..CallOptions::default() }).await;
    for _ in 0..60 {
        bench.accept("b", CallOptions::default()).await;
    }

    let ended = bench.end_of(delayed).await;
    let waited_ms = ended.ended_ms - ended.call.accepted_ms;
    assert!(waited_ms < 15_000, "{waited_ms} ms");
}

#[tokio::test(start_paused = true)]
async fn a_delayed_call_with_an_ordering_key_runs_although_an_earlier_leader_has_deleted_its_row() {
    let bench = Bench::start(FakeInvoke::new()).await;
    let after = |seconds| CallOptions {
        order_key: Some("a".to_owned()),
        delay: Duration::from_secs(seconds),
        ..CallOptions::default()
    };
    bench.accept("first", after(1)).await;
    let second = bench.accept("second", after(60)).await;
    let stored = bench.queue.find(second).await.unwrap().unwrap();
    let row = QueueName::of(stored.record()).row(stored.record().due_ms, second);
    bench.queue.deps.keys.write(&bench.queue.store, crate::changes::delete_row(row)).await.unwrap();
    assert_eq!(bench.end_of(second).await.end, CallEnd::Finished);
}

#[tokio::test(start_paused = true)]
async fn calls_with_the_same_ordering_key_run_one_after_the_other_in_order() {
    #[derive(Default)]
    struct Slow {
        bodies: Mutex<Vec<String>>,
        running: Mutex<usize>,
    }
    #[async_trait]
    impl Invoke for Slow {
        async fn invoke(&self, call: Invocation) -> Result<Reply, InvokeError> {
            let body = call.request.into_body().collect(9).await?;
            *self.running.lock() += 1;
            assert_eq!(*self.running.lock(), 1, "two at once");
            sleep(Duration::from_secs(1)).await;
            *self.running.lock() -= 1;
            let mut bodies = self.bodies.lock();
            bodies.push(String::from_utf8(body.to_vec()).unwrap());
            // The second one fails once, and holds the others back.
            if bodies.len() == 2 {
                return Err(InvokeError::function(Code::FunctionFailed, "trap"));
            }
            Ok(Reply { response: Response::new(Body::empty()), node: "n1".into(), load: LoadReport::default() })
        }
    }

    let invoke = Arc::new(Slow::default());
    let bench = Bench::start(invoke.clone()).await;
    let mut last = None;
    for body in ["1", "2", "3", "4"] {
        let options = CallOptions { order_key: Some("user-7".to_owned()), ..CallOptions::default() };
        last = Some(bench.accept(body, options).await);
    }

    assert_eq!(bench.end_of(last.unwrap()).await.end, CallEnd::Finished);
    assert_eq!(*invoke.bodies.lock(), ["1", "2", "2", "3", "4"]);
}

#[tokio::test(start_paused = true)]
async fn the_calls_of_a_lost_node_restart() {
    let invoke = FakeInvoke::new();
    let bench = Bench::start(invoke.clone()).await;
    bench.keys.set_leading(false);
    let id = bench.accept("a", CallOptions::default()).await;

    let state = bench.keys.state();
    let store = crate::calls_store();
    let view = CallsView { state: state.reader(), store: &store, now_ms: 2_000 };
    let (mut call, revision) = view.read::<CallRecord>(&call_key(id)).unwrap().unwrap();
    call.attempts = 1;
    call.lease = Some(Lease { node: NodeId(2), generation: 1 });
    let row = QueueName::of(&call).row(call.due_ms, id);
    let writes = start_writes(id, &call, revision, row);
    onrush_kv::KeyValueStore::write(&*bench.keys, &store, writes).await.unwrap();

    bench.nodes.send_replace(Arc::new(view_of_nodes(&[(1, 1, true), (2, 1, true)])));
    bench.keys.set_leading(true);
    sleep(Duration::from_secs(50)).await;
    assert!(invoke.seen().await.is_empty(), "the other node still runs it");

    bench.nodes.send_replace(Arc::new(view_of_nodes(&[(1, 1, true), (2, 1, false)])));
    let ended = bench.end_of(id).await;
    assert_eq!((ended.end, ended.call.attempts), (CallEnd::Finished, 2));
}

#[tokio::test(start_paused = true)]
async fn a_paused_function_runs_nothing_and_a_cancelled_call_never_runs() {
    let invoke = FakeInvoke::new();
    let bench = Bench::start(invoke.clone()).await;
    bench.queue.set_paused(&mail(), true).await.unwrap();
    let cancelled = bench.accept("a", CallOptions::default()).await;
    let kept = bench.accept("b", CallOptions::default()).await;
    sleep(Duration::from_mins(1)).await;
    assert!(invoke.seen().await.is_empty());
    assert_eq!(bench.queue.cancel(cancelled).await.unwrap().unwrap().state(), "cancelled");
    bench.queue.set_paused(&mail(), false).await.unwrap();
    assert_eq!(bench.end_of(kept).await.end, CallEnd::Finished);
    assert_eq!(bench.end_of(cancelled).await.end, CallEnd::Cancelled);
    assert_eq!(invoke.seen().await.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_running_call_is_aborted_when_it_is_cancelled() {
    struct Endless(Arc<()>);
    #[async_trait]
    impl Invoke for Endless {
        async fn invoke(&self, _: Invocation) -> Result<Reply, InvokeError> {
            let _running = Arc::clone(&self.0);
            std::future::pending().await
        }
    }

    let running = Arc::new(());
    let bench = Bench::start(Arc::new(Endless(Arc::clone(&running)))).await;
    let id = bench.accept("a", CallOptions::default()).await;
    sleep(Duration::from_secs(2)).await;
    assert_eq!(Arc::strong_count(&running), 3);
    bench.queue.cancel(id).await.unwrap();
    sleep(Duration::from_secs(2)).await;
    assert_eq!(Arc::strong_count(&running), 2);
}

#[tokio::test(start_paused = true)]
async fn a_removed_function_makes_its_calls_dead_letters_after_a_while() {
    let invoke = FakeInvoke::new();
    let bench = Bench::start(invoke.clone()).await;
    let options = CallOptions { delay: Duration::from_secs(9), ..CallOptions::default() };
    let id = bench.accept("a", options).await;
    bench.change(Command::RemoveFunction { name: mail(), with_routes: false }).await;
    assert_eq!(bench.end_of(id).await.end, CallEnd::FunctionGone);
    assert!(invoke.seen().await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn removing_a_function_ends_its_pause() {
    let bench = Bench::start(FakeInvoke::new()).await;
    let remove = || bench.change(Command::RemoveFunction { name: mail(), with_routes: false });
    bench.queue.set_paused(&mail(), true).await.unwrap();
    let id = bench.accept("a", CallOptions::default()).await;
    remove().await;
    assert_eq!(bench.end_of(id).await.end, CallEnd::FunctionGone);
    assert!(!bench.keys.keys().iter().any(|key| key.starts_with("p/")));

    // A pause outlasts a deploy, and not a removal that a deploy follows immediately.
    bench.deploy(AsyncPolicy::default()).await;
    bench.queue.set_paused(&mail(), true).await.unwrap();
    bench.deploy(AsyncPolicy { retries: Some(1), ..AsyncPolicy::default() }).await;
    sleep(Duration::from_secs(5)).await;
    assert_eq!(bench.queue.is_paused(&mail()).await, Ok(true));
    remove().await;
    bench.deploy(AsyncPolicy::default()).await;
    assert_eq!(bench.queue.is_paused(&mail()).await, Ok(false));
    assert_eq!(bench.end_of(bench.accept("b", CallOptions::default()).await).await.end, CallEnd::Finished);
}

#[tokio::test(start_paused = true)]
async fn a_wrong_clock_of_the_accepting_node_delays_no_call() {
    let bench = Bench::start(FakeInvoke::new()).await;
    let clock = FakeClock::ahead_by(Duration::from_hours(1));
    let other_node = queue_with_clock(Config::default(), &bench.keys, bench.catalog.watch(), clock);
    for delay in [Duration::ZERO, Duration::from_secs(10)] {
        let options = CallOptions { delay, ..CallOptions::default() };
        let accepted = Instant::now();
        let id = other_node.accept(new_call("a", options)).await.unwrap();
        assert_eq!(bench.end_of(id).await.end, CallEnd::Finished);
        let took = accepted.elapsed();
        assert!(took >= delay && took < delay + Duration::from_secs(3), "{took:?} instead of {delay:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_runs_once_although_the_store_does_not_answer_when_it_begins() {
    let invoke = FakeInvoke::new();
    let bench = Bench::start(invoke.clone()).await;
    bench.deploy(AsyncPolicy { retries: Some(0), ..AsyncPolicy::default() }).await;
    let options = CallOptions { delay: Duration::from_secs(1), ..CallOptions::default() };
    let id = bench.accept("a", options).await;
    bench.keys.set_losing_answers(true);
    sleep(Duration::from_secs(5)).await;
    assert!(invoke.seen().await.is_empty());
    bench.keys.set_losing_answers(false);
    let ended = bench.end_of(id).await;
    assert_eq!((ended.end, ended.call.attempts), (CallEnd::Finished, 1));
    assert_eq!(invoke.seen().await.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_node_can_wait_until_none_of_its_calls_runs() {
    struct Slow;
    #[async_trait]
    impl Invoke for Slow {
        async fn invoke(&self, _: Invocation) -> Result<Reply, InvokeError> {
            sleep(Duration::from_secs(9)).await;
            Ok(Reply { response: Response::new(Body::empty()), node: "n1".into(), load: LoadReport::default() })
        }
    }

    let bench = Bench::start(Arc::new(Slow)).await;
    bench.queue.wait_until_idle().await;
    let id = bench.accept("a", CallOptions::default()).await;
    sleep(Duration::from_secs(1)).await;
    let started = Instant::now();
    bench.queue.wait_until_idle().await;
    assert!(started.elapsed() > Duration::from_secs(7), "{:?}", started.elapsed());
    assert_eq!(bench.end_of(id).await.end, CallEnd::Finished);
}
