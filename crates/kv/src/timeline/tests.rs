use onrush_table::fake::FakeRows;
use proptest::prelude::*;

use super::*;
use crate::{Change, Condition, Outcome, Proposal, Write, fake::proposal};

const SECOND: i64 = 1_000;
const MINUTE: i64 = 60 * SECOND;
const HOUR: i64 = 60 * MINUTE;
const YEAR: i64 = 365 * 24 * HOUR;
const STEPS: [i64; 6] = [5 * SECOND, -5 * SECOND, 2 * HOUR, -2 * HOUR, YEAR, -YEAR];

/// A state and its leader, whose time differs from the real one by `error_ms`.
struct Group {
    state: KeySpace,
    real_ms: i64,
    error_ms: i64,
    leader: u64,
    is_confirmed: bool,
}

impl Group {
    fn new() -> Self {
        Self { state: KeySpace::default(), real_ms: 50 * YEAR, error_ms: 0, leader: 1, is_confirmed: true }
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.real_ms + self.error_ms).unwrap()
    }

    fn stamp(&self) -> LeaderStamp {
        let monotonic_ms = u64::try_from(self.real_ms).unwrap() + self.leader * 77_777;
        LeaderStamp { clock: self.leader, monotonic_ms, now_ms: self.now_ms(), is_confirmed: self.is_confirmed }
    }

    fn restart(&mut self, error_ms: i64) {
        self.leader += 1;
        self.error_ms = error_ms;
    }

    /// Takes a lock through a proposer whose time differs from the leader's. Returns whether it was free.
    fn lock_through(&mut self, proposer_error_ms: i64, name: &str, ttl_ms: i64) -> bool {
        let at_ms = self.now_ms().saturating_add_signed(proposer_error_ms);
        let proposal = Proposal { stamp: Some(self.stamp()), ..lock_proposal(at_ms, name, ttl_ms) };
        matches!(self.state.apply(&proposal).unwrap(), Outcome::Written(_))
    }

    fn lock(&mut self, name: &str, ttl_ms: i64) -> bool {
        self.lock_through(0, name, ttl_ms)
    }

    /// The remaining life of an entry after an empty proposal.
    fn remaining(&mut self, name: &str) -> Option<i64> {
        let empty = Proposal { stamp: Some(self.stamp()), ..proposal(self.now_ms(), Vec::new()) };
        self.state.apply(&empty).unwrap();
        let entry = self.state.reader().get(&empty.store, &name.parse().unwrap(), self.state.time_ms)?;
        Some(i64::try_from(entry.expires_ms? - self.now_ms()).unwrap())
    }
}

fn lock_proposal(at_ms: u64, name: &str, ttl_ms: i64) -> Proposal {
    let change = Change::Set { value: "x".into(), expires_ms: Some(at_ms.saturating_add_signed(ttl_ms)) };
    proposal(at_ms, vec![Write { key: name.parse().unwrap(), condition: Condition::Absent, change }])
}

#[test]
fn a_proposer_with_a_wrong_clock_changes_no_lifetime() {
    for error_ms in STEPS {
        let mut group = Group::new();
        assert!(group.lock("earlier", HOUR));
        assert!(group.lock_through(error_ms, "wrong", MINUTE));
        assert!(!group.lock_through(error_ms, "earlier", MINUTE));
        assert!(group.lock("later", MINUTE) && !group.lock("later", MINUTE));
        let remaining = ["earlier", "wrong", "later"].map(|name| group.remaining(name));
        assert_eq!(remaining, [HOUR, MINUTE, MINUTE].map(Some), "{error_ms}");
    }
}

#[test]
fn a_proposal_without_a_stamp_no_longer_moves_the_time() {
    let mut group = Group::new();
    group.lock("earlier", HOUR);
    group.state.apply(&lock_proposal(group.now_ms().saturating_add_signed(YEAR), "unstamped", MINUTE)).unwrap();
    assert_eq!(["earlier", "unstamped"].map(|name| group.remaining(name)), [HOUR, MINUTE].map(Some));
}

#[test]
fn a_new_leader_with_an_unconfirmed_wrong_clock_changes_no_lifetime() {
    for error_ms in STEPS {
        let mut group = Group::new();
        group.lock("earlier", HOUR);
        group.restart(error_ms);
        group.is_confirmed = false;
        assert!(group.lock("wrong", MINUTE) && !group.lock("earlier", MINUTE));

        group.restart(0);
        group.is_confirmed = true;
        assert_eq!(["earlier", "wrong"].map(|name| group.remaining(name)), [HOUR, MINUTE].map(Some), "{error_ms}");
    }
}

#[test]
fn downtime_counts_as_elapsed() {
    let mut group = Group::new();
    group.lock("short", MINUTE);
    group.lock("long", HOUR);
    group.real_ms += 10 * MINUTE;
    group.restart(0);
    assert_eq!(["short", "long"].map(|name| group.remaining(name)), [None, Some(50 * MINUTE)]);
}

#[test]
fn a_start_with_a_clock_that_is_behind_and_a_start_with_the_right_one_lose_nothing() {
    let mut group = Group::new();
    group.lock("earlier", HOUR);
    group.restart(-YEAR);
    group.lock("behind", HOUR);
    group.real_ms += MINUTE;
    group.restart(0);
    assert_eq!(["earlier", "behind"].map(|name| group.remaining(name)), [Some(59 * MINUTE); 2]);
}

