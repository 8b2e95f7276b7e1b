//! The HTTP server that one process reaches on loopback. It has the Runtime API, for programs that fetch their calls,
//! and the cluster's state, for functions with `stores`, `calls` or `workflows`.

use std::{convert::Infallible, num::NonZeroUsize, sync::Arc, time::Duration};

use axum::{Router, response::Response};
use hyper::{Request, body::Incoming, service::service_fn};
use onrush_sandbox::{Launch, Sandbox};
use onrush_server::{BoundServer, IncomingBody};
use tokio::net::TcpListener;
use tokio_util::sync::{CancellationToken, DropGuard};
use tower::ServiceExt as _;

use crate::{
    instance::ProcessTemplate, process_command::EndpointVariable, runtime_api, runtime_api_session::RuntimeApiSession,
    state_api::StateApi,
};

/// Connections for requests to the cluster's state. More wait in the kernel's queue.
const STATE_CONNECTIONS: usize = 256;

/// What a process can request of the node.
#[derive(Default)]
pub(crate) struct LocalApi {
    /// Tell the program where the server is.
    pub(crate) variables: Vec<EndpointVariable>,
    pub(crate) port: Option<u16>,
    /// Ends the server when it is dropped. None if the program needs no server.
    pub(crate) stop_guard: Option<DropGuard>,
}

/// The state is not a route of the router, whose layers would cost a query a tenth of its processor time.
#[derive(Default)]
struct Handlers {
    state: Option<StateApi>,
    runtime_api: Router,
}

impl LocalApi {
    /// Starts the server of a process, if it needs one.
    ///
    /// # Errors
    /// Why the process cannot have it.
    pub(crate) async fn start(
        session: &Arc<RuntimeApiSession>,
        template: &ProcessTemplate,
        launch: &mut Launch,
    ) -> Result<Self, String> {
        let fetches_calls = !template.spec.process.http;
        // Each program may use its cache.
        let uses_state = template.state.is_some() || template.spec.has_state_url();
        if !fetches_calls && !uses_state {
            return Ok(Self::default());
        }
        let failed = |error| format!("cannot serve its API on loopback: {error}");
        let listener = launch.take_listener().await.map_err(failed)?;
        let address = listener.local_addr().map_err(failed)?;
        let port = address.port();
        let is_proxied = matches!(template.sandbox, Sandbox::Confined(_)) && template.egress.proxies_loopback();
        let address = if is_proxied { format!("localhost:{port}") } else { address.to_string() };
        let mut handlers = Handlers::default();
        let mut variables = Vec::new();
        if fetches_calls {
            handlers.runtime_api = runtime_api::router(session, template).with_state(());
            variables.push(EndpointVariable { name: "AWS_LAMBDA_RUNTIME_API", value: address.clone() });
        }
        if uses_state {
            let access = template.state.clone().ok_or("it has `stores`, but this node has no access to them")?;
            handlers.state = Some(StateApi {
                access,
                session: Arc::clone(session),
                tokens: template.files.script.as_ref().map(|script| script.tokens),
            });
            variables.push(EndpointVariable { name: "ONRUSH_STATE_URL", value: format!("http://{address}/v1") });
        }
        // For each concurrent call one connection that asks and one that replies, and some for extensions.
        let for_calls = template.max_calls().saturating_mul(2).saturating_add(63);
        let connections = for_calls.saturating_add(if uses_state { STATE_CONNECTIONS } else { 0 });
        let stop_guard = serve(listener, Arc::new(handlers), connections).map_err(failed)?;
        Ok(Self { variables, port: Some(port), stop_guard: Some(stop_guard) })
    }
}

impl Handlers {
    async fn answer(self: Arc<Self>, request: Request<Incoming>) -> Result<Response, Infallible> {
        let request = IncomingBody::wrap(request);
        match &self.state {
            Some(state) if state.owns_path(request.uri().path()) => {
                Ok(state.answer(request).await.map(axum::body::Body::new))
            }
            _ => self.runtime_api.clone().oneshot(request).await,
        }
    }
}

fn serve(listener: TcpListener, handlers: Arc<Handlers>, connections: usize) -> std::io::Result<DropGuard> {
    let connections = NonZeroUsize::MIN.saturating_add(connections);
    let limits = onrush_server::Config {
        max_connections: connections,
        max_connections_per_ip: Some(connections),
        // A call may take minutes between two requests of a connection. Runtimes send the cause of an error in a
        // header.
        keep_alive_idle: Duration::from_secs(3_600),
        max_header_bytes: 2 << 20,
        ..onrush_server::Config::default()
    };
    let server = BoundServer::from_listener(limits, listener)?;
    let stop = CancellationToken::new();
    let force = stop.clone();
    let new_service = move |_| {
        let handlers = Arc::clone(&handlers);
        service_fn(move |request| Arc::clone(&handlers).answer(request))
    };
    tokio::spawn(async move { server.serve(new_service, CancellationToken::new(), force).await });
    Ok(stop.drop_guard())
}
