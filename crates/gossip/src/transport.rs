//! chitchat's sockets over the network seam.
//!
//! chitchat 0.13 does not expose its codec: only its own UDP socket converts messages to and from bytes. So such a
//! socket on loopback serves as the codec. For each outgoing message a second socket, the relay, receives its bytes,
//! which are framed and sent through the seam. Incoming datagrams take the same way back. A sentinel behind each
//! incoming message shows when the codec has rejected it. The cost is two loopback datagrams per message, at a few
//! messages per second.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    panic::AssertUnwindSafe,
    sync::Arc,
    time::Duration,
};

use anyhow::Context as _;
use async_trait::async_trait;
use chitchat::{
    ChitchatEnvelope, ChitchatMessage, ProtocolVersion,
    transport::{RecvOutcome, SendOutcome, Socket, Transport, UdpSocket},
};
use futures::FutureExt as _;
use onrush_seams::DatagramSocket;
use onrush_system::LogLimit;
use onrush_types::ClusterId;
use parking_lot::Mutex;
use tokio::{
    sync::{mpsc, oneshot},
    time::Instant,
};
use tracing::warn;

use crate::{
    frame::{MAX_DATAGRAM, decode_frame, encode_frame, find_size_problem},
    pieces::{self, Reassembly},
    tcp_fallback::{TcpFallback, TcpFrame},
};

/// The protocol version that every node writes. It compresses digests, so that a datagram holds more nodes.
pub(crate) const PROTOCOL: ProtocolVersion = ProtocolVersion::V1;

/// Loopback answers within microseconds; after this time the datagram is lost. A kernel with a full backlog drops
/// even datagrams that it has accepted from a sender on the same machine.
const CODEC_TIMEOUT: Duration = Duration::from_secs(1);

/// After this number of consecutive receive errors the socket counts as broken.
const MAX_RECEIVE_ERRORS: u32 = 100;

/// What chitchat is told as the sender of a frame that has arrived over TCP. It responds before it receives the next.
const TCP_PEER: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);

/// Gives the socket that was bound before to chitchat.
pub(crate) struct SeamTransport {
    cluster: ClusterId,
    datagrams: Arc<dyn DatagramSocket>,
    pub(crate) fallback: Arc<TcpFallback>,
    /// Until the socket is opened.
    tcp_frames: Mutex<Option<mpsc::Receiver<TcpFrame>>>,
}

#[async_trait]
impl Transport for SeamTransport {
    async fn open(&self, _listen: SocketAddr) -> anyhow::Result<Box<dyn Socket>> {
        Ok(Box::new(self.open_socket().await?))
    }
}

impl SeamTransport {
    /// `interval` is the time between two rounds of gossip.
    pub(crate) fn new(cluster: ClusterId, datagrams: Arc<dyn DatagramSocket>, interval: Duration) -> Self {
        let (fallback, tcp_frames) = TcpFallback::new(interval);
        Self { cluster, datagrams, fallback, tcp_frames: Mutex::new(Some(tcp_frames)) }
    }

    async fn open_socket(&self) -> anyhow::Result<SeamSocket> {
        let tcp_frames = self.tcp_frames.lock().take().context("the gossip socket is open already")?;
        Ok(SeamSocket {
            cluster: self.cluster,
            datagrams: Arc::clone(&self.datagrams),
            fallback: Arc::clone(&self.fallback),
            tcp_frames,
            tcp_response: None,
            frame_number: 0,
            reassembly: Reassembly::default(),
            codec: LoopbackCodec::open().await?,
            buffer: vec![0; MAX_DATAGRAM + 1],
            decoding: None,
            receive_errors: 0,
            rejected_log: LogLimit::default(),
            unsent_log: LogLimit::default(),
            codec_loss_log: LogLimit::default(),
        })
    }
}

