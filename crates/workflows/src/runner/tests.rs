//! Workflows over fake stores, with the dispatcher of calls. Time is paused, so hours pass immediately.

mod clock_errors;
mod removed_functions;
mod space;

use async_trait::async_trait;
use http::Response;
use onrush_async_calls::{
    CallQueue, Dispatcher,
    fake::{FakeClock, catalog_with, spawn_dispatcher, view_of_nodes},
    record::{CallEnd, EndedCall, StoredBody, StoredCall},
};
use onrush_catalog::{CatalogStore as _, fake::FakeStore};
use onrush_invoke::{Body, Invocation, Invoke, InvokeError, LoadReport, Reply};
use onrush_kv::fake::FakeKeyValueStore;
use onrush_types::{ClusterView, Code, CodedError, FunctionName, WorkflowName};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::watch;

use super::*;
use crate::{NewRun, NewSignal, RunState, fake::workflows_with};

/// Longer than any run of these tests takes.
const LONG: Duration = Duration::from_hours(48);

/// The functions of the tests. Each takes a second, unless its input has `seconds`.
#[derive(Default)]
struct Functions {
    /// How often each function was called with each body.
    calls: Mutex<BTreeMap<String, usize>>,
    running: Mutex<Concurrency>,
    /// A body that `double` refuses.
    refused: Mutex<Option<Value>>,
}

#[derive(Default)]
struct Concurrency {
    current: usize,
    peak: usize,
}

impl Functions {
    fn answer(&self, name: &str, body: &[u8]) -> Value {
        let input: Value = serde_json::from_slice(body).unwrap_or_default();
        match name {
            "list" => json!([1, 2, 3]),
            "double" => json!(input.as_i64().unwrap() * 2),
            "sum" => json!(input.as_array().unwrap().iter().filter_map(Value::as_i64).sum::<i64>()),
            _ => input,
        }
    }
}

#[async_trait]
impl Invoke for Functions {
    async fn invoke(&self, call: Invocation) -> Result<Reply, InvokeError> {
        let name = call.target.function.name.to_string();
        assert!(call.request.headers().contains_key("x-onrush-run"));
        let is_text = call.request.uri().path() == "/text";
        let body = call.request.into_body().collect(1 << 20).await?;
        *self.calls.lock().entry(format!("{name} {}", String::from_utf8_lossy(&body))).or_default() += 1;
        {
            let mut running = self.running.lock();
            running.current += 1;
            running.peak = running.peak.max(running.current);
        }
        let seconds = serde_json::from_slice::<Value>(&body).ok().and_then(|input| input["seconds"].as_u64());
        sleep(Duration::from_secs(seconds.unwrap_or(1))).await;
        self.running.lock().current -= 1;
        let is_refused = name == "double" && *self.refused.lock() == serde_json::from_slice::<Value>(&body).ok();
        let mut response = Response::new(Body::whole(self.answer(&name, &body).to_string()));
        if is_text {
            response.headers_mut().insert("content-type", "text/plain".parse().unwrap());
        }
        if is_refused {
            *response.status_mut() = http::StatusCode::BAD_REQUEST;
        }
        Ok(Reply { response, node: "n1".into(), load: LoadReport::default() })
    }
}

struct Bench {
    functions: Arc<Functions>,
    catalog: Arc<FakeStore>,
    keys: Arc<FakeKeyValueStore>,
    workflows: Arc<Workflows>,
    queue: Arc<CallQueue>,
    _nodes: watch::Sender<Arc<ClusterView>>,
}

impl Bench {
    /// Runs a workflow `order` with these steps.
    async fn start(steps: Value) -> Self {
        Self::start_with(steps, onrush_async_calls::Config::default(), FakeClock::default()).await
    }

    async fn start_with(steps: Value, config: onrush_async_calls::Config, clock: FakeClock) -> Self {
        let functions = Arc::new(Functions::default());
        let keys = Arc::new(FakeKeyValueStore::default());
        let catalog = catalog_with(&["list.default", "double.default", "sum.default", "echo.default"]).await;
        let (workflows, queue) = workflows_with(config, &keys, catalog.watch(), clock);
        let nodes = watch::Sender::new(Arc::new(view_of_nodes(&[(1, 1, true)])));
        let dispatcher = Dispatcher::new(queue.clone(), functions.clone(), keys.clone(), nodes.subscribe());
        spawn_dispatcher(dispatcher);
        tokio::spawn(Runner::new(workflows.clone(), keys.clone()).run(CancellationToken::new()));
        let spec = serde_json::from_value(json!({ "steps": steps })).unwrap();
        assert_eq!(workflows.set(&order(), &spec).await, Ok(true));
        Self { functions, catalog, keys, workflows, queue, _nodes: nodes }
    }

