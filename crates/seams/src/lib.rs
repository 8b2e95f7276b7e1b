//! Interfaces that a simulation replaces: the network ([`Network`]), and the wall clock with randomness
//! ([`WallClock`], [`Entropy`]). The store of Raft's log has openraft's own traits, and tests pause tokio's clock.
//!
//! Knows: sockets and the operating system's clock. Does not know: any protocol.
mod clock;
mod net;

pub use self::{
    clock::{Entropy, OsEntropy, SystemClock, WallClock},
    net::{Connection, DatagramSocket, Listener, Network, Stream, TokioNetwork},
};