struct SeamSocket {
    cluster: ClusterId,
    datagrams: Arc<dyn DatagramSocket>,
    fallback: Arc<TcpFallback>,
    tcp_frames: mpsc::Receiver<TcpFrame>,
    /// Takes the response to the last frame, if that has arrived over TCP.
    tcp_response: Option<oneshot::Sender<Vec<u8>>>,
    frame_number: u8,
    reassembly: Reassembly,
    codec: LoopbackCodec,
    buffer: Vec<u8>,
    decoding: Option<PendingMessage>,
    receive_errors: u32,
    rejected_log: LogLimit,
    unsent_log: LogLimit,
    codec_loss_log: LogLimit,
}

/// The message that the codec is decoding. Kept outside of `recv`, which must continue where it was after being
/// dropped at any await.
#[derive(Clone, Copy)]
struct PendingMessage {
    from: SocketAddr,
    length: usize,
    /// A point in time and not a duration: chitchat drops `recv` several times per second, which would restart a
    /// timeout.
    deadline: Instant,
}

#[async_trait]
impl Socket for SeamSocket {
    fn local_addr(&self) -> anyhow::Result<SocketAddr> {
        Ok(self.datagrams.local_addr()?)
    }

    /// An unreachable peer does not cause an error: the failure detector notices it.
    async fn send(&mut self, to: SocketAddr, envelope: ChitchatEnvelope) -> anyhow::Result<SendOutcome> {
        let is_syn = matches!(envelope.message, ChitchatMessage::Syn { .. });
        let Some(payload) = self.codec.encode(envelope).await? else {
            self.replace_codec().await?;
            return Ok(SendOutcome { num_bytes_sent: 0 });
        };
        let frame = encode_frame(self.cluster, payload);
        let num_bytes_sent = frame.len();
        if is_syn {
            self.fallback.watch_handshake(to, &frame);
        }
        if let Some(response) = self.tcp_response.take_if(|_| to == TCP_PEER) {
            drop(response.send(frame));
        } else if let Some(problem) = find_size_problem(&frame) {
            self.log_unsent(to, &problem);
        } else if let Err(error) = self.send_frame(frame, to).await {
            self.log_unsent(to, &error.to_string());
        }
        Ok(SendOutcome { num_bytes_sent })
    }

    async fn recv(&mut self) -> anyhow::Result<RecvOutcome> {
        loop {
            if let Some(PendingMessage { from, length, deadline }) = self.decoding {
                let Ok(message) = tokio::time::timeout_at(deadline, self.codec.next_message()).await else {
                    self.replace_codec().await?;
                    continue;
                };
                self.decoding = None;
                if let Some(envelope) = message? {
                    if from != TCP_PEER && matches!(envelope.message, ChitchatMessage::SynAck { .. }) {
                        self.fallback.record_udp_answer(from);
                    }
                    return Ok(RecvOutcome { from_addr: from, envelope, num_bytes_received: length });
                }
                self.log_rejected(from, "chitchat cannot decode it");
            }
            self.receive_frame().await?;
        }
    }
}

impl SeamSocket {
    async fn send_frame(&mut self, frame: Vec<u8>, to: SocketAddr) -> io::Result<()> {
        self.frame_number = self.frame_number.wrapping_add(1);
        for datagram in pieces::split(frame, self.frame_number) {
            self.datagrams.send_to(&datagram, to).await?;
        }
        Ok(())
    }

    /// Receives one datagram, or one frame over TCP.
    async fn receive_frame(&mut self) -> anyhow::Result<()> {
        self.tcp_response = None;
        let received = tokio::select! {
            biased;
            Some(TcpFrame { frame, response }) = self.tcp_frames.recv() => {
                self.tcp_response = Some(response);
                return self.submit_frame(TCP_PEER, &frame);
            }
            received = self.datagrams.recv_from(&mut self.buffer) => received,
        };
        let (length, from) = match received {
            Ok(received) => received,
            Err(error) if is_transient(&error) && self.receive_errors < MAX_RECEIVE_ERRORS => {
                self.receive_errors += 1;
                tokio::time::sleep(Duration::from_millis(10)).await;
                return Ok(());
            }
            Err(error) => return Err(error).context("the gossip socket is broken"),
        };
        self.receive_errors = 0;
        let Some(frame) = self.reassembly.add(from, self.buffer.get(..length).unwrap_or_default()) else {
            return Ok(());
        };
        self.submit_frame(from, &frame)
    }

