//! The network of a node in a private cluster: connections are encrypted, and both ends are authenticated.

mod bootstrap; // the authority and the first tokens of a new cluster
mod certificates; // issues, renews and installs nodes' certificates
mod time_requests; // connections that do not depend on the time

use std::{
    io,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::{Arc, atomic::AtomicU64},
};

use arc_swap::ArcSwap;
use async_trait::async_trait;
use onrush_seams::{Connection, DatagramSocket, Listener, Network, SystemClock, WallClock};
use onrush_server::Accept;
use onrush_types::{ClusterId, NodeId};
use parking_lot::Mutex;
use rustls::{ClientConfig, ServerConfig};
use tokio::sync::watch;

pub use self::{bootstrap::BootstrapTokens, certificates::CertificateRenewal};
use crate::{
    Fingerprint, SharedKeys, Token, TokenKind, TrustError, Vault,
    authority::{Authority, AuthorityScope, node_hostname},
    client_network::connect_tls,
    gossip::SealedSocket,
    join::JoinKey,
    member_keys::{KEYS_FILE, MemberKeys},
    tls,
    tls_listener::{ConnectedNodes, TlsListener, handshake_queue},
    verify::ServerCheck,
};

/// A network whose connections are private.
pub struct PrivateNetwork {
    inner: Arc<dyn Network>,
    /// Decides whether certificates have expired and datagrams are recent.
    clock: Arc<dyn WallClock>,
    dir: PathBuf,
    key_storage: KeyStorage,
    join_token: Option<Token>,
    join_key: JoinKey,
    /// For the authority that this node creates if it forms a cluster.
    authority_scope: Mutex<AuthorityScope>,
    membership: Arc<ArcSwap<Membership>>,
    /// Held from reading the keys to storing changed ones.
    update: Mutex<()>,
    peers: Arc<ConnectedNodes>,
    expected_node: watch::Sender<Option<NodeId>>,
}

/// Where a node keeps its private key and the cluster's shared keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyStorage {
    /// In its data directory.
    Disk,
    /// Only in this process, for a node that joins anew at each start.
    Memory,
}

/// The node's keys, if it belongs to a cluster, and the TLS configurations that follow from them.
struct Membership {
    keys: Option<MemberKeys>,
    peer_server: Arc<ServerConfig>,
    client_server: Option<Arc<ServerConfig>>,
    /// For connections to members by id.
    member_client: Option<Arc<ClientConfig>>,
    /// For connections to addresses where any node may answer.
    fingerprint_client: Arc<ClientConfig>,
    /// For requests to members for their time.
    time_client: Option<Arc<ClientConfig>>,
}

impl Membership {
    /// `authority` verifies servers at addresses where any node may answer.
    fn member(
        keys: MemberKeys,
        authority: Option<Fingerprint>,
        clock: &Arc<dyn WallClock>,
    ) -> Result<Self, TrustError> {
        let time_client = tls::client_by_fingerprint(Some(keys.fingerprint()), ServerCheck::NamesMember, clock)?;
        Ok(Self {
            peer_server: Arc::new(tls::peer_server(&keys, clock)?),
            client_server: Some(Arc::new(tls::client_server(&keys)?)),
            member_client: Some(Arc::new(tls::member_client(&keys, clock)?)),
            fingerprint_client: Arc::new(tls::client_by_fingerprint(authority, ServerCheck::ValidNow, clock)?),
            time_client: Some(Arc::new(time_client)),
            keys: Some(keys),
        })
    }

    /// The state of a node that does not belong to a cluster yet. Its certificate is self-signed.
    fn pristine(
        authority: Option<Fingerprint>,
        expected_node: watch::Sender<Option<NodeId>>,
        clock: &Arc<dyn WallClock>,
    ) -> Result<Self, TrustError> {
        let own = Authority::generate(ClusterId::new(), &AuthorityScope::Unlimited, "")?;
        Ok(Self {
            keys: None,
            peer_server: Arc::new(tls::pristine_server(own, expected_node)?),
            client_server: None,
            member_client: None,
            time_client: None,
            fingerprint_client: Arc::new(tls::client_by_fingerprint(authority, ServerCheck::ValidNow, clock)?),
        })
    }
}

