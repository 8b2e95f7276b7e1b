//! Constructs the gateway and serves it on a listener.

use std::{convert::Infallible, sync::Arc};

use http::HeaderValue;
use hyper::service::service_fn;
use onrush_assets::Assets;
use onrush_async_calls::{CallQueue, Webhooks};
use onrush_catalog::Catalog;
use onrush_invoke::{CallTarget, Invoke};
use onrush_pictures::PictureService;
use onrush_seams::{SystemClock, WallClock};
use onrush_server::{AnyListener, IncomingBody, Server, ServerSummary, Serving};
use onrush_stats::CallStats;
use onrush_store_api::SignedObjects;
use onrush_system::{ByteBudget, TurnQueue};
use onrush_trust::Authenticator;
use onrush_types::{ClusterView, Limits};
use tokio::sync::watch;
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use crate::{
    CallSink, Config, HealthCheck,
    call::hold::HoldContext,
    call_log::CallLogger,
    client_connection::{ClientConnection, RequestRecorders},
    error::GatewayMode,
    event_source::{ask_to_reconnect, is_event_source},
    metrics::GatewayMetrics,
    refusal_cache::RefusalCache,
    refusal_shaper::RefusalShaper,
    route_updates::RouteUpdates,
    stack::answer_request,
    target::ResolvedTarget,
};

/// How many files and stored replies are written in a row while requests pile up.
const READY_REPLIES_PER_CORE: usize = 64;

/// What the gateway of a node uses.
pub struct GatewayDependencies {
    /// Runs calls: the router.
    pub invoke: Arc<dyn Invoke>,
    /// The local catalog.
    pub catalog: watch::Receiver<Arc<Catalog>>,
    /// The nodes of the cluster. Limits with cluster scope are divided among its gateways.
    pub view: watch::Receiver<Arc<ClusterView>>,
    /// Answers `/healthz` and `/readyz`.
    pub health: Arc<dyn HealthCheck>,
    /// The name of this node: `x-onrush-node` of errors from the gateway itself.
    pub node: Arc<str>,
    /// Checks the tokens of calls in a private cluster. Routes can replace this check. `None` in other clusters.
    pub authenticator: Option<Arc<Authenticator>>,
}

/// A single function that gets all requests, without a cluster: `onrush serve`.
pub struct StandaloneFunction {
    /// Runs the calls.
    pub invoke: Arc<dyn Invoke>,
    /// The target of the calls.
    pub target: CallTarget,
    /// The function's timeout, and whether it streams.
    pub limits: Limits,
}

/// The HTTP gateway of a node or of a single function.
pub struct Gateway {
    pub(crate) config: Config,
    pub(crate) invoke: Arc<dyn Invoke>,
    pub(crate) functions: ServedFunctions,
    /// `None` if there is no object store. Then signed URLs are paths like any other.
    pub(crate) objects: Option<SignedObjects>,
    /// `None` if the gateway holds no subscribers.
    pub(crate) holds: Option<HoldContext>,
    /// `None` if the gateway serves no static files.
    pub(crate) assets: Option<Arc<Assets>>,
    /// `None` if `/cdn-cgi/image/` is a path like any other.
    pub(crate) pictures: Option<Arc<PictureService>>,
    pub(crate) metrics: Arc<GatewayMetrics>,
    pub(crate) call_logger: Arc<CallLogger>,
    pub(crate) read_budget: Arc<ByteBudget>,
    pub(crate) refusal_cache: RefusalCache,
    pub(crate) refusal_shaper: RefusalShaper,
    /// For files and stored replies, which no worker queues.
    pub(crate) ready_replies: TurnQueue,
    /// Set if calls have traces: one in this number of new ones is sampled.
    pub(crate) trace_one_in: Option<u32>,
    /// Tasks that outlive their request's future.
    pub(crate) tasks: TaskTracker,
    pub(crate) drain: CancellationToken,
}

pub(crate) enum ServedFunctions {
    /// All functions of the cluster, by name and by route, and the health checks.
    Cluster(Box<ClusterContext>),
    /// One function for every path.
    Standalone(ResolvedTarget),
}

