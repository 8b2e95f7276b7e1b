//! Accepts connections, drains them, and ends those that remain.

use std::{
    collections::HashMap,
    io,
    net::SocketAddr,
    os::fd::AsFd,
    sync::{Arc, Once, atomic::Ordering::Relaxed},
    time::Duration,
};

use http::{Request, Response};
use http_body::Body;
use hyper::{body::Incoming, service::Service};
use onrush_system::{open_file_limit, run_with_deferred};
use onrush_types::Backoff;
use tokio::{
    net::TcpListener,
    task::{AbortHandle, Id, JoinError, JoinSet},
    time::Instant,
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use tracing::{error, warn};

use crate::{
    Accept, BindError, Config, PeerAddress, TlsFlag,
    accept_batch::{AcceptBatch, with_readiness},
    activity::ConnectionActivity,
    bind::listen,
    connection::ConnectionServer,
    eviction::{ConnectionSlot, choose_evictions},
    held::{DetachedResponse, HeldCounts},
    metrics::ListenerMetrics,
    open_file_limit::{max_connections_for, open_files_for},
    per_ip_limit::{ClientNetwork, PerIpLimit, PerIpPermit},
};

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// The backoff after a failed accept. Without free file descriptors, only time helps, and connections that close.
const ACCEPT_BACKOFF: Backoff = Backoff { initial: Duration::from_millis(5), max: Duration::from_secs(1) };

/// Time between two checks whether a connection has become idle and can be evicted for the pending one.
const EVICTION_RETRY: Duration = Duration::from_millis(50);

/// One in this many connections is evicted at once, because the choice has to look at all of them.
const EVICTION_FRACTION: usize = 64;

/// Held connections leave at least one in this many of `max-connections` to others.
const UNHELD_FRACTION: usize = 8;

/// A bound listener that is not served yet.
pub struct Server<A> {
    listener: A,
    local_addr: SocketAddr,
    config: Config,
    /// The label of its metrics. Without a name it has none.
    name: Option<&'static str>,
    /// Held connections for which the process has files beside `max-connections`.
    spare_connections: usize,
}

/// A listener on the operating system's TCP.
pub type BoundServer = Server<TcpListener>;

/// What a listener did with its connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ServerSummary {
    /// Connections that were served.
    pub served: u64,
    /// Connections that were closed at once, because their client had too many.
    pub refused: u64,
    /// Idle or unauthenticated connections that were closed to make room for others.
    pub evicted: u64,
    /// Connections that were ended because the drain took too long.
    pub forced: u64,
}

impl Server<TcpListener> {
    /// Listens on `address`; port 0 picks a free one. Must run inside a tokio runtime.
    ///
    /// # Errors
    /// [`BindError`] names the address and what to do.
    pub fn bind(config: Config, address: SocketAddr) -> Result<Self, BindError> {
        let listener = listen(address, &config)?;
        Self::from_listener(config, listener).map_err(|error| BindError::Failed(address, error))
    }

    /// Another server on the same socket, to serve it with something else first. Must run inside a tokio runtime.
    ///
    /// # Errors
    /// Those of the operating system, such as too many open files.
    pub fn try_clone(&self) -> io::Result<Self> {
        let listener = std::net::TcpListener::from(self.listener.as_fd().try_clone_to_owned()?);
        Ok(Self { name: self.name, ..Self::from_listener(self.config.clone(), TcpListener::from_std(listener)?)? })
    }
}

impl<A: Accept> Server<A> {
    /// A server for connections of any listener.
    ///
    /// # Errors
    /// The address of the listener is unknown.
    pub fn from_listener(config: Config, listener: A) -> io::Result<Self> {
        let local_addr = listener.local_addr()?;
        Ok(Self { listener, local_addr, config, name: None, spare_connections: 0 })
    }

    /// Reports metrics of the connections, with `name` as the label `listener`.
    #[must_use]
    pub fn with_metrics(self, name: &'static str) -> Self {
        Self { name: Some(name), ..self }
    }

    /// This many [held](crate::HeldResponse) connections have open files of their own. Further ones take the places of
    /// other connections.
    #[must_use]
    pub fn with_spare_connections(self, spare_connections: usize) -> Self {
        Self { spare_connections, ..self }
    }

    /// Wraps the listener, for example to add a TLS handshake to its connections.
    pub fn map_listener<B: Accept>(self, wrap: impl FnOnce(A) -> B) -> Server<B> {
        let Self { listener, local_addr, config, name, spare_connections } = self;
        Server { listener: wrap(listener), local_addr, config, name, spare_connections }
    }

    /// Like [`Self::map_listener`], for a wrapper that can fail.
    ///
    /// # Errors
    /// The error of `wrap`.
    pub fn try_map_listener<B: Accept, E>(self, wrap: impl FnOnce(A) -> Result<B, E>) -> Result<Server<B>, E> {
        let Self { listener, local_addr, config, name, spare_connections } = self;
        Ok(Server { listener: wrap(listener)?, local_addr, config, name, spare_connections })
    }

