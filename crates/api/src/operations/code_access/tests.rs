use axum::body::{Body, to_bytes};
use http::Request;
use onrush_catalog::{CatalogStore as _, Command};
use onrush_types::{ArtifactRef, ClusterVersion, FunctionName, FunctionSpec, PartIndex, RuntimeKind};
use serde_json::json;
use tower::ServiceExt as _;

use crate::testing::{Bench, commit, private_bench, token};

const CODE: &str = "the shop's code";

/// A client with a token.
struct Deployer<'a> {
    bench: &'a Bench,
    token: String,
}

impl<'a> Deployer<'a> {
    async fn new(bench: &'a Bench, name: &str, rules: &[&str]) -> Self {
        Self { bench, token: token(bench, name, rules).await }
    }

    async fn send(&self, method: &str, path: &str, body: String) -> (u16, String) {
        let request = Request::builder().method(method).uri(path);
        let request = request.header("authorization", format!("Bearer {}", self.token));
        let request = request.header("content-type", "application/json").header("content-length", body.len());
        let response = self.bench.api.router().unwrap().oneshot(request.body(Body::from(body)).unwrap()).await.unwrap();
        let status = response.status().as_u16();
        (status, String::from_utf8(to_bytes(response.into_body(), 1 << 20).await.unwrap().to_vec()).unwrap())
    }

    async fn upload(&self, artifact: ArtifactRef, bytes: &str) -> u16 {
        self.send("PUT", &format!("/v1/artifacts/{}", artifact.digest), bytes.to_owned()).await.0
    }

    async fn deploy(&self, artifact: ArtifactRef) -> Result<(), String> {
        let document = json!({ "digest": artifact.digest }).to_string();
        let (status, body) = self.send("PUT", "/v1/namespaces/blog/functions/copy", document).await;
        if status < 300 { Ok(()) } else { Err(body) }
    }

    async fn release(&self, artifact: ArtifactRef, is_dry_run: bool) -> u16 {
        let document = json!({ "functions": { "copy": { "digest": artifact.digest } }, "dry_run": is_dry_run });
        self.send("POST", "/v1/namespaces/blog/releases", document.to_string()).await.0
    }
}

/// A private cluster with a function in the namespace `shop`.
async fn start() -> (Bench, ArtifactRef) {
    let bench = private_bench();
    commit(&bench, Command::SetLevel { level: ClusterVersion::NEWEST, held: false }).await;
    let artifact = bench.artifacts.add(CODE.as_bytes());
    let name = FunctionName::new("shop".parse().unwrap(), "web".parse().unwrap());
    let spec = FunctionSpec::new(RuntimeKind::Wasm, artifact);
    commit(&bench, Command::PutFunction { name, spec, expected: None }).await;
    (bench, artifact)
}

#[tokio::test]
async fn the_code_of_another_namespace_is_deployed_only_after_its_upload() {
    let (bench, artifact) = start().await;
    let blog = Deployer::new(&bench, "blog", &["blog:deploy", "*:read"]).await;
    let error = blog.deploy(artifact).await.unwrap_err();
    assert!(error.contains("upload it there first"), "{error}");
    assert_eq!(blog.release(artifact, false).await, 404);
    assert_eq!(blog.release(artifact, true).await, 200, "a dry run uploads nothing");

    // Neither other bytes of the same size nor another caller's upload are a proof.
    assert_eq!(blog.upload(artifact, &CODE.to_uppercase()).await, 400);
    assert_eq!(Deployer::new(&bench, "news", &["news:deploy"]).await.upload(artifact, CODE).await, 200);
    assert!(blog.deploy(artifact).await.is_err());
    assert_eq!(bench.store.watch().borrow().functions.len(), 1);

    assert_eq!(blog.upload(artifact, CODE).await, 200);
    assert_eq!(blog.deploy(artifact).await, Ok(()));
}

#[tokio::test]
async fn own_and_unused_code_needs_no_upload_to_this_node() {
    let (bench, artifact) = start().await;
    let both = Deployer::new(&bench, "both", &["blog:deploy", "shop:deploy"]).await;
    assert_eq!(both.deploy(artifact).await, Ok(()));
    assert_eq!(both.upload(artifact, &CODE.to_uppercase()).await, 200, "the store does not read what it has");

    let blog = Deployer::new(&bench, "blog", &["blog:deploy"]).await;
    assert_eq!(blog.release(artifact, false).await, 200);
    assert_eq!(blog.deploy(bench.artifacts.add(b"uploaded through another node")).await, Ok(()));
}

