//! Functions that call functions, queue calls and start workflows; and what is left of a failure the next morning.

use std::{fs, path::Path};

use futures::future::join_all;
use onrush_tests::{Cluster, cluster::TIMEOUT, guests, skip, wait};
use rustix::process::Signal;
use serde_json::{Value, json};

use super::{EXE, up};

/// `/relay/METHOD/PATH` sends its body to `$ONRUSH_STATE_URL/PATH`, and `/loop` calls `$NEXT`. `/meet/N` first waits
/// for N concurrent calls. Other paths describe their request, and `/fail` fails.
const SERVER: &str = r#"
import http.server, json, os, threading, urllib.error, urllib.request
barriers = {}
def send(method, path, body=None, headers={}):
    request = urllib.request.Request(os.environ["ONRUSH_STATE_URL"] + path, body or None, headers, method=method)
    try:
        response = urllib.request.urlopen(request)
    except urllib.error.HTTPError as error:
        response = error
    return response.status, response.read()
class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["content-length"] or 0))
        _, verb, rest = (self.path + "/").split("/", 2)
        if verb == "relay":
            method, path = rest[:-1].split("/", 1)
            passed = {name: value for name, value in self.headers.items() if name == "x-callback-url"}
            status, body = send(method, "/" + path, body, passed)
        elif verb == "loop":
            status, body = send("GET", f"/functions/{os.environ['NEXT']}/loop")
        elif verb == "meet":
            barriers.setdefault(rest, threading.Barrier(int(rest[:-1]))).wait()
            status, body = send("GET", "/functions/leaf")
        else:
            print("served", self.path, flush=True)
            status = 500 if verb == "fail" else 200
            body = json.dumps({"path": self.path, "body": body.decode(), **dict(self.headers)}).encode()
        self.send_response(status)
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)
    do_GET = do_POST
    def log_message(self, *_):
        pass
http.server.ThreadingHTTPServer.request_queue_size = 64
http.server.ThreadingHTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
"#;

const MANIFEST: &str = r#"
[defaults]
runtime = "process"
source = "server"
command = "exec /usr/bin/python3 server.py"
http = true
retries = 0
[function.web]
calls = ["leaf", "back"]
workflows = ["order"]
environment = { NEXT = "back" }
[function.back]
calls = ["web"]
environment = { NEXT = "web" }
[function.leaf]
[function.private]
[workflow.order]
steps = [{ signal = "paid" }, "leaf/ship"]
[workflow.private]
steps = ["private"]
"#;

/// None if the test cannot run.
async fn start(settings: &str) -> Option<Cluster> {
    if !Path::new("/usr/bin/python3").is_file() {
        skip::missing_tool("python3 is not installed");
        return None;
    }
    let cluster = Cluster::start_with(EXE, 1, &format!("process-isolation = 'none'\n{settings}")).await;
    fs::create_dir(cluster.root().join("server")).unwrap();
    fs::write(cluster.root().join("server/server.py"), SERVER).unwrap();
    up(&cluster, MANIFEST, &[]).await.success();
    Some(cluster)
}

