//! Process isolation with the layers that this host supports.

use onrush_tests::{Cluster, cluster::TIMEOUT, guests, skip, wait};

use crate::EXE;

/// Answers with its user's name. Leaves a background process that would run for long.
const PROGRAM: &str = r#"setsid sleep "$LONG" &
while ask GET next ''; do ask POST "$id/response" "\"$(id -un)\""; done
"#;

/// Whether any process on this machine has this argument.
fn is_running(argument: &str) -> bool {
    let processes = std::fs::read_dir("/proc").unwrap().flatten();
    let mut command_lines = processes.filter_map(|process| std::fs::read(process.path().join("cmdline")).ok());
    command_lines.any(|line| line.split(|byte| *byte == 0).any(|word| word == argument.as_bytes()))
}

#[tokio::test(flavor = "multi_thread")]
async fn sandboxed_processes_end_when_their_node_is_killed() {
    let package = tempfile::tempdir().unwrap();
    std::fs::write(package.path().join("bootstrap"), format!("{}{PROGRAM}", guests::BASH)).unwrap();
    let mut cluster = Cluster::start_with(EXE, 1, "process-isolation = \"available\"\n").await;
    // Unique, to find the process by.
    let seconds = format!("1000.{}", std::process::id());
    let environment = format!("LONG={seconds}");
    let deploy = ["deploy", "shop", "--process", package.path().to_str().unwrap(), "--env", &environment];
    let deployed = cluster.onrush(0, &deploy).await;
    if deployed.stderr.contains("lacks namespaces") {
        skip::no_sandbox(&deployed.stderr);
        return;
    }
    deployed.success();
    let reply = cluster.http.get(format!("{}/function/shop", cluster.members[0].gateway())).send().await.unwrap();
    assert_eq!((reply.status().as_u16(), reply.text().await.unwrap().as_str()), (200, "function"));
    let is_there = async || if is_running(&seconds) { Ok(()) } else { Err("it does not run".to_owned()) };
    wait::until("the background process", TIMEOUT, is_there).await;
    cluster.members[0].kill().await;
    let is_gone = async || if is_running(&seconds) { Err("it still runs".to_owned()) } else { Ok(()) };
    wait::until("the end of the background process", TIMEOUT, is_gone).await;
}
