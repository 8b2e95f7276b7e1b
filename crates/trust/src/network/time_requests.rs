//! A node whose clock is wrong would refuse the certificates of the members that could tell it the right time.

use std::{io, net::SocketAddr, sync::Arc};

use async_trait::async_trait;
use onrush_seams::{Connection, DatagramSocket, Listener, Network};

use super::PrivateNetwork;
use crate::{authority::node_hostname, client_network::connect_tls};

impl PrivateNetwork {
    /// The network for asking members for their time, and for nothing else. It accepts a member's certificate at any
    /// time and presents none. A server that is not named by its id needs a valid certificate as usual.
    pub fn for_time_requests(self: &Arc<Self>) -> Arc<dyn Network> {
        Arc::new(TimeNetwork(Arc::clone(self)))
    }
}

struct TimeNetwork(Arc<PrivateNetwork>);

#[async_trait]
impl Network for TimeNetwork {
    async fn listen(&self, address: SocketAddr) -> io::Result<Arc<dyn Listener>> {
        self.0.listen(address).await
    }

    async fn connect(&self, address: SocketAddr) -> io::Result<Connection> {
        self.0.connect(address).await
    }

    async fn connect_to_node(&self, address: SocketAddr, node: Option<u64>) -> io::Result<Connection> {
        let config = self.0.membership.load().time_client.clone();
        let (Some(node), Some(config)) = (node, config) else { return self.0.connect_to_node(address, node).await };
        connect_tls(&config, node_hostname(node), self.0.inner.connect(address).await?).await
    }

    async fn datagrams(&self, address: SocketAddr) -> io::Result<Arc<dyn DatagramSocket>> {
        self.0.datagrams(address).await
    }

    async fn resolve(&self, name: &str) -> io::Result<Vec<SocketAddr>> {
        self.0.resolve(name).await
    }
}
