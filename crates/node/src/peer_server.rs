//! The server for peers. Before the node belongs to a cluster it serves only the introduction; afterwards the routes
//! are replaced while connections stay open. In a private cluster, all other services are for members only.

use std::{
    convert::Infallible,
    sync::{Arc, OnceLock},
    task,
    time::Duration,
};

use arc_swap::ArcSwap;
use axum::Router;
use futures::future::BoxFuture;
use http::{Request, Response};
use onrush_catalog::Catalog;
use onrush_catalog_raft::StreamChecks;
use onrush_proto::{
    peers::{AuthenticatedPeer, removed_status},
    worker::{MULTIPLEX_PATH, StreamPolicy},
};
use onrush_server::{AnyListener, PeerAddress, Server};
use onrush_trust::PrivateNetwork;
use onrush_types::NodeId;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tonic::{Status, service::Routes};
use tower_service::Service;
use tracing::info;

/// The service for nodes without a certificate: it introduces nodes and admits new ones.
const JOIN_SERVICE: &str = "/onrush.internal.v1.Join/";

const RAFT_SERVICE: &str = "/onrush.internal.v1.Raft/";

/// The timeout of requests without a certificate. Longer than the cluster takes to agree on a new node.
const JOIN_TIMEOUT: Duration = Duration::from_secs(15);

/// The routes of the peer listener. Cheap to clone; all clones share the routes.
#[derive(Clone)]
pub(crate) struct PeerRoutes {
    routes: Arc<ArcSwap<Router>>,
    /// None with `--insecure`.
    trust: Option<Arc<PrivateNetwork>>,
    members: Arc<OnceLock<ClusterMembers>>,
    /// Cancelled when the listener drains. In an `Arc`, because cloning a token takes a lock.
    drain: Arc<CancellationToken>,
}

/// Finds out which nodes belong to the cluster.
struct ClusterMembers {
    catalog: watch::Receiver<Arc<Catalog>>,
    is_voter: Box<dyn Fn(NodeId) -> bool + Send + Sync>,
}

impl PeerRoutes {
    pub(crate) fn new(routes: Routes, trust: Option<Arc<PrivateNetwork>>) -> Self {
        let routes = Arc::new(ArcSwap::from_pointee(routes.into_axum_router()));
        Self { routes, trust, members: Arc::default(), drain: Arc::default() }
    }

    /// Replaces the routes once the node belongs to a cluster, and refuses nodes that the catalog lists as removed.
    pub(crate) fn replace(
        &self,
        routes: Routes,
        catalog: watch::Receiver<Arc<Catalog>>,
        is_voter: impl Fn(NodeId) -> bool + Send + Sync + 'static,
    ) {
        // A node has one catalog; a second call does not change it.
        let _first = self.members.set(ClusterMembers { catalog, is_voter: Box::new(is_voter) }).is_ok();
        self.routes.store(Arc::new(routes.into_axum_router()));
    }

    /// Authenticates a request and adds its [`Sender`]. The certificate of a removed node is not accepted any more.
    fn authenticate<B>(&self, request: &mut Request<B>) -> Result<(), Status> {
        let Some(trust) = &self.trust else { return refuse_browser(request) };
        let path = request.uri().path();
        if path.starts_with(JOIN_SERVICE) {
            return Ok(());
        }
        let node = request.extensions().get::<PeerAddress>().and_then(|peer| trust.find_peer(peer.0));
        let node = node.ok_or_else(|| Status::unauthenticated("only members of this cluster may use this service"))?;
        self.refuse_removed(node, path)?;
        request.extensions_mut().insert(AuthenticatedPeer(node));
        Ok(())
    }

