//! Gossip over TCP with nodes that do not answer over UDP, so that nodes that can reach each other have the same view.
//!
//! A round of gossip is a handshake of three messages. If the first gets no answer within half an interval, the whole
//! handshake is repeated over a connection that this node opens. One working direction is therefore enough.

use std::{
    collections::HashMap,
    io,
    net::SocketAddr,
    sync::{Arc, OnceLock},
    time::Duration,
};

use async_trait::async_trait;
use parking_lot::Mutex;
use tokio::{
    sync::{mpsc, oneshot},
    time::{Instant, sleep, timeout},
};
use tracing::{debug, warn};

/// Maximum number of concurrent handshakes, and of received frames that wait.
const MAX_HANDSHAKES: usize = 32;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);

/// UDP counts as blocked once this many handshakes have succeeded over TCP, and none over UDP.
const BLOCKED_AFTER: u32 = 10;

/// Reaches the gossip of other nodes over TCP.
#[async_trait]
pub trait GossipPeers: Send + Sync {
    /// Passes a frame to [`GossipHandle::answer_peer`](crate::GossipHandle::answer_peer) of the node with this peer
    /// address, and returns the result.
    ///
    /// # Errors
    /// The node is unknown or cannot be reached.
    async fn exchange(&self, to: SocketAddr, frame: Vec<u8>) -> io::Result<Vec<u8>>;
}

/// A frame that has arrived over TCP.
pub(crate) struct TcpFrame {
    pub(crate) frame: Vec<u8>,
    /// Dropped if the frame needs no response.
    pub(crate) response: oneshot::Sender<Vec<u8>>,
}

pub(crate) struct TcpFallback {
    interval: Duration,
    pub(crate) peers: OnceLock<Arc<dyn GossipPeers>>,
    received: mpsc::Sender<TcpFrame>,
    state: Mutex<FallbackState>,
}

#[derive(Default)]
struct FallbackState {
    /// The peers of the current handshakes, and whether they have answered over UDP.
    is_answered: HashMap<SocketAddr, bool>,
    /// Handshakes over TCP since the last answer over UDP, and the time of the last one.
    tcp_handshakes: u32,
    last_tcp_handshake: Option<Instant>,
}

impl TcpFallback {
    /// Also returns the frames for the socket. `interval` is the time between two rounds.
    pub(crate) fn new(interval: Duration) -> (Arc<Self>, mpsc::Receiver<TcpFrame>) {
        let (received, frames) = mpsc::channel(MAX_HANDSHAKES);
        (Arc::new(Self { interval, peers: OnceLock::new(), received, state: Mutex::default() }), frames)
    }

    /// The first frame of a handshake is being sent over UDP.
    pub(crate) fn watch_handshake(self: &Arc<Self>, to: SocketAddr, frame: &[u8]) {
        let Some(peers) = self.peers.get() else { return };
        let mut state = self.state.lock();
        if state.is_answered.len() < MAX_HANDSHAKES && !state.is_answered.contains_key(&to) {
            state.is_answered.insert(to, false);
            tokio::spawn(Arc::clone(self).repeat_unless_answered(Arc::clone(peers), to, frame.to_vec()));
        }
    }

    pub(crate) fn record_udp_answer(&self, from: SocketAddr) {
        let mut state = self.state.lock();
        state.tcp_handshakes = 0;
        if let Some(is_answered) = state.is_answered.get_mut(&from) {
            *is_answered = true;
        }
    }

    /// Processes a frame, and returns the response, which is empty if there is none.
    pub(crate) async fn answer(&self, frame: Vec<u8>) -> Vec<u8> {
        let (response, answered) = oneshot::channel();
        // A full queue drops frames, as a socket does.
        drop(self.received.try_send(TcpFrame { frame, response }));
        answered.await.unwrap_or_default()
    }

    pub(crate) fn is_udp_blocked(&self) -> bool {
        let state = self.state.lock();
        let is_recent = state.last_tcp_handshake.is_some_and(|time| time.elapsed() < self.interval * BLOCKED_AFTER);
        state.tcp_handshakes >= BLOCKED_AFTER && is_recent
    }

    async fn repeat_unless_answered(self: Arc<Self>, peers: Arc<dyn GossipPeers>, to: SocketAddr, frame: Vec<u8>) {
        sleep(self.interval / 2).await;
        let is_answered = self.state.lock().is_answered.get(&to) == Some(&true);
        if !is_answered {
            match timeout(HANDSHAKE_TIMEOUT, self.shake_hands(&*peers, to, frame)).await {
                Ok(Ok(())) => self.record_tcp_handshake(),
                Ok(Err(error)) => debug!(%to, %error, "gossip over TCP failed"),
                Err(_) => debug!(%to, "gossip over TCP timed out"),
            }
        }
        self.state.lock().is_answered.remove(&to);
    }

    async fn shake_hands(&self, peers: &dyn GossipPeers, to: SocketAddr, syn: Vec<u8>) -> io::Result<()> {
        let syn_ack = peers.exchange(to, syn).await?;
        if syn_ack.is_empty() {
            return Err(io::Error::other("the node has not answered"));
        }
        let ack = self.answer(syn_ack).await;
        if !ack.is_empty() {
            peers.exchange(to, ack).await?;
        }
        Ok(())
    }

    fn record_tcp_handshake(&self) {
        let mut state = self.state.lock();
        state.tcp_handshakes = state.tcp_handshakes.saturating_add(1);
        state.last_tcp_handshake = Some(Instant::now());
        if state.tcp_handshakes == BLOCKED_AFTER {
            warn!("no node answers over UDP, gossiping over TCP: open the peer port for UDP, in both directions");
        }
    }
}
