//! Connections to other nodes: one HTTP/2 channel per peer, connected with its first request and found by node id. Each
//! request names its recipient, so that a node that took over an address refuses it.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use onrush_seams::Network;
use onrush_types::{ClusterId, NodeId};
use parking_lot::Mutex;
use tokio::time::Instant;
use tonic::{
    Request, Status,
    metadata::MetadataValue,
    service::Interceptor,
    transport::{Channel, Endpoint, Uri},
};

/// Metadata with the sender's cluster.
pub const CLUSTER_KEY: &str = "onrush-cluster";
/// Metadata with the recipient's node id.
pub const NODE_KEY: &str = "onrush-node";

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// A stream's window bounds the memory that one unread body takes.
const STREAM_WINDOW: u32 = 256 << 10;
/// The connection's window must never be the bottleneck: a few unread bodies would stop all others
/// (docs/internals/design/connections.md).
const CONNECTION_WINDOW: u32 = 1 << 30;
/// Where no body waits for a client, the connection's window bounds what thousands of streams bring to a busy node.
const PROMPT_CONNECTION_WINDOW: u32 = 4 << 20;
/// Maximum size of a frame from a peer, in bytes. With the default of 16 KiB a photo arrives in a dozen pieces, which
/// are read, counted and joined one by one.
const MAX_FRAME_BYTES: u32 = 256 << 10;

/// What differs between the kinds of connections.
#[derive(Clone, Copy)]
struct ConnectionOptions {
    window: u32,
    /// After this much silence the peer is pinged. The connection fails if the answer takes [`PING_TIMEOUT`].
    ping_interval: Duration,
}

const PING_TIMEOUT: Duration = Duration::from_secs(5);
const DEFAULT_OPTIONS: ConnectionOptions =
    ConnectionOptions { window: CONNECTION_WINDOW, ping_interval: Duration::from_secs(10) };

/// The member that sent a request, as proven by its certificate. The listener for peers adds it to the request's
/// extensions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AuthenticatedPeer(pub NodeId);

/// Looks up the peer addresses of nodes.
pub trait FindPeer: Send + Sync {
    /// The node's `host:port`; `None` if it is unknown.
    fn find(&self, node: NodeId) -> Option<String>;

    /// The node's name; `None` if it is unknown.
    fn find_name(&self, _node: NodeId) -> Option<String> {
        None
    }
}

impl<F: Fn(NodeId) -> Option<String> + Send + Sync> FindPeer for F {
    fn find(&self, node: NodeId) -> Option<String> {
        self(node)
    }
}

/// Channels to peers. Clones are cheap and share the connections. Consensus needs its own set, so that bulk data does
/// not delay it.
#[derive(Clone)]
pub struct PeerChannels {
    inner: Arc<ChannelPool>,
}

struct ChannelPool {
    cluster: ClusterId,
    network: Arc<dyn Network>,
    find: Arc<dyn FindPeer>,
    options: ConnectionOptions,
    /// The channel of each node, with the address that it connects to.
    channels: Mutex<BTreeMap<NodeId, (String, PeerChannel)>>,
}

/// A channel whose requests name their recipient.
pub type PeerChannel = tonic::service::interceptor::InterceptedService<Channel, RecipientInterceptor>;

/// Adds the ids of the cluster and of the recipient to every request.
#[derive(Clone)]
pub struct RecipientInterceptor {
    cluster: MetadataValue<tonic::metadata::Ascii>,
    node: MetadataValue<tonic::metadata::Ascii>,
}

impl RecipientInterceptor {
    fn new(cluster: ClusterId, node: NodeId) -> Result<Self, Status> {
        let ascii = |text: String| text.parse().map_err(|_| Status::internal("bug: an id is not ASCII"));
        Ok(Self { cluster: ascii(cluster.to_string())?, node: ascii(node.to_string())? })
    }
}

impl Interceptor for RecipientInterceptor {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        request.metadata_mut().insert(CLUSTER_KEY, self.cluster.clone());
        request.metadata_mut().insert(NODE_KEY, self.node.clone());
        Ok(request)
    }
}

impl PeerChannels {
    /// Channels for a member of `cluster`.
    pub fn new(cluster: ClusterId, network: Arc<dyn Network>, find: Arc<dyn FindPeer>) -> Self {
        Self::with_options(cluster, network, find, DEFAULT_OPTIONS)
    }

    /// Channels that notice a broken link sooner. Other requests have a short time limit. A call of a function or a
    /// store may take long, and only the connection's failure lets it end or go to another node.
    pub fn for_calls(cluster: ClusterId, network: Arc<dyn Network>, find: Arc<dyn FindPeer>) -> Self {
        let options = ConnectionOptions { ping_interval: Duration::from_secs(3), ..DEFAULT_OPTIONS };
        Self::with_options(cluster, network, find, options)
    }

    /// Channels whose responses are all read as they arrive. One that is left unread would stop the others.
    pub fn for_prompt_readers(cluster: ClusterId, network: Arc<dyn Network>, find: Arc<dyn FindPeer>) -> Self {
        let options = ConnectionOptions { window: PROMPT_CONNECTION_WINDOW, ..DEFAULT_OPTIONS };
        Self::with_options(cluster, network, find, options)
    }

