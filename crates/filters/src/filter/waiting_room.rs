//! `waiting-room`: admits new clients at a fixed rate, in the order of their arrival.
//!
//! A signed cookie holds all that is known about a client. Gateways only count the waiting tickets by their time of
//! arrival, and exchange these counts. `docs/internals/design/crowds.md` has the reasons.

mod queue; // the counts, and admission (pure)
mod replays; // cookies that are sent more than once (pure)
mod response; // what a waiting client gets
mod ticket; // the cookie and its signature

use std::{
    net::IpAddr,
    sync::{Mutex, PoisonError},
    time::{Duration, UNIX_EPOCH},
};

use http::{HeaderMap, HeaderName, HeaderValue};
use onrush_invoke::InvokeError;
use onrush_system::{GcraTable, RateQuota};
use onrush_types::{Code, Rate};
use serde::Deserialize;

pub use self::{
    queue::{QueueReport, TicketQueue},
    ticket::TicketSigner,
};
use self::{
    queue::{SLOT_MS, SlotRegistration},
    response::WaitStatus,
    ticket::{Ticket, TicketState},
};
use super::{FieldError, Filter, FilterParameter};
use crate::{
    FilterRejection, GatewayCount,
    caller_key::{CountBy, KeyHasher},
    parameter_types::PositiveDuration,
};

/// The request header with the id of the client's ticket.
pub(crate) const TICKET_HEADER: HeaderName = HeaderName::from_static("x-onrush-ticket");

/// Arrivals before `opens` are spread over this many slots before it.
const LOTTERY_SLOTS: u64 = 6_000;

const MAX_REFRESH_S: u64 = 15;

/// The first requests after the opening are spread over this time.
const OPENING_SPREAD_S: u64 = 3;

/// Applications return up to this much earlier than a page. With whole seconds, tickets that arrived together would
/// keep returning together, and admissions would come in waves.
const MAX_JITTER_MS: u64 = 500;

/// How long after its expected return a ticket is still counted.
const GRACE_S: u64 = 4;

/// How long a waiting ticket keeps its place without a request.
const IDLE_S: u64 = 300;

/// A ticket with a shorter wait is not extended. Otherwise a client could stay at the front, and hand out copies.
const FRONT_S: u64 = 30;

/// The longest wait after the opening.
const MAX_WAIT_MS: u64 = 86_400_000;

/// A pass from further in the future was dated by a wrong clock.
const MAX_SKEW_MS: u64 = 60_000;

/// Addresses that `tickets-per-ip` keeps track of.
const MAX_ADDRESSES: usize = 65_536;

#[derive(Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct WaitingRoomSettings {
    new_users: Rate,
    session: Option<PositiveDuration>,
    opens: Option<serde_json::Value>,
    page: Option<String>,
    tickets_per_ip: Option<Rate>,
}

/// The filter of one route. Its queue is a [`TicketQueue`].
#[derive(Debug)]
pub struct WaitingRoom {
    interval: Duration,
    session: Duration,
    /// 0 for a room that is always open.
    opens_ms: u64,
    page: Option<String>,
    tickets_per_ip: Option<(Rate, KeyHasher, GcraTable)>,
}

/// A request as a waiting room sees it.
#[derive(Debug, Clone, Copy)]
pub struct RoomRequest<'a> {
    /// Its cookies and `Accept`.
    pub headers: &'a HeaderMap,
    /// The client's address, as far as trusted proxies report it.
    pub client: IpAddr,
    /// Whether the cookie gets the attribute `Secure`.
    pub uses_tls: bool,
    /// The cluster's time.
    pub now_ms: u64,
    /// The id of a new ticket.
    pub random: u128,
    /// The `page` of the request's own route.
    pub page: Option<&'a str>,
}

/// What a waiting room does with a request.
#[derive(Debug)]
pub struct RoomDecision {
    /// For `Set-Cookie`, whatever the response turns out to be. None if the client has a valid pass already.
    pub cookie: Option<HeaderValue>,
    /// The ticket of an admitted client, or the response to another one.
    pub outcome: Result<TicketId, FilterRejection>,
}

/// As an extension of a request, it becomes the header `x-onrush-ticket`.
#[derive(Debug, Clone)]
pub struct TicketId(pub(crate) HeaderValue);

