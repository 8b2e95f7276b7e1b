//! Deploys while clients call through every gateway.

use std::{
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::Duration,
};

use onrush_tests::{
    Cluster,
    cluster::TIMEOUT,
    guests,
    private::{all_alive, member, onrush, start},
};
use tokio::{
    task::JoinSet,
    time::{Instant, MissedTickBehavior, interval},
};
use tokio_util::sync::CancellationToken;

use crate::EXE;

/// One pixel.
const PICTURE: &[u8] = b"\x89PNG\r\n\x1a\n\0\0\0\rIHDR\0\0\0\x01\0\0\0\x01\x08\x06\0\0\0\x1f\x15\xc4\x89\0\0\0\rIDATx\xdacd\xf8\xcfP\x0f\0\x03\x86\x01\x80Z4}k\0\0\0\0IEND\xaeB`\x82";

/// The component with a section that changes its digest, so that it has to be compiled again.
fn changed(component: &Path, folder: &Path, number: u8) -> PathBuf {
    let mut bytes = std::fs::read(component).unwrap();
    // A custom section: id 0, its length, the length of its name, its name.
    bytes.extend([0, 5, 3, b'n', b'e', b'w', number]);
    let file = folder.join(format!("{number}.wasm"));
    std::fs::write(&file, bytes).unwrap();
    file
}

/// How a call ended: its status, or why there is none, and how long it took.
type Ended = (Result<u16, String>, Duration);

/// Clients that call at a steady rate, whatever becomes of their calls.
struct Clients {
    calls: Arc<Mutex<Vec<Ended>>>,
    stop: CancellationToken,
    tasks: JoinSet<()>,
}

impl Clients {
    /// `rate` calls a second at each gateway.
    fn start(cluster: &Cluster, path: &str, body: &'static [u8], rate: u32) -> Self {
        let (calls, stop, mut tasks) = (Arc::<Mutex<Vec<Ended>>>::default(), CancellationToken::new(), JoinSet::new());
        for node in &cluster.members {
            let (http, url) = (cluster.http.clone(), format!("{}{path}", node.gateway()));
            let (calls, stop) = (Arc::clone(&calls), stop.clone());
            tasks.spawn(async move {
                let mut ticks = interval(Duration::from_secs(1) / rate);
                ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
                let mut running = JoinSet::new();
                while stop.run_until_cancelled(ticks.tick()).await.is_some() {
                    let (call, calls) = (http.post(&url).body(body), Arc::clone(&calls));
                    running.spawn(async move {
                        let started = Instant::now();
                        let status = match call.send().await {
                            Ok(reply) => Ok(reply.status().as_u16()),
                            Err(error) => Err(format!("{error:?}")),
                        };
                        calls.lock().unwrap().push((status, started.elapsed()));
                    });
                }
                running.join_all().await;
            });
        }
        Self { calls, stop, tasks }
    }

    /// What has ended since this was asked last.
    fn take(&self) -> Vec<Ended> {
        std::mem::take(&mut self.calls.lock().unwrap())
    }

    async fn finish(self) -> Vec<Ended> {
        self.stop.cancel();
        self.tasks.join_all().await;
        std::mem::take(&mut self.calls.lock().unwrap())
    }
}

fn longest(calls: &[Ended]) -> Duration {
    calls.iter().map(|(_, took)| *took).max().unwrap_or_default()
}

fn assert_none_failed(calls: &[Ended]) {
    let failed: Vec<_> = calls.iter().filter(|(status, _)| *status != Ok(200)).collect();
    assert!(
        failed.is_empty(),
        "{} of {} calls failed: {:?}",
        failed.len(),
        calls.len(),
        &failed[..failed.len().min(3)]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deploy_disturbs_no_call() {
    let cluster = Cluster::start_compiling(EXE, 3, "").await;
    let image = guests::component("image");
    let deploy = async |number: u8| {
        let file = changed(&image, cluster.root(), number).display().to_string();
        let started = Instant::now();
        let output = cluster.onrush(usize::from(number % 3), &["deploy", "image", "--wasm", &file]).await;
        assert!(!output.stderr.contains("cannot run version"), "{output:?}");
        output.success();
        started.elapsed()
    };
    deploy(0).await;
    let clients = Clients::start(&cluster, "/function/image?w=1&h=1", PICTURE, 10);
    tokio::time::sleep(Duration::from_secs(2)).await;
    let usual = clients.take();
    assert_none_failed(&usual);
    let mut preparing = Duration::MAX;
    for number in 1..=2 {
        preparing = preparing.min(deploy(number).await);
    }
    let calls = clients.finish().await;
    println!(
        "{} calls, the longest {:?}, before {:?}; a deploy {preparing:?}",
        calls.len(),
        longest(&calls),
        longest(&usual)
    );
    assert_none_failed(&calls);
    // A call that waits for a version to be compiled takes about half as long as the deploy. A busy machine slows down
    // both.
    let limit = longest(&usual) + Duration::from_millis(250).max(preparing / 4);
    assert!(longest(&calls) < limit, "a call took {:?}, more than {limit:?}", longest(&calls));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_function_goes_back_to_the_version_before() {
    let cluster = Cluster::start(EXE, 2).await;
    cluster.deploy(0, "f", "hello", &[]).await;
    let only = cluster.onrush(1, &["rollback", "f"]).await;
    assert!(only.code != 0 && only.stderr.contains("only version 1"), "{only:?}");
    cluster.deploy(0, "f", "echo", &["--env", "A=b"]).await;
    let hello = cluster.onrush(1, &["rollback", "f"]).await.success();
    assert!(hello.contains("version 1 are back") && hello.contains("version 3 ("), "{hello}");
    for node in 0..2 {
        let (status, _, body) = cluster.call(node, "/function/f").await.unwrap();
        assert!(status == 200 && body.starts_with(b"Hello"), "{body:?}");
    }
    let again = cluster.onrush(0, &["rollback", "f", "-o", "json"]).await.json();
    assert_eq!((&again["version"], &again["environment"]["A"]), (&4.into(), &"b".into()), "{again}");

    let url = |path: &str| format!("{}/v1/namespaces/default/{path}", cluster.members[0].api());
    for path in ["functions/f/rollback", "apps/f/rollback"] {
        let response = cluster.http.post(url(path)).json(&serde_json::json!({ "version": 2 })).send().await.unwrap();
        assert_eq!(response.status(), 400, "a document is not ignored");
    }
    let response = cluster.http.post(url("functions/f/rollback?version=1")).send().await.unwrap();
    assert_eq!(response.json::<serde_json::Value>().await.unwrap()["version"], 5);
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_that_share_keys_compile_a_version_once() {
    let root = tempfile::tempdir().unwrap();
    let mut nodes = ["n1", "n2"].map(|name| member(EXE, name, root.path()));
    let seeds = [nodes[0].peer()];
    start(&mut nodes[0], &seeds, None);
    nodes[0].running().ready(TIMEOUT).await;
    let token = nodes[0].dir().join("join-token");
    let admin = std::fs::read_to_string(nodes[0].dir().join("admin-token")).unwrap().trim().to_owned();
    start(&mut nodes[1], &seeds, Some(&token));
    nodes[1].running().ready(TIMEOUT).await;
    // The second node asks the nodes that it sees itself.
    for node in &nodes {
        all_alive(node, &admin, 2).await;
    }
    let file = guests::component("echo").display().to_string();
    onrush(&nodes[0], &admin, &["deploy", "echo", "--wasm", &file]).await.success();
    // The deploy has waited for both.
    let log = nodes[1].running().log();
    assert!(log.contains("compiled code taken from another node"), "{log}");
}
