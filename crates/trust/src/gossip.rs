//! Encrypts gossip datagrams with XChaCha20-Poly1305 (draft-irtf-cfrg-xchacha-03), so that only members can send and
//! read them.
//!
//! ```text
//! nonce: sender (16 random bytes per process), count (8)   |   encrypted: time in ms (8), payload   |   tag (16)
//! ```
//!
//! The count and the time prevent replays.

use std::{
    collections::HashMap,
    io,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use async_trait::async_trait;
use chacha20poly1305::{
    KeyInit as _, XChaCha20Poly1305, XNonce,
    aead::{Aead as _, Payload},
};
use onrush_seams::{DatagramSocket, Entropy as _, OsEntropy, WallClock};
use onrush_system::LogLimit;
use parking_lot::Mutex;
use tracing::warn;

use crate::{Secret, SharedKeys};

const SENDER_LENGTH: usize = 16;
const NONCE_LENGTH: usize = 24;
const TIME_LENGTH: usize = 8;
const PURPOSE: &[u8] = b"onrush gossip 1";

/// How far the times of two nodes may differ. Both use the cluster's time.
const MAX_CLOCK_SKEW_MS: u64 = 300_000;
/// How many senders are remembered. More than a cluster has nodes, including restarts.
const MAX_SENDERS: usize = 4_096;

/// Returns the present keys; none before the node belongs to a cluster.
pub(crate) type KeySource = Arc<dyn Fn() -> Option<SharedKeys> + Send + Sync>;

/// A socket that encrypts its datagrams.
pub(crate) struct SealedSocket {
    inner: Arc<dyn DatagramSocket>,
    keys: KeySource,
    clock: Arc<dyn WallClock>,
    sender: [u8; SENDER_LENGTH],
    count: AtomicU64,
    senders: Mutex<HashMap<[u8; SENDER_LENGTH], ReplayWindow>>,
    refusal_log: LogLimit,
}

/// The counts that were received from one sender: the highest one, and a bitmap of the 64 before it.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ReplayWindow {
    highest: u64,
    received: u64,
    updated_ms: u64,
}

impl ReplayWindow {
    /// Records a count. False if it was received before or is too old to tell. Datagrams may arrive out of order.
    pub(crate) fn insert(&mut self, count: u64) -> bool {
        if count > self.highest {
            let moved = count - self.highest;
            let shifted = self.received.checked_shl(u32::try_from(moved).unwrap_or(u32::MAX)).unwrap_or(0);
            self.received = if moved > 64 { 0 } else { shifted | 1 << (moved - 1) };
            self.highest = count;
            return true;
        }
        let age = self.highest - count;
        if age == 0 || age > 64 || self.received & 1 << (age - 1) != 0 {
            return false;
        }
        self.received |= 1 << (age - 1);
        true
    }
}

impl SealedSocket {
    pub(crate) fn new(inner: Arc<dyn DatagramSocket>, keys: KeySource, clock: Arc<dyn WallClock>) -> Self {
        let mut sender = [0; SENDER_LENGTH];
        sender[..8].copy_from_slice(&OsEntropy.next_u64().to_le_bytes());
        sender[8..].copy_from_slice(&OsEntropy.next_u64().to_le_bytes());
        Self {
            inner,
            keys,
            clock,
            sender,
            count: AtomicU64::new(0),
            senders: Mutex::default(),
            refusal_log: LogLimit::default(),
        }
    }

    /// Encrypts a datagram. None while this node has no keys.
    pub(crate) fn seal(&self, payload: &[u8], now_ms: u64) -> Option<Vec<u8>> {
        let count = self.count.fetch_add(1, Ordering::Relaxed) + 1;
        let mut sealed = [&self.sender[..], &count.to_le_bytes()].concat();
        let message = [&now_ms.to_le_bytes(), payload].concat();
        let message = Payload { msg: &message, aad: PURPOSE };
        let text = cipher((self.keys)()?.current()).encrypt(&XNonce::try_from(&sealed[..]).ok()?, message).ok()?;
        sealed.extend(text);
        Some(sealed)
    }