impl Filter for WaitingRoom {
    const NAME: &'static str = "waiting-room";
    const SUMMARY: &'static str = "Admits new users at a fixed rate for the whole cluster, first come, first served. \
        The others get 429 with a page that refreshes itself, or with JSON. The function sees the id of the user's \
        ticket in `x-onrush-ticket`.";
    const EXAMPLE: &'static str = r#"{ use = "waiting-room", new-users = "600/m", session = "10m" }"#;
    const PARAMETERS: &'static [FilterParameter] = &[
        FilterParameter {
            name: "new-users",
            form: r#""600/m""#,
            default: None,
            meaning: "admissions per period, evenly spaced, on all gateways together",
        },
        FilterParameter {
            name: "session",
            form: r#""10m""#,
            default: Some("10m"),
            meaning: "how long an admission lasts, at least 1s. Requests do not extend it",
        },
        FilterParameter {
            name: "opens",
            form: r#""2027-03-01T10:00:00Z""#,
            default: Some("(none: it is open)"),
            meaning: "no user is admitted before this time, and earlier arrivals get a random place. With `Z` or an \
                offset such as `+01:00`",
        },
        FilterParameter {
            name: "page",
            form: r#""/wait.html""#,
            default: Some("(a plain page)"),
            meaning: "an HTML file among the function's assets, in which `{{position}}` and `{{wait}}` are replaced",
        },
        FilterParameter {
            name: "tickets-per-ip",
            form: r#""20/h""#,
            default: Some("(no limit)"),
            meaning: "new tickets that each gateway gives to one client address (IPv6 by its /64)",
        },
    ];
    type Settings = WaitingRoomSettings;

    fn build(settings: WaitingRoomSettings, _: &GatewayCount) -> Result<Self, Vec<FieldError>> {
        let invalid = |field, reason| vec![FieldError::new(field, reason)];
        let session = settings.session.map_or(Duration::from_secs(600), |session| session.0);
        if session < Duration::from_secs(1) {
            return Err(invalid("session", "must be at least 1s"));
        }
        let opens_ms = settings.opens.as_ref().map_or(Some(0), parse_time).ok_or_else(|| {
            invalid("opens", "expected a time with its zone, such as \"2027-03-01T10:00:00Z\" or \"...+01:00\"")
        })?;
        let page = settings.page.map(|page| format!("/{}", page.trim_start_matches('/')));
        let is_file = |page: &String| {
            let is_name = |name: &str| !name.is_empty() && !name.starts_with('.') && !name.contains(['?', '#', ':']);
            page.len() <= 512 && page.split('/').skip(1).all(is_name)
        };
        if !page.as_ref().is_none_or(is_file) {
            return Err(invalid("page", "expected the path of a file within the assets, such as \"/wait.html\""));
        }

        let tickets_per_ip =
            settings.tickets_per_ip.map(|rate| (rate, KeyHasher::default(), GcraTable::new(MAX_ADDRESSES)));
        Ok(Self { interval: settings.new_users.interval(), session, opens_ms, page, tickets_per_ip })
    }
}

/// An RFC 3339 time in milliseconds since the epoch. TOML's time without quotes arrives as a table with one text.
fn parse_time(value: &serde_json::Value) -> Option<u64> {
    let text = value.get("$__toml_private_datetime").unwrap_or(value).as_str()?.to_ascii_uppercase().replace(' ', "T");
    let (local, offset_minutes) = match text.strip_suffix('Z') {
        Some(local) => (local, 0),
        None => {
            let (local, offset) = text.split_at_checked(text.len().checked_sub(6)?)?;
            let (sign, offset) = offset.split_at_checked(1)?;
            let (hours, minutes) = offset.split_once(':')?;
            let hours = hours.parse::<u8>().ok().filter(|hours| *hours < 24)?;
            let minutes = i64::from(hours) * 60 + i64::from(minutes.parse::<u8>().ok().filter(|it| *it < 60)?);
            match sign {
                "+" => (local, minutes),
                "-" => (local, -minutes),
                _ => return None,
            }
        }
    };
    let since_epoch = humantime::parse_rfc3339(&format!("{local}Z")).ok()?.duration_since(UNIX_EPOCH).ok()?;
    u64::try_from(since_epoch.as_millis()).ok()?.checked_add_signed(-offset_minutes * 60_000)
}

impl WaitingRoom {
    /// Routes of one function share a queue and its tickets if this is the same for them.
    pub const fn terms(&self) -> (Duration, Duration, u64) {
        (self.interval, self.session, self.opens_ms)
    }

    /// The path of its page among the function's assets.
    pub fn page(&self) -> Option<&str> {
        self.page.as_deref()
    }

    /// The time between two tickets of one address, if that is limited.
    pub fn address_interval(&self) -> Option<Duration> {
        self.tickets_per_ip.as_ref().map(|(rate, ..)| rate.interval())
    }

    /// Admissions per second.
    fn rate(&self) -> f64 {
        1.0 / self.interval.as_secs_f64()
    }

