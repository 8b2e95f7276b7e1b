//! The processes of a version serve until their successor is ready, and end soon afterwards.

use std::{fs, path::Path};

use onrush_tests::{
    Cluster,
    cluster::TIMEOUT,
    process::{self, Output},
    wait,
};

use super::{SERVER, write_project};
use crate::EXE;

/// Unconfined programs can see the test's files.
async fn start(settings: &str) -> Option<Cluster> {
    super::has_requirements().then_some(())?;
    Some(Cluster::start_with(EXE, 1, &format!("process-isolation = \"none\"\n{settings}")).await)
}

/// Releases a warm server.
async fn up(cluster: &Cluster, version: u32) -> Output {
    release(cluster, version, "[function.app]\nwarm = 1").await
}

/// Releases a manifest that ends with a server. Each of its processes records its id, and waits while the file `held`
/// exists. It ends if the file `broken` exists.
async fn release(cluster: &Cluster, version: u32, manifest: &str) -> Output {
    let root = cluster.root().display();
    let command = format!(
        "echo $$ >> {root}/started-{version}; while test -e {root}/held; do sleep 0.05; done; \
         test -e {root}/broken || exec python3 server.py"
    );
    let manifest = format!("{manifest}\nruntime = 'python'\ncommand = '{command}'\n");
    let server = format!("{SERVER}# version {version}\n");
    let files = [("server.py", server.as_bytes()), ("onrush.toml", manifest.as_bytes())];
    let manifest = write_project(cluster, "app", &files).join("onrush.toml");
    cluster.onrush(0, &["up", "-f", manifest.to_str().unwrap()]).await
}

/// The ids of the version's processes that have not ended.
fn running(cluster: &Cluster, version: u32) -> Vec<String> {
    let started = fs::read_to_string(cluster.root().join(format!("started-{version}"))).unwrap_or_default();
    started.lines().filter(|id| Path::new("/proc").join(id).is_dir()).map(str::to_owned).collect()
}

async fn wait_for_processes(cluster: &Cluster, version: u32, are_wanted: bool) {
    wait::until("the processes of a version", TIMEOUT, async || {
        let running = running(cluster, version);
        if running.is_empty() == are_wanted { Err(format!("{version}: {running:?}")) } else { Ok(()) }
    })
    .await;
}

