//! Schedules and events with real processes: each tick starts one call although nodes are killed, and webhooks, uploads
//! and messages of a broker start functions.

use std::{
    collections::{BTreeMap, BTreeSet},
    process::Stdio,
    sync::{Arc, Mutex},
};

use onrush_tests::{
    Cluster,
    cluster::{TIMEOUT, WITHOUT_LOAD_SHEDDING},
    guests,
    ports::Port,
    skip,
    stores::wait_for_voters,
    wait,
};
use serde_json::Value;
use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::{TcpListener, TcpStream},
    process::Command,
};

use crate::EXE;

/// Lets results go to the test, and calls be repeated soon.
const SETTINGS: &str = "[tune.wasm.egress]\nallow-networks = [\"127.0.0.1\"]\n[tune.calls]\nretry-pause = \"100ms\"\n";

/// The results of all calls by their id. Each is a document that Onrush sends to a URL.
#[derive(Clone, Default)]
struct Results(Arc<Mutex<BTreeMap<String, Value>>>);

impl Results {
    /// Receives results. Returns the URL for them.
    async fn receive(&self) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/done", listener.local_addr().unwrap());
        let results = self.clone();
        tokio::spawn(async move {
            while let Ok((connection, _)) = listener.accept().await {
                tokio::spawn(results.clone().answer(connection));
            }
        });
        url
    }

    /// Takes one result. Its sender repeats it if it breaks off.
    async fn answer(self, mut connection: TcpStream) -> Option<()> {
        let mut request = Vec::new();
        let result = loop {
            if connection.read_buf(&mut request).await.ok()? == 0 {
                return None;
            }
            let body = request.windows(4).position(|end| end == b"\r\n\r\n").map(|end| &request[end + 4..]);
            if let Some(result) = body.and_then(|body| serde_json::from_slice::<Value>(body).ok()) {
                break result;
            }
        };
        self.0.lock().unwrap().insert(result["id"].as_str()?.to_owned(), result);
        let reply = b"HTTP/1.1 204 No Content\r\nconnection: close\r\n\r\n";
        connection.write_all(reply).await.ok()
    }

    /// What the function `echo` has got with each call.
    fn events(&self) -> Vec<Value> {
        self.0.lock().unwrap().values().map(|result| result["reply"].clone()).collect()
    }

    async fn wait_for(&self, what: &str, condition: impl Fn(&[Value]) -> bool) -> Vec<Value> {
        let check = async || {
            let events = self.events();
            if condition(&events) { Ok(events) } else { Err(format!("{} results: {events:?}", events.len())) }
        };
        wait::until(what, TIMEOUT, check).await.0
    }
}

/// Deploys `echo`, whose results go to `url`, with these triggers.
async fn deploy(cluster: &Cluster, url: &str, triggers: &str) -> String {
    let file = cluster.root().join("onrush.toml");
    let source = guests::component("echo");
    let function = format!("[function.echo]\nsource = {source:?}\non-success = \"{url}\"\nretries = 20\n");
    std::fs::write(&file, format!("{function}{triggers}")).unwrap();
    cluster.onrush(0, &["deploy", "-f", file.to_str().unwrap()]).await.success()
}

/// The ticks, in seconds since 1970. Each call has one.
fn seconds(events: &[Value]) -> Vec<u64> {
    let second = |event: &Value| {
        let time = event["time"].as_str().unwrap();
        let (hours, rest) = time.split_once('T').unwrap().1.split_once(':').unwrap();
        let (minutes, seconds) = (&rest[..2], &rest[3..5]);
        [hours, minutes, seconds].iter().fold(0, |sum, part| sum * 60 + part.parse::<u64>().unwrap())
    };
    let mut seconds: Vec<_> = events.iter().map(second).collect();
    seconds.sort_unstable();
    seconds
}

/// The node that leads the calls: only that one reports those that have not ended.
async fn find_leader(cluster: &Cluster) -> usize {
    let find = async || {
        for (index, member) in cluster.members.iter().enumerate() {
            let metrics = cluster.http.get(format!("{}/metrics", member.api())).send().await;
            let metrics = metrics.map_err(|error| error.to_string())?.text().await.unwrap_or_default();
            if metrics.lines().filter_map(|line| line.strip_prefix("onrush_calls_live ")).any(|live| live != "0") {
                return Ok(index);
            }
        }
        Err("no node reports calls".to_owned())
    };
    wait::until("the leader of the calls", TIMEOUT, find).await.0
}

