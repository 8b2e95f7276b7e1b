//! Computes the delay of a refusal with the generic cell rate algorithm (GCRA, ITU-T I.371), per namespace. Pure.

use std::{
    collections::{HashMap, hash_map::Entry},
    net::IpAddr,
    time::Duration,
};

use onrush_types::Label;
use tokio::time::Instant;

use super::{
    cost::CostEstimate,
    delay_effect::{DelayEffect, WINDOW},
};
use crate::Config;

/// The shortest `Retry-After` of an overload refusal. A client that is refused again within this time did not wait.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// The largest budget of a namespace, as time at the allowed rate: the first refusals of a burst are answered at
/// once.
const BURST: Duration = Duration::from_secs(1);

/// Upper bound of the configured delay.
const MAX_DELAY: Duration = Duration::from_secs(30);

/// Maximum number of client addresses in memory. Refusals of further ones are never delayed.
const MAX_ADDRESSES: usize = 16 << 10;

/// The rate of refusals that are answered at once.
#[derive(Debug, Clone, Copy)]
pub(super) struct RefusalRate {
    /// Time between two refusals, however cheap they are.
    min_interval: Duration,
    /// The CPU time that refusals may take, in percent of one core. Zero: no limit.
    cpu_percent: u32,
    max_delay: Duration,
    /// The maximum delay for clients that are known to retry immediately.
    loop_delay: Duration,
}

impl RefusalRate {
    /// `None` if refusals are never delayed.
    pub(super) fn new(config: &Config, cores: usize) -> Option<Self> {
        let cores = u32::try_from(cores).unwrap_or(u32::MAX);
        let min_interval = Duration::from_secs(1).checked_div(config.refusals_per_core.saturating_mul(cores))?;
        let max_delay = config.refusal_delay.min(MAX_DELAY);
        let loop_delay = config.retry_loop_delay.clamp(max_delay, MAX_DELAY);
        let cpu_percent = config.refusal_share.saturating_mul(cores);
        (!max_delay.is_zero()).then_some(Self { min_interval, cpu_percent, max_delay, loop_delay })
    }

    /// The time between two refusals that each take `cost` of CPU time.
    fn interval(&self, cost: Duration) -> Duration {
        (cost * 100).checked_div(self.cpu_percent).unwrap_or_default().max(self.min_interval)
    }
}

/// The budgets of all namespaces with recent refusals.
pub(super) struct RefusalBudgets {
    rate: RefusalRate,
    cost: CostEstimate,
    /// Time between two refusals at their current cost.
    interval: Duration,
    /// When the next refusal is due at the allowed rate: GCRA's theoretical arrival time. If it is in the past, the
    /// namespace has budget left.
    due: HashMap<Label, Instant>,
    /// The time before which a refused client should not retry.
    retry_after: HashMap<IpAddr, Instant>,
    /// Number of namespaces over budget. Each gets an equal part of the rate.
    over_budget: u32,
    effect: DelayEffect,
    last_sweep: Instant,
}

impl RefusalBudgets {
    pub(super) fn new(rate: RefusalRate, now: Instant) -> Self {
        Self {
            rate,
            cost: CostEstimate::default(),
            interval: rate.min_interval,
            due: HashMap::new(),
            retry_after: HashMap::new(),
            over_budget: 0,
            effect: DelayEffect::new(rate.max_delay, rate.loop_delay, now),
            last_sweep: now,
        }
    }

    /// Adjusts the rate to a sample of the CPU time per refusal.
    pub(super) fn record_cost(&mut self, sample: Duration) {
        self.interval = self.rate.interval(self.cost.update(sample));
    }