/// An archive of static files without content, whose trailer is text too.
fn archive(index: &serde_json::Value) -> &'static str {
    let index = format!("{:256}", index.to_string());
    format!("{index}\0\x01\0\0\0\0\0\0onrush-assets-1\n").leak()
}

#[tokio::test]
async fn the_parts_of_another_namespaces_site_need_their_upload_too() {
    let (bench, _) = start().await;
    let part_text = archive(&json!({ "files": { "/a": { "tag": "1", "plain": { "at": 0, "size": 0 } } } }));
    let part = bench.artifacts.add(part_text.as_bytes());
    let code = bench.artifacts.add(b"code of both");
    let site = |redirects: &str| {
        let list = bench.artifacts.add(archive(&json!({ "redirects": redirects, "parts": [part] })).as_bytes());
        json!({ "digest": code.digest, "assets": list })
    };
    let shop = Deployer::new(&bench, "shop", &["shop:deploy"]).await;
    let (status, body) = shop.send("PUT", "/v1/namespaces/shop/functions/site", site("").to_string()).await;
    assert!(status < 300 && body.contains(&format!("\"asset_parts_size\":{}", part.size)), "{body}");

    // The list is the caller's own, but names a part of which it knows only the digest.
    let blog = Deployer::new(&bench, "blog", &["blog:deploy", "*:read"]).await;
    assert_eq!(blog.upload(code, "code of both").await, 200);
    let requests = [
        ("PUT", "/v1/namespaces/blog/functions/copy", site("/b /a")),
        ("POST", "/v1/namespaces/blog/releases", json!({ "functions": { "copy": site("/c /a") } })),
    ];
    for (method, path, document) in &requests {
        let (status, body) = blog.send(method, path, document.to_string()).await;
        assert!(status == 404 && body.contains(&part.digest.to_string()), "{body}");
    }
    assert_eq!(blog.send("GET", &format!("/v1/artifacts/{}", part.digest), String::new()).await.0, 404);

    assert_eq!(blog.upload(part, part_text).await, 200);
    for (method, path, document) in &requests {
        let (status, body) = blog.send(method, path, document.to_string()).await;
        assert!(status < 300, "{body}");
    }
}

#[tokio::test]
async fn the_parts_of_another_namespaces_code_need_their_upload_too() {
    let (bench, _) = start().await;
    let part_text = "a part of the shop's package";
    let part = bench.artifacts.add(part_text.as_bytes());
    let index_text = String::from_utf8(PartIndex { parts: vec![part] }.to_bytes()).unwrap();
    let index = bench.artifacts.add(index_text.clone().leak().as_bytes());
    let name = FunctionName::new("shop".parse().unwrap(), "server".parse().unwrap());
    let spec = FunctionSpec { code_parts: vec![part], ..FunctionSpec::new(RuntimeKind::Process, index) };
    commit(&bench, Command::PutFunction { name, spec, expected: None }).await;

    // Digests are not secret, so anyone can write the index.
    let blog = Deployer::new(&bench, "blog", &["blog:deploy", "*:read"]).await;
    assert_eq!(blog.upload(index, &index_text).await, 200);
    let deploy = async |runtime: &str| {
        let document = json!({ "runtime": runtime, "digest": index.digest }).to_string();
        blog.send("PUT", "/v1/namespaces/blog/functions/copy", document).await
    };
    for runtime in ["process", "js"] {
        let (status, body) = deploy(runtime).await;
        assert!(status == 404 && body.contains(&part.digest.to_string()), "{body}");
    }
    let (_, missing) = blog.send("POST", "/v1/missing-artifacts", json!({ "artifacts": [part] }).to_string()).await;
    assert!(missing.contains(&part.digest.to_string()), "{missing}");

    // The next check refuses it, because this node runs only components.
    assert_eq!(blog.upload(part, part_text).await, 200);
    assert!(deploy("process").await.1.contains("runs no process functions"));
}