    fn refuse_removed(&self, node: NodeId, path: &str) -> Result<(), Status> {
        if let Some(members) = self.members.get() {
            let catalog = members.catalog.borrow();
            // A removed node that still leads or votes needs Raft to hand that over: the other nodes cannot agree on
            // its replacement without it.
            let hands_over = || path.starts_with(RAFT_SERVICE) && (members.is_voter)(node);
            if let Some(cluster) = &catalog.cluster
                && catalog.was_removed(node)
                && !hands_over()
            {
                return Err(removed_status(node, cluster.id));
            }
        }
        Ok(())
    }

    /// A stream of calls must notice the removal of its peer, and must end for the listener to drain.
    fn build_stream_policy(&self, peer: Option<AuthenticatedPeer>) -> StreamPolicy {
        let routes = self.clone();
        let authorize = move || peer.map_or(Ok(()), |peer| routes.refuse_removed(peer.0, MULTIPLEX_PATH));
        StreamPolicy::new(authorize, CancellationToken::clone(&self.drain).cancelled_owned())
    }

    /// The same for a stream of Raft's appends.
    fn build_stream_checks(&self, peer: Option<AuthenticatedPeer>) -> StreamChecks {
        let (mut checks, routes) = (StreamChecks::default(), self.clone());
        checks.add(move || peer.map_or(Ok(()), |peer| routes.refuse_removed(peer.0, StreamChecks::PATH)));
        checks.drain = CancellationToken::clone(&self.drain);
        checks
    }
}

/// tonic accepts any content type over HTTP/1, so a page could make a browser send it a message. Browsers add `Origin`
/// to every request with a body.
fn refuse_browser<B>(request: &Request<B>) -> Result<(), Status> {
    if request.headers().contains_key(http::header::ORIGIN) {
        return Err(Status::permission_denied("this port is for other nodes, not for pages"));
    }
    Ok(())
}

impl Service<Request<axum::body::Body>> for PeerRoutes {
    type Response = Response<axum::body::Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut task::Context<'_>) -> task::Poll<Result<(), Infallible>> {
        task::Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: Request<axum::body::Body>) -> Self::Future {
        if let Err(status) = self.authenticate(&mut request) {
            return Box::pin(std::future::ready(Ok(status.into_http())));
        }
        if request.uri().path() == MULTIPLEX_PATH {
            let policy = self.build_stream_policy(request.extensions().get::<AuthenticatedPeer>().copied());
            request.extensions_mut().insert(policy);
        } else if request.uri().path() == StreamChecks::PATH {
            let checks = self.build_stream_checks(request.extensions().get::<AuthenticatedPeer>().copied());
            request.extensions_mut().insert(checks);
        }
        let mut routes = Router::clone(&self.routes.load());
        let is_unauthenticated = self.trust.is_some() && request.uri().path().starts_with(JOIN_SERVICE);
        let reply = async move { routes.call(request).await };
        if !is_unauthenticated {
            return Box::pin(reply);
        }
        // Without a timeout, such a request could occupy one of the limited connections for ever.
        Box::pin(async move {
            let timed_out = || Ok(Status::deadline_exceeded("the request took too long").into_http());
            tokio::time::timeout(JOIN_TIMEOUT, reply).await.unwrap_or_else(|_| timed_out())
        })
    }
}

/// Serves peers until `drain` is cancelled, then finishes the requests in flight.
pub(crate) async fn serve(
    listener: Server<AnyListener>,
    routes: PeerRoutes,
    drain: CancellationToken,
) -> anyhow::Result<()> {
    let routes = PeerRoutes { drain: Arc::new(drain.clone()), ..routes };
    let summary = listener.serve_router(Router::new().fallback_service(routes), drain).await;
    info!(?summary, "peer listener closed");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_cannot_act_as_a_node_of_an_insecure_cluster() {
        let routes = PeerRoutes::new(Routes::default(), None);
        let request = || Request::post(format!("{JOIN_SERVICE}Admit"));
        assert!(routes.authenticate(&mut request().body(()).unwrap()).is_ok());
        assert!(routes.authenticate(&mut request().header("origin", "null").body(()).unwrap()).is_err());
    }
}