    /// Passes a frame to the codec if it is valid.
    fn submit_frame(&mut self, from: SocketAddr, frame: &[u8]) -> anyhow::Result<()> {
        let length = frame.len();
        if length > MAX_DATAGRAM {
            self.log_rejected(from, "it is larger than a datagram");
            return Ok(());
        }
        match decode_frame(self.cluster, frame) {
            Ok(payload) if self.codec.submit(payload)? => {
                self.decoding = Some(PendingMessage { from, length, deadline: Instant::now() + CODEC_TIMEOUT });
            }
            Ok(_) => {}
            Err(error) => self.log_rejected(from, &error.to_string()),
        }
        Ok(())
    }

    /// After a loss, late output of the old codec could be mistaken for that of the next message.
    async fn replace_codec(&mut self) -> anyhow::Result<()> {
        self.codec = LoopbackCodec::open().await?;
        self.decoding = None;
        if let Some(suppressed) = self.codec_loss_log.admit() {
            warn!(suppressed, "gossip datagram lost on the loopback interface");
        }
        Ok(())
    }

    fn log_rejected(&self, from: SocketAddr, reason: &str) {
        if let Some(suppressed) = self.rejected_log.admit() {
            warn!(%from, reason, suppressed, "gossip datagram ignored");
        }
    }

    fn log_unsent(&self, to: SocketAddr, reason: &str) {
        if let Some(suppressed) = self.unsent_log.admit() {
            warn!(%to, reason, suppressed, "gossip datagram not sent");
        }
    }
}

/// Whether an error concerns one datagram or one peer, not the socket.
fn is_transient(error: &io::Error) -> bool {
    use io::ErrorKind as Kind;
    matches!(
        error.kind(),
        Kind::OutOfMemory
            | Kind::ConnectionReset
            | Kind::ConnectionRefused
            | Kind::Interrupted
            | Kind::WouldBlock
            | Kind::HostUnreachable
            | Kind::NetworkUnreachable
            | Kind::NetworkDown
    )
}

/// chitchat's own socket on loopback, and the relay that exchanges datagrams with it.
struct LoopbackCodec {
    chitchat_socket: UdpSocket,
    chitchat_address: SocketAddr,
    relay: tokio::net::UdpSocket,
    /// The relay's socket without tokio's readiness, which is not known yet for a new socket: the kernel decides
    /// whether a datagram can be sent.
    relay_sender: std::net::UdpSocket,
    relay_address: SocketAddr,
    buffer: Vec<u8>,
    decoded: Option<ChitchatEnvelope>,
    panicked: bool,
}

/// A `BadCluster` message in chitchat's format: magic number, protocol version, message type. Nodes of one cluster
/// never send it, because the frame already excludes other clusters.
const SENTINEL: [u8; 4] = [0x53, 0xb0, 0, 3];

/// The sentinel has four bytes and its receiver has just accepted a message, so the kernel hardly refuses it twice.
const SENTINEL_ATTEMPTS: u32 = 1_000;

impl LoopbackCodec {
    async fn open() -> anyhow::Result<Self> {
        let loopback = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let chitchat_socket = UdpSocket::open(loopback).await.context("cannot open a loopback socket for gossip")?;
        let relay_sender = std::net::UdpSocket::bind(loopback).context("cannot open a loopback socket for gossip")?;
        relay_sender.set_nonblocking(true)?;
        let relay = tokio::net::UdpSocket::from_std(relay_sender.try_clone()?)?;
        Ok(Self {
            chitchat_address: chitchat_socket.local_addr()?,
            chitchat_socket,
            relay_address: relay.local_addr()?,
            relay,
            relay_sender,
            buffer: vec![0; MAX_DATAGRAM],
            decoded: None,
            panicked: false,
        })
    }

