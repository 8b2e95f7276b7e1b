//! `onrush run`: streams, terminals, limits, and what is left when a client or a node is killed.

mod before_release;

use std::{fs, process::Stdio};

use onrush_tests::{
    Cluster,
    cluster::TIMEOUT,
    private,
    process::{self, Output},
    wait,
};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncRead, AsyncWriteExt as _, BufReader},
    process::{Child, Command},
    time::timeout,
};

use super::{EXE, SERVER, deploy_server, has_requirements, start, write_project};

/// Runs its arguments in a terminal, and types an answer to each prompt. The last one is Ctrl-C.
const TYPIST: &str = r#"
import os, pty, sys
pid, terminal = pty.fork()
if pid == 0:
    os.execv(sys.argv[1], sys.argv[1:])
seen = b""
for prompt, answer in [(b"Name: ", b"ada\r"), (b"Password: ", b"hidden\r"), (b"waiting", b"\x03"), (b"interrupted", b"")]:
    while prompt not in seen:
        seen += os.read(terminal, 1024)
    os.write(terminal, answer)
print(seen.decode(), os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))
"#;

/// Like Django's `createsuperuser`, it asks only on a terminal.
const PROMPTS: &str = "
import getpass, sys, time
assert sys.stdin.isatty()
name, password = input('Name: '), getpass.getpass()
try:
    print(name.upper(), len(password), 'waiting')
    time.sleep(1000)
except KeyboardInterrupt:
    print('interrupted')
    sys.exit(7)
";

/// A worker, and a node that runs no functions.
async fn start_pair() -> Option<Cluster> {
    let mut cluster = start(1, "").await?;
    let other = cluster.launch_new("front", &["--roles", "gateway"]);
    cluster.members[other].running().ready(TIMEOUT).await;
    cluster.status_until(other, "the worker", TIMEOUT, |status| status["nodes"][0]["ready"] == true).await;
    Some(cluster)
}

async fn run(cluster: &Cluster, node: usize, script: &str) -> Output {
    cluster.onrush(node, &["run", "app", "--", "sh", "-c", script]).await
}

fn spawn(cluster: &Cluster, node: usize, arguments: &[&str]) -> Child {
    let mut command = Command::new(EXE);
    command.args(["--api", &cluster.members[node].api()]).args(arguments);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true).spawn().unwrap()
}

async fn finish(child: Child) -> Output {
    let output = timeout(TIMEOUT, child.wait_with_output()).await.unwrap().unwrap();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    Output { code: output.status.code().unwrap_or(-1), stdout: text(&output.stdout), stderr: text(&output.stderr) }
}

/// Must be the last use of the stream until the command has written more, because it reads ahead.
async fn read_until(stream: &mut Option<impl AsyncRead + Unpin>, text: &str) {
    let mut lines = BufReader::new(stream.as_mut().unwrap()).lines();
    while !timeout(TIMEOUT, lines.next_line()).await.unwrap().unwrap().expect(text).contains(text) {}
}

/// An argument of `sleep` that no other test has.
fn unique_time(cluster: &Cluster) -> String {
    format!("1000.{}", cluster.members[0].api().rsplit_once(':').unwrap().1)
}

async fn wait_for_sleepers(time: &str, expected: usize) {
    let line = format!("sleep\0{time}\0");
    wait::until("the processes of the command", TIMEOUT, async || {
        let lines = fs::read_dir("/proc").unwrap().flatten().map(|it| fs::read_to_string(it.path().join("cmdline")));
        let count = lines.flatten().filter(|own| *own == line).count();
        if count == expected { Ok(()) } else { Err(format!("{count} instead of {expected}")) }
    })
    .await;
}