    async fn run(&self, body: &'static str) -> InvocationId {
        self.workflows.start(new_run(body)).await.unwrap()
    }

    async fn end_of(&self, id: InvocationId) -> EndedCall {
        match self.workflows.find_as_call(id, LONG).await.unwrap() {
            Some(StoredCall::Ended(ended)) => *ended,
            other => panic!("{other:?}"),
        }
    }

    async fn result_of(&self, id: InvocationId) -> String {
        let ended = self.end_of(id).await;
        match ended.answer.as_ref().map(|answer| &answer.body) {
            Some(StoredBody::Inline(body)) => String::from_utf8(body.to_vec()).unwrap(),
            _ => panic!("{ended:?}"),
        }
    }

    async fn signal(&self, id: InvocationId, body: &'static str) -> Result<(), CodedError> {
        let name = "paid".parse().unwrap();
        self.workflows.signal(id, NewSignal { name, content_type: None, body: Body::from(body) }).await
    }

    fn times(&self, call: &str) -> usize {
        self.functions.calls.lock().get(call).copied().unwrap_or_default()
    }
}

fn order() -> WorkflowName {
    WorkflowName::new("default".parse().unwrap(), "order".parse().unwrap())
}

fn new_run(body: &'static str) -> NewRun {
    let content_type = Some("application/json".to_owned());
    NewRun { workflow: order(), content_type, body: Body::from(body), idempotency_key: None, depth: 0 }
}

#[tokio::test(start_paused = true)]
async fn each_step_gets_what_the_one_before_has_returned() {
    let bench = Bench::start(json!(["list", { "each": "double" }, "sum"])).await;
    let id = bench.run("{}").await;
    assert_eq!(bench.result_of(id).await, "12");
    assert_eq!(bench.times("sum [2,4,6]"), 1);
    let run = bench.workflows.find(id).await.unwrap();
    let calls: Vec<_> = run.step_statuses(id).iter().map(|step| (step.state, step.calls)).collect();
    assert_eq!(calls, [("finished", 1), ("finished", 3), ("finished", 1)]);
    let call = run.step_statuses(id)[2].call.unwrap();
    assert_eq!(bench.queue.find(call).await.unwrap().unwrap().state(), "finished", "each call has a result of its own");
    let page = bench.workflows.runs(&order(), "", 0).await.unwrap();
    assert_eq!(page.runs, [(id, run)]);
}

#[tokio::test(start_paused = true)]
async fn a_failed_step_is_resumed_without_repeating_what_has_succeeded() {
    let bench = Bench::start(json!(["list", { "each": "double" }, "sum"])).await;
    *bench.functions.refused.lock() = Some(json!(2));
    let id = bench.run("{}").await;
    let ended = bench.end_of(id).await;
    assert!(ended.end == CallEnd::Permanent && ended.why.contains("1 of 3 calls"), "{ended:?}");
    *bench.functions.refused.lock() = None;
    assert_eq!(bench.workflows.resume(id).await.unwrap().state, RunState::Running);
    assert_eq!(bench.result_of(id).await, "12");
    assert_eq!((bench.times("list {}"), bench.times("double 1"), bench.times("double 2")), (1, 1, 2));
    assert_eq!(bench.workflows.resume(id).await.unwrap_err().code, Code::Conflict);
}

