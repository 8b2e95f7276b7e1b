//! Debian's `docker-registry` on loopback, and pushes to it.

use std::{fs, path::Path, process::Stdio};

use onrush_image::fake::image_config;
use onrush_tests::{cluster::TIMEOUT, skip, wait};
use onrush_types::Digest;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tempfile::TempDir;
use tokio::process::{Child, Command};

/// The user `ada` with the password `right`.
const PASSWORDS: &str = "ada:$2b$04$wtZ3zJ9mTO3Ig8JXv3Zu3OyK1nW5SNULxrod.mgIqBfjJfdBNk3fC\n";

pub(crate) struct Registry {
    /// Its host and port.
    pub(crate) address: String,
    process: Child,
    folder: TempDir,
}

impl Registry {
    pub(crate) async fn start(needs_password: bool) -> Option<Self> {
        let Some(program) = skip::find_program("docker-registry") else {
            skip::missing_tool("docker-registry is not installed");
            return None;
        };
        let folder = tempfile::tempdir().unwrap();
        let [settings, passwords, log] = ["config.yml", "passwords", "log"].map(|name| folder.path().join(name));
        let mut document = json!({
            "version": 0.1,
            "storage": { "filesystem": { "rootdirectory": folder.path() } },
            "http": { "addr": "127.0.0.1:0" },
        });
        if needs_password {
            document["auth"] = json!({ "htpasswd": { "realm": "test", "path": passwords } });
        }
        fs::write(&passwords, PASSWORDS).unwrap();
        fs::write(&settings, document.to_string()).unwrap();

        let mut command = Command::new(program);
        command.arg("serve").arg(settings).stdout(Stdio::null()).stderr(fs::File::create(&log).unwrap());
        let process = command.kill_on_drop(true).spawn().unwrap();
        let (address, _) = wait::until("the registry", TIMEOUT, async || find_address(&log)).await;
        Some(Self { address, process, folder })
    }

    /// Pushes an image as `NAME:1`, and returns its reference.
    pub(crate) async fn push(&self, name: &str, run: &Value, layers: &[Vec<u8>]) -> String {
        let config = self.push_blob(name, image_config(run, layers), "config.v1+json").await;
        let mut descriptors = Vec::new();
        for layer in layers {
            descriptors.push(self.push_blob(name, layer.clone(), "layer.v1.tar").await);
        }
        let manifest = json!({ "schemaVersion": 2, "config": config, "layers": descriptors });
        let request = reqwest::Client::new().put(format!("http://{}/v2/{name}/manifests/1", self.address));
        send(request.header("content-type", "application/vnd.oci.image.manifest.v1+json").body(manifest.to_string()))
            .await;
        format!("{}/{name}:1", self.address)
    }

    async fn push_blob(&self, name: &str, blob: Vec<u8>, kind: &str) -> Value {
        let digest = format!("sha256:{}", digest_of(&blob));
        let descriptor =
            json!({ "mediaType": format!("application/vnd.oci.image.{kind}"), "digest": digest, "size": blob.len() });
        let http = reqwest::Client::new();
        let started = send(http.post(format!("http://{}/v2/{name}/blobs/uploads/", self.address))).await;
        send(http.put(format!("{}&digest={digest}", started.headers()["location"].to_str().unwrap())).body(blob)).await;
        descriptor
    }

    /// How often the manifest of `NAME:1` was downloaded.
    pub(crate) fn count_pulls(&self, name: &str) -> usize {
        let log = fs::read_to_string(self.folder.path().join("log")).unwrap();
        let parts = ["response completed", "http.request.method=GET", &format!("/v2/{name}/manifests/1")];
        log.lines().filter(|line| parts.iter().all(|part| line.contains(part))).count()
    }

    /// Changes the stored bytes of a layer.
    pub(crate) fn damage(&self, layer: &[u8]) {
        let digest = digest_of(layer).to_string();
        let path = format!("docker/registry/v2/blobs/sha256/{}/{digest}/data", &digest[..2]);
        fs::write(self.folder.path().join(path), vec![1; layer.len()]).unwrap();
    }

    pub(crate) async fn stop(mut self) {
        self.process.kill().await.unwrap();
    }
}

pub(crate) fn digest_of(bytes: &[u8]) -> Digest {
    Digest(Sha256::digest(bytes).into())
}

fn find_address(log: &Path) -> Result<String, String> {
    let text = fs::read_to_string(log).unwrap();
    let address = text.split_once("listening on ").and_then(|(_, rest)| rest.split_once('"'));
    address.map(|(address, _)| address.to_owned()).ok_or_else(|| text.clone())
}

async fn send(request: reqwest::RequestBuilder) -> reqwest::Response {
    request.basic_auth("ada", Some("right")).send().await.unwrap().error_for_status().unwrap()
}
