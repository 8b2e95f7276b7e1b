//! The example `image-service`, deployed with `onrush up` and compared with Pillow. A test is skipped without Pillow.

use std::{fs, path::Path, process::Stdio, time::Duration};

use onrush_tests::{Cluster, guests, skip};
use serde_json::Value;
use tokio::process::Command;

use crate::EXE;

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
    skip::missing_tool("no Python with pillow and zxing-cpp; install them, then set ONRUSH_PYTHON");
    None
}

/// Runs the script against the first gateway.
async fn run_script(python: &str, cluster: &Cluster) {
    let mut command = Command::new(python);
    command.arg(Path::new(ROOT).join("tests/clients/image_service.py")).arg(cluster.members[0].gateway());
    command.arg("--fill-quota").stdin(Stdio::null()).kill_on_drop(true);
    let output = tokio::time::timeout(Duration::from_secs(240), command.output()).await;
    let output = output.expect("the script ends in time").expect("the script can be started");
    let out = String::from_utf8_lossy(&output.stdout);
    let err = String::from_utf8_lossy(&output.stderr);
    eprintln!("{out}");
    assert!(output.status.success() && out.contains("all tests passed"), "{out}{err}");
}

/// Deploys the example's manifest with further settings.
async fn deploy_with(cluster: &Cluster, settings: &str) {
    let manifest = cluster.root().join("image-service/onrush.toml");
    let component = cluster.root().join("prebuilt/image-service.wasm");
    for file in [&manifest, &component] {
        fs::create_dir_all(file.parent().unwrap()).unwrap();
    }
    let original = fs::read_to_string(Path::new(ROOT).join("examples/image-service/onrush.toml")).unwrap();
    let header = "[function.image-service]\n";
    fs::write(&manifest, original.replace(header, &format!("{header}{settings}\n"))).unwrap();
    fs::copy(guests::component("image-service"), &component).unwrap();
    cluster.onrush(0, &["up", "-f", manifest.to_str().unwrap()]).await.success();
}

async fn sign_upload(cluster: &Cluster) -> Value {
    let url = format!("{}/image-service/uploads", cluster.members[0].gateway());
    let response = cluster.http.post(url).body(r#"{"file_name": "a.jpg"}"#).send().await.unwrap();
    serde_json::from_slice(&response.bytes().await.unwrap()).unwrap()
}

/// Uploads a file, and returns after how many minutes it expires.
async fn upload_lifetime(cluster: &Cluster) -> Option<u64> {
    let target = sign_upload(cluster).await;
    let url = format!("{}{}", cluster.members[0].gateway(), target["url"].as_str().unwrap());
    cluster.http.put(url).body("a picture").send().await.unwrap().error_for_status().unwrap();

    let name = target["file_name"].as_str().unwrap();
    let object = &cluster.onrush(0, &["object", "list", name, "--store", "pictures", "-o", "json"]).await.json()[0];
    let modified_ms = object["modified_ms"].as_u64().unwrap();
    Some((object["expires_ms"].as_u64()? - modified_ms + 30_000) / 60_000)
}

#[tokio::test(flavor = "multi_thread")]
async fn uploads_expire_as_the_manifest_says() {
    let cluster = Cluster::start(EXE, 1).await;
    let setting = |ttl| format!("environment = {{ UPLOAD_TTL = {ttl:?} }}");
    for (settings, minutes) in
        [(String::new(), Some(30 * 24 * 60)), (setting("1h 30m"), Some(90)), (setting("never"), None)]
    {
        deploy_with(&cluster, &settings).await;
        assert_eq!(upload_lifetime(&cluster).await, minutes, "{settings}");
    }

    deploy_with(&cluster, &setting("3 moons")).await;
    let refusal = sign_upload(&cluster).await;
    assert!(refusal["message"].as_str().unwrap().contains("UPLOAD_TTL"), "{refusal}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_service_agrees_with_pillow_and_reports_a_full_quota() {
    let Some(python) = find_python().await else { return };
    let cluster = Cluster::start_with(EXE, 3, "[tune.objects]\nmax-namespace = \"64MiB\"\n").await;
    let manifest = format!("{ROOT}/examples/image-service/onrush.toml");
    cluster.onrush(0, &["up", "-f", &manifest]).await.success();
    run_script(&python, &cluster).await;
}
