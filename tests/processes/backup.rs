//! A restored cluster answers as the original did, and starts none of its work before the operator says so.

use std::{fs, path::Path};

use onrush_tests::{
    Cluster, Member, Output,
    cluster::TIMEOUT,
    guests,
    private::{self, member},
    process, wait,
};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use crate::EXE;

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

/// Restores a backup into the directory of a node that has not started.
async fn restore(file: &Path, member: &Member, more: &[&str]) -> Output {
    let arguments = ["restore", text(file), "--data-dir", text(member.dir()), "--name", &member.name];
    process::run(EXE.as_ref(), &[&arguments, more].concat()).await
}

async fn read_json(cluster: &Cluster, arguments: &[&str]) -> Value {
    cluster.onrush(0, &[arguments, &["-o", "json"]].concat()).await.json()
}

/// Starts an asynchronous call through the API. Returns its id.
async fn start_call(cluster: &Cluster, function: &str, key: &str, body: &str) -> String {
    let url = format!("{}/v1/calls?function={function}", cluster.members[0].api());
    let response = cluster.http.post(url).header("idempotency-key", key).body(body.to_owned()).send().await.unwrap();
    assert_eq!(response.status(), 202);
    response.json::<Value>().await.unwrap()["id"].as_str().unwrap().to_owned()
}

async fn result(cluster: &Cluster, id: &str) -> String {
    cluster.onrush(0, &["result", id, "--wait", "30s"]).await.success()
}