#[test]
fn a_group_of_version_7_whose_time_is_ahead_recovers_and_its_expired_entries_stay_deleted() {
    let mut group = Group::new();
    // More than a few proposals delete.
    let expired: Vec<_> = (0..1_000).map(|number| format!("expired-{number}")).collect();
    for name in &expired {
        group.state.apply(&lock_proposal(group.now_ms(), name, HOUR)).unwrap();
    }
    group.state.apply(&lock_proposal(group.now_ms().saturating_add_signed(YEAR), "ahead", MINUTE)).unwrap();

    assert!(group.lock("new", MINUTE) && !group.lock("new", MINUTE));
    assert_eq!(group.state.time_ms, group.now_ms());
    assert_eq!(group.state.key_count(), 2);
    assert_eq!(group.remaining("ahead"), Some(MINUTE));
}

#[test]
fn a_restored_state_without_a_time_keeps_its_expiry_times() {
    let mut group = Group::new();
    group.lock("restored", HOUR);
    let entries = group.state.reader().entries();
    group.state = KeySpace::restore(1, 0, entries.collect::<Vec<_>>(), []);
    group.real_ms += MINUTE;
    group.is_confirmed = false;
    assert_eq!(group.remaining("restored"), Some(59 * MINUTE));
}

#[test]
fn a_step_changes_no_row_of_a_group_on_disk_and_revives_no_entry() {
    for step_ms in STEPS {
        let mut group = Group::new();
        group.state.disk_bytes = 1;
        for number in 0..1_000 {
            group.lock(&format!("short-{number:03}"), MINUTE);
            group.lock(&format!("long-{number}"), HOUR);
        }
        group.state.table = FakeRows::default().flush(&group.state.table);

        group.real_ms += MINUTE;
        group.error_ms = step_ms;
        assert_eq!(group.remaining("short-999"), None);
        assert_eq!(group.remaining("long-999"), Some(59 * MINUTE));
        let written = group.state.table.changes().filter(|(_, value)| value.is_some()).count();
        assert_eq!((written, group.state.key_count()), (0, 2_000 - 2 * 64), "two proposals have deleted some");
    }
}

#[test]
fn an_overtaken_stamp_is_not_a_step() {
    let mut group = Group::new();
    let overtaken = Proposal { stamp: Some(group.stamp()), ..proposal(group.now_ms(), Vec::new()) };
    group.real_ms += MINUTE;
    group.lock("key", HOUR);
    group.state.apply(&overtaken).unwrap();
    assert_eq!(group.state.time_ms, group.now_ms());
}

#[test]
fn an_idle_leader_proposes_only_when_entries_depend_on_it() {
    let mut group = Group::new();
    let needs_stamp = |group: &Group| group.state.reader().needs_stamp(&group.stamp());
    assert!(!needs_stamp(&group), "nothing expires");
    group.lock("key", 10 * SECOND);
    assert!(!needs_stamp(&group));

    group.error_ms = -HOUR;
    assert!(needs_stamp(&group), "a step");
    group.error_ms = 0;
    group.real_ms += 10 * SECOND;
    assert!(needs_stamp(&group), "an expired entry");
    group.lock("key", HOUR);
    group.real_ms += MINUTE;
    assert!(needs_stamp(&group), "a minute without a write");

    group.restart(0);
    assert!(needs_stamp(&group), "a new leader");
    group.is_confirmed = false;
    assert!(!needs_stamp(&group));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

    #[test]
    fn a_lock_is_held_for_its_ttl_in_real_time_whatever_steps_the_clocks_make(
        events in prop::collection::vec((0..6_usize, 0..6_usize, 0..40_i64, "[a-c]", 1..60_i64), 1..60),
        disk_bytes in 0..2_u64,
    ) {
        let mut group = Group::new();
        group.state.disk_bytes = disk_bytes;
        let mut held_until = std::collections::BTreeMap::new();
        for (leader_error, proposer_error, seconds, name, ttl_seconds) in events {
            group.real_ms += seconds * SECOND;
            group.error_ms = STEPS[leader_error];
            let is_free = held_until.get(&name).is_none_or(|until| *until <= group.real_ms);
            prop_assert_eq!(group.lock_through(STEPS[proposer_error], &name, ttl_seconds * SECOND), is_free);
            if is_free {
                held_until.insert(name, group.real_ms + ttl_seconds * SECOND);
            }
        }
    }

    #[test]
    fn no_stamp_causes_a_panic(
        stamps in prop::collection::vec(any::<(bool, u64, u64, bool, u64)>(), 1..20),
        disk_bytes in 0..2_u64,
    ) {
        let mut state = KeySpace { disk_bytes, ..KeySpace::default() };
        for (clock, monotonic_ms, now_ms, is_confirmed, at_ms) in stamps {
            let stamp = LeaderStamp { clock: clock.into(), monotonic_ms, now_ms, is_confirmed };
            state.apply(&Proposal { stamp: Some(stamp), ..lock_proposal(at_ms, &at_ms.to_string(), i64::MAX) }).unwrap();
            prop_assert_eq!(state.expiries().count() as u64, state.key_count());
        }
    }
}
