use http::header::COOKIE;
use serde_json::{Value, json};

use super::*;

/// 2027-03-01T10:00:00Z.
pub(super) const START_MS: u64 = 1_803_895_200_000;

pub(super) fn build(settings: Value) -> WaitingRoom {
    WaitingRoom::build(serde_json::from_value(settings).unwrap(), &GatewayCount::default()).unwrap()
}

fn signer(route: &str, keys: &[u8]) -> TicketSigner {
    let mut signer = TicketSigner::default();
    signer.add_route(route, keys.iter().map(|key| [*key; 32]).collect());
    signer
}

/// One gateway, whose time the test sets.
struct TestRoom {
    room: WaitingRoom,
    queue: Mutex<TicketQueue>,
    signer: TicketSigner,
    now_ms: u64,
    requests: u128,
}

impl TestRoom {
    fn new(settings: Value) -> Self {
        let room = build(settings);
        let mut test = Self { room, queue: Mutex::default(), signer: signer("a", &[1]), now_ms: START_MS, requests: 0 };
        test.pass_time(0);
        test
    }

    fn pass_time(&mut self, seconds: u64) {
        self.now_ms += seconds * 1_000;
        self.queue.lock().unwrap().tick(&self.room, 1, self.now_ms);
    }

    /// Updates the cookie like a browser. Returns the ticket's id if the request is admitted.
    fn send(&mut self, cookie: &mut String) -> Option<HeaderValue> {
        self.requests += 1;
        let headers = HeaderMap::from_iter([(COOKIE, format!("a=b; {cookie}").parse().unwrap())]);
        let request = RoomRequest {
            headers: &headers,
            client: [192, 0, 2, 1].into(),
            uses_tls: true,
            now_ms: self.now_ms,
            random: self.requests,
            page: None,
        };
        let decision = self.room.check(&self.queue, &self.signer, request);
        if let Some(new) = decision.cookie {
            new.to_str().unwrap().split(';').next().unwrap().clone_into(cookie);
        }
        decision.outcome.ok().map(|id| id.0)
    }
}

#[test]
fn a_pass_needs_its_signature_and_ends_with_its_session() {
    let mut test = TestRoom::new(json!({ "new-users": "1/h", "session": "1m" }));
    let mut pass = String::new();
    let id = test.send(&mut pass).unwrap();
    for index in 0..pass.len() {
        let mut forged = pass.clone();
        forged.replace_range(index..=index, if &pass[index..=index] == "1" { "2" } else { "1" });
        assert_eq!(test.send(&mut forged), None, "byte {index}");
    }
    for (other, is_accepted) in [(signer("b", &[1]), false), (signer("a", &[2]), false), (signer("a", &[2, 1]), true)] {
        test.signer = other;
        assert_eq!(test.send(&mut pass.clone()).is_some(), is_accepted);
    }

    test.pass_time(59);
    assert_eq!(test.send(&mut pass), Some(id));
    test.pass_time(1);
    assert_eq!(test.send(&mut pass), None);
}

#[test]
fn copies_of_a_waiting_ticket_share_its_id_and_the_rate_and_expire() {
    let mut test = TestRoom::new(json!({ "new-users": "1/s" }));
    let mut ticket = String::new();
    while test.send(&mut ticket).is_some() {
        ticket.clear();
    }

    // The owner takes all the credit with copies, and has the original renewed whenever there is none.
    let mut ids = Vec::new();
    for _ in 0..IDLE_S - 1 {
        test.pass_time(1);
        ids.extend((0..5).filter_map(|_| test.send(&mut ticket.clone())));
        assert_eq!(test.send(&mut ticket), None);
    }
    assert!((250..300).contains(&ids.len()) && ids.iter().all(|id| *id == ids[0]), "{}", ids.len());
    test.pass_time(10);
    assert_ne!(test.send(&mut ticket).unwrap(), ids[0]);
}

#[test]
fn a_cookie_that_is_sent_again_and_again_counts_once() {
    let mut test = TestRoom::new(json!({ "new-users": "1/h" }));
    test.send(&mut String::new()).unwrap();
    let mut ticket = String::new();
    let mut versions = Vec::new();
    for _ in 0..30 {
        assert_eq!(test.send(&mut ticket), None);
        versions.push(ticket.clone());
        assert!(versions.iter().all(|old| test.send(&mut old.clone()).is_none()));
        test.pass_time(1);
        assert_eq!(test.queue.lock().unwrap().waiting(), 1);
    }
}

#[test]
fn a_new_opening_ends_all_sessions() {
    let mut test = TestRoom::new(json!({ "new-users": "1/s" }));
    let mut cookie = String::new();
    let id = test.send(&mut cookie);
    test.room = build(json!({ "new-users": "1/s", "opens": "2027-03-01T10:01:00Z" }));
    test.pass_time(60);
    assert!(id.is_some() && test.send(&mut cookie) != id);
}

#[test]
fn an_address_gets_a_limited_number_of_tickets() {
    let mut test = TestRoom::new(json!({ "new-users": "100/s", "tickets-per-ip": "2/h" }));
    let mut cookies = [const { String::new() }; 3];
    assert_eq!(cookies.each_mut().map(|cookie| test.send(cookie).is_some()), [true, true, false]);
    assert!(cookies[2].is_empty() && test.send(&mut cookies[0]).is_some());
}

#[test]
fn the_opening_needs_a_time_zone() {
    for text in ["2027-03-01T10:00:00Z", "2027-03-01 11:30:00+01:30", "2027-03-01t05:00:00.000-05:00"] {
        assert_eq!(parse_time(&text.into()), Some(START_MS), "{text}");
    }
    let unquoted: toml::Table = "opens = 2027-03-01T10:00:00Z".parse().unwrap();
    assert_eq!(parse_time(&serde_json::to_value(&unquoted["opens"]).unwrap()), Some(START_MS));
    for text in ["2027-03-01T10:00:00", "2027-03-01", "tomorrow", "", "2027-03-01T10:00:00+25:00", "ääääää"] {
        assert_eq!(parse_time(&text.into()), None, "{text}");
    }
}