    fn with_options(
        cluster: ClusterId,
        network: Arc<dyn Network>,
        find: Arc<dyn FindPeer>,
        options: ConnectionOptions,
    ) -> Self {
        let pool = ChannelPool { cluster, network, find, options, channels: Mutex::default() };
        Self { inner: Arc::new(pool) }
    }

    /// The channel to a node. It connects with the first request.
    ///
    /// # Errors
    /// `unavailable` if the node's address is unknown.
    pub fn channel(&self, node: NodeId) -> Result<PeerChannel, Status> {
        let address = self.inner.find.find(node);
        let address = address.ok_or_else(|| Status::unavailable(format!("the address of node {node} is unknown")))?;
        let mut channels = self.inner.channels.lock();
        if let Some((known, channel)) = channels.get(&node)
            && *known == address
        {
            return Ok(channel.clone());
        }
        let ChannelPool { network, options, .. } = &*self.inner;
        let channel = dial_with_options(network, &address, Some(node), CONNECT_TIMEOUT, *options)?;
        let channel = PeerChannel::new(channel, RecipientInterceptor::new(self.inner.cluster, node)?);
        // Ids are never reused, so the channels of former members would pile up.
        channels.retain(|known, _| self.inner.find.find(*known).is_some());
        channels.insert(node, (address, channel.clone()));
        Ok(channel)
    }

    /// What messages call a node: its name, or its id if the name is unknown.
    pub fn name_of(&self, node: NodeId) -> String {
        self.inner.find.find_name(node).unwrap_or_else(|| node.to_string())
    }

    /// Drops a node's channel, so that the next request looks up the address again.
    pub fn forget(&self, node: NodeId) {
        self.inner.channels.lock().remove(&node);
    }
}

/// A channel to an address. It connects with the first request. If `node` is given, a private network accepts only that
/// node's certificate.
///
/// # Errors
/// `invalid_argument` if the address is not `host:port`.
pub fn dial(
    network: &Arc<dyn Network>,
    address: &str,
    node: Option<NodeId>,
    timeout: Duration,
) -> Result<Channel, Status> {
    dial_with_options(network, address, node, timeout, DEFAULT_OPTIONS)
}

fn dial_with_options(
    network: &Arc<dyn Network>,
    address: &str,
    node: Option<NodeId>,
    timeout: Duration,
    options: ConnectionOptions,
) -> Result<Channel, Status> {
    let uri = Uri::builder().scheme("http").authority(address).path_and_query("/").build();
    let uri = uri.map_err(|error| {
        Status::invalid_argument(format!("invalid address {address:?}: expected HOST:PORT ({error})"))
    })?;
    let network = Arc::clone(network);
    let connect = tower::service_fn(move |uri: Uri| {
        let network = Arc::clone(&network);
        async move {
            let authority = uri.authority().map_or("", |authority| authority.as_str());
            connect_any(&*network, authority, node, timeout).await
        }
    });
    let endpoint = Endpoint::from(uri)
        .connect_timeout(timeout)
        .tcp_nodelay(true)
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(options.window)
        .max_frame_size(MAX_FRAME_BYTES)
        // The late answer to a cancelled request counts as an error, and the count never falls. With a limit, load
        // probes that time out would end the connection with all its calls, again and again in a busy cluster.
        .http2_max_local_error_reset_streams(None)
        .http2_keep_alive_interval(options.ping_interval)
        .keep_alive_timeout(PING_TIMEOUT)
        .keep_alive_while_idle(true);
    Ok(endpoint.connect_with_connector_lazy(connect))
}

/// Metadata of the response to a removed node: the cluster that removed it.
const REMOVED_KEY: &str = "onrush-removed";

/// The response to every request of a node that was removed from the cluster.
pub fn removed_status(node: NodeId, cluster: ClusterId) -> Status {
    let mut status = Status::failed_precondition(format!("node {node} was removed from the cluster"));
    if let Ok(value) = cluster.to_string().parse() {
        status.metadata_mut().insert(REMOVED_KEY, value);
    }
    status
}

/// Whether a status says that `cluster` removed this node. Other clusters may have the same certificate authority,
/// because `onrush recover` keeps it: their removals do not count.
pub fn is_removed_status(status: &Status, cluster: ClusterId) -> bool {
    let removed_by = status.metadata().get(REMOVED_KEY).and_then(|value| value.to_str().ok());
    removed_by.and_then(|id| id.parse().ok()) == Some(cluster)
}

/// Whether a call failed before it had a connection, which proves that the other side received nothing.
pub fn never_connected(status: &Status) -> bool {
    std::iter::successors(std::error::Error::source(status), |error| error.source()).any(|error| {
        // tonic wraps the connector's errors in `ConnectError`, but not its own connect timeout: that is an
        // `io::Error` directly below the transport's error. Errors of an established connection have hyper's there.
        let inner = error.is::<tonic::transport::Error>().then(|| error.source()).flatten();
        let io_error = inner.and_then(|error| error.downcast_ref::<std::io::Error>());
        error.is::<tonic::ConnectError>() || io_error.is_some_and(|error| error.kind() == std::io::ErrorKind::TimedOut)
    })
}

