//! Reserves ports for tests that run in parallel. Seed lists need port numbers before a node binds them, so a port on
//! 127.0.0.1 is reserved by binding the same number on 127.0.0.2.

use std::net::{Ipv4Addr, TcpListener, UdpSocket};

use rand::RngExt as _;

/// Below the kernel's range for outgoing connections, which could otherwise take a port before the node does.
const RANGE: std::ops::Range<u16> = 12_000..32_000;

/// A port on 127.0.0.1, reserved until this is dropped.
#[derive(Debug)]
pub struct Port {
    number: u16,
    _reservation: TcpListener,
}

impl Port {
    /// Reserves a random port.
    ///
    /// # Panics
    /// If none of 1,000 is free.
    pub fn reserve() -> Self {
        let mut random = rand::rng();
        let found = (0..1_000).find_map(|_| Self::reserve_number(random.random_range(RANGE)));
        found.unwrap_or_else(|| panic!("no free port in {RANGE:?}"))
    }

    /// Reserves this port, if it is free and tests may use it.
    pub fn reserve_number(number: u16) -> Option<Self> {
        let reservation = TcpListener::bind((Ipv4Addr::new(127, 0, 0, 2), number)).ok()?;
        let address = (Ipv4Addr::LOCALHOST, number);
        let is_free = RANGE.contains(&number) && TcpListener::bind(address).is_ok() && UdpSocket::bind(address).is_ok();
        is_free.then_some(Self { number, _reservation: reservation })
    }

    /// The port number.
    pub const fn number(&self) -> u16 {
        self.number
    }

    /// `127.0.0.1:PORT`.
    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.number)
    }
}