/// The id of the process that answers.
async fn ask(cluster: &Cluster, name: &str) -> String {
    let url = format!("{}/function/{name}/", cluster.members[0].gateway());
    cluster.http.post(url).body("result = os.getpid()").send().await.unwrap().text().await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_warm_process_serves_while_its_successor_starts() {
    let Some(cluster) = start("[tune.process]\nidle-timeout = \"1ms\"\nhousekeeping = \"1ms\"").await else { return };
    up(&cluster, 1).await.success();
    let first = ask(&cluster, "app").await;
    fs::write(cluster.root().join("held"), "").unwrap();

    let calls = async {
        wait_for_processes(&cluster, 2, true).await;
        for _ in 0..20 {
            assert_eq!(ask(&cluster, "app").await, first);
        }
        fs::remove_file(cluster.root().join("held")).unwrap();
    };
    tokio::join!(up(&cluster, 2), calls).0.success();
    wait_for_processes(&cluster, 1, false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replaced_version_ends_soon_and_starts_before_an_alias_returns_to_it() {
    let Some(cluster) = start("").await else { return };
    up(&cluster, 1).await.success();
    up(&cluster, 2).await.success();
    cluster.onrush(0, &["alias", "set", "app", "live", "2"]).await.success();
    wait_for_processes(&cluster, 1, false).await;
    let programs = cluster.members[0].dir().join("programs").display().to_string();
    wait::until("only the files of version 2", TIMEOUT, async || {
        let found = process::run("grep".as_ref(), &["-rh", "--include=server.py", "^# version", &programs]).await;
        if found.stdout == "# version 2\n" { Ok(()) } else { Err(found.stdout) }
    })
    .await;

    cluster.onrush(0, &["alias", "set", "app", "live", "1"]).await.success();
    let started = running(&cluster, 1);
    assert!(started.contains(&ask(&cluster, "app@live").await), "{started:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_route_moves_to_a_newest_version_only_once_that_has_a_process() {
    let Some(cluster) = start("").await else { return };
    up(&cluster, 1).await.success();
    release(&cluster, 2, "[function.other]").await.success();
    wait_for_processes(&cluster, 2, false).await;
    let route = ["route", "set", "site", "--path", "/site", "--function"];
    for name in ["app", "other"] {
        cluster.onrush(0, &[&route[..], &[name]].concat()).await.success();
    }
    let started = running(&cluster, 2);
    assert!(started.contains(&ask(&cluster, "other").await), "{started:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_renamed_server_starts_on_each_worker_before_its_route_moves() {
    let Some(mut cluster) = start("").await else { return };
    let second = cluster.join("second").await;
    cluster.status_until(0, "the second worker", TIMEOUT, |status| status["nodes"][second]["alive"] == true).await;
    let named = |name: &str| format!("app = 'shop'\n[[route]]\npath = '/site'\nfunction = '{name}'\n[function.{name}]");
    release(&cluster, 1, &named("old")).await.success();
    release(&cluster, 2, &named("new")).await.success();

    // No process can start any more.
    fs::write(cluster.root().join("broken"), "").unwrap();
    for member in &cluster.members {
        let call = cluster.http.post(format!("{}/site", member.gateway())).body("result = os.getpid()");
        let serving = call.send().await.unwrap().text().await.unwrap();
        assert!(running(&cluster, 2).contains(&serving), "{serving}");
    }
    wait::until("one process on each worker", TIMEOUT, async || {
        let running = running(&cluster, 2);
        if running.len() == 2 { Ok(()) } else { Err(format!("{running:?}")) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn neither_an_alias_nor_a_route_moves_to_a_version_that_does_not_start() {
    let Some(cluster) = start("").await else { return };
    up(&cluster, 1).await.success();
    up(&cluster, 2).await.success();
    let route = ["route", "set", "site", "--path", "/site", "--function"];
    cluster.onrush(0, &[&route[..], &["app"]].concat()).await.success();
    cluster.onrush(0, &["alias", "set", "app", "live", "2"]).await.success();
    wait_for_processes(&cluster, 1, false).await;

    fs::write(cluster.root().join("broken"), "").unwrap();
    for change in [&["alias", "set", "app", "live", "1"][..], &[&route[..], &["app@1"]].concat()] {
        let refused = cluster.onrush(0, change).await;
        assert!(refused.code == 1 && refused.stderr.contains("no worker has started version 1"), "{refused:?}");
    }
    assert!(running(&cluster, 2).contains(&ask(&cluster, "app@live").await));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_worker_leaves_calls_to_others_until_it_has_the_warm_processes_of_all_named_versions() {
    let Some(mut cluster) = start("").await else { return };
    up(&cluster, 1).await.success();
    cluster.onrush(0, &["alias", "set", "app", "live", "1"]).await.success();
    up(&cluster, 2).await.success();
    let before = [1, 2].map(|version| running(&cluster, version).len());
    let serving = ask(&cluster, "app").await;

    fs::write(cluster.root().join("held"), "").unwrap();
    let late = cluster.join("late").await;
    // In its first second, a gateway knows no worker but its own.
    cluster.status_until(late, "the first worker", TIMEOUT, |status| status["nodes"][0]["alive"] == true).await;
    wait::until("the starts on the new worker", TIMEOUT, async || {
        let now = [1, 2].map(|version| running(&cluster, version).len());
        if now[0] > before[0] && now[1] > before[1] { Ok(()) } else { Err(format!("{now:?}")) }
    })
    .await;
    let url = format!("{}/function/app/", cluster.members[late].gateway());
    for _ in 0..10 {
        let response = cluster.http.post(&url).body("result = os.getpid()").send().await.unwrap();
        assert_eq!(response.text().await.unwrap(), serving);
    }
}
