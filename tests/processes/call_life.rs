//! When a call ends: the same situations on every runtime, on the gateway's own worker and through another node.
//!
//! Each function answers `/fetch?URL` by sending two requests to the URL. The test holds back the first response.

mod leaving; // a client that leaves at each stage of its call
mod origin;
mod responses; // wrong lengths, failing streams, redirects and content codings
mod running_calls; // deploys, drains, stops and a gateway that dies
mod scripts;

use std::{collections::BTreeMap, fs};

use futures::future::join_all;
use onrush_tests::{
    Cluster,
    cluster::{TIMEOUT, WITHOUT_LOAD_SHEDDING},
    deno, guests, wait,
};
use serde_json::Value;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    time::timeout,
};

use self::origin::{HeldRequest, Origin};
use crate::EXE;

/// Both nodes are gateways, and one of them is the only worker.
const GATEWAYS: [usize; 2] = [0, 1];

/// The `timeout` of the functions whose names end with `-short`.
const SHORT_TIMEOUT: &str = "3s";

/// The `timeout` of the others, which is longer than any wait of a test.
const LONG_TIMEOUT: &str = "2m";

struct TestCluster {
    cluster: Cluster,
    worker: usize,
    engines: Vec<&'static str>,
    /// The flags that deploy each function.
    functions: BTreeMap<&'static str, Vec<String>>,
}

impl TestCluster {
    /// Node 0 is the worker.
    async fn start() -> Self {
        Self::start_nodes(0, &[], &["--roles", "gateway"]).await
    }

    /// Node 1 is the worker, and may be taken away.
    async fn start_with_ephemeral_worker() -> Self {
        Self::start_nodes(1, &["--roles", "gateway,control"], &["--ephemeral"]).await
    }

    /// Deploys a component, and the script on each engine.
    async fn start_nodes(worker: usize, first_flags: &[&str], second_flags: &[&str]) -> Self {
        let settings = "process-isolation = 'none'\n[tune.wasm.egress]\nallow-networks = ['127.0.0.0/8']\n";
        let mut cluster = Cluster::new(EXE, 1, &format!("{settings}{WITHOUT_LOAD_SHEDDING}"));
        cluster.members[0].flags = first_flags.iter().map(ToString::to_string).collect();
        cluster.start_all().await;
        let second = cluster.launch_new("n2", second_flags);
        cluster.members[second].running().ready(TIMEOUT).await;
        let mut test = Self { cluster, worker, engines: Vec::new(), functions: BTreeMap::new() };

        test.add_function("component", &["--wasm", guests::component("hostile").to_str().unwrap()]).await;
        let script = test.cluster.root().join("script.js");
        fs::write(&script, include_str!("call_life/script.js")).unwrap();
        for engine in ["snapshot"].into_iter().chain(deno::find().map(|_| "v8")) {
            let flags =
                ["--js", script.to_str().unwrap(), "--engine", engine, "--call", "component", "--store", "data"];
            test.add_function(engine, &flags).await;
            test.engines.push(engine);
        }
        test
    }

    /// Deploys an HTTP server and a handler for AWS Lambda.
    async fn add_programs(&mut self) {
        for (name, program, flags) in [
            ("server", include_str!("call_life/server.pl"), ["--http"].as_slice()),
            ("lambda", include_str!("call_life/handler.pl"), [].as_slice()),
        ] {
            let package = self.cluster.root().join(name);
            fs::create_dir(&package).unwrap();
            fs::write(package.join("bootstrap"), program).unwrap();
            self.add_function(name, &[&["--process", package.to_str().unwrap()], flags].concat()).await;
        }
    }

    async fn add_function(&mut self, function: &'static str, flags: &[&str]) {
        self.functions.insert(function, flags.iter().map(ToString::to_string).collect());
        self.deploy(function, "", &["--timeout", LONG_TIMEOUT]).await;
        self.deploy(function, "-short", &["--timeout", SHORT_TIMEOUT]).await;
    }