    /// The bound address, with the real port if port 0 was asked for.
    pub const fn local_addr(&self) -> SocketAddr {
        self.local_addr
    }

    /// Serves each connection with the service that `new_service` returns for its peer.
    ///
    /// `drain` stops accepting and lets requests in flight finish, at most for the configured grace period; `force`
    /// ends those that remain, at any time. Returns when all connections have ended.
    pub async fn serve<F, S, B>(
        self,
        new_service: F,
        drain: CancellationToken,
        force: CancellationToken,
    ) -> ServerSummary
    where
        F: Fn(PeerAddress) -> S,
        S: Service<Request<Incoming>, Response = Response<B>> + Send + 'static,
        S::Future: Send + 'static,
        S::Error: Into<BoxError>,
        B: Body + Send + 'static,
        B::Data: Send,
        B::Error: Into<BoxError>,
    {
        self.serve_with_tls_flag(move |peer, _| new_service(peer), drain, force).await
    }

    /// As [`serve`](Self::serve), for services that need their connection's [`Accept::tls_flag`].
    pub async fn serve_with_tls_flag<F, S, B>(
        self,
        new_service: F,
        drain: CancellationToken,
        force: CancellationToken,
    ) -> ServerSummary
    where
        F: Fn(PeerAddress, Option<TlsFlag>) -> S,
        S: Service<Request<Incoming>, Response = Response<B>> + Send + 'static,
        S::Future: Send + 'static,
        S::Error: Into<BoxError>,
        B: Body + Send + 'static,
        B::Data: Send,
        B::Error: Into<BoxError>,
    {
        let Self { listener, config, name, spare_connections, .. } = self;
        let request_tasks = TaskTracker::new();
        let server = Arc::new(ConnectionServer::new(&config, request_tasks.clone()));
        let metrics = name.map_or_else(ListenerMetrics::disabled, ListenerMetrics::new);
        let mut connections =
            ConnectionTable::new(&config, metrics, Arc::clone(&server.held_counts), spare_connections);
        let mut backoff = AcceptBackoff::default();
        // One connection is accepted beyond the limit, because it may replace an idle one. While it is pending,
        // further ones wait in the kernel's queue, where they cost this process no memory.
        let mut pending = None;
        let mut batch = AcceptBatch::default();
        loop {
            if let Some(PendingConnection { stream, peer, permit, was_waiting }) =
                pending.take_if(|_| connections.make_room())
            {
                let activity = server.new_activity();
                let connection = {
                    let server = Arc::clone(&server);
                    let service = new_service(peer, A::tls_flag(&stream));
                    let activity = Arc::clone(&activity);
                    let drain = drain.child_token();
                    async move { server.serve(stream, service, peer, activity, drain).await }
                };
                connections.spawn(permit, activity, connection);
                if batch.add(was_waiting) {
                    tokio::task::yield_now().await;
                }
            }
            tokio::select! {
                biased;
                () = force.cancelled() => break,
                () = drain.cancelled() => break,
                Some(ended) = connections.tasks.join_next_with_id() => connections.remove(ended),
                () = tokio::time::sleep(EVICTION_RETRY), if pending.is_some() => {}
                accepted = backoff.run(with_readiness(listener.accept())), if pending.is_none() => match accepted {
                    (Ok((stream, peer)), was_waiting) => {
                        backoff = AcceptBackoff::default();
                        let permit = connections.admit(peer);
                        let peer = PeerAddress(peer);
                        pending = permit.map(|permit| PendingConnection { stream, peer, permit, was_waiting });
                    }
                    (Err(error), _) => backoff.record_error(&error, &connections.metrics),
                },
            }
        }
        drop(listener);
        drop(pending);
        connections.drain(&request_tasks, config.drain_grace, force).await
    }
}

/// An accepted connection that waits for a free slot.
struct PendingConnection<T> {
    stream: T,
    peer: PeerAddress,
    permit: PerIpPermit,
    /// Whether it was already in the kernel's queue when the server asked for a connection.
    was_waiting: bool,
}

struct ActiveConnection {
    task: AbortHandle,
    client: ClientNetwork,
    activity: Arc<ConnectionActivity>,
}

struct ConnectionTable {
    max_connections: usize,
    held: Arc<HeldCounts>,
    spare_connections: usize,
    /// A task that returns a response is replaced by a smaller one for it.
    tasks: JoinSet<Option<DetachedResponse>>,
    /// Without connections that have been evicted but whose tasks have not ended yet.
    active: HashMap<Id, ActiveConnection>,
    per_ip_limit: PerIpLimit,
    summary: ServerSummary,
    metrics: ListenerMetrics,
}

