//! Crowds on several gateways, with seeded randomness and reports that are late or lost.

use serde_json::{Value, json};

use super::{
    tests::{START_MS, build},
    *,
};

const STEP_MS: u64 = 50;

/// A linear congruential generator.
struct Random(u64);

impl Random {
    fn below(&mut self, limit: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % limit
    }
}

#[derive(Default)]
struct Scenario {
    gateways: usize,
    clients: u64,
    /// They arrive evenly within this time.
    arrival_ms: u64,
    /// Whether a client stays on one gateway, 80 % of them on the first. Otherwise each request goes to any.
    is_sticky: bool,
    /// Whether clients return exactly after `retry_after_s`. Otherwise they load a page, which takes a while.
    is_application: bool,
    /// The percentage of clients that give up within a minute.
    leaving: u64,
    /// The first gateway is away during this time, and then starts empty.
    outage_ms: std::ops::Range<u64>,
    /// Senders and receivers whose reports are all lost.
    broken_links: &'static [(usize, usize)],
}

/// Times count from the start.
struct Client {
    ticket: Option<Ticket>,
    draw: u64,
    gateway: usize,
    arrived_ms: u64,
    leaves_ms: u64,
    admitted_ms: Option<u64>,
}

struct Simulation {
    room: WaitingRoom,
    scenario: Scenario,
    random: Random,
    queues: Vec<TicketQueue>,
    clients: Vec<Client>,
    /// The clients whose next request is due, by step.
    requests: Vec<Vec<usize>>,
    /// By step: sender, receiver and report.
    reports: Vec<Vec<(usize, usize, QueueReport)>>,
}

impl Simulation {
    /// Returns the arrival and the admission of each admitted client, in the order of arrival.
    fn run(settings: Value, scenario: Scenario, seed: u64) -> Vec<(u64, u64)> {
        let steps = 6_000;
        let mut random = Random(seed);
        let mut requests = vec![Vec::new(); steps + 400];
        let mut clients = Vec::new();
        for index in 0..scenario.clients {
            let arrived_ms = index * scenario.arrival_ms / scenario.clients;
            let leaves_ms =
                if random.below(100) < scenario.leaving { arrived_ms + random.below(60_000) } else { u64::MAX };
            let gateway = if random.below(100) < 80 { 0 } else { random.below(scenario.gateways as u64) as usize };
            requests[(arrived_ms / STEP_MS) as usize].push(clients.len());
            let draw = random.below(1 << 30);
            clients.push(Client { ticket: None, draw, gateway, arrived_ms, leaves_ms, admitted_ms: None });
        }
        let queues = (0..scenario.gateways).map(|_| TicketQueue::default()).collect();
        let reports = vec![Vec::new(); steps + 10];
        let mut simulation = Self { room: build(settings), scenario, random, queues, clients, requests, reports };

        for step in 0..steps {
            simulation.exchange(step);
            for client in std::mem::take(&mut simulation.requests[step]) {
                simulation.request(client, step);
            }
        }
        simulation.clients.iter().filter_map(|client| Some((client.arrived_ms, client.admitted_ms?))).collect()
    }

    fn exchange(&mut self, step: usize) {
        let elapsed_ms = step as u64 * STEP_MS;
        let gateways = self.queues.len();
        for (sender, receiver, report) in std::mem::take(&mut self.reports[step]) {
            self.queues[receiver].receive(receiver as u64, sender as u64, report, START_MS + elapsed_ms);
        }
        if self.scenario.outage_ms.contains(&elapsed_ms) {
            self.queues[0] = TicketQueue::resumed();
        }
        let ticks =
            |sender: &usize| step == 0 || (step + sender).is_multiple_of((TicketQueue::TICK_MS / STEP_MS) as usize);
        for sender in (0..gateways).filter(ticks) {
            let report = self.queues[sender].tick(&self.room, gateways as u32, START_MS + elapsed_ms);
            let Some(report) = report.filter(|_| sender > 0 || !self.scenario.outage_ms.contains(&elapsed_ms)) else {
                continue;
            };
            for receiver in (0..gateways).filter(|receiver| *receiver != sender) {
                if self.random.below(100) >= 5 && !self.scenario.broken_links.contains(&(sender, receiver)) {
                    self.reports[step + 1 + self.random.below(3) as usize].push((sender, receiver, report.clone()));
                }
            }
        }
    }

