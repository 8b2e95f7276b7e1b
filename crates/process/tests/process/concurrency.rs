//! Concurrent calls: bursts, several calls in one process, and warm processes.

use std::time::Duration;

use futures::future::join_all;
use onrush_invoke::Body;
use onrush_process::Config;
use onrush_types::FunctionSpec;

use super::bench::{Bench, HEAD, LONG, bench, call, is_running, read_body, wait_until};

#[tokio::test]
async fn a_burst_without_running_processes_is_served_by_few() {
    let config = Config { instances: 200, starts: 2, ..Config::default() };
    let bench = bench(config, &format!("{HEAD} while next; do reply \"\\\"$$\\\"\"; done")).await;
    let replies = join_all((0..200).map(|_| bench.get_root())).await;
    let mut pids: Vec<_> = replies.into_iter().map(Result::unwrap).collect();
    pids.sort_unstable();
    pids.dedup();
    assert!(pids.len() < 100, "{} processes for 200 quick calls", pids.len());
}

fn allow_three_calls(spec: &mut FunctionSpec) {
    spec.process.calls = Some(3);
}

#[tokio::test]
async fn a_process_may_have_several_calls_and_reply_in_any_order() {
    // Fetches three calls before it replies to the first, and replies in another order.
    let script = r#"[[ $AWS_LAMBDA_MAX_CONCURRENCY == 3 ]] || exit 4
        while next; do one=$id first=$body; next; two=$id second=$body; next; third=$body
          for call in "$two $second" "$id $third" "$one $first"; do
            id=${call%% *}; path=${call#*rawPath\":\"}; reply "\"${path%%\"*} $$\""
          done; done"#;
    let program = format!("{HEAD}{script}");
    let bench = Bench::start(Config::default(), &[("bootstrap", &program)], allow_three_calls).await;
    let replies = join_all(["/a", "/b", "/c"].map(|path| bench.get(path, LONG))).await;
    let replies: Vec<_> = replies.into_iter().map(Result::unwrap).collect();
    let pid = replies[0].split(' ').nth(1).unwrap();
    assert_eq!(replies, ["/a", "/b", "/c"].map(|path| format!("{path} {pid}")));
}

#[tokio::test]
async fn a_call_past_its_deadline_does_not_end_other_calls_of_its_process() {
    // Never replies to the first of two calls, and to the second one long after the first one's deadline.
    let script = r#"while next; do [[ $body == */slow* ]] && slow=1 && continue
          ((slow)) && read -r -t 2 <> <(:); reply "\"$$\""; done"#;
    let program = format!("{HEAD}{script}");
    let bench = Bench::start(Config::default(), &[("bootstrap", &program)], allow_three_calls).await;
    let before = bench.get_root().await.unwrap();
    let slow = bench.get("/slow", Duration::from_secs(1));
    let (slow, other) = tokio::join!(slow, bench.get_root());
    assert!(slow.unwrap_err().message().contains("longer than its time"));
    assert_eq!(other.unwrap(), before);
    wait_until("the process to end", || !is_running(&before)).await;
    assert_ne!(bench.get_root().await.unwrap(), before);
}

#[tokio::test]
async fn a_version_has_warm_processes_until_it_is_replaced() {
    let config = Config {
        housekeeping: Duration::from_millis(10),
        idle_timeout: Duration::from_millis(50),
        ..Config::default()
    };
    let script = |version| format!("{HEAD} echo \"{version} begins $$\"; while next; do reply \"\\\"$$\\\"\"; done");
    let two_warm = |spec: &mut FunctionSpec| spec.process.warm = 2;
    let bench = Bench::start(config, &[("bootstrap", &script("old"))], two_warm).await;
    let pids_of = |version: &str| {
        let prefix = format!("{version} begins ");
        let lines = bench.log.lines();
        lines.iter().filter_map(|line| line.strip_prefix(&prefix).map(str::to_owned)).collect::<Vec<_>>()
    };
    wait_until("two processes", || pids_of("old").len() == 2).await;
    let old = pids_of("old");
    assert!(old.contains(&bench.get_root().await.unwrap()));
    let new = bench.prepare_version(4, &[("bootstrap", &script("new"))], two_warm).await;
    wait_until("two processes of the new version", || pids_of("new").len() == 2).await;
    assert!(old.contains(&bench.get_root().await.unwrap()), "the start of another version replaces none");
    bench.prepared.set_replaced(true);
    wait_until("the processes of the old version to end", || old.iter().all(|pid| !is_running(pid))).await;
    let request = http::Request::get("http://shop.example/").body(Body::empty()).unwrap();
    let reply = read_body(call(&new, request, LONG).await.unwrap()).await;
    assert!(pids_of("new").iter().any(|pid| reply == *pid));
    assert_eq!(pids_of("old").len(), 2, "no more were started than configured");
}

#[tokio::test]
async fn a_burst_is_served_although_the_first_start_fails() {
    let folder = tempfile::tempdir().unwrap();
    let marker = folder.path().join("tried");
    let script = format!("{HEAD} mkdir {} && exit 1; while next; do reply '\"ok\"'; done", marker.display());
    let bench = bench(Config { starts: 1, ..Config::default() }, &script).await;
    let replies = join_all((0..20).map(|_| bench.get_root())).await;
    assert!(bench.log.contains("does not start") && replies.iter().all(Result::is_ok), "{replies:?}");
}
