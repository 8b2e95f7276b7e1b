//! `dashboard`: a tunnel from loopback to the API, which adds the token and checks the cluster's certificate.
//!
//! Other users of this machine and pages of other sites can reach the port, so everything is below a secret path. A
//! cookie would not do, because browsers send it to every port of a host.

use std::{
    net::Ipv4Addr,
    process::{Command, Stdio},
    sync::Arc,
};

use axum::{
    Router,
    body::Body,
    extract::{Request, State},
    response::{IntoResponse as _, Redirect, Response},
};
use http::{HeaderValue, StatusCode, header};
use onrush_server::BoundServer;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::CommandContext;
use crate::{
    args::{DashboardArgs, OutputFormat},
    client::ApiClient,
    error::CliError,
    output,
};

/// These describe the browser's connection to the tunnel, not the tunnel's to the node.
const LOCAL_HEADERS: [&str; 9] = [
    "host",
    "origin",
    "referer",
    "cookie",
    "sec-fetch-site",
    "authorization",
    "connection",
    "keep-alive",
    "transfer-encoding",
];

struct Tunnel {
    client: ApiClient,
    /// `/SECRET`.
    prefix: String,
    /// A path that leads to the secret one once. It is an argument of the browser, which other users can see.
    launch_path: Mutex<Option<String>>,
}

pub(super) async fn run(context: &CommandContext, args: &DashboardArgs) -> Result<(), CliError> {
    let client = context.connect().await?;
    client.brief_status().await?;
    let address = (Ipv4Addr::LOCALHOST, args.port.unwrap_or(0)).into();
    let server = BoundServer::bind(onrush_server::Config::for_api(), address);
    let server = server.map_err(|error| CliError::Usage(format!("--port: {error}")))?;

    let origin = format!("http://{}", server.local_addr());
    let [prefix, launch_path] = [(); 2].map(|()| format!("/{}", Uuid::new_v4().simple()));
    let url = format!("{origin}{prefix}/ui/");
    output::stream_line(match context.format {
        OutputFormat::Json => output::to_json_line(&serde_json::json!({ "url": url }))?,
        OutputFormat::Table => {
            format!("the dashboard is at {url} until Ctrl-C; anyone with this address has your access")
        }
    })?;
    if !args.no_open {
        open_browser(&format!("{origin}{launch_path}"));
    }

    let tunnel = Tunnel { client, prefix, launch_path: Mutex::new((!args.no_open).then_some(launch_path)) };
    let routes = Router::new().fallback(answer).with_state(Arc::new(tunnel));
    tokio::select! {
        _ = server.into_any().serve_router(routes, CancellationToken::new()) => Ok(()),
        interrupted = tokio::signal::ctrl_c() => Ok(interrupted?),
    }
}

fn open_browser(url: &str) {
    let browser = std::env::var_os("BROWSER").filter(|name| !name.is_empty()).unwrap_or_else(|| "xdg-open".into());
    let started =
        Command::new(browser).arg(url).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
    match started {
        Ok(mut child) => drop(std::thread::spawn(move || child.wait())),
        Err(_) => output::print_note("no browser was found; open the address yourself"),
    }
}

async fn answer(State(tunnel): State<Arc<Tunnel>>, request: Request) -> Response {
    let (mut head, body) = request.into_parts();
    let target = head.uri.path_and_query().map_or("", |target| target.as_str());
    if tunnel.launch_path.lock().take_if(|path| path == target).is_some() {
        return Redirect::to(&format!("{}/ui/", tunnel.prefix)).into_response();
    }
    let inner = target.strip_prefix(&tunnel.prefix).filter(|inner| inner.starts_with('/'));
    let Some(uri) = inner.and_then(|inner| inner.parse().ok()) else {
        return (StatusCode::NOT_FOUND, "open the address that `onrush dashboard` has printed\n").into_response();
    };

    head.uri = uri;
    head.version = http::Version::HTTP_2;
    LOCAL_HEADERS.into_iter().for_each(|name| drop(head.headers.remove(name)));
    let request = Request::from_parts(head, reqwest::Body::wrap_stream(body.into_data_stream()));
    match tunnel.client.forward(request).await {
        Ok(response) => {
            let mut response = http::Response::<reqwest::Body>::from(response).map(Body::new);
            *response.version_mut() = http::Version::HTTP_11;
            response.headers_mut().insert(header::REFERRER_POLICY, HeaderValue::from_static("no-referrer"));
            response
        }
        Err(error) => {
            let document = serde_json::json!({ "code": "unavailable", "message": error.to_string() });
            (StatusCode::SERVICE_UNAVAILABLE, axum::Json(document)).into_response()
        }
    }
}
