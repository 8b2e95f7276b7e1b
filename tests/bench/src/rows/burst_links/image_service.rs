//! A client of the example `image-service`.

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use http::{Method, Uri, header::CONTENT_TYPE};
use serde_json::{Value, json};

use crate::{
    cluster::OnrushCluster,
    context::BenchContext,
    load::http_connection::{HttpConnection, HttpReply, build_request},
};

/// The path at which the service makes a picture, or finds it.
pub(super) const PROCESS_PATH: &str = "/image-service/process";

/// The number of the operation.
const THUMBNAIL: u8 = 3;

/// Thumbnails that each gateway is asked for before the measurement, so that the nodes have compiled the component.
const WARM_UP_CALLS: usize = 3;

/// The service on a cluster, with one uploaded picture.
pub(super) struct ImageService<'a> {
    context: &'a BenchContext,
    cluster: &'a OnrushCluster,
    file_name: String,
}

impl<'a> ImageService<'a> {
    /// Deploys the example's manifest, uploads a picture, and waits until all nodes have the stores.
    pub(super) async fn deploy(context: &'a BenchContext, cluster: &'a OnrushCluster) -> anyhow::Result<Self> {
        let manifest = context.paths.root.join("examples/image-service/onrush.toml").canonicalize()?;
        cluster.run(&["up", "-f", &manifest.display().to_string()]).await?;
        for node in &cluster.nodes {
            node.wait_until_callable(context, "/function/image-service/").await?;
        }
        let file_name = upload_picture(context, &cluster.nodes[0].gateway()).await?;
        cluster.wait_for_replicas(context, "objects").await?;
        let service = Self { context, cluster, file_name };
        for (index, node) in cluster.nodes.iter().cycle().take(cluster.nodes.len() * WARM_UP_CALLS).enumerate() {
            service.find_link(&node.gateway(), service.thumbnail_request(100 + index)).await?;
        }
        cluster.wait_for_replicas(context, "keys").await?;
        Ok(service)
    }

    /// The body that asks for a thumbnail of the picture. Each width is another result.
    pub(super) fn thumbnail_request(&self, width: usize) -> Bytes {
        json!({ "file_name": self.file_name, "op": THUMBNAIL, "op_par": { "width": width } }).to_string().into()
    }

    /// The signed path of a request's result.
    pub(super) async fn find_link(&self, gateway: &str, request: Bytes) -> anyhow::Result<String> {
        let reply = read_success(self.context.http.post(format!("{gateway}{PROCESS_PATH}")).body(request)).await?;
        parse_link(&reply)
    }

    pub(super) async fn download(&self, gateway: &str, link: &str) -> anyhow::Result<Bytes> {
        read_success(self.context.http.get(format!("{gateway}{link}"))).await
    }

    /// How many calls the workers of all nodes have run, with any outcome.
    pub(super) async fn count_executions(&self) -> anyhow::Result<f64> {
        let mut executions = 0.0;
        for node in &self.cluster.nodes {
            let metrics = read_success(self.context.http.get(format!("{}/metrics", node.api()))).await?;
            executions += sum_worker_calls(&String::from_utf8_lossy(&metrics));
        }
        Ok(executions)
    }
}

/// Does what the service's page does: asks for a result at `url`, and downloads its link.
pub(super) async fn open_result(mut connection: HttpConnection, url: Uri, request: Bytes) -> anyhow::Result<HttpReply> {
    let reply = connection.send(build_request(Method::POST, &url, request)?).await?;
    ensure!(reply.status.is_success(), "{url}: {}: {}", reply.status, String::from_utf8_lossy(&reply.body));
    let authority = url.authority().with_context(|| format!("{url} has no host"))?;
    let link: Uri = format!("http://{authority}{}", parse_link(&reply.body)?).parse()?;
    connection.get(&link).await
}

/// Returns the name under which the service has stored the picture.
async fn upload_picture(context: &BenchContext, gateway: &str) -> anyhow::Result<String> {
    let picture = std::fs::read(context.paths.root.join("examples/image/sample.jpg"))?;
    let sign =
        context.http.post(format!("{gateway}/image-service/uploads")).json(&json!({ "file_name": "sample.jpg" }));
    let target: Value = serde_json::from_slice(&read_success(sign).await?)?;
    let field =
        |name: &str| target[name].as_str().map(str::to_owned).with_context(|| format!("{target} has no {name}"));
    let upload = context.http.put(format!("{gateway}{}", field("url")?));
    read_success(upload.header(CONTENT_TYPE, "application/octet-stream").body(picture)).await?;
    field("file_name")
}

async fn read_success(request: reqwest::RequestBuilder) -> anyhow::Result<Bytes> {
    let reply = request.send().await?;
    let url = reply.url().clone();
    let status = reply.status();
    let body = reply.bytes().await?;
    ensure!(status.is_success(), "{url}: {status}: {}", String::from_utf8_lossy(&body));
    Ok(body)
}

fn parse_link(reply: &[u8]) -> anyhow::Result<String> {
    let result: Value = serde_json::from_slice(reply)?;
    result["links"][0].as_str().map(str::to_owned).with_context(|| format!("{result} has no link"))
}

fn sum_worker_calls(metrics: &str) -> f64 {
    let lines = metrics.lines().filter(|line| line.starts_with("onrush_worker_calls_total{"));
    lines.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_with_any_outcome_are_executions() {
        let metrics = "# TYPE onrush_worker_calls_total counter\n\
                       onrush_worker_calls_total{code=\"ok\"} 2\n\
                       onrush_worker_calls_total{code=\"function_failed\"} 1\n\
                       onrush_function_calls_total{code=\"ok\"} 10000\n";
        assert_eq!(sum_worker_calls(metrics), 3.0);
    }
}