    /// Charges a refusal to its namespace and returns its delay. Only clients that retry too early get one.
    pub(super) fn charge(&mut self, namespace: &Label, client_address: IpAddr, now: Instant) -> Duration {
        self.sweep(now);
        let latest = now + self.effect.max_delay();
        let full_budget = now.checked_sub(BURST).unwrap_or(now);
        let next_due = match self.due.get_mut(namespace) {
            Some(due) => due,
            None => self.due.entry(namespace.clone()).or_insert(full_budget),
        };
        let due = (*next_due).clamp(full_budget, latest);
        *next_due = (due + self.interval * self.over_budget.max(1)).min(latest);

        let has_room = self.retry_after.len() < MAX_ADDRESSES;
        let client = self.retry_after.entry(client_address);
        let is_early_retry = matches!(&client, Entry::Occupied(after) if *after.get() > now);
        let delay = if is_early_retry { due.saturating_duration_since(now) } else { Duration::ZERO };
        let delay = if delay.is_zero() { delay } else { self.effect.apply(delay, now) };
        if is_early_retry || has_room {
            client.insert_entry(now + delay + RETRY_AFTER);
        }
        delay
    }

    /// Drops unused entries and counts the namespaces over budget, once per window.
    fn sweep(&mut self, now: Instant) {
        let elapsed = now.saturating_duration_since(self.last_sweep);
        if elapsed < WINDOW {
            return;
        }
        self.last_sweep = now;
        self.effect.end_window(elapsed, now);
        self.retry_after.retain(|_, after| *after > now);
        self.due.retain(|_, due| *due + BURST > now);
        let over_budget = self.due.values().filter(|due| **due > now).count();
        self.over_budget = u32::try_from(over_budget).unwrap_or(u32::MAX);
    }
}

#[cfg(test)]
mod tests {
    use std::{cmp::Reverse, collections::BinaryHeap};

    use super::*;

    const LONGEST_DELAY: Duration = Duration::from_secs(1);
    const RATE: u32 = 5_000;

    fn config() -> Config {
        Config {
            refusals_per_core: RATE,
            refusal_delay: LONGEST_DELAY,
            retry_loop_delay: LONGEST_DELAY,
            ..Config::default()
        }
    }

    fn budgets() -> RefusalBudgets {
        RefusalBudgets::new(RefusalRate::new(&config(), 1).unwrap(), Instant::now())
    }

    fn address(number: u32) -> IpAddr {
        std::net::Ipv4Addr::from(number).into()
    }

    /// Simulates clients that retry 100 µs after each refusal: their number by namespace. Returns the refusals of
    /// each namespace in the first three seconds.
    fn refusals_per_second(clients: &[(&str, u32)]) -> Vec<[u32; 3]> {
        simulate(budgets(), clients)
    }

    fn simulate<const SECONDS: usize>(mut budgets: RefusalBudgets, clients: &[(&str, u32)]) -> Vec<[u32; SECONDS]> {
        let start = Instant::now() + Duration::from_secs(10);
        let mut refusals = vec![[0; SECONDS]; clients.len()];
        let names: Vec<Label> = clients.iter().map(|(name, _)| name.parse().unwrap()).collect();
        // By nanoseconds since the start.
        let mut calls = BinaryHeap::new();
        for (namespace, (_, count)) in clients.iter().enumerate() {
            calls.extend((0..*count).map(|client| Reverse((0, namespace, client))));
        }
        while let Some(Reverse((nanos, namespace, client))) = calls.pop() {
            let address = address(client * 16 + u32::try_from(namespace).unwrap());
            let delay = budgets.charge(&names[namespace], address, start + Duration::from_nanos(nanos));
            let answered = nanos + u64::try_from(delay.as_nanos()).unwrap();
            let second = usize::try_from(answered / 1_000_000_000).unwrap();
            if let Some(count) = refusals[namespace].get_mut(second) {
                *count += 1;
                calls.push(Reverse((answered + 100_000, namespace, client)));
            }
        }
        refusals
    }