    fn request(&mut self, index: usize, step: usize) {
        let elapsed_ms = step as u64 * STEP_MS;
        let client = &mut self.clients[index];
        if elapsed_ms > client.leaves_ms {
            return;
        }
        let first = usize::from(self.scenario.outage_ms.contains(&elapsed_ms));
        if !self.scenario.is_sticky || client.gateway < first {
            client.gateway = first + self.random.below((self.queues.len() - first) as u64) as usize;
        }

        let now_ms = START_MS + elapsed_ms;
        let ticket =
            client.ticket.unwrap_or_else(|| Ticket::new(((index as u128) << 64) | u128::from(client.draw), now_ms));
        assert!(self.room.is_valid(&ticket, now_ms), "a client that keeps asking has lost its place");
        let (ticket, wait) = self.room.advance(&mut self.queues[client.gateway], ticket, client.draw, now_ms);
        client.ticket = Some(ticket);
        match wait {
            Some(wait) => {
                let delay = if self.scenario.is_application {
                    wait.retry_after_ms() / STEP_MS
                } else {
                    wait.refresh_s * 1_000 / STEP_MS + self.random.below(6)
                };
                self.requests[step + delay as usize].push(index);
            }
            None => client.admitted_ms = Some(elapsed_ms),
        }
    }
}

/// Checks each period of 30 s that starts in this range of seconds.
fn assert_rate(admissions: &[(u64, u64)], per_second: u64, starts_s: std::ops::Range<u64>, case: &str) {
    for start_s in starts_s {
        let period = start_s * 1_000..(start_s + 30) * 1_000;
        let count = admissions.iter().filter(|(_, admitted_ms)| period.contains(admitted_ms)).count() as u64;
        assert!(count.abs_diff(per_second * 30) <= per_second * 3, "{case}: {count} admissions from second {start_s}");
    }
}

/// The longest time for which a client still waited after the admission of one from a later slot.
fn longest_overtaking_ms(admissions: &[(u64, u64)]) -> u64 {
    let mut latest_ms = 0_u64;
    let mut longest_ms = 0;
    for slot in admissions.chunk_by(|one, other| one.0 / SLOT_MS == other.0 / SLOT_MS) {
        let times = slot.iter().map(|(_, admitted_ms)| *admitted_ms);
        longest_ms = latest_ms.saturating_sub(times.clone().min().unwrap()).max(longest_ms);
        latest_ms = times.max().unwrap().max(latest_ms);
    }
    longest_ms
}

#[test]
fn admissions_keep_their_rate_and_order() {
    let crowd = || Scenario { gateways: 3, clients: 1_500, arrival_ms: 20_000, ..Scenario::default() };
    for (case, scenario) in [
        ("one gateway", Scenario { gateways: 1, ..crowd() }),
        ("uneven load", Scenario { is_sticky: true, ..crowd() }),
        ("many gateways", Scenario { gateways: 8, ..crowd() }),
        ("a sudden crowd", Scenario { arrival_ms: 3_000, ..crowd() }),
        ("half of them leave", Scenario { clients: 3_000, leaving: 50, ..crowd() }),
        ("a gateway is killed", Scenario { outage_ms: 25_000..u64::MAX, ..crowd() }),
        ("it restarts immediately", Scenario { outage_ms: 25_000..26_000, ..crowd() }),
        ("the busiest one is killed", Scenario { is_sticky: true, outage_ms: 25_000..45_000, ..crowd() }),
    ] {
        let staying = scenario.clients * (100 - scenario.leaving) / 100;
        let admissions = Simulation::run(json!({ "new-users": "20/s" }), scenario, 2);
        assert!(admissions.len() as u64 >= staying, "{case}: {}", admissions.len());
        assert_rate(&admissions, 20, 0..40, case);
        let overtaking_ms = longest_overtaking_ms(&admissions);
        assert!(overtaking_ms <= 5_000, "{case}: overtaken for {overtaking_ms} ms");
    }
}

