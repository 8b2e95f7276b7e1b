use std::{assert_matches, collections::BTreeMap};

use onrush_types::RequestId;
use proptest::prelude::*;

use super::*;
use crate::{Key, KeyRange, fake::proposal};

fn key(text: &str) -> Key {
    text.parse().unwrap()
}

fn set(name: &str, value: &str) -> Write {
    Write::new(key(name), Change::Set { value: value.to_owned().into(), expires_ms: None })
}

fn add(name: &str, amount: i64) -> Write {
    Write::new(key(name), Change::Add { amount, expires_ms: None })
}

fn read(state: &KeySpace, name: &str, now_ms: u64) -> Option<String> {
    let entry = state.reader().get(&proposal(0, vec![]).store, &key(name), now_ms)?;
    Some(String::from_utf8_lossy(&entry.value).into_owned())
}

#[test]
fn a_condition_refuses_all_writes_of_a_proposal() {
    let mut state = KeySpace::default();
    let Outcome::Written(first) = state.apply(&proposal(1, vec![set("a", "1")])).unwrap() else { panic!() };
    let swap = |revision| Write { condition: Condition::Revision(revision), ..set("a", "2") };
    let create = Write { condition: Condition::Absent, ..set("a", "3") };
    let conflict = Conflict { key: key("a"), revision: Some(first.revision) };
    for refused in [swap(first.revision + 1), create.clone()] {
        let outcome = state.apply(&proposal(1, vec![set("b", "1"), refused])).unwrap();
        assert_eq!(outcome, Outcome::Conflict(conflict.clone()));
    }
    assert_eq!(read(&state, "b", 1), None);
    assert_matches!(state.apply(&proposal(1, vec![swap(first.revision)])).unwrap(), Outcome::Written(_));
    assert_eq!(read(&state, "a", 1).as_deref(), Some("2"));
    let missing = Write { key: key("c"), ..swap(1) };
    assert_eq!(
        state.apply(&proposal(1, vec![missing])).unwrap(),
        Outcome::Conflict(Conflict { key: key("c"), revision: None })
    );
    let absent = Write { key: key("c"), ..create };
    assert_matches!(state.apply(&proposal(1, vec![absent])).unwrap(), Outcome::Written(_));
}

#[test]
fn a_refused_size_beyond_64_bits_leaves_the_totals_as_they_were() {
    let mut state = KeySpace::default();
    let reference = |name, content_bytes| {
        let change = Change::SetReference { value: "x".into(), expires_ms: None, content_bytes };
        Proposal { quota: Quota::fixed(1_000, 1_000, 100), ..proposal(1, vec![Write::new(key(name), change)]) }
    };
    state.apply(&reference("small", 7)).unwrap();

    let huge = reference("huge", u64::MAX);
    assert_matches!(state.apply(&huge).unwrap(), Outcome::Refused { code: Code::TooLarge, .. });
    assert_eq!(state.content_bytes(&huge.store.namespace), 7);
}

#[test]
fn a_repeated_request_returns_its_first_outcome_and_has_no_effect() {
    let mut state = KeySpace::default();
    let increment = proposal(1, vec![add("n", 2)]);
    let first = state.apply(&increment).unwrap();
    assert_eq!(first, Outcome::Written(Written { revision: 1, counters: vec![2] }));
    assert_eq!(state.apply(&increment).unwrap(), first);
    assert_eq!(read(&state, "n", 1).as_deref(), Some("2"));
    for step in 1..=REMEMBERED_MS / MAX_AGING_MS + 1 {
        assert_eq!(state.apply(&increment).unwrap(), first);
        state.apply(&proposal(1 + step * MAX_AGING_MS, vec![])).unwrap();
    }
    assert!(!state.outcomes.contains_key(&increment.request), "the outcome is forgotten in time");
}

