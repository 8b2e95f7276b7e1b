//! Recognises a cookie that this gateway has exchanged already, so that a ticket is counted once however often it is
//! sent. Pure. It is a bounded cache: a forgotten ticket loses nothing.

use std::collections::HashMap;

/// Entries in each of the two generations.
const MAX_ENTRIES: usize = 1 << 15;

/// Longer than any registration.
const GENERATION_MS: u64 = 20_000;

/// The ends of two registrations of a ticket.
#[derive(Debug, Clone, Copy)]
struct CookieExchange {
    /// In the newest cookie that the client has sent.
    sent_s: u64,
    /// In the cookie that replaced it; 0 if the ticket was admitted.
    issued_s: u64,
}

#[derive(Debug, Default)]
pub(super) struct ReplayCache {
    current: HashMap<u128, CookieExchange>,
    previous: HashMap<u128, CookieExchange>,
    rotated_ms: u64,
}

impl ReplayCache {
    fn find(&self, id: u128) -> Option<CookieExchange> {
        self.current.get(&id).or_else(|| self.previous.get(&id)).copied()
    }

    /// The end of the ticket's real registration, for a cookie that states `sent_s`.
    pub(super) fn registered_until(&self, id: u128, sent_s: u64) -> u64 {
        self.find(id).filter(|known| sent_s <= known.sent_s).map_or(sent_s, |known| known.issued_s)
    }

    pub(super) fn record(&mut self, id: u128, sent_s: u64, issued_s: u64) {
        let sent_s = self.find(id).map_or(sent_s, |known| known.sent_s.max(sent_s));
        if self.current.len() >= MAX_ENTRIES {
            self.previous = std::mem::take(&mut self.current);
        }
        self.current.insert(id, CookieExchange { sent_s, issued_s });
    }

    pub(super) fn expire(&mut self, now_ms: u64) {
        if self.rotated_ms.abs_diff(now_ms) >= GENERATION_MS {
            self.previous = std::mem::take(&mut self.current);
            self.rotated_ms = now_ms;
        }
    }
}