#[test]
fn punctual_clients_and_a_killed_gateway_cause_no_waves() {
    for is_sticky in [false, true] {
        let crowd = Scenario { gateways: 3, clients: 3_000, arrival_ms: 50_000, ..Scenario::default() };
        let scenario = Scenario { is_application: true, is_sticky, outage_ms: 45_300..u64::MAX, ..crowd };
        let admissions = Simulation::run(json!({ "new-users": "40/s" }), scenario, 1);
        for start_ms in (10_000..60_000).step_by(250) {
            let count = admissions.iter().filter(|(_, at_ms)| (start_ms..start_ms + 10_000).contains(at_ms)).count();
            assert!(count.abs_diff(400) <= 24, "{count} admissions from {start_ms} ms; sticky: {is_sticky}");
        }
    }
}

#[test]
fn below_the_rate_hardly_any_client_waits() {
    let scenario =
        Scenario { gateways: 3, clients: 1_400, arrival_ms: 100_000, is_sticky: true, ..Scenario::default() };
    let admissions = Simulation::run(json!({ "new-users": "20/s" }), scenario, 1);
    let delayed = admissions.iter().filter(|(arrived_ms, admitted_ms)| admitted_ms > arrived_ms).count();
    assert!(admissions.len() == 1_400 && delayed <= 14, "{delayed}");
}

#[test]
fn a_low_rate_holds_for_all_gateways_together() {
    let scenario = Scenario { gateways: 5, clients: 100, arrival_ms: 50_000, ..Scenario::default() };
    let admissions = Simulation::run(json!({ "new-users": "12/m" }), scenario, 1);
    assert!((55..=65).contains(&admissions.len()), "{}", admissions.len());
}

#[test]
fn arrivals_before_the_opening_are_shuffled_and_precede_later_ones() {
    let scenario = Scenario { gateways: 3, clients: 2_000, arrival_ms: 80_000, ..Scenario::default() };
    let admissions = Simulation::run(json!({ "new-users": "20/s", "opens": "2027-03-01T10:01:00Z" }), scenario, 1);
    assert!(admissions.iter().all(|(_, admitted_ms)| *admitted_ms >= 60_000));
    assert_rate(&admissions, 20, 60..120, "after the opening");

    let (early, late) = admissions.split_at(1_500);
    let mean_ms = |part: &[(u64, u64)]| part.iter().map(|(_, at_ms)| at_ms).sum::<u64>() / part.len() as u64;
    assert!(mean_ms(&early[..500]).abs_diff(mean_ms(&early[1_000..])) < 5_000);
    let last_early_ms = early.iter().map(|(_, at_ms)| *at_ms).max().unwrap();
    assert!(late.iter().all(|(_, at_ms)| at_ms + 5_000 >= last_early_ms));
}

#[test]
fn the_clients_of_every_gateway_get_their_turn_if_some_reports_never_arrive() {
    let cases: [(usize, &'static [(usize, usize)]); 4] =
        [(2, &[(1, 0)]), (3, &[(1, 0)]), (3, &[(0, 1), (1, 0)]), (4, &[(1, 0), (2, 0), (3, 0)])];
    for (gateways, broken_links) in cases {
        let crowd = Scenario { gateways, clients: 6_000, arrival_ms: 60_000, ..Scenario::default() };
        let admissions =
            Simulation::run(json!({ "new-users": "20/s" }), Scenario { is_sticky: true, broken_links, ..crowd }, 1);
        // With all reports, the clients of the first 10 s are admitted within 50 s.
        let early =
            admissions.iter().filter(|(arrived_ms, admitted_ms)| *arrived_ms < 10_000 && *admitted_ms < 120_000);
        assert_eq!(early.count(), 1_000, "{broken_links:?}");
        let admitted = admissions.iter().filter(|(_, admitted_ms)| *admitted_ms < 60_000).count();
        assert!(admitted <= 2 * 20 * 60, "{broken_links:?}: {admitted}");
    }
}