    /// Decrypts a datagram. None if it is not from a member, or was received before.
    pub(crate) fn open(&self, datagram: &[u8], now_ms: u64) -> Option<Vec<u8>> {
        let (nonce, text) = datagram.split_first_chunk::<NONCE_LENGTH>()?;
        let decrypt = |key| {
            let message = Payload { msg: text, aad: PURPOSE };
            cipher(key).decrypt(nonce.into(), message).ok()
        };
        // During a key rotation some nodes encrypt with the new key already and others still with the old one.
        let mut opened = (self.keys)()?.all().find_map(decrypt)?;
        let sent_ms = u64::from_le_bytes(opened.get(..TIME_LENGTH)?.try_into().ok()?);
        let sender: [u8; SENDER_LENGTH] = nonce[..SENDER_LENGTH].try_into().ok()?;
        let count = u64::from_le_bytes(nonce[SENDER_LENGTH..].try_into().ok()?);
        if sent_ms.abs_diff(now_ms) > MAX_CLOCK_SKEW_MS || !self.record_count(sender, count, now_ms) {
            return None;
        }
        Some(opened.split_off(TIME_LENGTH))
    }

    /// Records a datagram's count. False if it was received before.
    fn record_count(&self, sender: [u8; SENDER_LENGTH], count: u64, now_ms: u64) -> bool {
        let mut senders = self.senders.lock();
        if senders.len() >= MAX_SENDERS && !senders.contains_key(&sender) {
            // After this time, old datagrams of a silent sender are refused because of their age.
            senders.retain(|_, window| window.updated_ms.abs_diff(now_ms) < 2 * MAX_CLOCK_SKEW_MS);
            if senders.len() >= MAX_SENDERS {
                return false;
            }
        }
        let window = senders.entry(sender).or_default();
        window.updated_ms = now_ms;
        window.insert(count)
    }

    fn log_refusal(&self, from: SocketAddr) {
        if let Some(suppressed) = self.refusal_log.admit() {
            warn!(
                %from,
                suppressed,
                "gossip datagram refused: from another cluster, replayed, or clocks differ by minutes"
            );
        }
    }
}

fn cipher(key: &Secret) -> XChaCha20Poly1305 {
    XChaCha20Poly1305::new(key.expose().into())
}

#[async_trait]
impl DatagramSocket for SealedSocket {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.inner.local_addr()
    }

    async fn send_to(&self, bytes: &[u8], to: SocketAddr) -> io::Result<usize> {
        let sealed = self.seal(bytes, self.clock.now_ms());
        let sealed = sealed.ok_or_else(|| io::Error::other("this node has no key for gossip yet"))?;
        self.inner.send_to(&sealed, to).await.map(|_| bytes.len())
    }

    async fn recv_from(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        let mut sealed = vec![0; 1 << 16];
        loop {
            let (length, from) = self.inner.recv_from(&mut sealed).await?;
            let opened = self.open(sealed.get(..length).unwrap_or_default(), self.clock.now_ms());
            // A payload that does not fit into the buffer is refused as well.
            let Some((opened, target)) =
                opened.as_ref().and_then(|opened| Some((opened, buffer.get_mut(..opened.len())?)))
            else {
                self.log_refusal(from);
                continue;
            };
            target.copy_from_slice(opened);
            return Ok((opened.len(), from));
        }
    }
}

#[cfg(test)]
mod tests {
    use onrush_seams::SystemClock;

    use super::*;
    use crate::fuzzing::NullSocket;

    fn node(key: &Secret) -> SealedSocket {
        node_with_keys(key.clone().into())
    }

    fn node_with_keys(keys: SharedKeys) -> SealedSocket {
        SealedSocket::new(Arc::new(NullSocket), Arc::new(move || Some(keys.clone())), Arc::new(SystemClock))
    }