#[tokio::test(flavor = "multi_thread")]
async fn each_tick_starts_one_call_although_the_leader_is_killed() {
    check_ticks(3).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes some minutes"]
async fn each_tick_starts_one_call_although_fifty_leaders_are_killed() {
    check_ticks(50).await;
}

async fn check_ticks(kills: usize) {
    let mut cluster = Cluster::start_with(EXE, 3, SETTINGS).await;
    let results = Results::default();
    let url = results.receive().await;
    let schedule = "[[schedule]]\nname = \"each-second\"\nfunction = \"echo\"\ncron = \"* * * * * *\"\n";
    let output = deploy(&cluster, &url, schedule).await;
    assert!(output.contains("set schedule each-second: * * * * * * UTC starts echo"), "{output}");
    wait_for_voters(&cluster, "calls").await;
    // So that the leader always has a call to report.
    let delayed = cluster.http.post(format!("{}/async-function/echo", cluster.members[0].gateway()));
    assert_eq!(delayed.header("x-onrush-delay", "1h").send().await.unwrap().status(), 202);
    for _ in 0..kills {
        let node = find_leader(&cluster).await;
        let before = results.events().len();
        cluster.members[node].kill().await;
        results.wait_for("calls without one node", |events| events.len() >= before + 3).await;
        cluster.restart(node).await;
        wait_for_voters(&cluster, "calls").await;
    }
    cluster.onrush(1, &["schedule", "pause", "each-second"]).await.success();
    let is_complete = |events: &[Value]| {
        let seconds: BTreeSet<_> = seconds(events).into_iter().collect();
        // At midnight, the seconds of the day begin again.
        let longest_gap = seconds.iter().zip(seconds.iter().skip(1)).map(|(one, next)| next - one).max();
        longest_gap.is_some_and(|gap| gap == 1 || gap > 80_000)
    };
    let events = results.wait_for("all calls", is_complete).await;
    let seconds = seconds(&events);
    let distinct: BTreeSet<_> = seconds.iter().collect();
    assert_eq!(distinct.len(), seconds.len(), "a tick has started two calls: {seconds:?}");
    eprintln!("{} ticks over {kills} kills, each with one call", seconds.len());
    let listed = cluster.onrush(2, &["schedule", "list", "-o", "json"]).await.json();
    assert_eq!((&listed[0]["paused"], &listed[0]["function"]), (&true.into(), &"echo".into()), "{listed}");
    let run = cluster.onrush(2, &["schedule", "run", "each-second"]).await.success();
    let reply = cluster.onrush(0, &["result", run.trim(), "--wait", "30s"]).await.success();
    assert!(reply.contains("\"schedule\":\"each-second\""), "{reply}");
    let output = deploy(&cluster, &url, "").await;
    assert!(output.contains("removed schedule each-second"), "{output}");
    assert_eq!(cluster.onrush(0, &["schedule", "list", "-o", "json"]).await.json(), serde_json::json!([]));
}

#[tokio::test(flavor = "multi_thread")]
async fn webhooks_and_uploads_start_functions() {
    let cluster = Cluster::start_with(EXE, 1, SETTINGS).await;
    let results = Results::default();
    let url = results.receive().await;
    // The example in GitHub's documentation.
    cluster.onrush(0, &["secret", "set", "github", "--value", "It's a Secret to Everybody"]).await.success();
    let triggers = "[[trigger]]\nname = \"pushed\"\nfunction = \"echo\"\nwebhook = { secret = \"github\", format = \
                    \"github\" }\n[[trigger]]\nname = \"uploaded\"\nfunction = \"echo\"\nobjects = { store = \
                    \"default\", prefix = \"in/\" }\n";
    deploy(&cluster, &url, triggers).await;
    let deliver = async |body: &'static str| {
        let signature = "sha256=757107ea0eb2509fc211221cce984b8a37570b6d7586c22c46f4379c8b043e17";
        let request = cluster.http.post(format!("{}/webhook/pushed", cluster.members[0].gateway()));
        let request = request.header("x-hub-signature-256", signature).header("x-github-delivery", "72d3162e");
        let response = request.body(body).send().await.unwrap();
        (response.status().as_u16(), response.headers().get("x-call-id").cloned())
    };
    let first = deliver("Hello, World!").await;
    assert_eq!((first.0, deliver("Hello, World!").await), (202, first.clone()), "a repeated delivery is the same call");
    assert_eq!(deliver("Hello, World?").await, (401, None));
    let file = cluster.root().join("photo");
    std::fs::write(&file, "photo").unwrap();
    for key in ["out/a", "in/a"] {
        cluster.onrush(0, &["object", "put", key, file.to_str().unwrap()]).await.success();
    }
    cluster.onrush(0, &["object", "delete", "in/a"]).await.success();
    let events = results.wait_for("three calls", |events| events.len() >= 3).await;
    let of_objects = events.iter().filter_map(|event| Some((event["on"].as_str()?, event["key"].as_str()?)));
    assert_eq!(of_objects.collect::<BTreeSet<_>>(), BTreeSet::from([("put", "in/a"), ("delete", "in/a")]));
    assert_eq!(events.len(), 3);
    assert!(events.contains(&"Hello, World!".into()), "{events:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_of_a_broker_start_functions() {
    let Some(program) = skip::find_program("nats-server") else {
        skip::missing_tool("nats-server is not installed");
        return;
    };
    let (port, data) = (Port::reserve(), tempfile::tempdir().unwrap());
    let mut broker = Command::new(program);
    broker.args(["--jetstream", "--addr", "127.0.0.1", "--port", &port.number().to_string(), "--store_dir"]);
    let broker = broker.arg(data.path()).stdout(Stdio::null()).stderr(Stdio::null()).kill_on_drop(true).spawn();
    let _broker = broker.unwrap();
    let connect = async || TcpStream::connect(port.address()).await.map_err(|error| error.to_string());
    let (client, _) = wait::until("the broker", TIMEOUT, connect).await;
    let mut client = BufReader::new(client);
    client.write_all(b"CONNECT {\"verbose\":false,\"headers\":true}\r\nSUB _INBOX.a 1\r\n").await.unwrap();

    let settings = format!("{SETTINGS}max-body = \"4KiB\"\n[tune.nats]\nservers = [\"nats://{}\"]\n", port.address());
    let cluster = Cluster::start_with(EXE, 1, &format!("{WITHOUT_LOAD_SHEDDING}{settings}")).await;
    let results = Results::default();
    let url = results.receive().await;
    let trigger = "[[trigger]]\nfunction = \"echo\"\nnats = { stream = \"ORDERS\", subject = \"orders.new\" }\n";
    deploy(&cluster, &url, trigger).await;
    wait_for_trigger(&cluster, "failing", "stream not found").await;

    // Both streams have the same message with the same number.
    for round in 1..=2 {
        ask_broker(&mut client, "$JS.API.STREAM.DELETE.ORDERS", "").await;
        ask_broker(&mut client, "$JS.API.STREAM.CREATE.ORDERS", r#"{"name":"ORDERS","subjects":["orders.*"]}"#).await;
        ask_broker(&mut client, "orders.new", "{\"order\":7}").await;
        ask_broker(&mut client, "orders.old", "{}").await;
        let events = results.wait_for("the call for a message", |events| events.len() >= round).await;
        assert_eq!(events, vec![serde_json::json!({ "order": 7 }); round]);
    }
    ask_broker(&mut client, "orders.new", &"x".repeat(5_000)).await;
    wait_for_trigger(&cluster, "active", "nats stream get ORDERS 3").await;

    // The client library closes its connection at such a header.
    let (head, body) = ("NATS/1.0\r\nOrder Id: 8\r\n\r\n", "{\"order\":8}");
    let publish = format!("HPUB orders.new {} {}\r\n{head}{body}\r\n", head.len(), head.len() + body.len());
    client.write_all(publish.as_bytes()).await.unwrap();
    let events = results.wait_for("the call for a message with an invalid header", |events| events.len() >= 3).await;
    assert_eq!(events[2], serde_json::json!({ "order": 8 }));
    wait_for_trigger(&cluster, "active", "message 4 of stream ORDERS has invalid headers").await;

    check_backlog_stays_in_broker(&cluster, &mut client, &results).await;
}

async fn check_backlog_stays_in_broker(cluster: &Cluster, client: &mut BufReader<TcpStream>, results: &Results) {
    cluster.onrush(0, &["queue", "pause", "echo"]).await.success();
    for _ in 0..700 {
        ask_broker(client, "orders.new", "{}").await;
    }
    let is_divided = async || {
        let metrics = cluster.http.get(format!("{}/metrics", cluster.members[0].api())).send().await.unwrap();
        let metrics = metrics.text().await.unwrap();
        let read = |name| metrics.lines().find_map(|line| line.strip_prefix(name)?.parse::<u32>().ok());
        match read("onrush_calls_live ").zip(read("onrush_nats_pending_messages ")) {
            Some((live @ 250..600, pending)) if live + pending == 700 => Ok(()),
            other => Err(format!("{other:?}")),
        }
    };
    wait::until("a part of the messages to stay in the broker", TIMEOUT, is_divided).await;

    cluster.onrush(0, &["queue", "resume", "echo"]).await.success();
    // On a slow machine, all of them take longer than one wait.
    results.wait_for("half of the calls for the backlog", |events| events.len() >= 350).await;
    results.wait_for("the calls for the backlog", |events| events.len() == 703).await;
}

/// Publishes a message, and waits for the answer of JetStream.
async fn ask_broker(client: &mut BufReader<TcpStream>, subject: &str, payload: &str) {
    client.write_all(format!("PUB {subject} _INBOX.a {}\r\n{payload}\r\n", payload.len()).as_bytes()).await.unwrap();
    let mut line = String::new();
    while !line.starts_with("MSG ") {
        if line.starts_with("PING") {
            client.write_all(b"PONG\r\n").await.unwrap();
        }
        line.clear();
        assert!(client.read_line(&mut line).await.unwrap() > 0, "the broker has closed the connection");
    }
}

async fn wait_for_trigger(cluster: &Cluster, state: &str, error: &str) {
    let check = async || {
        let listed = cluster.onrush(0, &["trigger", "list", "-o", "json"]).await.json();
        let has_error = listed[0]["last_error"].as_str().is_some_and(|last| last.contains(error));
        if listed[0]["state"] == state && has_error { Ok(()) } else { Err(listed.to_string()) }
    };
    wait::until("the state of the trigger", TIMEOUT, check).await;
}
