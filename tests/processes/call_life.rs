//! When a call ends: the same situations on every runtime, on the gateway's own worker and through another node.
//!
//! Each function answers `/fetch?URL` by sending two requests to the URL. The test holds back the first response.

mod origin;
mod scripts;

use std::fs;

use futures::future::join_all;
use onrush_tests::{
    Cluster,
    cluster::{TIMEOUT, WITHOUT_LOAD_SHEDDING},
    deno, guests, wait,
};
use serde_json::Value;
use tokio::{io::AsyncWriteExt as _, net::TcpStream};

use self::origin::{HeldRequest, Origin};
use crate::EXE;

/// Node 0 is the only worker, and node 1 only a gateway.
const GATEWAYS: [usize; 2] = [0, 1];

/// The `timeout` of the functions whose names end with `-short`.
const SHORT_TIMEOUT: &str = "3s";

struct TestCluster {
    cluster: Cluster,
    engines: Vec<&'static str>,
}

impl TestCluster {
    /// Deploys a component, and the script on each engine.
    async fn start() -> Self {
        let settings = "process-isolation = 'none'\n[tune.wasm.egress]\nallow-networks = ['127.0.0.0/8']\n";
        let mut cluster = Cluster::start_with(EXE, 1, &format!("{settings}{WITHOUT_LOAD_SHEDDING}")).await;
        let gateway = cluster.launch_new("front", &["--roles", "gateway"]);
        cluster.members[gateway].running().ready(TIMEOUT).await;
        let engines = ["snapshot"].into_iter().chain(deno::find().map(|_| "v8")).collect();
        let test = Self { cluster, engines };

        test.deploy("component", &["--wasm", guests::component("hostile").to_str().unwrap()]).await;
        let script = test.cluster.root().join("script.js");
        fs::write(&script, include_str!("call_life/script.js")).unwrap();
        for engine in &test.engines {
            let flags =
                ["--js", script.to_str().unwrap(), "--engine", engine, "--call", "component", "--store", "data"];
            test.deploy(engine, &flags).await;
        }
        test
    }

    async fn deploy(&self, name: &str, flags: &[&str]) {
        for (name, timeout) in [(name.to_owned(), "2m"), (format!("{name}-short"), SHORT_TIMEOUT)] {
            let own = ["deploy", &name, "--timeout", timeout, "--egress", "http://127.0.0.1:*"];
            self.cluster.onrush(0, &[&own[..], flags].concat()).await.success();
            for gateway in GATEWAYS {
                self.wait_for_response(gateway, &name).await;
            }
        }
    }

    async fn deploy_program(&self, name: &str, program: &str, flags: &[&str]) {
        let package = self.cluster.root().join(name);
        fs::create_dir(&package).unwrap();
        fs::write(package.join("bootstrap"), program).unwrap();
        self.deploy(name, &[&["--process", package.to_str().unwrap()], flags].concat()).await;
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
        let url = format!("{}/metrics", self.cluster.members[0].api());
        let expected = format!("onrush_worker_running_calls {count}");
        let has_count = async || {
            let metrics = self.cluster.http.get(&url).send().await.unwrap().text().await.unwrap();
            let line = metrics.lines().find(|line| line.starts_with("onrush_worker_running_calls"));
            if line == Some(expected.as_str()) { Ok(()) } else { Err(format!("{line:?}")) }
        };
        wait::until(&expected, TIMEOUT, has_count).await;
    }

    /// `target` is a function and a path.
    async fn prepare_call(&self, gateway: usize, target: &str, situation: &str) -> TestCall<'_> {
        let origin = Origin::start(format!("{situation}: {target} through node {gateway}")).await;
        TestCall { test: self, gateway, target: format!("{target}?{}", origin.url()), origin }
    }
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

    /// Closes the client's connection while the function waits for its first response.
    async fn leave(&self) -> HeldRequest {
        let gateway = self.test.cluster.members[self.gateway].gateway();
        let mut client = TcpStream::connect(gateway.trim_start_matches("http://")).await.unwrap();
        let request = format!("GET /function/{} HTTP/1.1\r\nhost: shop\r\nx-times: 2\r\n\r\n", self.target);
        client.write_all(request.as_bytes()).await.unwrap();
        let first = self.origin.next_request().await;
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
    test.deploy_program("server", include_str!("call_life/server.pl"), &["--http"]).await;
    test.deploy_program("lambda", include_str!("call_life/handler.pl"), &[]).await;
    let functions = [&["component", "server", "lambda"], &test.engines[..]].concat();
    let direct = functions.iter().map(|function| (*function, "fetch"));
    let targets: Vec<_> = direct.chain(test.engines.iter().map(|engine| (*engine, "relay"))).collect();

    for situation in [ClientLeaves, ClientTimesOut, FunctionTimesOut, Cancelled] {
        let cases = targets.iter().flat_map(|target| GATEWAYS.map(|gateway| (gateway, *target)));
        join_all(cases.map(|(gateway, target)| check_situation(&test, gateway, target, situation))).await;
        test.wait_for_running_calls(0).await;
    }

    // A node that stops waits for the calls whose clients have left, and for the work of `waitUntil`.
    let finishing = functions.iter().filter(|function| **function != "server").map(|name| format!("{name}/fetch"));
    let mut pending = Vec::new();
    for target in finishing.chain(test.engines.iter().map(|engine| format!("{engine}/later"))) {
        let call = test.prepare_call(0, &target, "stop").await;
        pending.push((call.leave().await, call.origin));
    }
    test.wait_for_running_calls(pending.len()).await;
    let address = test.cluster.members[0].gateway().replace("http://", "");
    let finish = async {
        let is_closed = async || TcpStream::connect(&address).await.map_or(Ok(()), |_| Err("it is open".to_owned()));
        wait::until("the gateway to close", TIMEOUT, is_closed).await;
        for (first, origin) in pending {
            origin.expect_to_finish(first).await;
        }
    };
    assert_eq!(tokio::join!(test.cluster.members[0].terminate(), finish).0, 0);
}