impl PrivateNetwork {
    /// The files in the data directory that belong to one membership.
    pub const MEMBER_FILES: [&str; 2] = [KEYS_FILE, crate::join::KEY_FILE];

    /// As [`open_with_clock`](Self::open_with_clock), with the system clock and keys on the disk.
    ///
    /// # Errors
    /// The text is not a join token, or stored keys are unreadable.
    pub fn open(
        dir: &Path,
        inner: Arc<dyn Network>,
        has_identity: bool,
        join_token: Option<&str>,
    ) -> Result<Arc<Self>, TrustError> {
        Self::open_with_clock(dir, inner, Arc::new(SystemClock), has_identity, join_token, KeyStorage::Disk)
    }

    /// Opens the network of the node with this data directory. `has_identity` says whether the directory holds a
    /// member's identity; otherwise the node can join a cluster with `join_token`.
    ///
    /// # Errors
    /// The text is not a join token, or stored keys are unreadable.
    pub fn open_with_clock(
        dir: &Path,
        inner: Arc<dyn Network>,
        clock: Arc<dyn WallClock>,
        has_identity: bool,
        join_token: Option<&str>,
        key_storage: KeyStorage,
    ) -> Result<Arc<Self>, TrustError> {
        let join_token = join_token.map(|text| Token::parse(text, TokenKind::Join)).transpose();
        let join_token = join_token.map_err(TrustError::at("--join-token"))?;
        if has_identity {
            // Not earlier: a node with a certificate but without a stored identity repeats its join request.
            JoinKey::remove(dir)?;
        }
        let join_key = JoinKey::open(dir)?;
        let expected_authority = join_token.as_ref().map(|token| token.authority);
        let expected_node = watch::Sender::default();
        let membership = match MemberKeys::read(&dir.join(KEYS_FILE))? {
            Some(keys) if has_identity => {
                let authority = keys.fingerprint();
                Membership::member(keys, Some(authority), &clock)?
            }
            // The node was interrupted while it joined or formed its cluster, and will repeat that.
            Some(keys) => Membership::member(keys, expected_authority, &clock)?,
            None => Membership::pristine(expected_authority, expected_node.clone(), &clock)?,
        };
        Ok(Arc::new(Self {
            inner,
            clock,
            dir: dir.to_owned(),
            key_storage,
            join_token,
            join_key,
            authority_scope: Mutex::default(),
            membership: Arc::new(ArcSwap::from_pointee(membership)),
            update: Mutex::default(),
            peers: Arc::default(),
            expected_node,
        }))
    }

    /// The node that members of a cluster expect at this address, while this node does not belong to a cluster.
    pub fn expected_node(&self) -> watch::Receiver<Option<NodeId>> {
        self.expected_node.subscribe()
    }

    /// Whether this node has the keys of a private cluster.
    pub fn is_member(&self) -> bool {
        self.membership.load().keys.is_some()
    }

    /// The fingerprint of the cluster's authority, which is part of every token.
    pub fn fingerprint(&self) -> Option<Fingerprint> {
        self.membership.load().keys.as_ref().map(MemberKeys::fingerprint)
    }

    /// The keys that all nodes share; none before this node belongs to a cluster.
    pub fn shared_keys(&self) -> Option<SharedKeys> {
        self.membership.load().keys.as_ref().map(|keys| keys.shared.clone())
    }

