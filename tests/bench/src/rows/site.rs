//! `files` and `visitors`: a static site on one node, beside nginx with the same files and certificate.

use std::{fs, sync::Arc};

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use tempfile::TempDir;
use tokio::net::TcpStream;
use tokio_rustls::{
    TlsConnector,
    rustls::{
        CipherSuite, ClientConfig, HandshakeKind, NamedGroup, RootCertStore,
        pki_types::{CertificateDer, ServerName},
    },
};

use crate::{
    claim::{Claim, Goals},
    cluster::{ClusterSpec, OnrushCluster},
    context::BenchContext,
    load::{
        http_connection::HttpConnection,
        wrk::{self, WrkTarget},
    },
    methods::cost_turns::{self, cpu_micros_each},
    peers::nginx,
    results::RowResult,
    server_process::ServerProcess,
};

const CONNECTIONS: usize = 64;
/// The visitors of a turn, and how many of them are served concurrently.
const VISITORS: u32 = 1_000;
const CONCURRENT_VISITORS: usize = 16;

/// Paths, with the sizes of their files in KiB.
const FILES: [(&str, usize); 3] = [("/small.bin", 1), ("/medium.bin", 20), ("/large.bin", 1_024)];
const VISITED_FILES: [(&str, usize); 4] = [("/", 1), ("/a.bin", 20), ("/b.bin", 20), ("/c.bin", 20)];

const MANIFEST: &str = "[function.site]\nassets = \"site\"\n[[route]]\npath = \"/{*rest}\"\nfunction = \"site\"\n";

struct StaticSite {
    cluster: OnrushCluster,
    nginx: ServerProcess,
    /// For plain text and for TLS.
    nginx_addresses: [String; 2],
    certificate: CertificateDer<'static>,
    /// Random, so that nothing is compressed. Each file is a prefix of it.
    content: Bytes,
    _dir: TempDir,
}

/// One of the two servers.
struct SiteServer<'a> {
    processes: Vec<&'a ServerProcess>,
    plain_address: String,
    tls_address: String,
    /// The visitors of the last turn, each with its own session.
    browsers: Vec<TlsConnector>,
    resumed_visits: u32,
}

/// Compares the CPU time per file over connections that stay open.
pub(crate) async fn run_files(context: &BenchContext) -> anyhow::Result<RowResult> {
    let site = StaticSite::start(context).await?;
    let mut servers = site.servers();
    let note = format!("Random bytes, {CONNECTIONS} connections of `wrk`. nginx has `sendfile` and `open_file_cache`.");
    let mut result = cost_turns::new_result(context, ["CPU µs per file", "onrush", "nginx"], &note);
    for uses_tls in [false, true] {
        for (path, size) in FILES {
            let turn = async |server: &mut SiteServer<'_>| {
                let url = server.url(uses_tls, path);
                let target = WrkTarget { url: &url, connections: CONNECTIONS, script: None };
                cpu_micros_each(&server.processes, wrk::count_requests(context, &target, wrk::TURN_DURATION)).await
            };
            let label = format!("{size} KiB{}", if uses_tls { ", TLS" } else { "" });
            // `sendfile` saves nginx a copy, which TLS needs anyway.
            let max_ratio = if size == 1_024 && !uses_tls { 1.5 } else { 1.0 };
            cost_turns::measure(context, &mut servers, turn).await?.add_to(&mut result, &label, Some(max_ratio));
        }
    }
    site.stop().await;
    Ok(result)
}

/// Compares the CPU time per visit, with its TLS handshake.
pub(crate) async fn run_visitors(context: &BenchContext) -> anyhow::Result<RowResult> {
    let site = StaticSite::start(context).await?;
    let mut servers = site.servers();
    let note = format!("{VISITORS} visitors per turn; TLS 1.3, X25519, ECDSA P-256, AES-256-GCM, HTTP/1.1.");
    let mut result = cost_turns::new_result(context, ["CPU µs per visit", "onrush", "nginx"], &note);
    let first_visits = async |server: &mut SiteServer<'_>| {
        server.browsers = (0..VISITORS).map(|_| site.new_browser()).collect::<anyhow::Result<_>>()?;
        site.measure_visits(server).await
    };
    cost_turns::measure(context, &mut servers, first_visits).await?.add_to(&mut result, "new", Some(0.7));
    ensure!(servers.iter().all(|server| server.resumed_visits == 0), "a new visitor has resumed a session");

    let later_visits = async |server: &mut SiteServer<'_>| site.measure_visits(server).await;
    cost_turns::measure(context, &mut servers, later_visits).await?.add_to(&mut result, "returning", None);
    let [own, peer] = servers.map(|server| f64::from(server.resumed_visits) * 100.0 / f64::from(VISITORS));
    result.notes.push(format!("Onrush resumed {own:.0} % of the returning sessions, nginx {peer:.0} %."));
    result.claims.push(Claim::at_least("resumed", "%", Goals { threshold: 100.0, target: 100.0 }, own));
    site.stop().await;
    Ok(result)
}