async fn call(cluster: &Cluster, path: &str, headers: &[(&str, &str)]) -> (u16, Value) {
    let request = cluster.http.post(format!("{}/function/web{path}", cluster.members[0].gateway())).body("data");
    let response = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value)).send().await;
    let response = response.unwrap();
    (response.status().as_u16(), response.json().await.unwrap_or_default())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_function_uses_what_it_lists_and_nothing_else() {
    let Some(cluster) = start("").await else { return };
    let relay = async |request: &str| call(&cluster, &format!("/relay/{request}"), &[]).await;
    let id_of = |(status, accepted): (u16, Value)| {
        assert_eq!(status, 202, "{accepted}");
        accepted["id"].as_str().unwrap().to_owned()
    };

    let trace = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    let (_, seen) = call(&cluster, "/relay/POST/functions/leaf/a/b?c=1", &[("traceparent", trace)]).await;
    assert_eq!([&seen["path"], &seen["body"], &seen["x-onrush-caller"]], ["/a/b?c=1", "data", "web"]);
    assert_eq!(seen["traceparent"].as_str().unwrap()[..35], trace[..35]);

    let queued = id_of(relay("POST/calls?function=leaf&path=/job").await);
    assert_eq!(relay(&format!("GET/calls/{queued}/result?wait=30s")).await.1["path"], "/job");
    let run = id_of(relay("POST/workflows/order/runs").await);
    assert_eq!(relay(&format!("POST/runs/{run}/signals/paid")).await.0, 204);
    assert_eq!(relay(&format!("GET/calls/{run}/result?wait=30s")).await.1["path"], "/ship");

    let other_call = cluster.onrush(0, &["invoke", "private", "--async"]).await.success();
    let other_run = cluster.onrush(0, &["workflow", "start", "private"]).await.success();
    let (other_call, other_run) = (other_call.trim(), other_run.trim());
    for request in [
        "GET/functions/private",
        "GET/functions/leaf.other",
        "POST/calls?function=private",
        "POST/workflows/private/runs",
        "GET/keys/sessions/a",
        &format!("GET/calls/{other_call}/result"),
        &format!("GET/calls/{other_run}/result"),
        &format!("GET/runs/{other_run}"),
        &format!("POST/runs/{other_run}/signals/paid"),
    ] {
        assert_eq!(relay(request).await.0, 403, "{request}");
    }
    let callback = [("x-callback-url", "https://callbacks.test/")];
    assert_eq!(call(&cluster, "/relay/POST/calls?function=leaf", &callback).await.0, 403);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_component_calls_what_it_lists() {
    let cluster = Cluster::start(EXE, 1).await;
    let source = guests::component("caller-p3");
    let manifest = "[defaults]\nsource = HELLO\n[function.leaf]\n[function.private]\n[function.web]\n";
    up(&cluster, &format!("{manifest}source = {source:?}\ncalls = ['leaf']"), &[]).await.success();

    for (callee, status) in [("leaf", "200 "), ("private", "403 ")] {
        let path = format!("/fetch?http://state.onrush.internal/v1/functions/{callee}");
        let answer = cluster.onrush(0, &["invoke", "web", "-p", &path]).await.success();
        assert!(answer.starts_with(status), "{callee}: {answer}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_circle_of_calls_ends_with_an_error() {
    let Some(cluster) = start("").await else { return };
    let (status, error) = call(&cluster, "/loop", &[]).await;
    assert!(status == 400 && error["message"].as_str().unwrap().contains("a chain ends after 16"), "{status} {error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn callers_that_hold_all_permits_get_their_replies() {
    let Some(cluster) = start("[tune.worker]\nmax-running = 4\nfunction-share = 100\nnamespace-share = 100").await
    else {
        return;
    };
    let replies = join_all((0..4).map(|_| call(&cluster, "/meet/4", &[]))).await;
    assert!(replies.iter().all(|(status, seen)| *status == 200 && seen["x-onrush-caller"] == "web"), "{replies:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failure_can_be_investigated_after_a_restart() {
    let Some(mut cluster) = start("").await else { return };
    cluster.onrush(0, &["invoke", "web", "-p", "/last-night"]).await.success();
    let id =
        cluster.onrush(0, &["invoke", "leaf", "--async", "-p", "/fail/last-night", "-d", "A-4711"]).await.success();
    assert_eq!(cluster.onrush(0, &["result", id.trim(), "--wait", "30s"]).await.code, 1);
    let logs = ["logs", "web", "leaf", "--since", "1h", "--grep", "last-night"];
    wait::until("the lines of both functions, and that of the failure", TIMEOUT, async || {
        let lines = cluster.onrush(0, &logs).await.stdout;
        if lines.lines().count() == 3 { Ok(()) } else { Err(lines) }
    })
    .await;

    cluster.members[0].running().signal(Signal::TERM);
    assert_eq!(cluster.members[0].running().ended(TIMEOUT).await, 0);
    cluster.restart(0).await;
    let lines = cluster.onrush(0, &logs).await.success();
    let functions: Vec<_> = lines.lines().map(|line| line.split(' ').nth(1).unwrap()).collect();
    assert_eq!(functions, ["web", "leaf", "leaf"], "{lines}");

    let letter = &cluster.onrush(0, &["dlq", "show", "leaf", "-o", "json"]).await.json()[0]["request"];
    assert_eq!([&letter["path"], &letter["body"]], ["/fail/last-night", "A-4711"]);
    let day = cluster.http.get(format!("{}/v1/stats/day", cluster.members[0].api())).send().await.unwrap();
    let leaf = &day.json::<Value>().await.unwrap()["functions"][0];
    let errors: u64 = leaf["errors"].as_array().unwrap().iter().filter_map(Value::as_u64).sum();
    assert_eq!((&leaf["name"], errors), (&json!("leaf"), 1));
}