#[track_caller]
fn assert_failed(output: &Output, text: &str) {
    assert!(output.code == 1 && output.stderr.contains(text), "{output:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_has_its_streams_secrets_and_exit_code_through_any_node() {
    let Some(cluster) = start_pair().await else { return };
    cluster.onrush(0, &["secret", "set", "key", "--value", "hidden"]).await.success();
    deploy_server(&cluster, &["--secret", "key", "--env", "A=1"]).await.success();

    for node in 0..2 {
        let output = run(&cluster, node, "echo $KEY $A $PWD; echo oops >&2; cat; exit 3").await;
        assert!(output.code == 3 && output.stderr.ends_with("oops\n"), "{output:?}");
        assert_eq!(output.stdout, "hidden 1 /var/task\n");
        assert_eq!(run(&cluster, node, "kill -9 $$").await.code, 137);
        for (program, code) in [("absent", 127), ("/etc/passwd", 126)] {
            let output = cluster.onrush(node, &["run", "app", "--", program]).await;
            let message = format!("{program:?} cannot be started");
            assert!(output.code == code && output.stderr.contains(&message), "{output:?}");
        }

        let bytes: Vec<u8> = (0..=250).cycle().take(1 << 20).collect();
        let mut cat = spawn(&cluster, node, &["run", "app", "--", "cat", "/dev/stdin"]);
        let mut input = cat.stdin.take().unwrap();
        let write = async {
            input.write_all(&bytes).await.unwrap();
            drop(input);
        };
        let ((), copied) = tokio::join!(write, timeout(TIMEOUT, cat.wait_with_output()));
        assert!(copied.unwrap().unwrap().stdout == bytes);

        let api = cluster.members[node].api();
        let typed = ["-c", TYPIST, EXE, "--api", &api, "run", "app", "--", "python3", "-c", PROMPTS];
        let screen = process::run("/usr/bin/python3".as_ref(), &typed).await.success();
        assert!(screen.contains("Name: ada") && screen.contains("ADA 6") && !screen.contains("hidden"), "{screen}");
        assert!(screen.ends_with(" 7\n"), "{screen}");
    }
    let metrics = cluster.http.get(format!("{}/metrics", cluster.members[0].api())).send().await.unwrap();
    assert!(metrics.text().await.unwrap().contains(r#"onrush_process_commands_total{kind="run",outcome="ok"} 2"#));
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_take_turns_and_leave_no_process_behind() {
    let Some(mut cluster) = start_pair().await else { return };
    deploy_server(&cluster, &[]).await.success();
    let time = unique_time(&cluster);
    let stubborn = format!("trap '' TERM; setsid sleep {time} & sleep {time}");
    let stubborn = ["run", "app", "--", "sh", "-c", &stubborn];

    run(&cluster, 1, &format!("setsid sleep {time} &")).await.success();
    let late = cluster.onrush(1, &["run", "app", "--timeout", "100ms", "--", "sleep", &time]).await;
    assert_failed(&late, "its limit of 100ms");
    wait_for_sleepers(&time, 0).await;

    let mut first = spawn(&cluster, 1, &stubborn);
    wait_for_sleepers(&time, 2).await;
    let mut second = spawn(&cluster, 0, &["run", "app", "--", "true"]);
    read_until(&mut second.stderr, "waiting for another command of app.default: `onrush run` through node front").await;
    first.kill().await.unwrap();
    finish(second).await.success();
    wait_for_sleepers(&time, 0).await;

    // Each function has its own lease, and that of a killed node takes a while to expire.
    for (name, killed) in [("app", 1), ("other", 0)] {
        let directory = cluster.root().join("app");
        let deploy = ["deploy", name, "--process", directory.to_str().unwrap(), "--runtime", "python"];
        cluster.onrush(0, &[&deploy[..], &["--command", "python3 server.py"]].concat()).await.success();
        let client = spawn(&cluster, killed, &[&["run", name], &stubborn[2..]].concat());
        wait_for_sleepers(&time, 2).await;
        cluster.members[killed].kill().await;
        assert_failed(&finish(client).await, "may have done a part of its work");
        wait_for_sleepers(&time, 0).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drain_waits_for_the_commands_of_its_node() {
    let Some(cluster) = start(1, "").await else { return };
    deploy_server(&cluster, &[]).await.success();
    let mut command = spawn(&cluster, 0, &["run", "app", "--", "sh", "-c", "echo started; cat"]);
    read_until(&mut command.stdout, "started").await;

    let drain = ["node", "drain", &cluster.members[0].name];
    assert_failed(&cluster.onrush(0, &[&drain[..], &["--timeout", "1ms"]].concat()).await, "finishing 1 call");
    finish(command).await.success();
    cluster.onrush(0, &drain).await.success();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_cannot_lose_files_in_silence() {
    let Some(cluster) = start(1, "").await else { return };
    let migrate =
        |path| format!("python3 -c \"import sqlite3; sqlite3.connect('{path}').execute('create table a (b)')\"");
    deploy_server(&cluster, &[]).await.success();
    assert_failed(&run(&cluster, 0, &migrate("db.sqlite3")).await, "is read-only, because written files vanish");
    assert_failed(&run(&cluster, 0, &migrate("/tmp/shop")).await, r#"scratch = ["/tmp/shop"]"#);
    let quiet = run(&cluster, 0, "touch /tmp/temporary").await;
    assert!(quiet.code == 0 && !quiet.stderr.contains("note:"), "{quiet:?}");

    deploy_server(&cluster, &["--scratch", "db.sqlite3", "--scratch", "static"]).await.success();
    let warned = run(&cluster, 0, &format!("{} && touch static/a.css", migrate("db.sqlite3"))).await;
    let names = r#"do not see it: "/var/task/db.sqlite3", "/var/task/static/a.css""#;
    assert!(warned.code == 0 && warned.stderr.contains(names), "{warned:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn components_and_scripts_run_no_commands() {
    let Some(cluster) = start(1, "").await else { return };
    cluster.deploy(0, "app", "hello", &[]).await;
    assert_failed(&run(&cluster, 0, "true").await, "is a component");
    let manifest = b"[function.a]\nsource = 'a.js'\nbefore-release = 'true'";
    let manifest = write_project(&cluster, "script", &[("onrush.toml", manifest)]).join("onrush.toml");
    let refused = cluster.onrush(0, &["up", "-f", manifest.to_str().unwrap()]).await;
    assert_failed(&refused, "before-release: is for programs");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_needs_deploy_and_ends_with_its_token_also_without_a_sandbox() {
    if !has_requirements() {
        return;
    }
    let root = tempfile::tempdir().unwrap();
    let mut node = private::member(EXE, "n1", root.path());
    node.flags = ["--process-isolation", "none"].map(str::to_owned).to_vec();
    let seeds = [node.peer()];
    private::start(&mut node, &seeds, None);
    node.running().ready(TIMEOUT).await;
    let admin = fs::read_to_string(node.dir().join("admin-token")).unwrap();
    let onrush = async |token: &str, arguments: &[&str]| {
        process::run(EXE.as_ref(), &[&["--api", &node.api(), "--token", token.trim()], arguments].concat()).await
    };
    let package = root.path().join("app");
    fs::create_dir(&package).unwrap();
    fs::write(package.join("server.py"), SERVER).unwrap();
    let deploy = ["deploy", "app.shop", "--process", package.to_str().unwrap(), "--runtime", "python"];
    onrush(&admin, &[&deploy[..], &["--command", "python3 server.py"]].concat()).await.success();

    let other =
        ["token", "create", "other", "--allow", "blog:deploy", "--allow", "shop:invoke", "--allow", "shop:logs"];
    let other = onrush(&admin, &other).await.success();
    assert_failed(&onrush(&other, &["run", "app.shop", "--", "true"]).await, "does not allow shop:deploy");

    let token = onrush(&admin, &["token", "create", "ci", "--allow", "shop:deploy"]).await.success();
    onrush(&token, &["run", "app.shop", "--", "echo", "password"]).await.success();
    let log = onrush(&admin, &["audit", "-o", "json"]).await.success();
    let outcomes = log.lines().filter(|line| line.contains(r#""change":"run","on":"shop/app""#));
    assert!(outcomes.count() >= 2 && !log.contains("password"), "{log}");

    let time = format!("1000.{}", node.api().rsplit_once(':').unwrap().1);
    let sleep = ["run", "app.shop", "--", "sleep", &time];
    let revoke = async {
        wait_for_sleepers(&time, 1).await;
        onrush(&admin, &["token", "revoke", "ci"]).await.success();
    };
    let (stopped, ()) = tokio::join!(onrush(&token, &sleep), revoke);
    assert_failed(&stopped, "token");
    wait_for_sleepers(&time, 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_runs_although_the_stores_are_full() {
    let Some(cluster) = start(1, "[tune.stores]\ntotal-bytes = \"1B\"").await else { return };
    deploy_server(&cluster, &[]).await.success();
    assert!(cluster.onrush(0, &["kv", "set", "a", "b", "--store", "notes"]).await.stderr.contains("are full"));
    assert_eq!(run(&cluster, 0, "echo ran").await.success().trim(), "ran");
}
