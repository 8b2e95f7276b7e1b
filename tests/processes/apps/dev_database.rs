//! The example `leaderboard` under `onrush dev`, which starts PostgreSQL for it.

use std::{collections::BTreeSet, path::Path, process::Stdio};

use futures::{StreamExt as _, stream};
use onrush_tests::{cluster::TIMEOUT, ports::Port, process, wait};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt as _, BufReader},
    process::{Child, Command},
    time::timeout,
};

use super::EXE;

const EXAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples/leaderboard");

/// Its own driver must reach the database from its sandbox, without an entry in `egress`.
const PROGRAM: &str = r#"
[function.shop]
runtime = "python"
command = "python3 -m http.server $PORT"
container = true
secrets = ["database-url"]
before-release = """python3 -c "
import os, socket, urllib.parse
url = urllib.parse.urlparse(os.environ['DATABASE_URL'])
socket.create_connection((url.hostname, url.port))" """

[database.db]
secret = "database-url"
"#;

/// The API, the peer address, PostgreSQL and the gateway of one node, at the same offset.
pub(super) fn reserve_ports() -> (u16, Vec<Port>) {
    loop {
        let api = Port::reserve();
        let offset = api.number() - 7070;
        let others = [7071, 7072, 8080].map(|port| Port::reserve_number(port + offset));
        if let Some(ports) = [Some(api)].into_iter().chain(others).collect() {
            return (offset, ports);
        }
    }
}

async fn start_dev(directory: &Path, offset: u16) -> Child {
    let mut command = Command::new(EXE);
    command.args(["dev", "--nodes", "1", "-o", "json", "--port-offset", &offset.to_string(), "--data-dir"]);
    let mut dev = command.arg(directory).stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
    let mut lines = BufReader::new(dev.stdout.take().unwrap()).lines();
    timeout(TIMEOUT * 2, lines.next_line()).await.unwrap().unwrap().expect("the addresses");
    dev
}

#[tokio::test(flavor = "multi_thread")]
async fn dev_runs_postgres_for_the_example_and_keeps_its_rows() {
    let home = tempfile::tempdir().unwrap();
    // Like root's home, which the server's user cannot enter.
    std::fs::set_permissions(home.path(), std::os::unix::fs::PermissionsExt::from_mode(0o700)).unwrap();
    let (offset, ports) = reserve_ports();
    let api = ports[0].address();
    let onrush = async |words: &[&str]| process::run(Path::new(EXE), &[&["--api", &api], words].concat()).await;
    let game = format!("http://{}/function/game", ports[3].address());
    let http = reqwest::Client::new();
    let put = async |path: String| {
        let response = http.put(format!("{game}/players/{path}")).send().await.unwrap();
        (response.status().as_u16(), response.json::<Value>().await.unwrap())
    };
    let pid_file = home.path().join("postgres/data/postmaster.pid");

    let mut dev = start_dev(home.path(), offset).await;
    let released = onrush(&["up", "-f", EXAMPLE]).await.success();
    assert!(released.contains("applied migration 0002_scores.sql"), "{released}");
    let first = put("ada".into()).await;
    assert_eq!((&first, &put("ada".into()).await), (&(200, json!({"seat": 1})), &first));
    let crowd = stream::iter(0..110).map(|player| put(format!("p{player}"))).buffer_unordered(8);
    let crowd: Vec<_> = crowd.collect().await;
    let seats: BTreeSet<_> = crowd.iter().filter_map(|(_, body)| body["seat"].as_u64()).collect();
    assert_eq!((seats, crowd.iter().filter(|(status, _)| *status == 409).count()), ((2..=100).collect(), 11));
    for points in [42, 7] {
        assert_eq!(put(format!("ada/points/{points}")).await, (200, json!({"points": 42, "rank": 1})));
    }
    assert_eq!(put("late/points/1".into()).await.0, 409);
    let program = tempfile::tempdir().unwrap();
    std::fs::write(program.path().join("onrush.toml"), PROGRAM).unwrap();
    onrush(&["up", "-n", "other", "-f", program.path().to_str().unwrap()]).await.success();

    kill_process(Pid::from_raw(dev.id().unwrap().cast_signed()).unwrap(), Signal::INT).unwrap();
    assert!(timeout(TIMEOUT * 2, dev.wait()).await.unwrap().unwrap().success());
    assert!(!pid_file.is_file(), "PostgreSQL is still running");

    let mut dev = start_dev(home.path(), offset).await;
    let read = async || {
        let text = http.get(&game).send().await.unwrap().text().await.unwrap();
        if text == r#"{"free":0,"best":[{"player":"ada","points":42}]}"# { Ok(()) } else { Err(text) }
    };
    wait::until("the rows of the first start", TIMEOUT, read).await;

    assert!(pid_file.is_file());
    dev.kill().await.unwrap();
    let has_ended = async || if pid_file.is_file() { Err("it runs".to_owned()) } else { Ok(()) };
    wait::until("the end of PostgreSQL after its parent was killed", TIMEOUT, has_ended).await;
}
