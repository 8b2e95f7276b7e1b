//! Starts gateways on free ports, with a fake function behind them and a client in front.

use std::{
    net::SocketAddr,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst},
    },
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt, Either, Full};
use hyper::body::Body as HttpBody;
use hyper_util::{
    client::legacy::{Client, connect::HttpConnector},
    rt::TokioExecutor,
};
use onrush_async_calls::{CallQueue, Webhooks};
use onrush_catalog::{CatalogStore, Command, Proposal, fake::FakeStore};
use onrush_channels::{Channels, NoPeers};
use onrush_invoke::{
    Body, BodyError, CallTarget, Deadline, Invocation, Invoke, InvokeError, JoinFuture, LoadReport, Reply, SharingKey,
    SharingOptions,
};
use onrush_kv::fake::FakeKeyValueStore;
use onrush_seams::SystemClock;
use onrush_server::{Server, ServerSummary};
use onrush_store_api::{SignedObjects, fake::FakeObjectStore};
use onrush_trust::Authenticator;
use onrush_types::{
    ArtifactRef, CallOutcome, ClusterView, Digest, FunctionSpec, NodeAddresses, NodeId, NodeInfo, RequestId, Roles,
    RuntimeKind, SecretName, SecretValue,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    sync::{mpsc, watch},
    task::JoinHandle,
};
use tokio_util::sync::CancellationToken;

use crate::{CallRecord, CallSink, Config, Gateway, GatewayDependencies, HealthCheck};

/// Health checks that a test can fail.
#[derive(Default)]
pub(crate) struct FakeHealth {
    pub(crate) unready: AtomicBool,
    pub(crate) dead: AtomicBool,
}

impl HealthCheck for FakeHealth {
    fn ready(&self) -> Result<(), String> {
        if self.unready.load(SeqCst) { Err("still joining".to_owned()) } else { Ok(()) }
    }

    fn live(&self) -> Result<(), String> {
        if self.dead.load(SeqCst) { Err("the disk is gone".to_owned()) } else { Ok(()) }
    }
}

/// Counts a call while it is in a future or in a body.
pub(crate) struct RunningCall(Arc<AtomicUsize>);

impl RunningCall {
    pub(crate) fn new(count: &Arc<AtomicUsize>) -> Self {
        count.fetch_add(1, SeqCst);
        Self(Arc::clone(count))
    }
}

impl Drop for RunningCall {
    fn drop(&mut self) {
        self.0.fetch_sub(1, SeqCst);
    }
}

type FakeReply = std::pin::Pin<Box<dyn Future<Output = Result<Response<Body>, InvokeError>> + Send>>;

/// A function that runs a closure and records its calls.
pub(crate) struct FakeFunction {
    answer: Box<dyn Fn(Invocation) -> FakeReply + Send + Sync>,
    pub(crate) calls: Mutex<Vec<ReceivedCall>>,
    /// Number of calls that are running.
    pub(crate) running: Arc<AtomicUsize>,
    /// If set, the keys of shared calls, for which there is a stored reply afterwards.
    pub(crate) stored_keys: Mutex<Option<Vec<SharingKey>>>,
}

/// A call as the function received it.
pub(crate) struct ReceivedCall {
    pub(crate) parts: http::request::Parts,
    pub(crate) target: CallTarget,
    /// Time until the deadline.
    pub(crate) remaining: Duration,
    /// The gateway has read the whole body before the call.
    pub(crate) is_buffered: bool,
}

impl FakeFunction {
    pub(crate) fn new<F, R>(answer: F) -> Arc<Self>
    where
        F: Fn(Invocation) -> R + Send + Sync + 'static,
        R: Future<Output = Result<Response<Body>, InvokeError>> + Send + 'static,
    {
        let answer = Box::new(move |call| -> FakeReply { Box::pin(answer(call)) });
        Arc::new(Self { answer, calls: Mutex::default(), running: Arc::default(), stored_keys: Mutex::default() })
    }
}