impl SiteServer<'_> {
    fn url(&self, uses_tls: bool, path: &str) -> String {
        if uses_tls {
            format!("https://{}{path}", self.tls_address)
        } else {
            format!("http://{}{path}", self.plain_address)
        }
    }
}

impl StaticSite {
    /// Starts both servers, and checks the content of all files.
    async fn start(context: &BenchContext) -> anyhow::Result<Self> {
        let dir = tempfile::tempdir()?;
        let content: Bytes = std::iter::repeat_with(rand::random::<u8>).take(1 << 20).collect();
        let folder = dir.path().join("site");
        fs::create_dir(&folder)?;
        for (path, size) in FILES.into_iter().chain(VISITED_FILES) {
            let name = if path == "/" { "index.html" } else { path.trim_start_matches('/') };
            fs::write(folder.join(name), &content[..size << 10])?;
        }
        let identity = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()])?;
        let pem_file = dir.path().join("identity.pem");
        fs::write(&pem_file, identity.cert.pem() + &identity.signing_key.serialize_pem())?;

        let settings = format!("tls-cert = {pem_file:?}\ntls-key = {pem_file:?}\n");
        let cluster = OnrushCluster::start(context, &ClusterSpec { settings, ..ClusterSpec::new(context, 1) }).await?;
        cluster.deploy_manifest(dir.path(), MANIFEST).await?;
        cluster.nodes[0].wait_until_callable(context, "/function/site/").await?;
        let (nginx, nginx_addresses) = nginx::start_with_site(context, &folder, &pem_file, dir.path()).await?;

        let certificate = identity.cert.der().clone();
        let site = Self { cluster, nginx, nginx_addresses, certificate, content, _dir: dir };
        for server in site.servers() {
            let mut connection = HttpConnection::open(&server.url(false, "/").parse()?).await?;
            site.download(&mut connection, &server, &FILES).await?;
            site.visit(&server, &site.new_browser()?, &FILES).await?;
        }
        Ok(site)
    }

    fn servers(&self) -> [SiteServer<'_>; 2] {
        let gateway = self.cluster.nodes[0].gateway_address();
        [(self.cluster.servers(), [gateway.clone(), gateway]), (vec![&self.nginx], self.nginx_addresses.clone())].map(
            |(processes, [plain_address, tls_address])| SiteServer {
                processes,
                plain_address,
                tls_address,
                browsers: Vec::new(),
                resumed_visits: 0,
            },
        )
    }

    fn new_browser(&self) -> anyhow::Result<TlsConnector> {
        let mut roots = RootCertStore::empty();
        roots.add(self.certificate.clone())?;
        let config = ClientConfig::builder_with_provider(onrush_egress::crypto_provider());
        let config = config.with_safe_default_protocol_versions()?.with_root_certificates(roots).with_no_client_auth();
        Ok(Arc::new(config).into())
    }

    async fn measure_visits(&self, server: &mut SiteServer<'_>) -> anyhow::Result<f64> {
        let mut resumed_visits = 0;
        let visit_all = async {
            let visits = stream::iter(&server.browsers).map(|browser| self.visit(server, browser, &VISITED_FILES));
            let mut visits = visits.buffer_unordered(CONCURRENT_VISITORS);
            while let Some(handshake) = visits.try_next().await? {
                resumed_visits += u32::from(handshake == HandshakeKind::Resumed);
            }
            Ok(f64::from(VISITORS))
        };
        let cost = cpu_micros_each(&server.processes, visit_all).await?;
        server.resumed_visits = resumed_visits;
        Ok(cost)
    }

    /// Downloads files over a new TLS connection.
    async fn visit(
        &self,
        server: &SiteServer<'_>,
        browser: &TlsConnector,
        files: &[(&str, usize)],
    ) -> anyhow::Result<HandshakeKind> {
        let socket = TcpStream::connect(&server.tls_address).await?;
        socket.set_nodelay(true)?;
        let stream = browser.connect(ServerName::try_from("127.0.0.1")?, socket).await?;
        let session = stream.get_ref().1;
        let cipher = session.negotiated_cipher_suite().map(|cipher| cipher.suite());
        ensure!(cipher == Some(CipherSuite::TLS13_AES_256_GCM_SHA384), "{} chose {cipher:?}", server.tls_address);
        let group = session.negotiated_key_exchange_group().map(|group| group.name());
        ensure!(group == Some(NamedGroup::X25519), "{} chose {group:?}", server.tls_address);
        let handshake = session.handshake_kind().context("the handshake is incomplete")?;
        self.download(&mut HttpConnection::over(stream).await?, server, files).await?;
        Ok(handshake)
    }

    async fn download(
        &self,
        connection: &mut HttpConnection,
        server: &SiteServer<'_>,
        files: &[(&str, usize)],
    ) -> anyhow::Result<()> {
        for (path, size) in files {
            let url = server.url(false, path);
            let reply = connection.get(&url.parse()?).await?;
            ensure!(reply.body == self.content[..size << 10], "{url} has the wrong content ({})", reply.status);
        }
        Ok(())
    }

    async fn stop(self) {
        self.nginx.stop().await;
        self.cluster.stop().await;
    }
}