#[test]
fn a_repeated_change_of_several_keys_has_one_outcome_although_the_keys_have_changed() {
    let draw = |visitor: &str| {
        let winner = Write { condition: Condition::Absent, ..set(visitor, "won") };
        let bound = Write::new(key("stock"), Change::Check { min: Some(0), max: None });
        proposal(1, vec![winner, add("stock", -1), bound])
    };
    let mut state = KeySpace::default();
    state.apply(&proposal(1, vec![set("stock", "1")])).unwrap();
    let draws = [draw("ada"), draw("ada"), draw("bob")];
    let first = draws.each_ref().map(|draw| state.apply(draw).unwrap());
    assert_matches!(&first, [Outcome::Written(_), Outcome::Conflict(_), Outcome::Refused { code: Code::Conflict, .. }]);

    // Now each of them would succeed.
    state.apply(&proposal(1, vec![set("stock", "5"), Write::new(key("ada"), Change::Delete)])).unwrap();
    assert_eq!(draws.each_ref().map(|draw| state.apply(draw).unwrap()), first);
    assert_eq!(["stock", "ada", "bob"].map(|name| read(&state, name, 1)), [Some("5".to_owned()), None, None]);
}

#[test]
fn a_proposer_with_a_wrong_clock_does_not_erase_outcomes() {
    const HOUR_MS: u64 = 3_600_000;
    let mut state = KeySpace::default();
    let increment = proposal(HOUR_MS, vec![add("n", 1)]);
    let first = state.apply(&increment).unwrap();
    state.apply(&proposal(2 * HOUR_MS, vec![])).unwrap();
    let late = proposal(HOUR_MS + 1, vec![add("n", 1)]);
    let second = state.apply(&late).unwrap();
    state.apply(&proposal(HOUR_MS + 2, vec![])).unwrap();
    assert_eq!((state.apply(&increment).unwrap(), state.apply(&late).unwrap()), (first, second));
    assert_eq!(read(&state, "n", HOUR_MS).as_deref(), Some("2"));
}

#[test]
fn counters_are_text_and_never_overflow() {
    let mut state = KeySpace::default();
    state.apply(&proposal(1, vec![set("n", " 40\n"), set("word", "forty")])).unwrap();
    let Outcome::Written(written) = state.apply(&proposal(1, vec![add("n", 1), add("n", 1), add("new", -3)])).unwrap()
    else {
        panic!()
    };
    assert_eq!(written.counters, [41, 42, -3]);
    for refused in [add("word", 1), add("n", i64::MAX)] {
        let outcome = state.apply(&proposal(1, vec![refused])).unwrap();
        assert!(matches!(&outcome, Outcome::Refused { code: Code::BadRequest, .. }), "{outcome:?}");
    }
}

#[test]
fn expired_entries_do_not_exist_and_are_deleted() {
    let mut state = KeySpace::default();
    let session = Change::Set { value: "x".into(), expires_ms: Some(100) };
    state.apply(&proposal(1, vec![Write::new(key("s"), session), add("n", 1)])).unwrap();
    assert_eq!((read(&state, "s", 99).as_deref(), read(&state, "s", 100)), (Some("x"), None));
    assert!(!state.reader().has_expired_entries(99) && state.reader().has_expired_entries(100));
    let create = Write { condition: Condition::Absent, ..set("s", "y") };
    assert_matches!(state.apply(&proposal(100, vec![create])).unwrap(), Outcome::Written(_));
    assert!(!state.reader().has_expired_entries(u64::MAX) && state.key_count() == 2);
}

#[test]
fn a_full_namespace_takes_only_writes_that_free_space() {
    let mut state = KeySpace::default();
    let quota = Quota::fixed(300, 1_000, 0);
    let limited = |writes| Proposal { quota, ..proposal(1, writes) };
    assert_matches!(state.apply(&limited(vec![set("a", &"x".repeat(200))])).unwrap(), Outcome::Written(_));
    let Outcome::Refused { code: Code::TooLarge, message } = state.apply(&limited(vec![set("b", "y")])).unwrap() else {
        panic!()
    };
    assert!(message.contains("namespace default") && message.contains("of 300 bytes"), "{message}");
    assert_matches!(state.apply(&limited(vec![set("a", "x"), set("b", "y")])).unwrap(), Outcome::Written(_));
}

