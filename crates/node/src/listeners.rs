//! The node's listeners. The one for peers is served from the start; those for clients only report that the node is
//! not ready until it is.

use std::sync::Arc;

use anyhow::Context as _;
use onrush_gossip::{GossipError, GossipSocket};
use onrush_seams::Network;
use onrush_server::{AnyListener, BoundServer, Server};
use onrush_trust::{GatewayCertificate, OptionalTlsListener, TlsListener};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use crate::{
    ListenAddresses, Settings,
    acme::PlainHttpListener,
    connection_budget::ConnectionBudget,
    gossip_thread::GossipThread,
    node_base::NodeBase,
    not_ready, peer_server,
    supervisor::{Stage, Supervisor},
};

const PORT_RETRIES: u32 = 8;

pub(crate) struct Listeners {
    gateway: BoundServer,
    api: BoundServer,
    peer: BoundServer,
    plain_http: Option<BoundServer>,
}

/// The listeners for clients, which are served once the node is ready.
pub(crate) struct ClientListeners {
    pub(crate) gateway: ClientListener,
    pub(crate) api: ClientListener,
    /// Only with ACME, on gateways.
    pub(crate) plain_http: Option<PlainHttpListener>,
    /// To be cancelled when the node is ready. Ends the replies that it is not.
    pub(crate) ready: CancellationToken,
}

/// A listener for clients, by what it accepts.
pub(crate) enum ClientListener {
    Plain(BoundServer),
    Tls(Server<TlsListener<TcpListener>>),
    OptionalTls(Server<OptionalTlsListener>),
}

impl ClientListener {
    fn new(server: BoundServer, base: &NodeBase, certificate: Option<&GatewayCertificate>) -> Self {
        match (&base.trust, certificate) {
            (None, None) => Self::Plain(server),
            (None, Some(certificate)) => {
                Self::OptionalTls(server.map_listener(|tcp| certificate.wrap_plain_listener(tcp)))
            }
            (Some(trust), None) => Self::Tls(server.map_listener(|tcp| trust.wrap_client_listener(tcp))),
            (Some(trust), Some(certificate)) => {
                Self::Tls(server.map_listener(|tcp| certificate.wrap_private_listener(trust.wrap_client_listener(tcp))))
            }
        }
    }

    pub(crate) fn into_any(self) -> Server<AnyListener> {
        match self {
            Self::Plain(server) => server.into_any(),
            Self::Tls(server) => server.into_any(),
            Self::OptionalTls(server) => server.into_any(),
        }
    }

    /// The gateway also presents the certificates from ACME.
    fn for_gateway(server: BoundServer, base: &NodeBase) -> anyhow::Result<Self> {
        let certificate = base.settings.gateway_certificate.as_deref();
        if !base.settings.tune.acme.enabled {
            return Ok(Self::new(server, base, certificate));
        }

        let hosts = &base.host_certificates;
        Ok(match Self::new(server, base, certificate) {
            Self::Plain(server) => Self::OptionalTls(server.try_map_listener(|tcp| hosts.wrap_plain_listener(tcp))?),
            Self::Tls(server) => Self::Tls(server.try_map_listener(|tls| hosts.wrap_private_listener(tls))?),
            Self::OptionalTls(server) => {
                Self::OptionalTls(server.try_map_listener(|tls| hosts.wrap_optional_listener(tls))?)
            }
        })
    }
}

impl Listeners {
    /// Also binds gossip's UDP port, which has the number of the peer listener's TCP port. If the system has chosen
    /// that, it may be taken for UDP.
    pub(crate) async fn bind_with_gossip(
        settings: &Settings,
        network: &Arc<dyn Network>,
        gossip_thread: &GossipThread,
    ) -> anyhow::Result<(Self, GossipSocket)> {
        let mut retries = if settings.peer.port() == 0 { PORT_RETRIES } else { 0 };
        loop {
            let listeners = Self::bind(settings)?;
            match gossip_thread.spawn(GossipSocket::bind(Arc::clone(network), listeners.peer.local_addr())).await? {
                Err(GossipError::PortInUse(_)) if retries > 0 => retries -= 1,
                socket => return Ok((listeners, socket?)),
            }
        }
    }

