//! Lets a fast client have a whole block of a file waiting in the kernel.
//!
//! `tcp-unsent-bytes` divides a block into several writes, each with its own wake-up. Pages of `sendfile` are shared,
//! so more of them cost little memory. But a slow client would then take longer than the write timeout to free space.

use std::{io, time::Duration};

use socket2::SockRef;
use tokio::{net::TcpStream, time::Instant};

/// A block of 1 MiB with its head. A client is fast once it has taken this much within [`WINDOW`].
const FAST_BYTES: u32 = 1_100 << 10;

const WINDOW: Duration = Duration::from_secs(1);

/// How fast a connection takes files.
#[derive(Debug, Default)]
pub(crate) enum ClientSpeed {
    #[default]
    Unknown,
    Measuring {
        since: Instant,
        bytes: usize,
    },
    Fast,
}

impl ClientSpeed {
    /// Counts a write with `sendfile`, and raises the socket's limit of unsent bytes when the client proves fast.
    pub(crate) fn record_write(&mut self, socket: &TcpStream, written: usize) -> io::Result<()> {
        let (since, bytes) = match *self {
            Self::Fast => return Ok(()),
            Self::Measuring { since, bytes } if since.elapsed() < WINDOW => (since, bytes + written),
            Self::Unknown | Self::Measuring { .. } => (Instant::now(), written),
        };
        if bytes < FAST_BYTES as usize {
            *self = Self::Measuring { since, bytes };
            return Ok(());
        }

        *self = Self::Fast;
        let socket = SockRef::from(socket);
        // 0 selects the kernel's default, which is unlimited.
        if (1..FAST_BYTES).contains(&socket.tcp_notsent_lowat()?) {
            socket.set_tcp_notsent_lowat(FAST_BYTES)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_fast_client_gets_a_higher_limit_and_none_gets_a_lower_one() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let cases = [(1 << 10, WINDOW / 8, FAST_BYTES), (1 << 10, WINDOW, 1 << 10), (4 << 20, WINDOW / 8, 4 << 20)];
        for (configured, interval, expected) in cases {
            let socket = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
            SockRef::from(&socket).set_tcp_notsent_lowat(configured).unwrap();
            let mut speed = ClientSpeed::default();
            for _ in 0..8 {
                speed.record_write(&socket, 256 << 10).unwrap();
                tokio::time::advance(interval).await;
            }
            assert_eq!(SockRef::from(&socket).tcp_notsent_lowat().unwrap(), expected, "{configured}, {interval:?}");
        }
    }
}