    /// Encodes a message; `None` if its datagram was lost.
    async fn encode(&mut self, envelope: ChitchatEnvelope) -> anyhow::Result<Option<&[u8]>> {
        self.chitchat_socket.send(self.relay_address, envelope).await?;
        let receive = async {
            loop {
                let (length, from) = self.relay.recv_from(&mut self.buffer).await?;
                // Any process on this machine can send to the relay, so the sender is checked.
                if from == self.chitchat_address {
                    return io::Result::Ok(length);
                }
            }
        };
        let Ok(length) = tokio::time::timeout(CODEC_TIMEOUT, receive).await else { return Ok(None) };
        Ok(self.buffer.get(..length?))
    }

    /// Passes a message to the codec; returns false if it is certainly invalid or was lost.
    fn submit(&mut self, payload: &[u8]) -> anyhow::Result<bool> {
        if payload.len() < SENTINEL.len() || payload[..2] != SENTINEL[..2] || payload[3] >= SENTINEL[3] {
            return Ok(false);
        }
        // Without an await in between, so that both the message and the sentinel are sent or neither is.
        match self.relay_sender.send_to(payload, self.chitchat_address) {
            Ok(_) => {}
            // Gossip tolerates the loss of datagrams.
            Err(error) if is_transient(&error) => return Ok(false),
            Err(error) => return Err(error).context("cannot send to gossip's loopback socket"),
        }
        for _ in 0..SENTINEL_ATTEMPTS {
            match self.relay_sender.send_to(&SENTINEL, self.chitchat_address) {
                Ok(_) => return Ok(true),
                Err(error) if is_transient(&error) => std::hint::spin_loop(),
                Err(error) => return Err(error).context("cannot send to gossip's loopback socket"),
            }
        }
        anyhow::bail!("gossip's loopback socket refused {SENTINEL_ATTEMPTS} datagrams in a row")
    }