#[async_trait]
impl Invoke for FakeFunction {
    async fn invoke(&self, call: Invocation) -> Result<Reply, InvokeError> {
        let _running = RunningCall::new(&self.running);
        if let (Some(keys), Some(sharing)) = (&mut *self.stored_keys.lock().unwrap(), &call.sharing) {
            keys.push(sharing.key);
        }
        let (parts, body) = call.request.into_parts();
        let received = ReceivedCall {
            parts: parts.clone(),
            target: call.target.clone(),
            remaining: call.deadline.remaining(),
            is_buffered: body.as_whole().is_some(),
        };
        self.calls.lock().unwrap().push(received);
        let request = Request::from_parts(parts, body);
        let response = (self.answer)(Invocation { request, ..call }).await?;
        Ok(Reply { response, node: "worker-7".into(), load: LoadReport::default() })
    }

    fn stored_reply(&self, sharing: &SharingOptions, _request: &http::request::Parts) -> Option<Reply> {
        let is_stored = self.stored_keys.lock().unwrap().as_ref()?.contains(&sharing.key);
        let response = Response::new(Body::from("stored"));
        is_stored.then(|| Reply { response, node: "worker-7".into(), load: LoadReport::default() })
    }

    /// Joins for a request with `x-join`: it gets a reply for the value `reply`, and [`Joined`] for any other.
    fn join_execution<'a>(
        &'a self,
        _sharing: &SharingOptions,
        request: &'a mut http::request::Parts,
        _deadline: Deadline,
    ) -> Option<JoinFuture<'a>> {
        let gets_reply = request.headers.get("x-join")? == "reply";
        Some(Box::pin(async move {
            request.extensions.insert(Joined);
            let response = Response::new(Body::from("shared"));
            gets_reply.then(|| Reply { response, node: "worker-7".into(), load: LoadReport::default() })
        }))
    }
}

/// The extension of a request that has waited for an execution.
#[derive(Clone)]
pub(crate) struct Joined;

/// Keeps the records of a gateway's calls.
#[derive(Default)]
pub(crate) struct CallRecorder(Mutex<Vec<RecordedCall>>);

#[derive(Clone)]
pub(crate) struct RecordedCall {
    pub(crate) text: String,
    pub(crate) json: serde_json::Value,
    pub(crate) outcome: CallOutcome,
}

impl CallSink for CallRecorder {
    fn record(&self, call: &CallRecord<'_>) {
        let json = serde_json::from_str(&call.to_json()).unwrap();
        self.0.lock().unwrap().push(RecordedCall { text: call.to_text(), json, outcome: call.outcome });
    }
}

impl CallRecorder {
    pub(crate) fn count(&self) -> usize {
        self.0.lock().unwrap().len()
    }

    /// Waits for a record with this value.
    pub(crate) async fn wait_for(&self, key: &str, value: serde_json::Value) -> RecordedCall {
        let find = || self.0.lock().unwrap().iter().find(|call| call.json[key] == value).cloned();
        wait_until(|| find().is_some()).await;
        find().unwrap()
    }
}

/// A running gateway.
pub(crate) struct TestGateway {
    pub(crate) address: SocketAddr,
    pub(crate) function: Arc<FakeFunction>,
    pub(crate) call_records: Arc<CallRecorder>,
    pub(crate) health: Arc<FakeHealth>,
    pub(crate) store: Arc<FakeStore>,
    pub(crate) view: watch::Sender<Arc<ClusterView>>,
    /// Its asynchronous calls, which nothing runs.
    pub(crate) queue: Option<Arc<CallQueue>>,
    /// Where they are stored.
    pub(crate) keys: Arc<FakeKeyValueStore>,
    pub(crate) drain: CancellationToken,
    pub(crate) force: CancellationToken,
    pub(crate) server: JoinHandle<ServerSummary>,
    pub(crate) client: TestClient,
}

