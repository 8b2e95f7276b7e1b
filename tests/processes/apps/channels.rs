//! Channels on three nodes: subscribers on all, a deploy, a WebSocket, the owner killed, a reconnect and a stop.

use std::fs;

use onrush_tests::{Cluster, cluster::TIMEOUT, wait};
use reqwest::{Response, Upgraded};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    time::timeout,
};

use super::{EXE, up};

/// The second node owns `live/seats`, by a hash that all builds must compute alike.
const OWNER: usize = 1;

const MANIFEST: &str = r#"
[function.web]
source = "web.js"
channels = ["live"]

[[route]]
path = "/{*rest}"
methods = ["GET"]
function = "web"
filters = [{ use = "cache", ttl = "60s" }, { use = "coalesce" }, { use = "compress", min-size = "1B" }]
"#;

const SCRIPT: &str = r#"
export default {
  async fetch(request, env) {
    const event = await env.LIVE.receive(request);
    if (event?.type === "message") return env.LIVE.reply(`RELEASE ${event.meta}: ${event.data}`);
    if (event) return Response.json(await env.LIVE.publish("seats", `closed ${event.code}`));

    const [, verb, name] = new URL(request.url).pathname.split("/");
    if (verb === "publish") return Response.json(await env.LIVE.publish(name, await request.text()));
    if (verb === "socket") return env.LIVE.subscribe(name, request, { messages: true, meta: "ada", initial: "hello" });
    if (verb === "meta") return env.LIVE.subscribe(name, request, { meta: { user: "ada" } });
    if (verb === "latest") return Response.json(await env.LIVE.publish(name, "", { latest: "false" }));
    if (verb === "close") return env.LIVE.close(4000, "x".repeat(124));
    if (verb === "race") await env.LIVE.publish(name, { during: "the call" });
    if (verb !== "raw") return env.LIVE.subscribe(name, request);
    const headers = { "grip-hold": "stream", "grip-channel": name, "cache-control": "max-age=60" };
    return new Response(`data: ${Math.random()}`, { headers });
  },
};
"#;

/// A client of server-sent events.
struct Viewer {
    response: Response,
    buffer: String,
    last_id: String,
}

impl Viewer {
    async fn connect(cluster: &Cluster, node: usize, path: &str, last_id: &str) -> Self {
        let request = cluster.http.get(format!("{}{path}", cluster.members[node].gateway()));
        let request = request.header("last-event-id", last_id).header("accept-encoding", "gzip");
        let response = request.header("x-onrush-connection", "forged").timeout(10 * TIMEOUT).send().await.unwrap();
        assert_eq!(response.status(), 200, "{}", response.text().await.unwrap());
        let headers = response.headers();
        assert_eq!(headers["content-type"], "text/event-stream");
        assert!(!headers.contains_key("grip-hold") && !headers.contains_key("content-encoding"), "{headers:?}");
        Self { response, buffer: String::new(), last_id: String::new() }
    }

    /// The data of the next event, or the name of a named one. `None` at the end of the stream.
    async fn next(&mut self) -> Option<String> {
        loop {
            let Some((block, rest)) = self.buffer.split_once("\n\n") else {
                let chunk = timeout(TIMEOUT, self.response.chunk()).await.unwrap().unwrap()?;
                self.buffer.push_str(str::from_utf8(&chunk).unwrap());
                continue;
            };
            let field =
                |name: &str| block.lines().filter_map(|line| line.strip_prefix(name)).collect::<Vec<_>>().join("\n");
            let [id, event, data] = ["id: ", "event: ", "data: "].map(field);
            self.buffer = rest.to_owned();
            if !id.is_empty() {
                self.last_id = id;
            }
            if let Some(text) = [event, data].into_iter().find(|text| !text.is_empty()) {
                return Some(text);
            }
        }
    }

    async fn expect(&mut self, expected: &str) {
        assert_eq!(self.next().await.as_deref(), Some(expected));
    }
}

/// Only the first node is a worker, because each worker would compile the JavaScript engine.
async fn start_cluster() -> Cluster {
    let mut cluster = Cluster::start(EXE, 1).await;
    for name in ["n2", "n3"] {
        let node = cluster.launch_new(name, &["--roles", "gateway,control"]);
        cluster.members[node].running().ready(TIMEOUT).await;
    }
    deploy(&cluster, "first").await;

    let all_ready =
        |status: &Value| status["nodes"].as_array().unwrap().iter().filter(|node| node["ready"] == true).count() == 3;
    for node in 0..3 {
        cluster.status_until(node, "all nodes to be ready", TIMEOUT, all_ready).await;
        let has_route = async || match cluster.call(node, "/publish/probe").await {
            Ok((200, ..)) => Ok(()),
            other => Err(format!("{other:?}")),
        };
        wait::until("the route", TIMEOUT, has_route).await;
    }
    cluster
}

async fn deploy(cluster: &Cluster, release: &str) {
    fs::write(cluster.root().join("web.js"), SCRIPT.replace("RELEASE", release)).unwrap();
    up(cluster, MANIFEST, &[]).await.success();
}