impl ConnectionTable {
    fn new(config: &Config, metrics: ListenerMetrics, held: Arc<HeldCounts>, spare_connections: usize) -> Self {
        let configured = config.max_connections.get();
        let max_connections = configured.min(max_connections_for(open_file_limit())).max(1);
        if max_connections < configured {
            // The limit is the same for every listener, so one warning is enough.
            static WARNED: Once = Once::new();
            WARNED.call_once(|| {
                warn!(
                    max_connections,
                    configured,
                    "open-file limit too low for the configured connections: raise it to {} (`ulimit -n`, or \
                     LimitNOFILE= of the service)",
                    open_files_for(configured)
                );
            });
        }
        metrics.max.set(u32::try_from(max_connections).unwrap_or(u32::MAX));
        Self {
            max_connections,
            held,
            spare_connections,
            tasks: JoinSet::new(),
            active: HashMap::new(),
            per_ip_limit: PerIpLimit::new(config.per_ip_limit(max_connections)),
            summary: ServerSummary::default(),
            metrics,
        }
    }

    /// `None` if the client has too many connections.
    fn admit(&mut self, peer: SocketAddr) -> Option<PerIpPermit> {
        let permit = self.per_ip_limit.try_acquire(peer);
        if permit.is_none() {
            self.summary.refused += 1;
            self.metrics.refused.increment(1);
        }
        permit
    }

    fn has_free_slot(&self) -> bool {
        let attached = self.held.attached.load(Relaxed);
        let borrowed = (attached + self.held.detached.load(Relaxed)).saturating_sub(self.spare_connections);
        let limit = self.max_connections.saturating_sub(borrowed).max(self.max_connections.div_ceil(UNHELD_FRACTION));
        self.active.len().saturating_sub(attached) < limit
    }

    /// Whether there is a free slot, if necessary after evicting idle connections.
    fn make_room(&mut self) -> bool {
        if self.has_free_slot() {
            return true;
        }
        let slots: Vec<_> = (self.active.iter())
            .map(|(id, connection)| ConnectionSlot {
                id: *id,
                client: connection.client,
                evictable_since: connection.activity.evictable_since(),
            })
            .collect();
        for id in choose_evictions(&slots, self.max_connections.div_ceil(EVICTION_FRACTION), Instant::now()) {
            let Some(connection) = self.active.remove(&id) else { continue };
            connection.task.abort();
            self.summary.evicted += 1;
            self.metrics.evicted.increment(1);
        }
        self.has_free_slot()
    }

    fn spawn(
        &mut self,
        permit: PerIpPermit,
        activity: Arc<ConnectionActivity>,
        connection: impl Future<Output = Option<DetachedResponse>> + Send + 'static,
    ) {
        self.summary.served += 1;
        let open = self.metrics.open_connection();
        let client = permit.client;
        let task = self.tasks.spawn(async move {
            let detached = run_with_deferred(connection).await;
            drop((permit, open));
            detached
        });
        self.active.insert(task.id(), ActiveConnection { task, client, activity });
    }

    fn remove(&mut self, ended: Result<(Id, Option<DetachedResponse>), JoinError>) {
        let id = ended.as_ref().map_or_else(JoinError::id, |(id, _)| *id);
        self.active.remove(&id);
        match ended {
            Ok((_, Some(response))) => drop(self.tasks.spawn(async move {
                response.await;
                None
            })),
            Err(error) if error.is_panic() => error!(%error, "connection task panicked, its requests are lost"),
            Ok((_, None)) | Err(_) => {}
        }
    }

    /// Waits until all connections have ended; after the grace period, or at `force`, ends those that remain.
    async fn drain(mut self, request_tasks: &TaskTracker, grace: Duration, force: CancellationToken) -> ServerSummary {
        let drained = async {
            while let Some(ended) = self.tasks.join_next_with_id().await {
                self.remove(ended);
            }
        };
        tokio::select! {
            biased;
            () = drained => {}
            () = force.cancelled() => {}
            () = tokio::time::sleep(grace) => warn!(?grace, "drain timed out, ending requests in flight"),
        }
        self.summary.forced = self.tasks.len() as u64;
        self.tasks.shutdown().await;
        // Requests of HTTP/2 connections are tasks of their own. They end once their connection is gone.
        request_tasks.close();
        request_tasks.wait().await;
        self.summary
    }
}

/// The pause before the next accept.
#[derive(Default)]
struct AcceptBackoff {
    until: Option<Instant>,
    length: Duration,
}

impl AcceptBackoff {
    async fn run<T>(&self, accept: impl Future<Output = T>) -> T {
        if let Some(until) = self.until {
            tokio::time::sleep_until(until).await;
        }
        accept.await
    }

    fn record_error(&mut self, error: &io::Error, metrics: &ListenerMetrics) {
        use io::ErrorKind::{ConnectionAborted, ConnectionRefused, ConnectionReset};
        // These concern a single connection that is already gone.
        if matches!(error.kind(), ConnectionAborted | ConnectionRefused | ConnectionReset) {
            return;
        }
        metrics.accept_errors.increment(1);
        if self.length < ACCEPT_BACKOFF.max {
            warn!(%error, "accept failed, retrying");
        }
        self.length = ACCEPT_BACKOFF.next_delay(self.length);
        self.until = Some(Instant::now() + self.length);
    }
}