async fn deploy_manifest(cluster: &Cluster, rest: &str) {
    let source = guests::component("echo");
    let manifest = format!("[function.later]\nsource = {source:?}\n[function.echo]\nsource = {source:?}\n{rest}");
    let file = cluster.root().join("onrush.toml");
    fs::write(&file, manifest).unwrap();
    cluster.onrush(0, &["deploy", "-f", text(&file)]).await.success();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_over_rest_can_be_restored() {
    let mut original = Cluster::start(EXE, 1).await;
    deploy_manifest(&original, "").await;
    let api = original.members[0].api();
    let stored = original.http.put(format!("{api}/v1/objects/files/a")).body("content").send().await.unwrap();
    assert!(stored.status().is_success());
    let backup = original.http.post(format!("{api}/v1/backup")).send().await.unwrap();
    let file = original.root().join("backup.onrush");
    fs::write(&file, backup.bytes().await.unwrap()).unwrap();
    assert!(original.onrush(0, &["audit"]).await.success().contains("POST /v1/backup"));
    original.members[0].kill().await;

    let mut restored = Cluster::new(EXE, 1, "");
    let said = restore(&file, &restored.members[0], &["--insecure"]).await;
    assert!(said.stderr.matches("restoring ").count() < 3, "a log gets no line for each file: {said:?}");
    said.success();
    restored.start_all().await;
    assert_eq!(restored.onrush(0, &["invoke", "echo", "-d", "ping"]).await.success().trim(), "ping");
    let object = restored.http.get(format!("{}/v1/objects/files/a", restored.members[0].api())).send().await.unwrap();
    assert_eq!(object.text().await.unwrap(), "content");
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_and_runs_are_restored_and_wait_for_their_release() {
    let mut original = Cluster::start(EXE, 1).await;
    deploy_manifest(&original, "[workflow.order]\nsteps = [{ signal = 'paid' }, 'echo']\n").await;
    let large = "x".repeat(200_000);
    let finished = start_call(&original, "echo", "finished", &large).await;
    assert_eq!(result(&original, &finished).await, large);
    original.onrush(0, &["queue", "pause", "later"]).await.success();
    let waiting = start_call(&original, "later", "waiting", &large.to_uppercase()).await;
    let run = original.onrush(0, &["workflow", "start", "order", "-d", "7"]).await.success().trim().to_owned();

    // Through a node without a replica, and through pipes.
    let gateway = Member::new("gateway", original.root());
    let arguments = [gateway.arguments(original.seeds()), vec!["--roles".to_owned(), "gateway".to_owned()]].concat();
    let mut process = onrush_tests::NodeProcess::start(EXE.as_ref(), &arguments, &gateway.log_path());
    process.ready(TIMEOUT).await;
    let mut restored = Cluster::new(EXE, 1, "");
    let script = r#""$0" backup - --api "$1" | "$0" restore - --data-dir "$2" --name n1 --insecure"#;
    let said = process::run("sh".as_ref(), &["-c", script, EXE, &gateway.api(), text(restored.members[0].dir())]).await;
    let said = said.success();
    assert!(said.contains("1 call, 1 run ") && said.contains("`onrush queue release`"), "{said}");
    original.members[0].kill().await;

    restored.start_all().await;
    assert_eq!(result(&restored, &finished).await, large);
    assert_eq!(start_call(&restored, "echo", "finished", &large).await, finished, "the idempotency key is known");
    assert_eq!(read_json(&restored, &["queue", "status", "later"]).await["paused"], true);
    restored.onrush(0, &["queue", "resume", "later"]).await.success();
    restored.onrush(0, &["workflow", "signal", &run, "paid"]).await.success();

    // Later calls and runs pass the restored ones.
    assert_eq!(result(&restored, &start_call(&restored, "later", "new", "new").await).await, "new");
    let new_run = restored.onrush(0, &["workflow", "start", "order", "-d", "8"]).await.success();
    restored.onrush(0, &["workflow", "signal", new_run.trim(), "paid"]).await.success();
    assert_eq!(result(&restored, new_run.trim()).await, "8");
    for id in [&waiting, &run] {
        let early = restored.onrush(0, &["result", id]).await;
        assert!(early.code == 1 && early.stderr.contains("onrush queue release"), "{early:?}");
    }
    for command in [&["queue", "list"][..], &["workflow", "status", &run]] {
        assert!(restored.onrush(0, command).await.stderr.contains("onrush queue release"), "{command:?}");
    }

    let released = read_json(&restored, &["queue", "release"]).await;
    assert_eq!(released, json!({ "calls": 1, "runs": 1, "triggers": 0, "more": false }));
    assert_eq!(result(&restored, &waiting).await, large.to_uppercase());
    assert_eq!(result(&restored, &run).await, "7");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_schedule_keeps_its_pause_and_its_last_run() {
    let original = Cluster::start(EXE, 1).await;
    deploy_manifest(&original, "[[schedule]]\nname = 'tick'\nfunction = 'echo'\nevery = '1s'\n").await;
    let has_run = async || {
        let schedules = read_json(&original, &["schedule", "list"]).await;
        if schedules[0]["last_ms"].is_u64() { Ok(()) } else { Err(schedules.to_string()) }
    };
    wait::until("a tick", TIMEOUT, has_run).await;
    original.onrush(0, &["schedule", "pause", "tick"]).await.success();
    let before = read_json(&original, &["schedule", "list"]).await;
    let file = original.root().join("backup");
    original.onrush(0, &["backup", text(&file)]).await.success();

    let mut restored = Cluster::new(EXE, 1, "");
    restore(&file, &restored.members[0], &["--insecure"]).await.success();
    restored.start_all().await;
    let after = read_json(&restored, &["schedule", "list"]).await;
    assert_eq!((&after[0]["paused"], &after[0]["last_ms"]), (&json!(true), &before[0]["last_ms"]), "{after}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_trial_restore_can_pause_all_schedules() {
    let original = Cluster::start(EXE, 1).await;
    deploy_manifest(&original, "[[schedule]]\nname = 'tick'\nfunction = 'echo'\nevery = '1s'\n").await;
    let file = original.root().join("backup");
    original.onrush(0, &["backup", text(&file)]).await.success();

    let mut restored = Cluster::new(EXE, 1, "");
    restore(&file, &restored.members[0], &["--insecure", "--pause-schedules"]).await.success();
    restored.start_all().await;
    assert_eq!(read_json(&restored, &["schedule", "list"]).await[0]["paused"], true);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revision_of_the_lost_cluster_matches_no_later_write() {
    let original = Cluster::start(EXE, 1).await;
    let file = original.root().join("backup");
    original.onrush(0, &["backup", text(&file)]).await.success();
    original.onrush(0, &["kv", "set", "lock", "lost"]).await.success();
    let lost = read_json(&original, &["kv", "list"]).await[0]["revision"].to_string();

    let mut restored = Cluster::new(EXE, 1, "");
    restore(&file, &restored.members[0], &["--insecure"]).await.success();
    restored.start_all().await;
    restored.onrush(0, &["kv", "set", "lock", "new"]).await.success();
    let stale = restored.onrush(0, &["kv", "set", "lock", "stale", "--if-revision", &lost]).await;
    assert_eq!(stale.code, 1, "{stale:?}");
    assert_eq!(restored.onrush(0, &["kv", "get", "lock"]).await.success(), "new");
    assert!(restored.status(0).await["revision"].as_u64().unwrap() > 1 << 32);
}

/// Changes the first bytes of `content` in a file.
fn damage(file: &Path, content: &str) {
    let mut bytes = fs::read(file).unwrap();
    let start = bytes.windows(content.len()).position(|window| window == content.as_bytes()).unwrap();
    bytes[start..start + 4].copy_from_slice(b"XXXX");
    fs::write(file, bytes).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_objects_fail_a_backup_and_a_restore_unless_they_are_skipped() {
    let original = Cluster::start(EXE, 1).await;
    let content = |key: &str| format!("the content of {key}");
    for key in ["intact", "damaged-on-disk", "damaged-in-backup"] {
        let url = format!("{}/v1/objects/photos/{key}", original.members[0].api());
        assert!(original.http.put(url).body(content(key)).send().await.unwrap().status().is_success());
    }
    let digest = onrush_types::Digest(Sha256::digest(content("damaged-on-disk")).into()).to_string();
    damage(&original.members[0].dir().join("objects").join(&digest[..2]).join(&digest), "the content");

    let file = original.root().join("backup");
    let without = original.onrush(0, &["backup", text(&file), "--no-objects"]).await;
    assert!(without.code == 0 && without.stderr.contains("not in the backup: 3 objects"), "{without:?}");
    let failed = original.onrush(0, &["backup", text(&file)]).await;
    assert!(failed.code == 1 && failed.stderr.contains("damaged-on-disk"), "{failed:?}");
    let partial = read_json(&original, &["backup", text(&file), "--skip-unreadable"]).await;
    assert_eq!(partial["unreadable"], json!([r#"object "damaged-on-disk" of store photos.default"#]));

    damage(&file, &content("damaged-in-backup"));
    let mut restored = Cluster::new(EXE, 1, "");
    let refused = restore(&file, &restored.members[0], &["--insecure"]).await;
    assert!(refused.code == 1 && refused.stderr.contains("--skip-unreadable"), "{refused:?}");
    restored.launch(0);
    let node = restored.members[0].running();
    assert!(node.ended(TIMEOUT).await == 1 && node.log().contains("did not finish"), "{}", node.log());
    restored.members[0].process = None;
    let said = restore(&file, &restored.members[0], &["--insecure", "--skip-unreadable"]).await;
    assert!(said.code == 0 && said.stderr.contains("damaged-on-disk"), "{said:?}");
    assert!(said.stderr.contains("damaged-in-backup"), "{said:?}");
    restored.start_all().await;
    let listed = restored.onrush(0, &["object", "list", "--store", "photos"]).await.success();
    assert!(listed.contains("intact") && !listed.contains("damaged"), "{listed}");
    assert_eq!(
        restored.onrush(0, &["object", "get", "intact", "--store", "photos"]).await.success(),
        content("intact")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_truncated_backup_is_refused_even_if_it_ends_with_an_older_backup() {
    let original = Cluster::start(EXE, 1).await;
    let [older, file] = ["older", "backup"].map(|name| original.root().join(name));
    original.onrush(0, &["backup", text(&older), "--no-objects"]).await.success();
    original.onrush(0, &["object", "put", "older", text(&older)]).await.success();
    original.onrush(0, &["backup", text(&file), "--objects"]).await.success();

    let [older, bytes] = [&older, &file].map(|path| fs::read(path).unwrap());
    let start = bytes.windows(older.len()).position(|window| window == older).unwrap();
    fs::write(&file, &bytes[..start + older.len()]).unwrap();
    let refused = restore(&file, &Member::new("restored", original.root()), &["--insecure"]).await;
    assert!(refused.code == 1 && refused.stderr.contains("is incomplete"), "{refused:?}");
}

/// Starts the only node of a private cluster. Returns the administrator's token.
async fn start_private(node: &mut Member) -> String {
    let seeds = [node.peer()];
    private::start(node, &seeds, None);
    node.running().ready(TIMEOUT).await;
    format!("@{}", node.dir().join("admin-token").display())
}

#[tokio::test(flavor = "multi_thread")]
async fn signed_urls_and_the_keys_of_callbacks_stay_valid_with_the_old_keys() {
    let root = tempfile::tempdir().unwrap();
    let [mut original, mut with_keys, mut without] = ["a", "b", "c"].map(|name| member(EXE, name, root.path()));
    let admin = start_private(&mut original).await;
    let picture = root.path().join("picture");
    fs::write(&picture, "many bytes").unwrap();
    private::onrush(&original, &admin, &["object", "put", "a", text(&picture)]).await.success();
    let signed = private::onrush(&original, &admin, &["object", "sign", "a", "-o", "json"]).await.json();
    let callback_key = private::onrush(&original, &admin, &["queue", "keys"]).await.success();
    let file = root.path().join("backup");
    private::onrush(&original, &admin, &["backup", text(&file), "--objects"]).await.success();
    original.kill().await;

    let keys = original.dir().join("trust.json");
    let key = serde_json::from_slice::<Value>(&fs::read(&keys).unwrap()).unwrap()["gossip"].clone();
    assert!(!String::from_utf8_lossy(&fs::read(&file).unwrap()).contains(key.as_str().unwrap()));
    for (node, more, is_valid) in [(&mut with_keys, &["--keys", text(&keys)][..], true), (&mut without, &[], false)] {
        let said = restore(&file, node, more).await;
        assert!(said.code == 0 && said.stderr.contains("tokens are not restored"), "{said:?}");
        assert_eq!(said.stderr.contains("signed URLs of the old cluster are not valid"), !is_valid, "{said:?}");
        let admin = start_private(node).await;
        let url = format!("{}{}", node.gateway().replace("http:", "https:"), signed["path"].as_str().unwrap());
        let authority = node.dir().join("ca.pem");
        let curl = ["-sS", "--noproxy", "*", "--cacert", text(&authority), "-w", " %{http_code}", &url];
        let response = process::run("curl".as_ref(), &curl).await.success();
        assert!(response.ends_with(if is_valid { "many bytes 200" } else { " 403" }), "{response}");
        let callback_keys = private::onrush(node, &admin, &["queue", "keys"]).await.success();
        assert_eq!(callback_keys.contains(callback_key.trim()), is_valid);
    }
}