async fn publish(cluster: &Cluster, node: usize, data: &str) {
    let request = cluster.http.post(format!("{}/function/web/publish/seats", cluster.members[node].gateway()));
    let response = request.body(data.to_owned()).send().await.unwrap();
    assert_eq!(response.status(), 200, "{}", response.text().await.unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn subscribers_outlast_a_deploy_and_learn_of_a_lost_owner() {
    let mut cluster = start_cluster().await;
    let mut viewers = Vec::new();
    for node in 0..3 {
        viewers.push(Viewer::connect(&cluster, node, "/live/seats", "").await);
    }
    let mut socket = open_socket(&cluster).await;
    publish(&cluster, 1, "two\r\nlines").await;
    assert_eq!(read_frame(&mut socket).await, b"two\r\nlines");
    assert_eq!(exchange(&mut socket, 0x81, b"hi").await, b"first ada: hi");
    let stats = cluster.http.get(format!("{}/v1/stats", cluster.members[0].api())).send().await.unwrap();
    let stats: Value = stats.json().await.unwrap();
    assert_eq!(stats["held_connections"], json!({ "total": 4, "functions": { "web.default": 4 } }));

    deploy(&cluster, "second").await;
    assert_eq!(exchange(&mut socket, 0x81, b"hi").await, b"second ada: hi");
    assert_eq!(exchange(&mut socket, 0x88, &1000_u16.to_be_bytes()).await, 1000_u16.to_be_bytes());
    for viewer in &mut viewers {
        viewer.expect("two\nlines").await;
        viewer.expect("closed 1000").await;
    }

    let seen = viewers[0].last_id.clone();
    cluster.onrush(2, &["channel", "publish", "live.other/seats", "another namespace"]).await.success();
    cluster.onrush(2, &["channel", "publish", "live/seats", "missed"]).await.success();
    Viewer::connect(&cluster, 1, "/live/seats", &seen).await.expect("missed").await;
    Viewer::connect(&cluster, 2, "/race/early", "").await.expect(r#"{"during":"the call"}"#).await;
    held_responses_are_not_shared_and_bad_input_is_refused(&cluster).await;
    for viewer in &mut viewers {
        viewer.expect("missed").await;
    }

    cluster.members[OWNER].kill().await;
    viewers.remove(OWNER);
    let survivor = 2;
    for viewer in &mut viewers {
        viewer.expect("reset").await;
    }
    viewers.push(Viewer::connect(&cluster, survivor, "/live/seats", &seen).await);
    viewers[2].expect("reset").await;
    publish(&cluster, survivor, "after").await;
    for viewer in &mut viewers {
        viewer.expect("after").await;
    }

    cluster.members[survivor].running().signal(rustix::process::Signal::TERM);
    while let Some(event) = viewers[2].next().await {
        assert_eq!(event, "reset");
    }
}

async fn held_responses_are_not_shared_and_bad_input_is_refused(cluster: &Cluster) {
    let first = Viewer::connect(cluster, 0, "/raw/live", "").await.next().await;
    assert_ne!(first, Viewer::connect(cluster, 0, "/raw/live", "").await.next().await);

    let gateway = cluster.members[0].gateway();
    let api = cluster.members[0].api();
    for (request, status, expected) in [
        (cluster.http.get(format!("{gateway}/raw/other")), 502, "to the function's `channels`"),
        (cluster.http.get(format!("{gateway}/meta/a")), 502, "uncaught TypeError"),
        (cluster.http.get(format!("{gateway}/latest/a")), 502, "uncaught TypeError"),
        (cluster.http.get(format!("{gateway}/close/a")), 502, "uncaught RangeError"),
        (cluster.http.post(format!("{api}/v1/channels/live")).body(vec![b'x'; 70_000]), 413, "64 KiB"),
        (cluster.http.post(format!("{api}/v1/channels/live")).body(vec![0xff]), 400, "UTF-8"),
        (cluster.http.post(format!("{api}/v1/channels/live?ttl=1")), 400, "ttl"),
    ] {
        let response = request.send().await.unwrap();
        assert_eq!(response.status(), status);
        let text = response.text().await.unwrap();
        assert!(text.contains(expected), "{text}");
    }

    let request = cluster.http.get(format!("{gateway}/socket/seats")).header("sec-websocket-version", "8");
    let response = request.header("connection", "upgrade").header("upgrade", "websocket").send().await.unwrap();
    assert_eq!(response.status(), 400);
    assert_eq!(response.headers()["sec-websocket-version"], "13");
}

async fn open_socket(cluster: &Cluster) -> Upgraded {
    let request = cluster.http.get(format!("{}/socket/seats", cluster.members[0].gateway()));
    let request = request.header("connection", "upgrade").header("upgrade", "websocket");
    let request = request.header("sec-websocket-version", "13").header("sec-websocket-key", "dGhlIHNhbXBsZSBub25jZQ==");
    let response = request.send().await.unwrap();
    assert_eq!(response.status(), 101, "{}", response.text().await.unwrap());
    assert_eq!(response.headers()["sec-websocket-accept"], "s3pPLMBiTxaQ9kYGzzhZRbK+xOo=");
    let mut socket = response.upgrade().await.unwrap();
    assert_eq!(read_frame(&mut socket).await, b"hello");
    socket
}

/// Sends a short frame, and returns the payload of the next one.
async fn exchange(socket: &mut Upgraded, first_byte: u8, payload: &[u8]) -> Vec<u8> {
    let header = [first_byte, 0x80 | u8::try_from(payload.len()).unwrap(), 0, 0, 0, 0];
    socket.write_all(&[&header, payload].concat()).await.unwrap();
    read_frame(socket).await
}

/// The payload of the next short frame that is not a ping.
async fn read_frame(socket: &mut Upgraded) -> Vec<u8> {
    loop {
        let [first_byte, length] = timeout(TIMEOUT, socket.read_u16()).await.unwrap().unwrap().to_be_bytes();
        let mut payload = vec![0; length.into()];
        socket.read_exact(&mut payload).await.unwrap();
        if first_byte != 0x89 {
            return payload;
        }
    }
}