    fn bind(settings: &Settings) -> anyhow::Result<Self> {
        // Every connection is an open file. With many connections, opening other files must not fail.
        let open_files = onrush_system::raise_open_file_limit();
        let acme = &settings.tune.acme;
        let server = &settings.tune.gateway.server;
        let configured = ConnectionBudget {
            gateway: server.max_connections,
            api: settings.tune.node.api_connections,
            peer: settings.tune.node.peer_connections,
            plain_http: (acme.enabled && settings.roles.gateway).then_some(server.max_connections),
        };
        let budget = configured.fit_into(open_files);

        let like_gateway = |max_connections| onrush_server::Config { max_connections, ..server.clone() };
        let gateway = like_gateway(budget.gateway);
        let api = onrush_server::Config { max_connections: budget.api, ..onrush_server::Config::for_api() };
        let peer = onrush_server::Config { max_connections: budget.peer, ..onrush_server::Config::for_peers() };
        let bind_plain_http = |limit| BoundServer::bind(like_gateway(limit), acme.http).context("[tune.acme] http");
        Ok(Self {
            plain_http: budget.plain_http.map(bind_plain_http).transpose()?,
            gateway: BoundServer::bind(gateway, settings.gateway)
                .context("--gateway")?
                .with_metrics("gateway")
                .with_spare_connections(budget.spare_connections(open_files)),
            api: BoundServer::bind(api, settings.api).context("--api")?.with_metrics("api"),
            peer: BoundServer::bind(peer, settings.peer).context("--peer")?.with_metrics("peer"),
        })
    }

    pub(crate) fn addresses(&self) -> ListenAddresses {
        ListenAddresses { gateway: self.gateway.local_addr(), api: self.api.local_addr(), peer: self.peer.local_addr() }
    }

    /// Serves peers from now on, and tells clients that the node is not ready.
    pub(crate) fn open(self, base: &NodeBase, supervisor: &mut Supervisor) -> anyhow::Result<ClientListeners> {
        let ready = supervisor.stop_of(Stage::Ingress).child_token();
        if let Some(certificate) = base.settings.gateway_certificate.clone() {
            let reloads = certificate.run(supervisor.stop_of(Stage::Ingress));
            supervisor.spawn(Stage::Ingress, "gateway certificate", async move {
                reloads.await;
                Ok(())
            });
        }
        let certificate = base.settings.gateway_certificate.as_deref();
        let api_certificate = certificate.filter(|_| base.settings.tls_api);
        let gateway = ClientListener::for_gateway(self.gateway.try_clone()?, base)?;
        let api = ClientListener::new(self.api.try_clone()?, base, api_certificate);
        spawn_not_ready("gateway before it is ready", gateway, base, &ready, supervisor);
        spawn_not_ready("api before it is ready", api, base, &ready, supervisor);
        let routes = base.peer_routes.clone();
        let stop = supervisor.stop_of(Stage::Work);
        let peer = match &base.trust {
            Some(trust) => self.peer.map_listener(|listener| trust.wrap_peer_listener(listener)).into_any(),
            None => self.peer.into_any(),
        };
        supervisor.spawn(Stage::Work, "peer listener", peer_server::serve(peer, routes, stop));
        let https_port = Some(base.settings.tune.acme.https_port).filter(|port| *port != 0);
        let https_port = https_port.unwrap_or_else(|| self.gateway.local_addr().port());
        let plain_http = self.plain_http.map(|server| PlainHttpListener { server, https_port });
        let gateway = ClientListener::for_gateway(self.gateway, base)?;
        let api = ClientListener::new(self.api, base, api_certificate);
        Ok(ClientListeners { gateway, api, plain_http, ready })
    }
}

/// Tells the clients of one listener that the node is not ready, until `ready` is cancelled.
fn spawn_not_ready(
    name: &'static str,
    listener: ClientListener,
    base: &NodeBase,
    ready: &CancellationToken,
    supervisor: &mut Supervisor,
) {
    let health = base.health.clone();
    let ready = ready.clone();
    let stop = supervisor.stop_of(Stage::Ingress);
    supervisor.spawn(Stage::Ingress, name, async move {
        not_ready::serve(listener.into_any(), health, ready).await;
        // The supervisor takes a task that ends before its stage does for a failure.
        stop.cancelled().await;
        Ok(())
    });
}