    /// Deploys the function's code under its name with this suffix.
    async fn deploy(&self, function: &str, suffix: &str, flags: &[&str]) {
        let name = format!("{function}{suffix}");
        let mut arguments = vec!["deploy", name.as_str(), "--egress", "http://127.0.0.1:*"];
        arguments.extend(self.functions[function].iter().map(String::as_str));
        arguments.extend_from_slice(flags);
        self.cluster.onrush(self.worker, &arguments).await.success();
        for gateway in GATEWAYS {
            self.wait_for_response(gateway, &name).await;
        }
    }

    /// Each function with each gateway.
    fn cases(&self) -> Vec<(usize, &'static str)> {
        self.functions.keys().flat_map(|function| GATEWAYS.map(|gateway| (gateway, *function))).collect()
    }

    /// Once it returns, the worker has also received what the gateway has sent before.
    async fn wait_for_response(&self, gateway: usize, function: &str) {
        let path = format!("/function/{function}/");
        let call = async || match self.cluster.call(gateway, &path).await {
            Ok((200, _, _)) => Ok(()),
            other => Err(format!("{other:?}")),
        };
        wait::until(function, TIMEOUT, call).await;
    }

    async fn wait_for_running_calls(&self, count: usize) {
        self.wait_for_gauge("onrush_worker_running_calls", count).await;
    }

    async fn wait_for_queued_calls(&self, count: usize) {
        self.wait_for_gauge("onrush_worker_queued_calls", count).await;
    }

    async fn wait_for_gauge(&self, name: &str, value: usize) {
        let url = format!("{}/metrics", self.cluster.members[self.worker].api());
        let expected = format!("{name} {value}");
        let has_value = async || {
            let metrics = self.cluster.http.get(&url).send().await.unwrap().text().await.unwrap();
            let line = metrics.lines().find(|line| line.starts_with(name));
            if line == Some(expected.as_str()) { Ok(()) } else { Err(format!("{line:?}")) }
        };
        wait::until(&expected, TIMEOUT, has_value).await;
    }

    /// A client that has sent these bytes. It leaves when it is dropped.
    async fn connect(&self, gateway: usize, request: &str) -> TcpStream {
        let url = self.cluster.members[gateway].gateway();
        let mut client = TcpStream::connect(url.trim_start_matches("http://")).await.unwrap();
        client.write_all(request.as_bytes()).await.unwrap();
        client
    }

    /// The same for a `GET`. `target` is a function and a path.
    async fn send_get(&self, gateway: usize, target: &str) -> TcpStream {
        self.connect(gateway, &format!("GET /function/{target} HTTP/1.1\r\nhost: shop\r\nx-times: 2\r\n\r\n")).await
    }

    /// `target` is a function and a path.
    async fn prepare_call(&self, gateway: usize, target: &str, situation: &str) -> TestCall<'_> {
        let origin = Origin::start(format!("{situation}: {target} through node {gateway}")).await;
        TestCall { test: self, gateway, target: format!("{target}?{}", origin.url()), origin }
    }
}

/// Reads the start of a response.
async fn expect_success(client: &mut TcpStream, target: &str) {
    let mut start = [0; 12];
    let read = timeout(TIMEOUT, client.read_exact(&mut start)).await;
    assert_eq!(String::from_utf8_lossy(&start), "HTTP/1.1 200", "{target}: {read:?}");
}

struct TestCall<'a> {
    test: &'a TestCluster,
    gateway: usize,
    /// With the query.
    target: String,
    origin: Origin,
}