    #[test]
    fn clients_that_retry_at_once_are_refused_at_the_allowed_rate() {
        let [[first, second, third]] = refusals_per_second(&[("loud", 2_000)])[..] else { panic!() };
        assert!(first <= 2 * RATE + 10, "the rate and one burst: {first}");
        assert!(second.abs_diff(RATE) < 50 && third.abs_diff(RATE) < 50, "{second} {third}");
    }

    #[test]
    fn refusals_keep_to_their_share_of_the_cpu_whatever_they_cost() {
        for micros in [20, 40, 80] {
            let cost = Duration::from_micros(micros);
            let rate = RefusalRate::new(&Config { refusal_share: 4, ..Config::default() }, 1).unwrap();
            let mut budgets = RefusalBudgets::new(rate, Instant::now());
            (0..20).for_each(|_| budgets.record_cost(cost));

            let [seconds] = simulate::<20>(budgets, &[("loud", 2_000)])[..] else { panic!() };
            let percent = (cost * seconds[10..].iter().sum::<u32>()).as_secs_f64() * 10.0;
            assert!((3.5..4.5).contains(&percent), "{percent} % at {cost:?}: {seconds:?}");
        }
    }

    #[test]
    fn no_refusal_is_delayed_by_more_than_the_longest_delay() {
        let [[.., third]] = refusals_per_second(&[("loud", 8_000)])[..] else { panic!() };
        // One per client and second. Delays are suspended once, until twice the refusals of a window have passed: the
        // clients come in waves, so that is up to 3,000 more.
        assert!((7_950..=11_000).contains(&third), "{third}");
    }

    #[test]
    fn namespaces_over_budget_share_the_rate() {
        let [[.., one], [.., other]] = refusals_per_second(&[("loud", 1_500), ("louder", 2_000)])[..] else { panic!() };
        assert!(one.abs_diff(RATE / 2) < 200 && other.abs_diff(RATE / 2) < 200, "{one} {other}");
    }

    #[test]
    fn a_flood_delays_neither_other_namespaces_nor_clients_that_wait() {
        let mut budgets = budgets();
        let now = Instant::now() + Duration::from_secs(10);
        let flooded = "loud".parse().unwrap();
        let longest = (0..2 * RATE).map(|_| budgets.charge(&flooded, address(1), now)).max();
        assert!(longest > Some(Duration::from_millis(990)) && longest <= Some(LONGEST_DELAY), "{longest:?}");
        assert_eq!(budgets.charge(&"quiet".parse().unwrap(), address(1), now), Duration::ZERO, "another namespace");
        assert_eq!(budgets.charge(&flooded, address(2), now), Duration::ZERO, "a first refusal");
        assert!(budgets.charge(&flooded, address(2), now) > Duration::ZERO, "an early retry");
    }

    #[test]
    fn the_tables_are_bounded_and_unused_entries_are_dropped() {
        let mut budgets = budgets();
        let now = Instant::now() + Duration::from_secs(10);
        for client in 0..20_000 {
            budgets.charge(&"loud".parse().unwrap(), address(client), now);
        }
        assert_eq!(budgets.retry_after.len(), MAX_ADDRESSES);
        budgets.charge(&"other".parse().unwrap(), address(1), now + Duration::from_secs(5));
        assert_eq!((budgets.retry_after.len(), budgets.due.len()), (1, 1));
    }

    #[test]
    fn a_rate_or_a_delay_of_zero_disables_the_delays() {
        assert!(RefusalRate::new(&Config { refusals_per_core: 0, ..config() }, 4).is_none());
        assert!(RefusalRate::new(&Config { refusal_delay: Duration::ZERO, ..config() }, 4).is_none());
    }

    #[test]
    fn the_rate_is_the_lower_one_of_the_setting_and_the_share() {
        let interval = |refusal_share, micros| {
            let rate = RefusalRate::new(&Config { refusal_share, ..config() }, 4).unwrap();
            rate.interval(Duration::from_micros(micros)).as_micros()
        };
        assert_eq!([interval(5, 0), interval(5, 40), interval(0, 40)], [50, 200, 50]);
    }
}
