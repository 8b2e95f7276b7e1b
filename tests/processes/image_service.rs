//! The example `image-service`, deployed with `onrush up` and compared with Pillow. A test is skipped without Pillow.
#![allow(clippy::unwrap_used, reason = "helpers of tests")]

use std::{fs, path::Path, process::Stdio, time::Duration};

use onrush_tests::{Cluster, guests};
use tokio::process::Command;

const EXE: &str = env!("CARGO_BIN_EXE_onrush");

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

/// A Python interpreter with the script's packages: `ONRUSH_PYTHON`, or the system's.
async fn find_python() -> Option<String> {
    #[allow(clippy::disallowed_methods, reason = "set by `./x test`")]
    let configured = std::env::var("ONRUSH_PYTHON").ok();
    for python in configured.into_iter().chain(["python3".to_owned()]) {
        let import = Command::new(&python).args(["-c", "import PIL, zxingcpp"]).stderr(Stdio::null()).status().await;
        if import.is_ok_and(|status| status.success()) {
            return Some(python);
        }
    }
    eprintln!("SKIPPED: no Python with pillow and zxing-cpp; install them, then set ONRUSH_PYTHON");
    None
}

/// Runs the script against the first gateway.
async fn run_script(python: &str, cluster: &Cluster, options: &[&str]) {
    let mut command = Command::new(python);
    command.arg(Path::new(ROOT).join("tests/clients/image_service.py")).arg(cluster.members[0].gateway());
    command.args(options).stdin(Stdio::null()).kill_on_drop(true);
    let output = tokio::time::timeout(Duration::from_secs(240), command.output()).await;
    let output = output.expect("the script ends in time").expect("the script can be started");
    let out = String::from_utf8_lossy(&output.stdout);
    let err = String::from_utf8_lossy(&output.stderr);
    eprintln!("{out}");
    assert!(output.status.success() && out.contains("all tests passed"), "{out}{err}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_component_from_source_agrees_with_pillow() {
    let Some(python) = find_python().await else { return };
    let cluster = Cluster::start(EXE, 3).await;
    // The example's manifest, beside the component that `./x test` has built.
    let manifest = cluster.root().join("image-service/onrush.toml");
    let component = cluster.root().join("prebuilt/image-service.wasm");
    for (from, to) in [
        (Path::new(ROOT).join("examples/image-service/onrush.toml"), &manifest),
        (guests::component("image-service"), &component),
    ] {
        fs::create_dir_all(to.parent().unwrap()).unwrap();
        fs::copy(from, to).unwrap();
    }
    cluster.onrush(0, &["up", "-f", manifest.to_str().unwrap()]).await.success();
    run_script(&python, &cluster, &[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_committed_component_agrees_with_pillow_and_reports_a_full_quota() {
    let Some(python) = find_python().await else { return };
    let cluster = Cluster::start_with(EXE, 1, "[tune.objects]\nmax-namespace = \"64MiB\"\n").await;
    let manifest = format!("{ROOT}/examples/image-service/onrush.toml");
    cluster.onrush(0, &["up", "-f", &manifest]).await.success();
    run_script(&python, &cluster, &["--fill-quota"]).await;
}
