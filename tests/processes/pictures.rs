//! `/cdn-cgi/image/` and `env.IMAGES` on real nodes. The component's own tests check the pixels.

mod access; // a variant has the guards of its source
mod cluster; // one decode, and the life cycle of results
mod requests; // URLs, the binding, and bad input

use std::{fs, path::Path};

use bytes::Bytes;
use onrush_tests::{Cluster, Output, cluster::TIMEOUT};
use reqwest::{Method, RequestBuilder, header::HeaderMap};
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use tokio::{process::Command, time::timeout};

use crate::EXE;

const KEY: &str = "key for tests";

/// The remote hosts of these tests are on loopback.
const SETTINGS: &str = "process-isolation = 'available'\n[tune.wasm.egress]\nallow-networks = ['127.0.0.0/8']\n";

const MANIFEST: &str = r#"
[function.web]
source = "web.js"
assets = "public"
stores = ["photos"]
concurrency = 64
pictures = { fonts = ["/fonts/a font.ttf"], remote = ["http://127.0.0.1:REMOTE"] }

[function.listed]
assets = "public"
pictures = { widths = [100, 200] }

[function.plain]
assets = "public"

[[route]]
function = "web"
path = "/{*rest}"

[[route]]
function = "web"
path = "/photos/{id}"
methods = ["GET"]
filters = [{ use = "cache" }]

[[route]]
function = "web"
path = "/secret/{id}"
filters = [{ use = "auth", keys = ["sha256:KEY"] }]

[[route]]
function = "listed"
host = "limited.test"
filters = [{ use = "rate-limit", rate = "2/h", burst = 2 }]
"#;

/// A cluster with the functions of [`MANIFEST`].
struct Site {
    cluster: Cluster,
}

struct Answer {
    status: u16,
    headers: HeaderMap,
    body: Bytes,
}

fn repository_file(path: &str) -> Vec<u8> {
    fs::read(Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path)).unwrap()
}

fn sample() -> Vec<u8> {
    repository_file("examples/image/sample.jpg")
}

impl Site {
    /// `remote` is the port of the host that sources may come from.
    async fn start(nodes: usize, remote: u16) -> Self {
        let site = Self { cluster: Cluster::start_with(EXE, nodes, SETTINGS).await };
        let key: String = Sha256::digest(KEY).iter().map(|byte| format!("{byte:02x}")).collect();
        site.write("onrush.toml", MANIFEST.replace("REMOTE", &remote.to_string()).replace("KEY", &key));
        site.write("web.js", repository_file("tests/processes/pictures/web.js"));
        site.write("public/sample.jpg", sample());
        site.write("public/fonts/a font.ttf", repository_file("examples/image-service/font/watermark.ttf"));
        site.up().await.success();
        site
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        let path = self.cluster.root().join("site").join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }

    /// With more time than other commands have: the first deploy compiles the engine and the component on each node.
    async fn up(&self) -> Output {
        let mut command = Command::new(EXE);
        command.args(["up", "--api", &self.cluster.members[0].api()]).current_dir(self.cluster.root().join("site"));
        let output = timeout(10 * TIMEOUT, command.kill_on_drop(true).output()).await.unwrap().unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        Output { code: output.status.code().unwrap(), stdout: text(output.stdout), stderr: text(output.stderr) }
    }

    fn request(&self, node: usize, method: Method, path: &str) -> RequestBuilder {
        self.cluster.http.request(method, format!("{}{path}", self.cluster.members[node].gateway()))
    }

    /// `rest` is what follows `/cdn-cgi/image/`.
    fn variant(&self, node: usize, rest: &str) -> RequestBuilder {
        self.request(node, Method::GET, &format!("/cdn-cgi/image/{rest}"))
    }

    async fn get(&self, rest: &str) -> Answer {
        send(self.variant(0, rest)).await
    }

    async fn upload(&self, id: &str, photo: impl Into<reqwest::Body>) {
        send(self.request(0, Method::PUT, &format!("/photos/{id}")).body(photo)).await.success();
    }

    /// Through the binding. The arguments are JSON.
    async fn transform(&self, source: impl Into<reqwest::Body>, transforms: &str, output: &str) -> Answer {
        let path = format!("/transform?transforms={transforms}&output={output}");
        send(self.request(0, Method::POST, &path).body(source)).await
    }

    /// A photo of 12 megapixels.
    async fn large_photo(&self) -> Bytes {
        let size = r#"[{"width": 4000, "height": 3000, "fit": "cover"}]"#;
        self.transform(sample(), size, r#"{"format": "image/jpeg"}"#).await.success().body
    }

    /// The sum of a metric's series that contain `label`, on all running nodes.
    async fn count(&self, metric: &str, label: &str) -> u64 {
        let mut sum = 0;
        for member in self.cluster.members.iter().filter(|member| member.process.is_some()) {
            let text = self.cluster.http.get(format!("{}/metrics", member.api())).send().await.unwrap().text().await;
            for line in text.unwrap().lines().filter(|line| line.starts_with(metric) && line.contains(label)) {
                sum += line.rsplit_once(' ').unwrap().1.parse::<u64>().unwrap();
            }
        }
        sum
    }

    async fn decodes(&self, source: &str) -> u64 {
        self.count("onrush_pictures_decodes_total", &format!("source=\"{source}\"")).await
    }

    async fn results(&self) -> u64 {
        self.count("onrush_pictures_results_total", "").await
    }
}

async fn send(request: RequestBuilder) -> Answer {
    let response = request.send().await.unwrap();
    let (status, headers) = (response.status().as_u16(), response.headers().clone());
    Answer { status, headers, body: response.bytes().await.unwrap() }
}

impl Answer {
    #[track_caller]
    fn success(self) -> Self {
        assert_eq!(self.status, 200, "{}", String::from_utf8_lossy(&self.body));
        self
    }

    fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", |value| value.to_str().unwrap())
    }

    /// The width and height in the header of a PNG.
    #[track_caller]
    fn png_size(self) -> (u32, u32) {
        let png = self.success().body;
        assert!(png.starts_with(b"\x89PNG"));
        let number = |at: usize| u32::from_be_bytes(png[at..at + 4].try_into().unwrap());
        (number(16), number(20))
    }

    #[track_caller]
    fn assert_refused(&self, status: u16, code: &str, words: &str) {
        let text = String::from_utf8_lossy(&self.body[..self.body.len().min(500)]);
        let error: Value = serde_json::from_slice(&self.body).unwrap_or_else(|_| panic!("{}: {text}", self.status));
        assert!(self.status == status && error["code"] == code && text.contains(words), "{}: {text}", self.status);
    }
}