    /// Changes the shared keys, on disk first. Does nothing if `change` returns none or the same keys.
    ///
    /// # Errors
    /// The keys cannot be written.
    pub fn update_shared_keys(&self, change: impl FnOnce(&SharedKeys) -> Option<SharedKeys>) -> Result<(), TrustError> {
        let _update = self.update.lock();
        let Some(keys) = self.membership.load().keys.clone() else { return Ok(()) };
        match change(&keys.shared).filter(|shared| *shared != keys.shared) {
            Some(shared) => self.store_keys(MemberKeys { shared, ..keys }),
            None => Ok(()),
        }
    }

    /// A vault that always uses the present shared keys.
    pub fn vault(&self) -> Vault {
        let membership = Arc::clone(&self.membership);
        Vault::with_key_source(move || membership.load().keys.as_ref().map(|keys| keys.shared.clone()))
    }

    /// Encrypts the connections of the peer listener. [`find_peer`](Self::find_peer) identifies their nodes.
    pub fn wrap_peer_listener<A: Accept>(&self, inner: A) -> TlsListener<A> {
        let membership = Arc::clone(&self.membership);
        let config = Arc::new(move || Arc::clone(&membership.load().peer_server));
        TlsListener {
            inner,
            config,
            nodes: Arc::clone(&self.peers),
            next_connection: AtomicU64::new(0),
            handshakes: handshake_queue(),
        }
    }

    /// Encrypts the connections of a listener for clients. Until the node belongs to a cluster, its certificate is
    /// self-signed.
    pub fn wrap_client_listener<A: Accept>(&self, inner: A) -> TlsListener<A> {
        let membership = Arc::clone(&self.membership);
        let config = Arc::new(move || {
            let membership = membership.load();
            Arc::clone(membership.client_server.as_ref().unwrap_or(&membership.peer_server))
        });
        TlsListener {
            inner,
            config,
            nodes: Arc::default(),
            next_connection: AtomicU64::new(0),
            handshakes: handshake_queue(),
        }
    }

    /// The node at the other end of a connection to the peer listener, as named in its certificate.
    pub fn find_peer(&self, address: SocketAddr) -> Option<NodeId> {
        self.peers.get(address)
    }

    /// Stores the keys and uses them for new connections.
    fn store_keys(&self, keys: MemberKeys) -> Result<(), TrustError> {
        let authority = keys.fingerprint();
        // Fails if a key and its certificate do not match, before anything is written.
        let membership = Membership::member(keys.clone(), Some(authority), &self.clock)?;
        if self.key_storage == KeyStorage::Disk {
            keys.write(&self.dir.join(KEYS_FILE))?;
        }
        keys.write_authority(&self.dir)?;
        self.membership.store(Arc::new(membership));
        Ok(())
    }
}

#[async_trait]
impl Network for PrivateNetwork {
    async fn listen(&self, address: SocketAddr) -> io::Result<Arc<dyn Listener>> {
        self.inner.listen(address).await
    }

    async fn connect(&self, address: SocketAddr) -> io::Result<Connection> {
        self.connect_to_node(address, None).await
    }

    async fn connect_to_node(&self, address: SocketAddr, node: Option<u64>) -> io::Result<Connection> {
        let membership = self.membership.load_full();
        let (config, name) = match (node, &membership.member_client) {
            (Some(node), Some(config)) => (config, node_hostname(node)),
            (Some(_), None) => return Err(io::Error::other("this node does not belong to a cluster yet")),
            (None, _) => (&membership.fingerprint_client, "onrush".to_owned()),
        };
        connect_tls(config, name, self.inner.connect(address).await?).await
    }

    async fn datagrams(&self, address: SocketAddr) -> io::Result<Arc<dyn DatagramSocket>> {
        let membership = Arc::clone(&self.membership);
        let keys = Arc::new(move || membership.load().keys.as_ref().map(|keys| keys.shared.clone()));
        Ok(Arc::new(SealedSocket::new(self.inner.datagrams(address).await?, keys, Arc::clone(&self.clock))))
    }

    async fn resolve(&self, name: &str) -> io::Result<Vec<SocketAddr>> {
        self.inner.resolve(name).await
    }
}

#[cfg(test)]
mod tests;
