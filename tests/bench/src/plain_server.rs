//! A minimal web server on hyper. It is the origin behind proxies, and shows what a call costs without any platform.

use std::{convert::Infallible, path::Path};

use anyhow::Context as _;
use bytes::Bytes;
use http_body_util::Full;
use hyper::{Request, Response, body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use tokio::net::TcpListener;

use crate::{
    context::BenchContext,
    server_process::{ServerProcess, free_port},
};

/// Starts the server in its own process on a core. Returns it with its address, `IP:PORT`.
pub(crate) async fn start(context: &BenchContext, core: usize, dir: &Path) -> anyhow::Result<(ServerProcess, String)> {
    let address = format!("127.0.0.1:{}", free_port()?);
    let program = std::env::current_exe().context("cannot find this program's file")?;
    let mut server = ServerProcess::start(core, &program, ["origin", &address], &dir.join("origin.log"))?;
    server.wait_until_serving(&context.http, &format!("http://{address}/")).await?;
    Ok((server, address))
}

/// Serves until the process ends. Every reply has a body of `bytes` bytes. The query `us=N` asks for N microseconds of
/// computation.
pub(crate) async fn serve(listener: TcpListener, bytes: usize) -> anyhow::Result<()> {
    let body = Bytes::from(vec![b'o'; bytes]);
    loop {
        let (stream, _) = listener.accept().await?;
        stream.set_nodelay(true)?;
        let body = body.clone();
        tokio::spawn(async move {
            let service = service_fn(move |request: Request<Incoming>| {
                compute(request.uri().query().unwrap_or_default());
                let mut response = Response::new(Full::new(body.clone()));
                let cacheable = http::HeaderValue::from_static("max-age=3600");
                response.headers_mut().insert(http::header::CACHE_CONTROL, cacheable);
                async move { Ok::<_, Infallible>(response) }
            });
            drop(http1::Builder::new().pipeline_flush(true).serve_connection(TokioIo::new(stream), service).await);
        });
    }
}

/// The computation of the guest `work` for the same query.
fn compute(query: &str) {
    const STEPS_PER_MICROSECOND: u64 = 700;
    let microseconds: u64 = query.strip_prefix("us=").and_then(|number| number.parse().ok()).unwrap_or(0);
    let mut x = std::hint::black_box(0x9e37_79b9_7f4a_7c15_u64);
    for _ in 0..microseconds * STEPS_PER_MICROSECOND {
        x = x.rotate_left(5).wrapping_mul(0x5851_f42d_4c95_7f2d);
    }
    std::hint::black_box(x);
}