    #[test]
    fn nodes_understand_each_other_during_a_key_rotation_and_a_removed_node_does_not_after_it() {
        let [old, new] = [(); 2].map(|()| Secret::random().unwrap());
        let both = |current: &Secret, other: &Secret| SharedKeys::from(current.clone()).with(other.clone());
        let before = both(&old, &new);
        let after = both(&new, &old);
        let now_ms = 1_700_000_000_000;
        for (from, to) in [(&before, &after), (&after, &before)] {
            let datagram = node_with_keys(from.clone()).seal(b"word", now_ms).unwrap();
            assert_eq!(node_with_keys(to.clone()).open(&datagram, now_ms), Some(b"word".to_vec()));
        }
        let removed = node(&old).seal(b"word", now_ms).unwrap();
        assert_eq!(node(&new).open(&removed, now_ms), None);
        assert_eq!(node(&old).open(&node(&new).seal(b"word", now_ms).unwrap(), now_ms), None);
    }

    #[test]
    fn a_datagram_is_accepted_once_and_from_members_only() {
        let key = Secret::random().unwrap();
        let sender = node(&key);
        let receiver = node(&key);
        let outsider = node(&Secret::random().unwrap());
        let now_ms = 1_700_000_000_000;
        let [first, second] = ["first", "second"].map(|text| sender.seal(text.as_bytes(), now_ms).unwrap());
        assert_eq!(receiver.open(&second, now_ms), Some(b"second".to_vec()), "datagrams may arrive out of order");
        assert_eq!(receiver.open(&first, now_ms), Some(b"first".to_vec()));
        assert_eq!(receiver.open(&first, now_ms), None, "replayed");
        assert_eq!(node(&key).open(&first, now_ms + MAX_CLOCK_SKEW_MS + 1), None, "replayed after a restart");
        assert_eq!(outsider.open(&first, now_ms), None);
        for index in 0..first.len() {
            let mut forged = first.clone();
            forged[index] ^= 1;
            assert_eq!(node(&key).open(&forged, now_ms), None, "byte {index}");
        }
        assert_eq!(receiver.open(&first[..20], now_ms), None);
    }

    /// Returns these datagrams, the last one first.
    struct ReceivedDatagrams(Mutex<Vec<Vec<u8>>>);

    #[async_trait]
    impl DatagramSocket for ReceivedDatagrams {
        fn local_addr(&self) -> io::Result<SocketAddr> {
            NullSocket.local_addr()
        }

        async fn send_to(&self, bytes: &[u8], to: SocketAddr) -> io::Result<usize> {
            NullSocket.send_to(bytes, to).await
        }

        async fn recv_from(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
            let next = self.0.lock().pop().unwrap();
            buffer[..next.len()].copy_from_slice(&next);
            Ok((next.len(), self.local_addr()?))
        }
    }

    #[tokio::test]
    async fn plain_text_datagrams_are_skipped() {
        let key = Secret::random().unwrap();
        let sealed = node(&key).seal(b"word", SystemClock.now_ms()).unwrap();
        let received = ReceivedDatagrams(Mutex::new(vec![sealed, b"plain".to_vec()]));
        let node =
            SealedSocket::new(Arc::new(received), Arc::new(move || Some(key.clone().into())), Arc::new(SystemClock));
        let mut buffer = [0; 64];
        let (length, _) = node.recv_from(&mut buffer).await.unwrap();
        assert_eq!(buffer[..length].escape_ascii().to_string(), "word");
    }

    #[test]
    fn counts_outside_the_replay_window_are_refused() {
        let mut window = ReplayWindow::default();
        assert!(window.insert(1) && window.insert(100) && !window.insert(1));
        assert!(window.insert(99) && !window.insert(99));
        let mut jumped = ReplayWindow::default();
        assert!(jumped.insert(1) && jumped.insert(65) && !jumped.insert(1));
        assert!(jumped.insert(129) && !jumped.insert(65));
        assert!(window.insert(36) && !window.insert(35) && !window.insert(100) && window.insert(101));
    }
}