#[tokio::test(start_paused = true)]
async fn the_large_input_of_a_failed_step_outlasts_the_result_that_it_came_from() {
    let keep_results = Duration::from_mins(1);
    let config = onrush_async_calls::Config { keep_results, ..onrush_async_calls::Config::default() };
    let bench = Bench::start_with(json!(["echo", { "each": "double" }]), config, FakeClock::default()).await;
    // The reply lacks the space, so it is another body than the run's input.
    let id = bench.run(format!(r#" "{}""#, "x".repeat(70_000)).leak()).await;
    let first = bench.end_of(id).await;
    assert!(first.why.contains("array"), "{first:?}");

    sleep(5 * keep_results).await;
    bench.workflows.resume(id).await.unwrap();
    assert_eq!(bench.end_of(id).await.why, first.why);
}

#[tokio::test(start_paused = true)]
async fn a_reply_with_the_type_of_text_stays_text() {
    let bench = Bench::start(json!([{ "all": ["echo/text", "echo"] }])).await;
    assert_eq!(bench.result_of(bench.run("12345").await).await, r#"["12345",12345]"#);
}

#[tokio::test(start_paused = true)]
async fn a_step_with_many_calls_runs_a_few_concurrently() {
    let bench = Bench::start(json!([{ "each": "double" }, "sum"])).await;
    let numbers: Vec<_> = (1..=100).collect();
    let id = bench.run(json!(numbers).to_string().leak()).await;
    assert_eq!(bench.result_of(id).await, "10100");
    assert_eq!(bench.functions.running.lock().peak, 10);
}

#[tokio::test(start_paused = true)]
async fn a_run_waits_for_a_time_and_for_a_signal_that_may_come_early() {
    let steps = json!([{ "wait": "1h" }, { "signal": "paid", "timeout": "2h" }, "echo"]);
    let bench = Bench::start(steps).await;
    let id = bench.run("1").await;
    bench.signal(id, "7").await.unwrap();
    assert_eq!(bench.signal(id, "8").await.unwrap_err().code, Code::Conflict);
    let began = Instant::now();
    assert_eq!(bench.result_of(id).await, "7");
    assert!((3_600..3_700).contains(&began.elapsed().as_secs()), "{:?}", began.elapsed());
    assert_eq!(bench.signal(id, "9").await.unwrap_err().code, Code::Conflict);

    let id = bench.run("1").await;
    let ended = bench.end_of(id).await;
    assert!(ended.end == CallEnd::TooOld && ended.why.contains("no signal paid"), "{ended:?}");
    bench.workflows.resume(id).await.unwrap();
    bench.signal(id, "").await.unwrap();
    assert_eq!(bench.result_of(id).await, "1", "a signal without a body changes nothing");
}

#[tokio::test(start_paused = true)]
async fn a_restored_run_takes_signals_and_starts_no_step_before_its_release() {
    let bench = Bench::start(json!([{ "signal": "paid" }, "echo", { "wait": "3m" }, "echo"])).await;
    let signalled = bench.run("1").await;
    let sleeping = bench.run("2").await;
    bench.signal(sleeping, "").await.unwrap();
    sleep(Duration::from_secs(10)).await;
    // Twice, as for a backup of a restored cluster.
    for _ in 0..2 {
        let (writes, runs) = crate::hold_runs(bench.keys.state().reader());
        assert_eq!(runs, 2);
        bench.workflows.write(writes).await.unwrap();
    }

    bench.signal(signalled, "7").await.unwrap();
    sleep(Duration::from_mins(1)).await;
    assert_eq!(bench.times("echo 7"), 0);
    assert_eq!(bench.workflows.count_held(9).await.unwrap().runs, 2);

    assert_eq!(bench.workflows.release_held(9).await.unwrap().runs, 2);
    let released = Instant::now();
    assert_eq!(bench.result_of(sleeping).await, "2");
    assert!((110..120).contains(&released.elapsed().as_secs()), "its wait is kept: {:?}", released.elapsed());
    assert_eq!(bench.result_of(signalled).await, "7");
    assert!(bench.workflows.count_held(9).await.unwrap().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_run_ends_its_calls() {
    let bench = Bench::start(json!(["echo", "sum"])).await;
    bench
        .queue
        .set_paused(&FunctionName::new("default".parse().unwrap(), "echo".parse().unwrap()), true)
        .await
        .unwrap();
    let id = bench.run("1").await;
    assert_eq!(bench.workflows.cancel(id).await.unwrap().state, RunState::Cancelled);
    sleep(Duration::from_secs(10)).await;
    assert!(bench.queue.list(None, 10).await.unwrap().0.is_empty());
    assert_eq!(bench.end_of(id).await.end, CallEnd::Cancelled);
}

#[tokio::test(start_paused = true)]
async fn a_run_goes_on_after_the_leader_has_changed() {
    let bench = Bench::start(json!(["list", { "each": "double" }, "sum"])).await;
    let id = bench.run("{}").await;
    // The call of the first step ends while this node does not lead.
    sleep(Duration::from_millis(500)).await;
    bench.keys.set_leading(false);
    sleep(Duration::from_secs(60)).await;
    let run = bench.workflows.find(id).await.unwrap();
    assert_eq!((run.state, run.step_statuses(id)[0].state), (RunState::Running, "running"));
    bench.keys.set_leading(true);
    assert_eq!(bench.result_of(id).await, "12");
    assert_eq!(bench.times("list {}"), 1);
}

#[tokio::test(start_paused = true)]
async fn what_can_never_work_is_refused_or_fails() {
    let bench = Bench::start(json!([{ "each": "double" }])).await;
    let ended = bench.end_of(bench.run("{}").await).await;
    assert!(ended.end == CallEnd::Permanent && ended.why.contains("needs a JSON array"), "{ended:?}");
    assert_eq!(bench.result_of(bench.run("[]").await).await, "[]");
    let deep = bench.workflows.start(NewRun { depth: 16, ..new_run("1") }).await.unwrap_err();
    assert!(deep.code == Code::BadRequest && deep.why.contains("does it start itself?"), "{deep}");
    let unknown = WorkflowName { name: "none".parse().unwrap(), ..order() };
    let refused = bench.workflows.start(NewRun { workflow: unknown, ..new_run("1") }).await.unwrap_err();
    assert_eq!(refused.code, Code::NotFound);
    for (steps, code, words) in [
        (json!(["gone"]), Code::NotFound, "steps[0]: there is no function gone"),
        (json!(["echo@7"]), Code::NotFound, "steps[0]: there is no function echo@7"),
        (json!([{ "wait": "91days" }]), Code::BadRequest, "steps[0]: wait"),
        (json!([]), Code::BadRequest, "expected 1 to 100"),
    ] {
        let spec = serde_json::from_value(json!({ "steps": steps })).unwrap();
        let refused = bench.workflows.set(&order(), &spec).await.unwrap_err();
        assert!(refused.code == code && refused.why.contains(words), "{refused}");
    }
}

#[tokio::test(start_paused = true)]
async fn repeating_a_request_with_its_key_returns_the_first_run() {
    let bench = Bench::start(json!(["echo"])).await;
    let with_key = |body| NewRun { idempotency_key: Some("a".to_owned()), ..new_run(body) };
    let first = bench.workflows.start(with_key("1")).await.unwrap();
    assert_eq!(bench.workflows.start(with_key("1")).await, Ok(first));
    assert_eq!(bench.workflows.start(with_key("2")).await.unwrap_err().code, Code::Conflict);
    assert_eq!(bench.result_of(first).await, "1");
    assert_eq!(bench.times("echo 1"), 1);

    let of_ann = bench.workflows.start_as("token:ann", with_key("1")).await.unwrap();
    assert_ne!(of_ann, first, "a key belongs to its caller");
    assert_eq!(bench.workflows.start_as("token:ann", with_key("1")).await, Ok(of_ann));
}

#[tokio::test(start_paused = true)]
async fn workflows_are_listed_and_removed_while_their_runs_go_on() {
    let bench = Bench::start(json!([{ "wait": "1h" }, "echo"])).await;
    let id = bench.run("1").await;
    let listed = bench.workflows.list(None).await.unwrap();
    assert_eq!(listed.iter().map(|(name, _)| name.clone()).collect::<Vec<_>>(), [order()]);
    assert_eq!(bench.workflows.set(&order(), &listed[0].1).await, Ok(false), "it is equal");
    bench.workflows.remove(&order()).await.unwrap();
    assert_eq!(bench.workflows.remove(&order()).await.unwrap_err().code, Code::NotFound);
    assert_eq!(bench.result_of(id).await, "1");
}

#[tokio::test(start_paused = true)]
async fn a_free_slot_takes_the_next_element() {
    let bench = Bench::start(json!([{ "each": "echo", "concurrency": 2 }])).await;
    bench.run(r#"[{"seconds":20},1,2,3,4,5,6]"#).await;
    sleep(Duration::from_millis(3_500)).await;
    assert_eq!([3, 4, 5].map(|element| bench.times(&format!("echo {element}"))), [1, 1, 0], "in their order");
    sleep(Duration::from_secs(3)).await;
    assert_eq!((bench.times("echo 6"), bench.functions.running.lock().peak), (1, 2));
}

#[tokio::test(start_paused = true)]
async fn the_age_of_an_element_counts_from_its_turn() {
    for concurrency in [1, 2] {
        let config =
            onrush_async_calls::Config { max_age: Duration::from_secs(2), ..onrush_async_calls::Config::default() };
        let steps = json!([{ "each": "echo", "concurrency": concurrency }]);
        let bench = Bench::start_with(steps, config, FakeClock::default()).await;
        let id = bench.run("[1,2,3,4,5,6,7,8]").await;
        assert_eq!(bench.result_of(id).await, "[1,2,3,4,5,6,7,8]");
    }
}