/// One type for whole and streamed bodies: each other one would compile hyper's client again.
pub(crate) type TestClient = Client<HttpConnector, Either<Full<Bytes>, ChannelBody>>;

pub(crate) fn new_client(http2_only: bool) -> TestClient {
    Client::builder(TokioExecutor::new()).http2_only(http2_only).build_http()
}

/// Starts a gateway whose functions all answer in this way. The function `hello` exists already.
pub(crate) async fn start_gateway<F, R>(config: Config, answer: F) -> TestGateway
where
    F: Fn(Invocation) -> R + Send + Sync + 'static,
    R: Future<Output = Result<Response<Body>, InvokeError>> + Send + 'static,
{
    start_with_function(None, config, FakeFunction::new(answer)).await
}

/// The same for a private cluster, if there is an authenticator.
pub(crate) async fn start_private_gateway<F, R>(
    authenticator: Option<Arc<Authenticator>>,
    config: Config,
    answer: F,
) -> TestGateway
where
    F: Fn(Invocation) -> R + Send + Sync + 'static,
    R: Future<Output = Result<Response<Body>, InvokeError>> + Send + 'static,
{
    start_with_function(authenticator, config, FakeFunction::new(answer)).await
}

/// Not generic, so that it is compiled once for all tests.
async fn start_with_function(
    authenticator: Option<Arc<Authenticator>>,
    config: Config,
    function: Arc<FakeFunction>,
) -> TestGateway {
    let store = FakeStore::new();
    let health = Arc::<FakeHealth>::default();
    let view = watch::Sender::new(Arc::new(ClusterView::empty(NodeId(1))));
    let dependencies = GatewayDependencies {
        invoke: Arc::clone(&function) as Arc<dyn Invoke>,
        catalog: store.watch(),
        view: view.subscribe(),
        health: Arc::clone(&health) as Arc<dyn HealthCheck>,
        node: "node-1".into(),
        authenticator,
    };
    let keys = Arc::<FakeKeyValueStore>::default();
    let objects = SignedObjects::new(Arc::new(FakeObjectStore::default()), keys.clone(), Arc::new(SystemClock));
    let queue = onrush_async_calls::fake::queue(onrush_async_calls::Config::default(), &keys, store.watch());
    let gateway = Gateway::new(config.clone(), dependencies);
    let read_secret = |_: &SecretName| SecretValue::new("It's a Secret to Everybody");
    let webhooks = Webhooks::new(queue.clone(), Arc::new(read_secret));
    let gateway = gateway.with_objects(objects).with_calls(queue.clone()).with_webhooks(webhooks).with_traces(0);
    let channels = Channels::new(NodeId(1), Arc::new(NoPeers), 100);
    let gateway = gateway.with_channels(channels, Arc::clone(&function) as Arc<dyn Invoke>);
    let gateway = TestGateway { health, store, view, queue: Some(queue), keys, ..serve(gateway, config, function) };
    gateway.deploy("hello", |_| {}).await;
    gateway
}

/// Serves a gateway on a free port.
pub(crate) fn serve(gateway: Gateway, config: Config, function: Arc<FakeFunction>) -> TestGateway {
    let bound = Server::bind(config.server, "127.0.0.1:0".parse().unwrap()).unwrap();
    let address = bound.local_addr();
    let drain = CancellationToken::new();
    let force = CancellationToken::new();
    let call_records = Arc::<CallRecorder>::default();
    let gateway = gateway.with_call_sink(Arc::clone(&call_records) as Arc<dyn CallSink>);
    TestGateway {
        address,
        function,
        call_records,
        health: Arc::default(),
        store: FakeStore::new(),
        view: watch::Sender::new(Arc::new(ClusterView::empty(NodeId(1)))),
        queue: None,
        keys: Arc::default(),
        server: tokio::spawn(gateway.serve(bound.into_any(), drain.clone(), force.clone())),
        drain,
        force,
        client: new_client(false),
    }
}

