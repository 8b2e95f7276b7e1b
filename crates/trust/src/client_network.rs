//! The network of clients, which know their cluster by the authority's fingerprint in their token.

use std::{io, net::SocketAddr, sync::Arc};

use async_trait::async_trait;
use onrush_seams::{Connection, DatagramSocket, Listener, Network, SystemClock, TokioNetwork, WallClock};
use rustls::{ClientConfig, pki_types::ServerName};
use tokio_rustls::TlsConnector;

use crate::{Fingerprint, TrustError, tls, verify::ServerCheck};

/// What these clients ask for (SNI), whatever the address is. They offer no protocol (ALPN).
pub(crate) const CLIENT_SERVER_NAME: &str = "onrush";

struct ClientNetwork(Arc<ClientConfig>);

/// Builds a network that connects only to nodes whose certificates this authority has signed.
///
/// # Errors
/// A defect of the build.
pub fn build_client_network(authority: Fingerprint) -> Result<Arc<dyn Network>, TrustError> {
    let clock: Arc<dyn WallClock> = Arc::new(SystemClock);
    let config = tls::client_by_fingerprint(Some(authority), ServerCheck::ValidNow, &clock)?;
    Ok(Arc::new(ClientNetwork(Arc::new(config))))
}

#[async_trait]
impl Network for ClientNetwork {
    async fn listen(&self, address: SocketAddr) -> io::Result<Arc<dyn Listener>> {
        TokioNetwork.listen(address).await
    }

    async fn connect(&self, address: SocketAddr) -> io::Result<Connection> {
        connect_tls(&self.0, CLIENT_SERVER_NAME.to_owned(), TokioNetwork.connect(address).await?).await
    }

    async fn datagrams(&self, address: SocketAddr) -> io::Result<Arc<dyn DatagramSocket>> {
        TokioNetwork.datagrams(address).await
    }

    async fn resolve(&self, name: &str) -> io::Result<Vec<SocketAddr>> {
        TokioNetwork.resolve(name).await
    }
}

/// Performs the client's side of the TLS handshake. `name` goes into the server name indication.
pub(crate) async fn connect_tls(
    config: &Arc<ClientConfig>,
    name: String,
    connection: Connection,
) -> io::Result<Connection> {
    let name = ServerName::try_from(name).map_err(io::Error::other)?;
    Ok(Box::new(TlsConnector::from(Arc::clone(config)).connect(name, connection).await?))
}
