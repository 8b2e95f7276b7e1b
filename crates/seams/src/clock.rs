//! The wall clock and randomness. Durations are measured with tokio's clock instead.

use std::time::{SystemTime, UNIX_EPOCH};

use rand::Rng as _;

/// The date and time. It may jump, so durations are never computed from it. In a cluster it is the time of the majority
/// of the members' clocks (docs/operate/clocks.md); the defaults describe a machine that has only its own clock.
pub trait WallClock: Send + Sync {
    /// Milliseconds since the Unix epoch.
    fn now_ms(&self) -> u64;

    /// Whether a majority of the clocks has confirmed this time. Nothing may be deleted because of an unconfirmed one.
    fn is_confirmed(&self) -> bool {
        true
    }

    /// How often the time has been set back. The period between two such events is an era.
    fn era(&self) -> u64 {
        0
    }

    /// The latest time that this clock has shown in `era` or after it. A credential of that era is valid only if it
    /// expires later, so that setting the time back does not make it valid again.
    fn latest_ms_since(&self, _era: u64) -> u64 {
        self.now_ms()
    }

    /// The latest time that this clock has shown in the current era.
    fn latest_ms(&self) -> u64 {
        self.latest_ms_since(self.era())
    }
}

/// The operating system's clock.
#[derive(Debug, Clone, Copy, Default)]
pub struct SystemClock;

impl WallClock for SystemClock {
    fn now_ms(&self) -> u64 {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
    }
}

/// A source of random numbers.
pub trait Entropy: Send + Sync {
    /// 64 random bits.
    fn next_u64(&self) -> u64;
}

/// The thread's random number generator, seeded by the operating system.
#[derive(Debug, Clone, Copy, Default)]
pub struct OsEntropy;

impl Entropy for OsEntropy {
    fn next_u64(&self) -> u64 {
        rand::rng().next_u64()
    }
}
