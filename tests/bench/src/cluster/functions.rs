//! Deploys functions, artifacts and routes to a cluster.

use std::{path::Path, time::Duration};

use anyhow::{bail, ensure};
use sha2::{Digest as _, Sha256};

use super::{ClusterNode, OnrushCluster};
use crate::context::BenchContext;

/// How often a function or a route is called, every 50 ms, before the wait for it fails.
const MAX_CALLS: usize = 100;
const CALL_INTERVAL: Duration = Duration::from_millis(50);

impl OnrushCluster {
    /// Deploys a guest with these options, and waits until every gateway can call it.
    pub(crate) async fn deploy(
        &self,
        context: &BenchContext,
        name: &str,
        guest: &str,
        options: &[&str],
    ) -> anyhow::Result<()> {
        let file = context.guest(guest)?.display().to_string();
        self.run(&[&["deploy", name, "--wasm", &file], options].concat()).await?;
        for node in &self.nodes {
            if self.private {
                self.run_at(node, &["invoke", name]).await?;
            } else {
                node.wait_until_callable(context, &format!("/function/{name}")).await?;
            }
        }
        Ok(())
    }

    /// Deploys the guest `work` with one route for each filter: `/shared`, `/shared-1` and so on.
    pub(crate) async fn deploy_routes(&self, context: &BenchContext, filters: &[&str]) -> anyhow::Result<()> {
        let source = context.guest("work")?.display().to_string();
        let mut manifest = format!("[function.work]\nruntime = \"wasm\"\nsource = {source:?}\nidempotent = true\n");
        for (index, filter) in filters.iter().enumerate() {
            let path = if index == 0 { "/shared".to_owned() } else { format!("/shared-{index}") };
            manifest += &format!(
                "\n[[route]]\npath = \"{path}\"\nmethods = [\"GET\"]\nfunction = \"work\"\nfilters = [ {filter} ]\n"
            );
        }
        self.deploy_manifest(self.dir(), &manifest).await?;
        for node in &self.nodes {
            wait_until_routed(context, node).await?;
        }
        Ok(())
    }

    /// Deploys JavaScript. `handler` is the body of its `fetch`, and `settings` are lines of the manifest.
    pub(crate) async fn deploy_script(&self, name: &str, handler: &str, settings: &str) -> anyhow::Result<()> {
        let source = format!("export default {{ async fetch(request, env) {{ {handler} }} }};\n");
        std::fs::write(self.dir().join(format!("{name}.js")), source)?;
        self.deploy_manifest(self.dir(), &format!("[function.{name}]\nsource = \"{name}.js\"\n{settings}\n")).await
    }

    /// Deploys a manifest whose paths are relative to `folder`.
    pub(crate) async fn deploy_manifest(&self, folder: &Path, manifest: &str) -> anyhow::Result<()> {
        let file = folder.join("bench.toml");
        std::fs::write(&file, manifest)?;
        self.run(&["deploy", "-f", &file.display().to_string()]).await.map(drop)
    }
}

/// Waits until a node's catalog has the route `/shared`.
async fn wait_until_routed(context: &BenchContext, node: &ClusterNode) -> anyhow::Result<()> {
    for calls in 0.. {
        let reply = context.http.get(format!("{}/shared?cache=no-store", node.gateway())).send().await?;
        if reply.status().is_success() {
            break;
        }
        ensure!(calls < MAX_CALLS, "{} does not serve the route within 5 s: {}", node.name, reply.text().await?);
        tokio::time::sleep(CALL_INTERVAL).await;
    }
    Ok(())
}

impl ClusterNode {
    /// Waits until a call through this node's gateway reaches the function at `path`.
    pub(crate) async fn wait_until_callable(&self, context: &BenchContext, path: &str) -> anyhow::Result<()> {
        let url = format!("{}{path}", self.gateway());
        let mut last_error = String::new();
        for _ in 0..MAX_CALLS {
            match context.http.get(&url).send().await {
                // The function may refuse a GET. The header proves that it ran.
                Ok(reply) if reply.headers().contains_key("x-onrush-node") => return Ok(()),
                Ok(reply) => last_error = format!("{}: {}", reply.status(), reply.text().await.unwrap_or_default()),
                Err(error) => last_error = error.to_string(),
            }
            tokio::time::sleep(CALL_INTERVAL).await;
        }
        bail!("{url} cannot be called within 5 s: {last_error}")
    }

    /// Uploads an artifact. Returns its digest.
    pub(crate) async fn upload_artifact(&self, context: &BenchContext, bytes: Vec<u8>) -> anyhow::Result<String> {
        let digest: String = Sha256::digest(&bytes).iter().map(|byte| format!("{byte:02x}")).collect();
        let reply = context.http.put(format!("{}/v1/artifacts/{digest}", self.api())).body(bytes).send().await?;
        ensure!(reply.status().is_success(), "the upload of an artifact failed: {}", reply.text().await?);
        Ok(digest)
    }

    /// Deploys an artifact that was uploaded before.
    pub(crate) async fn put_function(&self, context: &BenchContext, name: &str, digest: &str) -> anyhow::Result<()> {
        let url = format!("{}/v1/namespaces/default/functions/{name}", self.api());
        let reply = context.http.put(url).json(&serde_json::json!({ "digest": digest })).send().await?;
        ensure!(reply.status().is_success(), "the deploy of {name} failed: {}", reply.text().await?);
        Ok(())
    }
}