/// Like [`tokio::spawn`], which compiles 200 functions for each type of future.
pub(crate) fn spawn(task: impl Future<Output = ()> + Send + 'static) {
    tokio::spawn(Box::pin(task) as std::pin::Pin<Box<dyn Future<Output = ()> + Send>>);
}

/// Answers with the request's body.
pub(crate) async fn echo(call: Invocation) -> Result<Response<Body>, InvokeError> {
    Ok(Response::new(call.request.into_body()))
}

/// A complete response.
pub(crate) struct TestResponse {
    pub(crate) status: StatusCode,
    pub(crate) headers: http::HeaderMap,
    pub(crate) body: Bytes,
}

impl TestResponse {
    pub(crate) fn json(&self) -> serde_json::Value {
        serde_json::from_slice(&self.body).unwrap()
    }

    pub(crate) fn header(&self, name: &str) -> &str {
        self.headers.get(name).unwrap_or_else(|| panic!("no header {name}")).to_str().unwrap()
    }
}

impl TestGateway {
    /// The last call that the function received; also removes it from the record.
    pub(crate) fn take_last_call(&self) -> ReceivedCall {
        self.function.calls.lock().unwrap().pop().unwrap()
    }

    /// Deploys a version of `NAME` or `NAME.NAMESPACE`.
    pub(crate) async fn deploy(&self, name: &str, change: impl Fn(&mut FunctionSpec)) {
        let artifact = ArtifactRef { digest: Digest([7; 32]), size: 1 };
        let mut spec = FunctionSpec::new(RuntimeKind::Wasm, artifact);
        change(&mut spec);
        let name = format!("{name}.default");
        let (name, namespace) = name.split_once('.').unwrap();
        let namespace = namespace.split('.').next().unwrap();
        let name = onrush_types::FunctionName::new(namespace.parse().unwrap(), name.parse().unwrap());
        let command = Command::PutFunction { name, spec, expected: None };
        let proposal = Proposal { request: RequestId::new(), at_ms: 0, command };
        self.store.commit(proposal, Duration::from_secs(1)).await.unwrap();
    }

    /// Sets a route in the default namespace. Its filters are not validated here, as the API does.
    pub(crate) async fn set_route(&self, name: &str, spec: serde_json::Value) {
        let name = onrush_types::RouteName::new("default".parse().unwrap(), name.parse().unwrap());
        let spec = serde_json::from_value(spec).unwrap();
        self.commit(Command::SetRoute { name, spec, expected: None, needs_idempotence: false }).await;
    }

    pub(crate) async fn remove_route(&self, name: &str) {
        let name = onrush_types::RouteName::new("default".parse().unwrap(), name.parse().unwrap());
        self.commit(Command::RemoveRoute { name }).await;
    }

    pub(crate) async fn commit(&self, command: Command) {
        let proposal = Proposal { request: RequestId::new(), at_ms: 0, command };
        let committed = self.store.commit(proposal, Duration::from_secs(1)).await.unwrap();
        committed.accepted().unwrap();
    }

    /// Publishes a cluster view with this number of gateways, and waits until the gateway uses it.
    pub(crate) async fn set_gateway_count(&self, count: u64) {
        let mut view = ClusterView::empty(NodeId(1));
        for id in 1..=count {
            let address = self.address;
            let node = NodeInfo {
                id: NodeId(id),
                name: format!("node-{id}").parse().unwrap(),
                addresses: NodeAddresses { gateway: address, api: address, peer: address },
                roles: Roles::default(),
                slots: 1,
                speed: 100,
                zone: None,
                generation: 1,
                draining: false,
                ready: true,
                alive: true,
                disk_full: false,
                disk_low: false,
                disk_bytes: 0,
                behind_at: None,
                version: String::new(),
                levels: onrush_types::ClusterVersionRange::SUPPORTED,
                lacks: Vec::new(),
            };
            view.nodes.insert(NodeId(id), Arc::new(node));
        }
        self.view.send_replace(Arc::new(view));
        // Changes are applied in order: once this route works, the view is in use.
        self.set_route("marker", serde_json::json!({ "path": "/marker", "function": "hello" })).await;
        self.get("/marker").await;
    }

