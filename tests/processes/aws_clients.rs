//! AWS's own Lambda clients, unmodified. A test is skipped if its client is not installed.

use std::{
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use onrush_tests::{Cluster, guests, skip};
use tokio::process::Command;

use crate::EXE;

/// A Python interpreter with boto3: `ONRUSH_PYTHON`, or the system's.
async fn find_python() -> Option<String> {
    #[allow(clippy::disallowed_methods, reason = "set by `./x test`")]
    let configured = std::env::var("ONRUSH_PYTHON").ok();
    for python in configured.into_iter().chain(["python3".to_owned()]) {
        let import = Command::new(&python).args(["-c", "import boto3"]).stderr(Stdio::null()).status().await;
        if import.is_ok_and(|status| status.success()) {
            return Some(python);
        }
    }
    skip::missing_tool("no Python with boto3; install it, then set ONRUSH_PYTHON");
    None
}

/// Runs the boto3 script. Returns its output.
async fn run_script(python: &str, arguments: &[&str], environment: &[(&str, &str)]) -> String {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/clients/lambda_boto3.py");
    let mut command = Command::new(python);
    command.arg(script).args(arguments).envs(environment.iter().copied()).stdin(Stdio::null()).kill_on_drop(true);
    let output = tokio::time::timeout(Duration::from_secs(240), command.output()).await;
    let output = output.expect("the script ends in time").expect("the script can be started");
    let out = String::from_utf8_lossy(&output.stdout);
    let err = String::from_utf8_lossy(&output.stderr);
    eprintln!("{out}");
    assert!(output.status.success(), "{out}{err}");
    out.into_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn boto3_works_unmodified() {
    let Some(python) = find_python().await else { return };
    let cluster = Cluster::start_with(EXE, 2, "process-isolation = \"none\"\n").await;
    let first = cluster.members[0].api();
    let second = cluster.members[1].api();
    let component = guests::component("echo");
    let output = run_script(&python, &[&first, &second, component.to_str().unwrap()], &[]).await;
    assert!(output.contains("all tests passed"), "{output}");
}

#[tokio::test(flavor = "multi_thread")]
async fn boto3_signatures_are_verified_if_keys_are_configured() {
    let Some(python) = find_python().await else { return };
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("aws.key");
    let other = home.path().join("other.key");
    std::fs::write(&file, "0123456789abcdef0123456789abcdef\n").unwrap();
    std::fs::write(&other, "another key, of the same good length").unwrap();
    let settings = format!("process-isolation = \"none\"\naws-keys = {:?}\n", file.display().to_string());
    let cluster = Cluster::start_with(EXE, 1, &settings).await;
    let api = cluster.members[0].api();
    let mut refused = 0;
    for keys in [&file, &other] {
        let create = ["token", "create", "--aws", "--keys", keys.to_str().unwrap(), "-o", "json"];
        let key = onrush_tests::process::run(Path::new(EXE), &create).await.json();
        let key = |name: &str| key[name].as_str().unwrap().to_owned();
        let id = key("aws_access_key_id");
        let secret = key("aws_secret_access_key");
        let environment = [("AWS_ACCESS_KEY_ID", id.as_str()), ("AWS_SECRET_ACCESS_KEY", secret.as_str())];
        if keys == &file {
            run_script(&python, &[&api], &environment).await;
            continue;
        }
        let script = format!(
            "import boto3; boto3.client('lambda', region_name='eu-west-1', endpoint_url='{api}').list_functions()"
        );
        let output = Command::new(&python).args(["-c", &script]).envs(environment).output().await.unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(stderr.contains("UnrecognizedClientException"), "{stderr}");
        refused += 1;
    }
    assert_eq!(refused, 1);
}

/// Builds `tests/programs/client`, which uses AWS's SDK for Rust, unless `./x test` has done that already.
fn build_sdk_client() -> PathBuf {
    let target = Path::new(env!("CARGO_TARGET_TMPDIR")).join("programs");
    let manifest = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/programs/Cargo.toml");
    let arguments = ["build", "--quiet", "--locked", "--workspace", "--bin=client", "--manifest-path"];
    let mut build = std::process::Command::new(env!("CARGO"));
    let built = build.args(arguments).arg(manifest).arg("--target-dir").arg(&target).status();
    assert!(built.unwrap().success(), "the program does not compile");
    target.join("debug/client")
}

/// Answers every call in the same way. The client replaces `KIND` and `EDITION`.
const PROGRAM: &str = r#"while ask GET next ''; do
  echo "serving $id"
  ask POST "$id/KIND" '{"edition": EDITION, "errorType": "Oops", "errorMessage": "no such thing"}'
done
"#;

#[tokio::test(flavor = "multi_thread")]
async fn the_aws_sdk_for_rust_works_unmodified() {
    let client = tokio::task::spawn_blocking(build_sdk_client).await.unwrap();
    let home = tempfile::tempdir().unwrap();
    let key = home.path().join("aws.key");
    let bootstrap = home.path().join("bootstrap");
    std::fs::write(&key, "0123456789abcdef0123456789abcdef\n").unwrap();
    std::fs::write(&bootstrap, format!("{}{PROGRAM}", guests::BASH)).unwrap();
    let settings = format!("process-isolation = \"none\"\naws-keys = {:?}\n", key.display().to_string());
    let cluster = Cluster::start_with(EXE, 1, &settings).await;
    let create = ["token", "create", "--aws", "--keys", key.to_str().unwrap(), "-o", "json"];
    let credentials = onrush_tests::process::run(Path::new(EXE), &create).await.json();
    let mut command = Command::new(client);
    command.arg(cluster.members[0].api()).arg(&bootstrap).kill_on_drop(true);
    for name in ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"] {
        command.env(name, credentials[name.to_lowercase()].as_str().unwrap());
    }
    let output = tokio::time::timeout(Duration::from_secs(240), command.output()).await.unwrap().unwrap();
    let stdout = String::from_utf8_lossy(&output.stdout);
    assert!(
        output.status.success() && stdout.contains("all tests passed"),
        "{stdout}{}",
        String::from_utf8_lossy(&output.stderr)
    );
}