/// What the gateway knows about its cluster.
pub(crate) struct ClusterContext {
    pub(crate) catalog: watch::Receiver<Arc<Catalog>>,
    pub(crate) routes: RouteUpdates,
    pub(crate) health: Arc<dyn HealthCheck>,
    pub(crate) node: HeaderValue,
    pub(crate) authenticator: Option<Arc<Authenticator>>,
    /// Decides whether tokens have expired.
    pub(crate) clock: Arc<dyn WallClock>,
    /// `None` if the node accepts no asynchronous calls.
    pub(crate) calls: Option<Arc<CallQueue>>,
    /// `None` if the node accepts no webhooks.
    pub(crate) webhooks: Option<Arc<Webhooks>>,
}

impl Gateway {
    /// The gateway of a node. Its metrics go to the recorder that is installed now.
    pub fn new(config: Config, dependencies: GatewayDependencies) -> Self {
        let GatewayDependencies { invoke, catalog, view, health, node, authenticator } = dependencies;
        let cluster = ClusterContext {
            routes: RouteUpdates::new(catalog.clone(), view, &config, authenticator.is_some()),
            catalog,
            health,
            node: HeaderValue::from_str(&node).unwrap_or(HeaderValue::from_static("unnamed")),
            authenticator,
            clock: Arc::new(SystemClock),
            calls: None,
            webhooks: None,
        };
        Self::with_functions(config, invoke, ServedFunctions::Cluster(Box::new(cluster)))
    }

    /// A gateway that passes every request to one function. If the function fails, the response is 500 instead of
    /// 502.
    pub fn standalone(config: Config, function: StandaloneFunction) -> Self {
        let target = ResolvedTarget::new(function.target, &function.limits);
        Self::with_functions(config, function.invoke, ServedFunctions::Standalone(target))
    }

    fn with_functions(config: Config, invoke: Arc<dyn Invoke>, functions: ServedFunctions) -> Self {
        Self {
            invoke,
            functions,
            objects: None,
            holds: None,
            assets: None,
            pictures: None,
            metrics: GatewayMetrics::new(),
            call_logger: Arc::new(CallLogger::new(&config)),
            read_budget: ByteBudget::named("request_bodies", config.reading_bytes.as_u64()),
            refusal_cache: RefusalCache::new(config.refusal_memory),
            refusal_shaper: RefusalShaper::new(&config),
            ready_replies: TurnQueue::new(READY_REPLIES_PER_CORE),
            trace_one_in: None,
            tasks: TaskTracker::new(),
            drain: CancellationToken::new(),
            config,
        }
    }

    /// Also serves objects by their signed URLs.
    #[must_use]
    pub fn with_objects(self, objects: SignedObjects) -> Self {
        Self { objects: Some(objects), ..self }
    }

    /// Also serves the static files of functions.
    #[must_use]
    pub fn with_assets(self, assets: Arc<Assets>) -> Self {
        Self { assets: Some(assets), ..self }
    }

    /// Also serves the variants of pictures.
    #[must_use]
    pub fn with_pictures(self, pictures: Arc<PictureService>) -> Self {
        Self { pictures: Some(pictures), ..self }
    }

    /// Gives each call a trace, which the function can continue. One in `one_in` new traces is sampled; 0 for none.
    #[must_use]
    pub fn with_traces(mut self, one_in: u32) -> Self {
        self.trace_one_in = Some(one_in);
        self
    }

    /// Also accepts asynchronous calls. Without effect for a single function, which gets all requests.
    #[must_use]
    pub fn with_calls(mut self, calls: Arc<CallQueue>) -> Self {
        if let ServedFunctions::Cluster(cluster) = &mut self.functions {
            cluster.calls = Some(calls);
        }
        self
    }

    /// Checks tokens against this clock instead of the system's.
    #[must_use]
    pub fn with_clock(mut self, clock: Arc<dyn WallClock>) -> Self {
        if let ServedFunctions::Cluster(cluster) = &mut self.functions {
            cluster.clock = clock;
        }
        self
    }