impl TestCall<'_> {
    fn request(&self, method: reqwest::Method, prefix: &str) -> reqwest::RequestBuilder {
        let cluster = &self.test.cluster;
        let url = format!("{}/{prefix}/{}", cluster.members[self.gateway].gateway(), self.target);
        cluster.http.request(method, url).header("x-times", "2")
    }

    fn get(&self) -> reqwest::RequestBuilder {
        self.request(reqwest::Method::GET, "function")
    }

    /// Returns the client once the function waits for its first response.
    async fn start(&self) -> (TcpStream, HeldRequest) {
        let client = self.test.send_get(self.gateway, &self.target).await;
        (client, self.origin.next_request().await)
    }

    /// Closes the client's connection while the function waits for its first response.
    async fn leave(&self) -> HeldRequest {
        let (client, first) = self.start().await;
        drop(client);
        self.test.wait_for_response(self.gateway, "component").await;
        first
    }

    /// Waits for the 504 of a request, while the function waits for its first response.
    async fn time_out(&self, request: reqwest::RequestBuilder) -> HeldRequest {
        let (response, first) = tokio::join!(request.send(), self.origin.next_request());
        assert_eq!(response.unwrap().status(), 504, "{}", self.target);
        self.test.wait_for_response(self.gateway, "component").await;
        first
    }

    /// Sends it as an asynchronous call, and cancels that while the function waits for its first response.
    async fn cancel(&self) -> HeldRequest {
        let accepted = self.request(reqwest::Method::POST, "async-function").send().await.unwrap();
        let accepted: Value = serde_json::from_str(&accepted.text().await.unwrap()).unwrap();
        let first = self.origin.next_request().await;
        self.test.cluster.onrush(0, &["queue", "cancel", accepted["id"].as_str().unwrap()]).await.success();
        first
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Situation {
    ClientLeaves,
    ClientTimesOut,
    FunctionTimesOut,
    Cancelled,
}

async fn check_situation(test: &TestCluster, gateway: usize, (function, path): (&str, &str), situation: Situation) {
    let suffix = if situation == Situation::FunctionTimesOut { "-short" } else { "" };
    let call = test.prepare_call(gateway, &format!("{function}{suffix}/{path}"), &format!("{situation:?}")).await;
    let (first, goes_on) = match situation {
        Situation::ClientLeaves => (call.leave().await, true),
        Situation::ClientTimesOut => (call.time_out(call.get().header("x-onrush-timeout", SHORT_TIMEOUT)).await, true),
        Situation::FunctionTimesOut => (call.time_out(call.get()).await, false),
        Situation::Cancelled => (call.cancel().await, false),
    };
    // A server sees its connection close, and this one then gives up.
    if goes_on && function != "server" {
        call.origin.expect_to_finish(first).await;
    } else {
        first.expect_to_be_dropped().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_with_an_effect_outlasts_its_client_but_not_its_timeout_or_cancellation() {
    use Situation::{Cancelled, ClientLeaves, ClientTimesOut, FunctionTimesOut};

    let mut test = TestCluster::start().await;
    test.add_programs().await;
    let direct = test.functions.keys().map(|function| (*function, "fetch"));
    let targets: Vec<_> = direct.chain(test.engines.iter().map(|engine| (*engine, "relay"))).collect();

    for situation in [ClientLeaves, ClientTimesOut, FunctionTimesOut, Cancelled] {
        let cases = targets.iter().flat_map(|target| GATEWAYS.map(|gateway| (gateway, *target)));
        join_all(cases.map(|(gateway, target)| check_situation(&test, gateway, target, situation))).await;
        test.wait_for_running_calls(0).await;
    }

    leaving::a_flood_frees_its_permits_within_one_timeout(&test).await;
    running_calls::they_outlast_their_gateway(&mut test, 1).await;
    running_calls::they_delay_a_stop(&mut test, &[0]).await;
}

/// One test, because each node first compiles the engine.
#[tokio::test(flavor = "multi_thread")]
async fn every_runtime_ends_its_calls_alike_through_a_deploy_a_drain_and_a_scale_in() {
    let mut test = TestCluster::start_with_ephemeral_worker().await;
    test.add_programs().await;
    responses::check_all(&test).await;
    leaving::check_each_stage(&test).await;
    running_calls::they_outlast_a_deploy(&test).await;
    running_calls::they_delay_a_drain(&test).await;
    running_calls::they_delay_a_stop(&mut test, &GATEWAYS).await;
}