    /// Admits a request, or gives it a place in the queue. A forged or expired ticket counts as none.
    pub fn check(&self, queue: &Mutex<TicketQueue>, signer: &TicketSigner, request: RoomRequest<'_>) -> RoomDecision {
        let now_ms = request.now_ms;
        let valid = signer.read(request.headers).filter(|ticket| self.is_valid(ticket, now_ms));
        let known = valid.max_by_key(Ticket::is_pass);
        if let Some(pass) = known.filter(Ticket::is_pass) {
            return RoomDecision { cookie: None, outcome: Ok(pass.id()) };
        }
        if known.is_none()
            && let Err(error) = self.check_address(&request)
        {
            return RoomDecision { cookie: None, outcome: Err(FilterRejection::from(error).by(Self::NAME)) };
        }

        let ticket = known.unwrap_or_else(|| Ticket::new(request.random, now_ms));
        let draw = signer.draw(&ticket);
        let (ticket, wait) =
            self.advance(&mut queue.lock().unwrap_or_else(PoisonError::into_inner), ticket, draw, now_ms);
        let max_age_s = if wait.is_some() { IDLE_S } else { self.session.as_secs() + 1 };
        let outcome = match wait {
            Some(wait) => Err(FilterRejection::Answered(Box::new(wait.to_response(request.headers, request.page)))),
            None => Ok(ticket.id()),
        };
        RoomDecision { cookie: signer.write(&ticket, max_age_s, request.uses_tls), outcome }
    }

    fn is_valid(&self, ticket: &Ticket, now_ms: u64) -> bool {
        match ticket.state {
            TicketState::Admitted => {
                let age = Duration::from_millis(now_ms.saturating_sub(ticket.since_ms));
                age < self.session && (self.opens_ms..=now_ms + MAX_SKEW_MS).contains(&ticket.since_ms)
            }
            TicketState::Waiting { expires_s, .. } => {
                now_ms / 1_000 < expires_s && now_ms.saturating_sub(ticket.since_ms.max(self.opens_ms)) < MAX_WAIT_MS
            }
        }
    }

    fn check_address(&self, request: &RoomRequest<'_>) -> Result<(), InvokeError> {
        let Some((rate, hasher, table)) = &self.tickets_per_ip else { return Ok(()) };
        let key = hasher.caller_key(&CountBy::Ip, request.client, request.headers, None);
        let quota = RateQuota::new(rate.interval(), rate.burst().get());
        table.admit(key, quota, Duration::from_millis(request.now_ms)).map_err(|wait| {
            let message = format!(
                "this address has asked for more than {rate} tickets (filter waiting-room); keep cookies, and try later"
            );
            InvokeError::refused(Code::RateLimited, message).retry_after(wait)
        })
    }

    /// Exchanges a waiting ticket for a pass, or for a newer ticket and its wait. `draw` is its number in the lottery.
    fn advance(&self, queue: &mut TicketQueue, ticket: Ticket, draw: u64, now_ms: u64) -> (Ticket, Option<WaitStatus>) {
        let TicketState::Waiting { counted_until_s: sent_s, expires_s } = ticket.state else { return (ticket, None) };
        let counted_until_s = queue.replays.registered_until(ticket.id, sent_s);
        let now_s = now_ms / 1_000;
        let slot = if ticket.since_ms < self.opens_ms {
            (self.opens_ms / SLOT_MS).saturating_sub(1 + draw % LOTTERY_SLOTS)
        } else {
            ticket.since_ms / SLOT_MS
        };
        let is_counted = counted_until_s > now_s;
        if is_counted {
            queue.cancel(SlotRegistration { slot, until_s: counted_until_s });
        }
        let until_open_s = self.opens_ms.saturating_sub(now_ms).div_ceil(1_000);
        if until_open_s == 0 && queue.try_admit(slot, is_counted) {
            queue.replays.record(ticket.id, sent_s, 0);
            return (Ticket { since_ms: now_ms, state: TicketState::Admitted, ..ticket }, None);
        }

        let jitter_ms = ticket.id as u64 % MAX_JITTER_MS;
        let status = if until_open_s == 0 {
            let (position, wait_s) = queue.estimate(slot, self.rate());
            // Early enough even if two thirds of the tickets ahead leave.
            WaitStatus { position: Some(position), wait_s, refresh_s: (wait_s / 3).clamp(1, MAX_REFRESH_S), jitter_ms }
        } else {
            // Nothing may reveal the place yet, or clients would draw until they have a good one.
            let refresh_s = (until_open_s + ticket.id as u64 % OPENING_SPREAD_S).min(MAX_REFRESH_S);
            WaitStatus { position: None, wait_s: until_open_s, refresh_s, jitter_ms }
        };
        let counted_until_s = now_s + status.refresh_s + GRACE_S;
        queue.register(SlotRegistration { slot, until_s: counted_until_s });
        queue.replays.record(ticket.id, sent_s, counted_until_s);
        let expires_s = if until_open_s > 0 || status.wait_s > FRONT_S { now_s + IDLE_S } else { expires_s };
        (Ticket { state: TicketState::Waiting { counted_until_s, expires_s }, ..ticket }, Some(status))
    }
}

#[cfg(test)]
mod simulation;
#[cfg(test)]
mod tests;
