use std::{
    collections::VecDeque,
    net::IpAddr,
    sync::{
        Mutex as SyncMutex,
        atomic::{AtomicU64, Ordering::SeqCst},
    },
};

use http::{Method, StatusCode};
use onrush_invoke::{CallPhases, TraceContext, WorkerTiming};
use onrush_sql::{SqlError, SqlRequest, Statement};
use onrush_types::{CallOutcome, Code, DatabaseName, FunctionName, InvocationId};
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTracePartialSuccess, ExportTraceServiceRequest, ExportTraceServiceResponse,
    trace_service_server::{TraceService, TraceServiceServer},
};
use tokio::sync::watch;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{Request, Response, Status};

use super::*;

type ExportResult = Result<ExportTraceServiceResponse, Status>;

/// A collector that keeps what it receives.
#[derive(Clone, Default)]
struct TestCollector {
    /// The spans of each request.
    requests: watch::Sender<Vec<Vec<Span>>>,
    /// The results of the first requests. Later ones succeed.
    results: Arc<SyncMutex<VecDeque<ExportResult>>>,
}

#[tonic::async_trait]
impl TraceService for TestCollector {
    async fn export(
        &self,
        request: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        let resources = request.into_inner().resource_spans;
        let spans = resources.into_iter().flat_map(|resource| resource.scope_spans).flat_map(|scope| scope.spans);
        self.requests.send_modify(|requests| requests.push(spans.collect()));
        let result = self.results.lock().unwrap().pop_front();
        result.unwrap_or_else(|| Ok(ExportTraceServiceResponse::default())).map(Response::new)
    }
}

/// An exporter with its collector and its counters.
struct TestExporter {
    exporter: Arc<TraceExporter>,
    collector: TestCollector,
    sent: Arc<AtomicU64>,
    dropped: Arc<AtomicU64>,
}

impl TestExporter {
    async fn start(results: impl IntoIterator<Item = ExportResult>) -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let collector = TestCollector::default();
        collector.results.lock().unwrap().extend(results);
        let server = tonic::transport::Server::builder().add_service(TraceServiceServer::new(collector.clone()));
        tokio::spawn(server.serve_with_incoming(TcpListenerStream::new(listener)));

        let config = TraceConfig { collector: Some(url.try_into().unwrap()), ..TraceConfig::default() };
        let mut exporter = TraceExporter::new(&config, &"n1".parse().unwrap()).unwrap();
        let [sent, dropped] = [(); 2].map(|()| Arc::new(AtomicU64::new(0)));
        Arc::get_mut(&mut exporter).unwrap().sent = Counter::from_arc(sent.clone());
        Arc::get_mut(&mut exporter).unwrap().dropped = Counter::from_arc(dropped.clone());
        Self { exporter, collector, sent, dropped }
    }

    fn record_sampled(&self, calls: usize) {
        let function = hello();
        let trace = context(true);
        (0..calls).for_each(|_| self.exporter.record(&record(&function, &trace)));
    }

    /// Stops the exporter when the collector has this number of requests. Returns the calls sent and dropped.
    async fn run_until(&self, requests: usize) -> (u64, u64) {
        let stop = CancellationToken::new();
        let stop_later = async {
            self.collector.requests.subscribe().wait_for(|received| received.len() >= requests).await.unwrap();
            stop.cancel();
        };
        let run = async { tokio::join!(stop_later, Arc::clone(&self.exporter).run(stop.clone())).1 };
        timeout(Duration::from_secs(30), run).await.expect("the collector gets its requests").unwrap();
        (self.sent.load(SeqCst), self.dropped.load(SeqCst))
    }
}

static GET: Method = Method::GET;

fn record<'a>(function: &'a FunctionName, trace: &'a TraceContext) -> CallRecord<'a> {
    CallRecord {
        started_ms: 0,
        client: IpAddr::from([192, 0, 2, 7]),
        method: &GET,
        uses_tls: true,
        path: "/function/hello",
        status: Some(StatusCode::OK),
        function: Some(function),
        version: None,
        node: Some("n2"),
        duration: Duration::from_millis(10),
        time_to_head: Some(Duration::from_millis(9)),
        phases: CallPhases {
            filters_us: 0,
            received_us: 100,
            answered_us: 8_000,
            worker: WorkerTiming { queued_us: 1_000, instance_us: 5_000 },
        },
        trace: Some(trace),
        response_bytes: 5,
        invocation: InvocationId::new(),
        code: None,
        outcome: CallOutcome::Replied,
    }
}

fn hello() -> FunctionName {
    FunctionName::new("default".parse().unwrap(), "hello".parse().unwrap())
}

fn context(is_sampled: bool) -> TraceContext {
    TraceContext { trace: 7, parent: 0, call: 8, instance: 9, is_sampled }
}

#[tokio::test]
async fn failed_slow_and_sampled_calls_reach_the_collector() {
    let test = TestExporter::start([]).await;
    let exporter = &test.exporter;
    let function = hello();
    let (plain, sampled) = (context(false), context(true));
    let failed = CallOutcome::Failed(Code::FunctionFailed);
    exporter.record(&record(&function, &plain));
    exporter.record(&record(&function, &sampled));
    exporter.record(&CallRecord { outcome: failed, code: Some("function_failed"), ..record(&function, &plain) });
    exporter.record(&CallRecord { duration: Duration::from_secs(2), ..record(&function, &plain) });
    exporter.record(&CallRecord { trace: None, outcome: failed, ..record(&function, &plain) });

    // What waits is sent even if the node stops.
    assert_eq!(test.run_until(0).await, (3, 0));
    let spans = test.collector.requests.borrow().concat();
    let calls: Vec<_> = spans.iter().filter(|span| span.name == "hello.default").collect();
    assert_eq!(calls.len(), 3, "{spans:?}");
    assert_eq!(calls.iter().filter(|span| span.status.is_some()).count(), 1);
}