/// Connects to the first address of a host that accepts.
async fn connect_any(
    network: &dyn Network,
    authority: &str,
    node: Option<NodeId>,
    timeout: Duration,
) -> std::io::Result<hyper_util::rt::TokioIo<onrush_seams::Connection>> {
    let mut last = std::io::Error::new(std::io::ErrorKind::NotFound, format!("{authority} has no address"));
    let started = Instant::now();
    let addresses = network.resolve(authority).await?;
    // What the lookup has left is divided among the addresses, so that one that drops packets does not use it up.
    let share = timeout.saturating_sub(started.elapsed()) / u32::try_from(addresses.len().max(1)).unwrap_or(u32::MAX);
    for address in addresses {
        match tokio::time::timeout(share, network.connect_to_node(address, node.map(|node| node.0))).await {
            Ok(Ok(connection)) => return Ok(hyper_util::rt::TokioIo::new(connection)),
            Ok(Err(error)) => last = error,
            Err(_) => {
                let why = format!("{address} did not answer within {share:.1?}");
                last = std::io::Error::new(std::io::ErrorKind::TimedOut, why);
            }
        }
    }
    Err(last)
}

/// The server's side of [`PeerChannels`]: refuses requests for another node or cluster, and those without a recipient.
///
/// # Errors
/// `failed_precondition` with the ids of both.
pub fn check_identity<T>(request: &Request<T>, cluster: ClusterId, me: NodeId) -> Result<(), Status> {
    // Runs for each forwarded call, so ids are compared without formatting them.
    let metadata = |key| request.metadata().get(key).and_then(|value| value.to_str().ok());
    if metadata(CLUSTER_KEY).and_then(|id| id.parse().ok()) != Some(cluster) {
        let requested = metadata(CLUSTER_KEY).unwrap_or("(none)");
        let why = format!("this node belongs to cluster {cluster}, the request is for {requested}");
        return Err(Status::failed_precondition(why));
    }
    if metadata(NODE_KEY).and_then(|id| id.parse().ok()) != Some(me) {
        let requested = metadata(NODE_KEY).unwrap_or("(none)");
        return Err(Status::failed_precondition(format!("this is node {me}, the request is for node {requested}")));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::{io, net::SocketAddr};

    use onrush_seams::{Connection, DatagramSocket, Listener};

    use super::*;

    /// A lookup takes 600 ms and finds two addresses, of which the first one drops packets.
    struct SlowNetwork;

    #[async_trait::async_trait]
    impl Network for SlowNetwork {
        async fn listen(&self, _address: SocketAddr) -> io::Result<Arc<dyn Listener>> {
            Err(io::ErrorKind::Unsupported.into())
        }

        async fn connect(&self, address: SocketAddr) -> io::Result<Connection> {
            if address.port() == 1 {
                std::future::pending::<()>().await;
            }
            Ok(Box::new(tokio::io::duplex(1).0))
        }

        async fn datagrams(&self, _address: SocketAddr) -> io::Result<Arc<dyn DatagramSocket>> {
            Err(io::ErrorKind::Unsupported.into())
        }

        async fn resolve(&self, _name: &str) -> io::Result<Vec<SocketAddr>> {
            tokio::time::sleep(Duration::from_millis(600)).await;
            Ok([1, 2].map(|port| SocketAddr::from(([10, 0, 0, 1], port))).to_vec())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn each_address_gets_a_share_of_the_time_that_a_slow_lookup_leaves() {
        let limit = Duration::from_secs(1);
        let connected = tokio::time::timeout(limit, connect_any(&SlowNetwork, "node1:7071", None, limit)).await;
        assert!(connected.is_ok_and(|connection| connection.is_ok()), "the second address accepts");
    }

    #[test]
    fn requests_for_another_node_or_cluster_are_refused() {
        let cluster = ClusterId::new();
        let mut request = Request::new(());
        assert!(check_identity(&request, cluster, NodeId(1)).is_err(), "a request without a recipient");
        request.metadata_mut().insert(CLUSTER_KEY, cluster.to_string().parse().unwrap());
        request.metadata_mut().insert(NODE_KEY, "1".parse().unwrap());
        assert!(check_identity(&request, cluster, NodeId(1)).is_ok());
        assert!(check_identity(&request, cluster, NodeId(2)).is_err());
        assert!(check_identity(&request, ClusterId::new(), NodeId(1)).is_err());
    }

    #[test]
    fn only_its_own_cluster_removes_a_node() {
        let cluster = ClusterId::new();
        let status = removed_status(NodeId(2), cluster);
        assert!(is_removed_status(&status, cluster) && !is_removed_status(&status, ClusterId::new()));
        assert!(!is_removed_status(&Status::failed_precondition("this is node 3"), cluster));
    }
}