    pub(crate) fn request(&self, method: &str, path: &str) -> http::request::Builder {
        Request::builder().method(method).uri(format!("http://{}{path}", self.address))
    }

    pub(crate) async fn send(&self, request: Request<Full<Bytes>>) -> TestResponse {
        let (parts, body) = self.client.request(request.map(Either::Left)).await.unwrap().into_parts();
        let body = body.collect().await.unwrap().to_bytes();
        TestResponse { status: parts.status, headers: parts.headers, body }
    }

    pub(crate) async fn get(&self, path: &str) -> TestResponse {
        self.send(self.request("GET", path).body(Full::default()).unwrap()).await
    }

    pub(crate) async fn post(&self, path: &str, body: impl Into<Bytes>) -> TestResponse {
        self.send(self.request("POST", path).body(Full::new(body.into())).unwrap()).await
    }

    /// Sends bytes on a new connection.
    pub(crate) async fn send_raw(&self, bytes: &[u8]) -> TcpStream {
        let mut stream = TcpStream::connect(self.address).await.unwrap();
        stream.write_all(bytes).await.unwrap();
        stream
    }

    pub(crate) async fn wait_until_running(&self, calls: usize) {
        wait_until(|| self.function.running.load(SeqCst) == calls).await;
    }
}

/// Reads until the server closes the connection.
pub(crate) async fn read_to_close(stream: &mut TcpStream) -> String {
    let mut text = Vec::new();
    let read = tokio::time::timeout(Duration::from_secs(10), stream.read_to_end(&mut text)).await;
    // A reset ends the connection too.
    let _ended = read.expect("the server closes in time");
    String::from_utf8_lossy(&text).into_owned()
}

/// Reads until the text contains `wanted`.
pub(crate) async fn read_until(stream: &mut TcpStream, wanted: &str) -> String {
    let mut text = Vec::new();
    let read = async {
        while !String::from_utf8_lossy(&text).contains(wanted) {
            let read = stream.read_buf(&mut text).await.unwrap();
            assert!(read > 0, "no {wanted:?} in {:?}", String::from_utf8_lossy(&text));
        }
    };
    tokio::time::timeout(Duration::from_secs(10), read).await.expect("the text comes in time");
    String::from_utf8_lossy(&text).into_owned()
}

pub(crate) async fn wait_until(condition: impl Fn() -> bool) {
    let wait = async {
        let mut checks = tokio::time::interval(Duration::from_millis(1));
        while !condition() {
            checks.tick().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(10), wait).await.expect("the condition holds in time");
}

/// A body that a test sends chunk by chunk. It ends when the sender is dropped.
pub(crate) fn body_channel() -> (mpsc::Sender<Result<Bytes, BodyError>>, ChannelBody) {
    let (sender, receiver) = mpsc::channel(1);
    (sender, ChannelBody { receiver, guard: None })
}

pub(crate) struct ChannelBody {
    receiver: mpsc::Receiver<Result<Bytes, BodyError>>,
    /// Dropped with the body.
    pub(crate) guard: Option<RunningCall>,
}

impl HttpBody for ChannelBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(
        mut self: std::pin::Pin<&mut Self>,
        cx: &mut std::task::Context<'_>,
    ) -> std::task::Poll<Option<Result<hyper::body::Frame<Bytes>, Self::Error>>> {
        self.receiver.poll_recv(cx).map(|next| next.map(|data| data.map(hyper::body::Frame::data)))
    }
}