#[tokio::test]
async fn a_statement_is_a_span_of_its_call_without_its_values() {
    let test = TestExporter::start([]).await;
    let database = DatabaseName::new("default".parse().unwrap(), "db".parse().unwrap());
    let request = SqlRequest::single(Statement::new("select 'private', $1", [Some("private".to_owned())]));
    let error = SqlError::new(Code::BadRequest, "invalid input: private");
    for (flags, error) in [("00", None), ("01", None), ("00", Some(&error))] {
        test.exporter.record_request(&RequestRecord {
            database: &database,
            function: &hello().name,
            traceparent: &format!("00-{:032x}-{:016x}-{flags}", 7, 9).parse().unwrap(),
            request: &request,
            duration: Duration::from_millis(1),
            error,
        });
    }

    assert_eq!(test.run_until(0).await, (2, 0));
    for span in test.collector.requests.borrow().concat() {
        assert_eq!((span.name.as_str(), &span.parent_span_id[..]), ("SELECT db", &9_u64.to_be_bytes()[..]));
        assert!(!format!("{span:?}").contains("private"), "{span:?}");
    }
}

#[tokio::test]
async fn what_waits_at_a_stop_is_sent_in_batches() {
    let test = TestExporter::start([]).await;
    test.record_sampled(2 * MAX_BATCH + 1);
    assert_eq!(test.run_until(0).await, (2 * MAX_BATCH as u64 + 1, 0));
    assert_eq!(test.collector.requests.borrow().len(), 3);
}

#[tokio::test]
async fn a_batch_is_sent_again_only_after_a_retryable_failure() {
    let test = TestExporter::start([Err(Status::unavailable("restarting"))]).await;
    test.record_sampled(4);
    assert_eq!(test.run_until(2).await, (4, 0));

    let test = TestExporter::start([Err(Status::invalid_argument("bad"))]).await;
    test.record_sampled(4);
    assert_eq!(test.run_until(1).await, (0, 4));
    assert_eq!(test.collector.requests.borrow().len(), 1);
}

#[tokio::test]
async fn rejected_spans_count_as_dropped_calls() {
    for (rejected_spans, expected) in [(20, (0, 4)), (6, (2, 2)), (0, (4, 0)), (i64::MAX, (0, 4)), (-1, (4, 0))] {
        let partial_success = Some(ExportTracePartialSuccess { rejected_spans, error_message: "too old".to_owned() });
        let test = TestExporter::start([Ok(ExportTraceServiceResponse { partial_success })]).await;
        test.record_sampled(4);
        assert_eq!(test.run_until(1).await, expected, "{rejected_spans} of 20 spans");
    }
}

#[test]
fn the_parent_of_the_functions_spans_exists_even_if_it_took_no_time() {
    let function = hello();
    let trace = context(true);
    let call = CallRecord { phases: CallPhases::default(), ..record(&function, &trace) };
    let spans = build_spans(&call, &trace, Duration::from_secs(1_000));
    assert_eq!(spans.iter().map(|span| span.name.as_str()).collect::<Vec<_>>(), ["instance", "hello.default"]);
    assert!(spans[1].attributes.iter().any(|one| one.key == "url.scheme" && format!("{one:?}").contains("https")));
}

#[test]
fn the_phases_are_spans_within_that_of_the_call() {
    let function = hello();
    let trace = context(true);
    let spans = build_spans(&record(&function, &trace), &trace, Duration::from_secs(1_000));
    let names: Vec<_> = spans.iter().map(|span| span.name.as_str()).collect();
    assert_eq!(names, ["received", "sent", "queued", "instance", "hello.default"], "phases without time are left out");
    let whole = spans.last().unwrap();
    assert_eq!(whole.end_time_unix_nano - whole.start_time_unix_nano, 10_000_000);
    for span in &spans[..4] {
        assert_eq!((&span.trace_id, &span.parent_span_id), (&whole.trace_id, &whole.span_id));
        assert!(span.start_time_unix_nano >= whole.start_time_unix_nano);
        assert!(span.end_time_unix_nano <= whole.end_time_unix_nano, "{}", span.name);
    }
    assert_eq!(spans[3].span_id, 9_u64.to_be_bytes(), "the function continues from here");
    assert!(whole.parent_span_id.is_empty() && whole.attributes.iter().any(|one| one.key == "faas.trigger"));
}

#[tokio::test]
async fn calls_are_dropped_while_the_queue_is_full() {
    let collector = "http://127.0.0.1:1".to_owned().try_into().unwrap();
    let queue = std::num::NonZeroUsize::MIN;
    let config = TraceConfig { collector: Some(collector), queue, ..TraceConfig::default() };
    let exporter = TraceExporter::new(&config, &"n1".parse().unwrap()).unwrap();
    let function = hello();
    let trace = context(true);
    (0..5).for_each(|_| exporter.record(&record(&function, &trace)));
    assert_eq!(exporter.waiting.lock().await.len(), 1);
    assert!(TraceExporter::new(&TraceConfig::default(), &"n1".parse().unwrap()).is_none());
}
