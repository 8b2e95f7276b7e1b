//! Entry points for fuzzing: gossip datagrams. They panic if an invariant is violated.

use std::{collections::BTreeSet, io, net::SocketAddr, sync::Arc};

use async_trait::async_trait;
use onrush_seams::DatagramSocket;

use crate::{
    Secret,
    gossip::{ReplayWindow, SealedSocket},
};

const NOW_MS: u64 = 1_700_000_000_000;

/// Arbitrary bytes do not decrypt, and neither does a member's datagram after a byte of it was changed.
pub fn check_datagram(bytes: &[u8]) {
    let keys = || Some(Secret::from([7; 32]).into());
    let node = || SealedSocket::new(Arc::new(NullSocket), Arc::new(keys), Arc::new(onrush_seams::SystemClock));
    let sender = node();
    let receiver = node();
    assert_eq!(receiver.open(bytes, NOW_MS), None);
    let mut sealed = sender.seal(bytes, NOW_MS).expect("the node has a key");
    assert_eq!(receiver.open(&sealed, NOW_MS).as_deref(), Some(bytes));
    assert_eq!(receiver.open(&sealed, NOW_MS), None, "a replay was accepted");
    if let [index, change, ..] = *bytes
        && change != 0
    {
        let index = usize::from(index) % sealed.len();
        sealed[index] ^= change;
        assert_eq!(node().open(&sealed, NOW_MS), None, "byte {index} was changed");
    }
}

/// In any order, each count is accepted once, unless it is more than 64 behind the highest. Each input byte is a step
/// forwards, or backwards if it is odd.
pub fn check_replay_window(bytes: &[u8]) {
    let mut window = ReplayWindow::default();
    let mut accepted = BTreeSet::from([0]);
    let mut count = 1_u64;
    for step in bytes {
        let distance = u64::from(step / 2);
        count = if step % 2 == 0 { count + distance } else { count.saturating_sub(distance) };
        let highest = accepted.last().copied().unwrap_or_default();
        let expected = !accepted.contains(&count) && count + 64 >= highest;
        assert_eq!(window.insert(count), expected, "{count} after {highest}");
        if expected {
            accepted.insert(count);
        }
    }
}

/// A socket that discards what is sent and never receives.
pub(crate) struct NullSocket;

#[async_trait]
impl DatagramSocket for NullSocket {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(([127, 0, 0, 1], 1).into())
    }

    async fn send_to(&self, bytes: &[u8], _to: SocketAddr) -> io::Result<usize> {
        Ok(bytes.len())
    }

    async fn recv_from(&self, _buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        std::future::pending().await
    }
}
