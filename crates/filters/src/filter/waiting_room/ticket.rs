//! Tickets, and the signed cookies that hold them: `ID.SINCE.COUNTED_UNTIL.EXPIRES.SIGNATURE`, all in hexadecimal.

use std::fmt;

use http::{HeaderMap, HeaderValue, header::COOKIE};
use onrush_invoke::headers::split_cookies;
use subtle::ConstantTimeEq as _;

use super::{IDLE_S, TicketId};

const COOKIE_PREFIX: &str = "onrush-ticket-";

/// Bounds the signatures that one request can have checked.
const MAX_COOKIES: usize = 8;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Ticket {
    pub(super) id: u128,
    /// The arrival or, for a pass, the admission.
    pub(super) since_ms: u64,
    pub(super) state: TicketState,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TicketState {
    /// Times are seconds since the epoch.
    Waiting { counted_until_s: u64, expires_s: u64 },
    /// The ticket is a pass.
    Admitted,
}

impl Ticket {
    pub(super) const fn new(id: u128, now_ms: u64) -> Self {
        let state = TicketState::Waiting { counted_until_s: 0, expires_s: now_ms / 1_000 + IDLE_S };
        Self { id, since_ms: now_ms, state }
    }

    pub(super) fn is_pass(&self) -> bool {
        self.state == TicketState::Admitted
    }

    pub(super) fn id(&self) -> TicketId {
        TicketId(HeaderValue::try_from(format!("{:032x}", self.id)).expect("digits are a valid header value"))
    }

    fn encode(&self) -> String {
        let (counted_until_s, expires_s) = match self.state {
            TicketState::Waiting { counted_until_s, expires_s } => (counted_until_s, expires_s),
            TicketState::Admitted => (0, 0),
        };
        format!("{:032x}.{:x}.{counted_until_s:x}.{expires_s:x}", self.id, self.since_ms)
    }

    fn decode(text: &str) -> Option<Self> {
        let mut fields = text.split('.');
        let id = u128::from_str_radix(fields.next()?, 16).ok()?;
        let mut number = || u64::from_str_radix(fields.next()?, 16).ok();
        let since_ms = number()?;
        let state = match (number()?, number()?) {
            (_, 0) => TicketState::Admitted,
            (counted_until_s, expires_s) => TicketState::Waiting { counted_until_s, expires_s },
        };
        Some(Self { id, since_ms, state })
    }
}

/// Signs and verifies the tickets of one waiting room.
#[derive(Default)]
pub struct TicketSigner {
    /// New tickets belong to the first route. The others' stay valid, so that routes can join and leave a room.
    routes: Vec<RouteKeys>,
}

struct RouteKeys {
    cookie: String,
    keys: Vec<[u8; 32]>,
}

impl fmt::Debug for TicketSigner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TicketSigner").finish_non_exhaustive()
    }
}

fn sign(key: &[u8; 32], payload: &str) -> String {
    blake3::keyed_hash(key, payload.as_bytes()).to_hex()[..32].to_owned()
}

impl TicketSigner {
    /// Adds a route of the room. Its keys are for no other route, and the current one comes first.
    pub fn add_route(&mut self, name: &str, keys: Vec<[u8; 32]>) {
        let cookie = format!("{COOKIE_PREFIX}{}", &blake3::hash(name.as_bytes()).to_hex()[..12]);
        self.routes.push(RouteKeys { cookie, keys });
    }

    /// Removes the tickets of all rooms from a request, so that they keep no reply from being shared.
    pub fn remove_cookies(headers: &mut HeaderMap) {
        let is_kept = |cookie: &&[u8]| !cookie.is_empty() && !cookie.starts_with(COOKIE_PREFIX.as_bytes());
        let kept = split_cookies(headers).filter(is_kept).collect::<Vec<_>>().join(&b"; "[..]);
        match HeaderValue::from_bytes(&kept) {
            Ok(kept) if !kept.is_empty() => headers.insert(COOKIE, kept),
            _ => headers.remove(COOKIE),
        };
    }

    /// The request's tickets with a valid signature. The first route's come last.
    pub(super) fn read(&self, headers: &HeaderMap) -> impl Iterator<Item = Ticket> + use<> {
        let cookies = split_cookies(headers).filter_map(|cookie| {
            let (name, value) = str::from_utf8(cookie).ok()?.split_once('=')?;
            Some((self.routes.iter().position(|route| route.cookie == name)?, value))
        });
        let verify = |(index, value): (usize, &str)| {
            let (payload, signature) = value.rsplit_once('.')?;
            let has_signed = |key: &[u8; 32]| bool::from(sign(key, payload).as_bytes().ct_eq(signature.as_bytes()));
            let ticket = self.routes[index].keys.iter().any(has_signed).then(|| Ticket::decode(payload))??;
            Some((index, ticket))
        };
        let mut tickets: Vec<_> = cookies.take(MAX_COOKIES).filter_map(verify).collect();
        tickets.sort_by_key(|(index, _)| *index);
        tickets.into_iter().rev().map(|(_, ticket)| ticket)
    }

    /// The value of `Set-Cookie`; none without a key.
    pub(super) fn write(&self, ticket: &Ticket, max_age_s: u64, uses_tls: bool) -> Option<HeaderValue> {
        let RouteKeys { cookie, keys } = self.routes.first()?;
        let payload = ticket.encode();
        let signature = sign(keys.first()?, &payload);
        let secure = if uses_tls { "; Secure" } else { "" };
        let attributes = format!("Path=/; Max-Age={max_age_s}; HttpOnly; SameSite=Lax{secure}");
        HeaderValue::try_from(format!("{cookie}={payload}.{signature}; {attributes}")).ok()
    }

    /// A ticket's number in the lottery, which its owner cannot compute.
    pub(super) fn draw(&self, ticket: &Ticket) -> u64 {
        let key = self.routes.first().and_then(|route| route.keys.first()).unwrap_or(&[0; 32]);
        let hash = blake3::keyed_hash(key, &ticket.id.to_le_bytes());
        hash.as_bytes().first_chunk().copied().map_or(0, u64::from_le_bytes)
    }
}
