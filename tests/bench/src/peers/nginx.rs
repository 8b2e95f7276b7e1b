//! nginx as a reverse proxy, with or without its cache, as a server of files, and with the module Nchan.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};

use crate::{
    context::BenchContext,
    server_process::{ServerProcess, free_port},
};

const NCHAN_MODULE: &str = "/usr/lib/nginx/modules/ngx_nchan_module.so";

/// Directives, by their context.
#[derive(Default)]
struct Directives<'a> {
    main: &'a str,
    http: &'a str,
    server: &'a str,
    location: &'a str,
}

/// What nginx does with a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NginxMode {
    /// Forwards every request to the origin.
    Proxy,
    /// Answers from its cache (`proxy_cache`).
    Cache,
}

/// Starts nginx on the servers' core in front of `origin` (`IP:PORT`). Returns it with its URL.
pub(crate) async fn start(
    context: &BenchContext,
    origin: &str,
    mode: NginxMode,
    dir: &Path,
) -> anyhow::Result<(ServerProcess, String)> {
    let cache_path = match mode {
        NginxMode::Proxy => String::new(),
        NginxMode::Cache => {
            let path = dir.canonicalize()?.join("cache");
            format!("proxy_cache_path {} levels=1:2 keys_zone=bench:10m inactive=1h use_temp_path=off;", path.display())
        }
    };
    let cache = match mode {
        NginxMode::Proxy => "",
        NginxMode::Cache => "proxy_cache bench; proxy_cache_lock on; proxy_cache_valid 200 1h;",
    };
    let settings = format!(
        "{cache_path}
  upstream origin {{ server {origin}; keepalive 256; keepalive_requests 100000000; }}"
    );
    let location =
        format!("proxy_pass http://origin; proxy_http_version 1.1; proxy_set_header Connection \"\"; {cache}");
    let directives = Directives { http: &settings, location: &location, ..Directives::default() };
    let (server, address) = launch(context, dir, &directives, "").await?;
    Ok((server, format!("http://{address}/")))
}

/// Starts nginx on the servers' core with a file. Returns it with the URL of the file.
pub(crate) async fn start_with_file(
    context: &BenchContext,
    file: &Path,
    dir: &Path,
) -> anyhow::Result<(ServerProcess, String)> {
    let folder = file.parent().context("the file has no folder")?;
    let name = file.file_name().and_then(|name| name.to_str()).context("the file has no name")?;
    let location = format!("root {};", folder.display());
    let directives = Directives { http: "types { image/jpeg jpg; }", location: &location, ..Directives::default() };
    let (server, address) = launch(context, dir, &directives, name).await?;
    Ok((server, format!("http://{address}/{name}")))
}

/// Starts nginx with a folder of files, and a PEM file that has a certificate and its key. Returns it with its
/// addresses for plain text and for TLS.
pub(crate) async fn start_with_site(
    context: &BenchContext,
    folder: &Path,
    pem_file: &Path,
    dir: &Path,
) -> anyhow::Result<(ServerProcess, [String; 2])> {
    let tls_address = format!("127.0.0.1:{}", free_port()?);
    let server = format!(
        "listen {tls_address} ssl backlog=4096; ssl_protocols TLSv1.3;
    ssl_certificate {pem_file:?}; ssl_certificate_key {pem_file:?}; root {folder:?}; tcp_nopush on;"
    );
    let (process, address) = launch(context, dir, &Directives { server: &server, ..Directives::default() }, "").await?;
    Ok((process, [address, tls_address]))
}

/// Starts Nchan with one channel: `GET` subscribes to it, and `POST` publishes. Returns it with its address.
pub(crate) async fn start_nchan(context: &BenchContext, dir: &Path) -> anyhow::Result<(ServerProcess, String)> {
    ensure!(Path::new(NCHAN_MODULE).is_file(), "Nchan is missing: apt-get install libnginx-mod-nchan");
    let directives = Directives {
        main: &format!("load_module {NCHAN_MODULE};"),
        http: "",
        server: "location = /ready { return 200; }",
        location: "nchan_pubsub; nchan_channel_id score; nchan_subscriber_first_message newest;",
    };
    launch(context, dir, &directives, "ready").await
}

/// Starts nginx, and waits until it serves `path`. Returns it with its address.
async fn launch(
    context: &BenchContext,
    dir: &Path,
    directives: &Directives<'_>,
    path: &str,
) -> anyhow::Result<(ServerProcess, String)> {
    let address = format!("127.0.0.1:{}", free_port()?);
    let dir = dir.canonicalize()?;
    let config_file = dir.join("nginx.conf");
    std::fs::write(&config_file, config(&dir, &address, directives))?;
    let arguments = ["-p".into(), dir.clone(), "-c".into(), config_file, "-e".into(), dir.join("nginx.err")];
    let mut server = ServerProcess::start(context.cores.server, &find_program()?, arguments, &dir.join("nginx.log"))?;
    server.wait_until_serving(&context.http, &format!("http://{address}/{path}")).await?;
    Ok((server, address))
}

fn find_program() -> anyhow::Result<PathBuf> {
    let paths = ["/usr/sbin/nginx", "/usr/bin/nginx", "/usr/local/sbin/nginx"].map(PathBuf::from);
    paths.into_iter().find(|path| path.is_file()).context("nginx is missing: apt-get install nginx-light")
}

/// One worker process, keep-alive on both sides, and no access log, as the compared systems write none.
fn config(dir: &Path, address: &str, directives: &Directives<'_>) -> String {
    let Directives { main, http, server, location } = directives;
    let dir = dir.display();
    let user = if rustix::process::geteuid().is_root() { "user root;" } else { "" };
    format!(
        "{main} {user} worker_processes 1; daemon off; pid {dir}/nginx.pid; error_log {dir}/nginx.err warn;
events {{ worker_connections 16384; }}
http {{
  access_log off; keepalive_requests 100000000; tcp_nodelay on; sendfile on; open_file_cache max=1000;
  client_body_temp_path {dir}/body; proxy_temp_path {dir}/proxy; fastcgi_temp_path {dir}/fastcgi;
  uwsgi_temp_path {dir}/uwsgi; scgi_temp_path {dir}/scgi;
  {http}
  server {{
    listen {address} backlog=4096;
    {server}
    location / {{ {location} }}
  }}
}}
"
    )
}