    /// The submitted message; `None` if the codec cannot decode it.
    async fn next_message(&mut self) -> anyhow::Result<Option<ChitchatEnvelope>> {
        loop {
            let Ok(received) = AssertUnwindSafe(self.chitchat_socket.recv()).catch_unwind().await else {
                self.panicked = true;
                continue;
            };
            let received = received?;
            if received.from_addr != self.relay_address {
                continue;
            }
            match received.envelope.message {
                ChitchatMessage::BadCluster => {
                    if std::mem::take(&mut self.panicked) {
                        warn!("gossip message ignored: chitchat panicked while decoding it");
                    }
                    return Ok(self.decoded.take());
                }
                ChitchatMessage::Syn { .. } | ChitchatMessage::SynAck { .. } | ChitchatMessage::Ack { .. } => {
                    self.decoded = Some(received.envelope);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use onrush_seams::{Network as _, TokioNetwork};
    use tokio::time::timeout;

    use super::*;

    async fn pair(cluster: ClusterId) -> (Box<dyn Socket>, Arc<dyn DatagramSocket>) {
        let loopback = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let datagrams = TokioNetwork.datagrams(loopback).await.unwrap();
        let transport = SeamTransport::new(cluster, Arc::clone(&datagrams), Duration::ZERO);
        (transport.open(loopback).await.unwrap(), datagrams)
    }

    fn syn() -> ChitchatEnvelope {
        let message = ChitchatMessage::Syn { cluster_id: "c".into(), digest: Default::default() };
        ChitchatEnvelope { version: PROTOCOL, message }
    }

    #[tokio::test]
    async fn a_message_arrives_after_invalid_datagrams() {
        let cluster = ClusterId::new();
        let (mut one, _) = pair(cluster).await;
        let (mut other, _) = pair(cluster).await;
        let (mut other_cluster, _) = pair(ClusterId::new()).await;
        let to = other.local_addr().unwrap();
        let raw = TokioNetwork.datagrams(SocketAddr::from((Ipv4Addr::LOCALHOST, 0))).await.unwrap();
        let mut broken = SENTINEL.to_vec();
        broken[3] = 1;
        broken.extend([0xff; 64]);
        for bytes in [
            b"junk".to_vec(),
            encode_frame(cluster, b""),
            encode_frame(cluster, &SENTINEL),
            encode_frame(cluster, &broken),
        ] {
            raw.send_to(&bytes, to).await.unwrap();
        }
        other_cluster.send(to, syn()).await.unwrap();
        one.send(to, syn()).await.unwrap();
        let received = timeout(Duration::from_secs(5), other.recv()).await.unwrap().unwrap();
        assert_eq!(received.envelope, syn());
        assert_eq!(received.from_addr, one.local_addr().unwrap());
    }

    #[tokio::test]
    async fn a_large_message_is_sent_in_small_datagrams() {
        let cluster = ClusterId::new();
        let message = || ChitchatMessage::Syn { cluster_id: "c".repeat(5_000), digest: Default::default() };
        let large = || ChitchatEnvelope { version: PROTOCOL, message: message() };
        let (_, datagrams) = pair(cluster).await;
        let transport = SeamTransport::new(cluster, datagrams, Duration::ZERO);
        let mut sender = transport.open_socket().await.unwrap();
        let (mut receiver, raw) = pair(cluster).await;
        let to = raw.local_addr().unwrap();
        let mut buffer = vec![0; MAX_DATAGRAM];

        sender.send(to, large()).await.unwrap();
        assert!(raw.recv_from(&mut buffer).await.unwrap().0 < 1_200);
        sender.send(to, large()).await.unwrap();
        assert_eq!(timeout(Duration::from_secs(5), receiver.recv()).await.unwrap().unwrap().envelope, large());
    }

    #[tokio::test]
    async fn a_new_codec_accepts_messages_at_once() {
        for _ in 0..200 {
            let mut codec = LoopbackCodec::open().await.unwrap();
            let payload = codec.encode(syn()).await.unwrap().unwrap().to_vec();
            let mut fresh = LoopbackCodec::open().await.unwrap();
            // Without an await on the new socket, the reactor does not know its readiness yet.
            assert!(fresh.submit(&payload).unwrap());
            assert_eq!(fresh.next_message().await.unwrap(), Some(syn()));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_still_receives_gossip_after_a_datagram_is_lost_on_loopback() {
        let loopback = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let cluster = ClusterId::new();
        let datagrams = TokioNetwork.datagrams(loopback).await.unwrap();
        let mut socket = SeamTransport::new(cluster, datagrams, Duration::ZERO).open_socket().await.unwrap();
        // The codec was given a message that never arrives there.
        socket.decoding = Some(PendingMessage { from: loopback, length: 9, deadline: Instant::now() + CODEC_TIMEOUT });
        let (mut other, _) = pair(cluster).await;
        other.send(socket.local_addr().unwrap(), syn()).await.unwrap();
        // As chitchat does: it drops `recv` at each tick.
        for _ in 0..20 {
            if let Ok(received) = timeout(CODEC_TIMEOUT / 10, socket.recv()).await {
                return assert_eq!(received.unwrap().envelope, syn());
            }
        }
        panic!("the message does not arrive");
    }

    #[tokio::test]
    async fn a_dropped_recv_neither_loses_nor_repeats_a_message() {
        let cluster = ClusterId::new();
        let (mut one, _) = pair(cluster).await;
        let (mut other, _) = pair(cluster).await;
        let to = other.local_addr().unwrap();
        for _ in 0..20 {
            one.send(to, syn()).await.unwrap();
            // Polled once and dropped, at different awaits.
            let mut received = None;
            for polls in 0..1_000 {
                let once = futures::poll!(Box::pin(other.recv()));
                if let std::task::Poll::Ready(outcome) = once {
                    received = Some(outcome.unwrap());
                    break;
                }
                assert!(polls < 999, "the message does not arrive");
                tokio::task::yield_now().await;
                // Gives the reactor time to see what has arrived.
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
            assert_eq!(received.unwrap().envelope, syn());
        }
        assert!(timeout(Duration::from_millis(50), other.recv()).await.is_err(), "a repeated message");
    }
}