#[test]
fn the_content_of_a_namespace_has_a_quota_of_its_own() {
    let mut state = KeySpace::default();
    let quota = Quota::fixed(9_999, 9_999, 100);
    let refer = |name: &str, content_bytes| {
        let change = Change::SetReference { value: "digest".into(), expires_ms: Some(50), content_bytes };
        Write::new(key(name), change)
    };
    let mut apply = |at_ms, write| state.apply(&Proposal { quota, ..proposal(at_ms, vec![write]) }).unwrap();
    let is_written = |outcome: Outcome| matches!(outcome, Outcome::Written(_));
    assert!(is_written(apply(1, refer("a", 60))) && is_written(apply(1, refer("b", 40))));
    let Outcome::Refused { code: Code::TooLarge, message } = apply(1, refer("c", 1)) else { panic!() };
    assert!(message.contains("namespace default") && message.contains("101 of 100 bytes"), "{message}");
    assert!(!is_written(apply(1, refer("a", 61))), "the old content counts until it is replaced");
    assert!(is_written(apply(1, refer("a", 59))) && is_written(apply(1, refer("c", 1))));
    assert!(is_written(apply(50, refer("d", 100))), "the others have expired");
    assert_eq!(state.stores(None).map(|store| store.content_bytes).collect::<Vec<_>>(), [100]);
}

#[test]
fn pages_follow_each_other_and_end() {
    let mut state = KeySpace::default();
    let names = ["a", "user:1", "user:2", "user:3", "v"];
    state.apply(&proposal(1, names.map(|name| set(name, name)).into())).unwrap();
    let store = proposal(1, vec![]).store;
    let mut range = KeyRange { prefix: "user:".to_owned(), after: None, limit: 2 };
    let names = |range: &KeyRange| {
        let page = state.reader().list(&store, range, 1);
        (page.entries.iter().map(|(key, _)| key.to_string()).collect::<Vec<_>>(), page.has_more)
    };
    assert_eq!(names(&range), (vec!["user:1".to_owned(), "user:2".to_owned()], true));
    range.after = Some(key("user:2"));
    assert_eq!(names(&range), (vec!["user:3".to_owned()], false));
    assert_eq!(names(&KeyRange::default()).0.len(), 5);
    assert_eq!(names(&KeyRange { after: Some(key("b")), limit: 0, ..range }).0.len(), 3, "a key before the prefix");
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

    /// Random writes have the same effect as on a plain map, and sizes are accounted for exactly.
    #[test]
    fn the_state_is_that_of_a_plain_map(
        writes in proptest::collection::vec(("[a-d]", proptest::option::of("[x-z]{0,9}")), 0..60)
    ) {
        let mut state = KeySpace::default();
        let mut model = BTreeMap::new();
        for (name, value) in &writes {
            let write = match value {
                Some(value) => set(name, value),
                None => Write::new(key(name), Change::Delete),
            };
            state.apply(&Proposal { request: RequestId::new(), ..proposal(1, vec![write]) }).unwrap();
            match value {
                Some(value) => drop(model.insert(name.clone(), value.clone())),
                None => drop(model.remove(name)),
            }
        }
        let page = state.reader().list(&proposal(1, vec![]).store, &KeyRange::default(), 1);
        let found: BTreeMap<String, String> = page.entries.iter()
            .map(|(key, entry)| (key.to_string(), String::from_utf8_lossy(&entry.value).into_owned())).collect();
        prop_assert_eq!(&found, &model);
        let bytes: u64 = model.iter().map(|(key, value)| 64 + (key.len() + value.len()) as u64).sum();
        prop_assert_eq!(state.stores(None).map(|store| store.keys).sum::<u64>(), model.len() as u64);
        prop_assert_eq!(state.stores(None).map(|store| store.bytes).sum::<u64>(), bytes);
        prop_assert_eq!((state.stored_bytes(None), state.stored_bytes(Some(&"default".parse().unwrap()))), (bytes, bytes));
    }
}
