//! A deploy of a large package or bundle sends only the parts that have changed.

use std::{
    fs::{self, File},
    io::Write as _,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
};

use onrush_tests::{Cluster, process};
use onrush_types::mix_bits;

use super::{EXE, SERVER, evaluate, has_requirements, start, write_project};

const READ_MODULE: &str = "result = open('node_modules/.bin/tool').read()[:5]";

/// Hexadecimal digits that do not repeat.
fn noise(seed: u64, bytes: u64) -> String {
    (0..bytes / 16).map(|number| format!("{:016x}", mix_bits((seed << 32) | number))).collect()
}

/// A server with 8 MB of modules, which are 4 MB compressed.
fn write_server(cluster: &Cluster) -> PathBuf {
    let project = write_project(cluster, "app", &[("server.py", SERVER.as_bytes())]);
    for number in 0..80 {
        let text = format!("first{}", noise(number, 100_000));
        write_project(cluster, &format!("app/node_modules/m{number}"), &[("index.js", text.as_bytes())]);
    }
    fs::create_dir(project.join("node_modules/.bin")).unwrap();
    symlink("../m7/index.js", project.join("node_modules/.bin/tool")).unwrap();
    project
}

/// Deploys the server or the script through a node with the cache of `machine`. Returns how many KiB it has uploaded.
async fn deploy(cluster: &Cluster, node: usize, machine: &str) -> f64 {
    let cache = format!("XDG_CACHE_HOME={}", cluster.root().join(machine).display());
    let api = cluster.members[node].api();
    let [project, script] = ["app", "app/index.js"].map(|name| cluster.root().join(name).display().to_string());
    let mut arguments = vec![cache.as_str(), EXE, "--api", &api, "deploy", "app"];
    if Path::new(&script).is_file() {
        arguments.extend(["--js", &script]);
    } else {
        arguments.extend(["--process", &project, "--runtime", "python", "--command", "python3 server.py"]);
    }
    let output = process::run(Path::new("env"), &arguments).await;
    assert_eq!(output.code, 0, "{output:?}");

    let read_size = |line: &str| {
        let mut words = line.split_once("uploading ")?.1.rsplit(' ');
        let unit = ["B", "KiB", "MiB"].iter().position(|unit| line.ends_with(&format!(" {unit}"))).unwrap();
        Some(words.nth(1)?.parse::<f64>().unwrap() * [1.0 / 1024.0, 1.0, 1024.0][unit])
    };
    output.stderr.lines().filter_map(read_size).sum()
}

/// Replaces the beginning of a module, and keeps its size and its time.
fn edit_module(project: &Path, word: &str) {
    let mut file = File::options().write(true).open(project.join("node_modules/m7/index.js")).unwrap();
    let time = file.metadata().unwrap().modified().unwrap();
    file.write_all(word.as_bytes()).unwrap();
    file.set_modified(time).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_changed_parts_of_a_package_are_sent() {
    let Some(cluster) = start(3, "").await else { return };
    let project = write_server(&cluster);
    assert!(deploy(&cluster, 0, "laptop").await > 4_000.0);
    assert_eq!(evaluate(&cluster, READ_MODULE).await, "first");
    assert_eq!(deploy(&cluster, 0, "laptop").await, 0.0);
    assert_eq!(deploy(&cluster, 1, "pipeline").await, 0.0);

    // A part that has lost a file is unpacked again.
    let folders = cluster.members.iter().flat_map(|member| fs::read_dir(member.dir().join("programs")).unwrap());
    let removed = folders.flat_map(|folder| fs::remove_file(folder.unwrap().path().join("node_modules/m7/index.js")));
    assert!(removed.count() >= 2);
    fs::write(project.join("server.py"), format!("EDITED = 1\n{SERVER}")).unwrap();
    assert!((0.1..10.0).contains(&deploy(&cluster, 2, "laptop").await));
    assert_eq!(evaluate(&cluster, "result = EDITED").await, "1");
    assert_eq!(evaluate(&cluster, READ_MODULE).await, "first");

    edit_module(&project, "later");
    assert!((50.0..700.0).contains(&deploy(&cluster, 0, "laptop").await));
    assert_eq!(evaluate(&cluster, READ_MODULE).await, "later");

    // It sends the index alone, as the commands of earlier releases do.
    cluster.onrush(0, &["rollback", "app"]).await.success();
    assert_eq!(evaluate(&cluster, READ_MODULE).await, "first");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_release_knows_that_a_package_in_parts_is_unchanged() {
    let Some(cluster) = start(1, "").await else { return };
    let manifest = write_server(&cluster).join("onrush.toml");
    fs::write(&manifest, "[function.app]\nruntime = 'python'\ncommand = 'python3 server.py'\n").unwrap();
    let up = ["up", "-f", manifest.to_str().unwrap()];
    cluster.onrush(0, &up).await.success();
    let plan = cluster.onrush(0, &[&up[..], &["--dry-run"]].concat()).await.success();
    assert!(plan.contains("everything is up to date") && plan.contains("node_modules/ (files: 81)"), "{plan}");
    assert!(cluster.onrush(0, &up).await.success().contains("unchanged"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_package_in_parts_runs_after_a_restart() {
    let Some(mut cluster) = start(1, "").await else { return };
    let project = write_server(&cluster);
    deploy(&cluster, 0, "laptop").await;
    edit_module(&project, "third");
    assert!(deploy(&cluster, 0, "laptop").await < 700.0);

    assert_eq!(cluster.members[0].terminate().await, 0);
    cluster.restart(0).await;
    assert_eq!(evaluate(&cluster, READ_MODULE).await, "third");
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_program_without_a_sandbox_writes_does_not_reach_the_next_version() {
    if !has_requirements() {
        return;
    }
    let cluster = Cluster::start_with(EXE, 1, "process-isolation = \"none\"").await;
    let project = write_server(&cluster);
    deploy(&cluster, 0, "laptop").await;
    let write = "path = 'node_modules/m7/index.js'; os.chmod(path, 0o644); result = open(path, 'w').write('dirty')";
    assert_eq!(evaluate(&cluster, write).await, "5");

    fs::write(project.join("server.py"), format!("EDITED = 1\n{SERVER}")).unwrap();
    deploy(&cluster, 0, "laptop").await;
    assert_eq!(evaluate(&cluster, READ_MODULE).await, "first");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_changed_parts_of_a_bundle_are_sent() {
    let cluster = Cluster::start(EXE, 1).await;
    let data = format!("export default '{}';", noise(1, 2_000_000));
    write_project(&cluster, "app", &[("data.js", data.as_bytes())]);
    for (word, sent) in [("first", 1_900.0..2_100.0), ("second", 1.0..600.0), ("second", 0.0..0.001)] {
        let script = format!(
            "import data from './data.js'; export default {{ fetch: () => new Response('{word}' + data.length) }};"
        );
        write_project(&cluster, "app", &[("index.js", script.as_bytes())]);
        let uploaded = deploy(&cluster, 0, "laptop").await;
        assert!(sent.contains(&uploaded), "{word}: {uploaded}");
        assert_eq!(evaluate(&cluster, "").await, format!("{word}2000000"));
    }
}