    /// Also accepts webhooks, if it is the gateway of a node.
    #[must_use]
    pub fn with_webhooks(mut self, webhooks: Arc<Webhooks>) -> Self {
        if let ServedFunctions::Cluster(cluster) = &mut self.functions {
            cluster.webhooks = Some(webhooks);
        }
        self
    }

    /// Also passes each call to `sink` after the last byte of its reply.
    #[must_use]
    pub fn with_call_sink(mut self, sink: Arc<dyn CallSink>) -> Self {
        // Calls share the logger, and there are none before the gateway serves.
        if let Some(logger) = Arc::get_mut(&mut self.call_logger) {
            logger.add_sink(sink);
        }
        self
    }

    /// Also counts the calls of each function in `stats`.
    #[must_use]
    pub fn with_stats(mut self, stats: Arc<CallStats>) -> Self {
        if let Some(logger) = Arc::get_mut(&mut self.call_logger) {
            logger.set_stats(stats);
        }
        self
    }

    /// Serves until `drain`, then finishes requests in flight. Those that remain are ended at `force`, or after the
    /// grace period in the settings of the listener.
    #[inline(never)]
    pub fn serve(self, server: Server<AnyListener>, drain: CancellationToken, force: CancellationToken) -> Serving {
        Box::pin(self.serve_until_drained(server, drain, force))
    }

    async fn serve_until_drained(
        mut self,
        mut server: Server<AnyListener>,
        drain: CancellationToken,
        force: CancellationToken,
    ) -> ServerSummary {
        if let Some(assets) = &self.assets {
            server = server.with_sendfile(assets.sendfile_cache());
        }
        self.drain = drain.clone();
        let gateway = Arc::new(self);
        // The listener of a private cluster adds TLS to its connections.
        let is_encrypted =
            matches!(&gateway.functions, ServedFunctions::Cluster(cluster) if cluster.authenticator.is_some());
        let new_service = |peer, tls_flag| {
            let recorders =
                RequestRecorders { logger: Arc::clone(&gateway.call_logger), metrics: Arc::clone(&gateway.metrics) };
            let client =
                ClientConnection { tls_flag, ..ClientConnection::new(&gateway.config, peer, is_encrypted, recorders) };
            // Requests count references to their connection only, because all threads share the gateway's count.
            let connection = Arc::new((Arc::clone(&gateway), client));
            service_fn(move |request| {
                let connection = Arc::clone(&connection);
                async move {
                    let (gateway, client) = &*connection;
                    let is_event_source = is_event_source(&request);
                    let mut response = answer_request(gateway, client, IncomingBody::wrap(request)).await;
                    if is_event_source {
                        ask_to_reconnect(&mut response);
                    }
                    Ok::<_, Infallible>(response)
                }
            })
        };
        let update_routes = async {
            match &gateway.functions {
                ServedFunctions::Cluster(cluster) => cluster.routes.run().await,
                ServedFunctions::Standalone(_) => std::future::pending().await,
            }
        };
        let summary = tokio::select! {
            summary = server.serve_with_tls_flag(new_service, drain, force) => summary,
            never = update_routes => match never {},
            never = gateway.call_logger.report_omissions() => match never {},
        };
        gateway.tasks.close();
        gateway.tasks.wait().await;
        gateway.call_logger.flush().await;
        summary
    }

    /// The answer to `/readyz`. A draining node is not ready.
    pub(crate) fn check_readiness(&self, cluster: &ClusterContext) -> Result<(), String> {
        if self.drain.is_cancelled() {
            return Err("draining: this node finishes running calls and accepts no new ones".to_owned());
        }
        cluster.health.ready()
    }

    pub(crate) const fn mode(&self) -> GatewayMode {
        match self.functions {
            ServedFunctions::Cluster(_) => GatewayMode::Cluster,
            ServedFunctions::Standalone(_) => GatewayMode::Standalone,
        }
    }
}
