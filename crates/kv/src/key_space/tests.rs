//! A state on disk against two oracles: the same state in memory, and a plain map.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use onrush_table::{all_keys, fake::FakeRows};
use proptest::{prelude::*, test_runner::RngSeed};

use super::*;
use crate::{Change, Charge, ChargeKind, Condition, KeyRange, Proposal, Quota, Write, fake::proposal, stored_bytes};

/// Keys that begin with `a` are results of `one`; those with `b` are charged to `two` while the key `a` exists.
const ACCOUNTING: Accounting = Accounting {
    direct: |key, value| {
        let bytes = stored_bytes(key, value);
        let kind = ChargeKind::Result { frees: bytes };
        key.as_str().starts_with('a').then(|| Charge { namespace: label("one"), bytes, kind })
    },
    dependent: |state, key| {
        state.get(&store(0), &"a".parse().unwrap(), 0).filter(|_| key.as_str().starts_with('b'))?;
        Some(Charge { namespace: label("two"), bytes: 1, kind: ChargeKind::Pinned })
    },
};

fn label(text: &str) -> Label {
    text.parse().unwrap()
}

/// Each name is a prefix of the next one.
fn store(number: usize) -> StoreName {
    let (namespace, name) = [("n", "s"), ("n", "s-1"), ("n-1", "s")][number];
    StoreName::new(label(namespace), label(name))
}

fn writes() -> impl Strategy<Value = Write> {
    let expiry = || prop::option::of(0..400_u64);
    let change = prop_oneof![
        4 => ("[0-9x]{0,40}", expiry()).prop_map(|(value, expires_ms)| Change::Set { value: value.into(), expires_ms }),
        1 => (0..9_u64, expiry()).prop_map(|(content_bytes, expires_ms)| {
            Change::SetReference { value: Bytes::new(), expires_ms, content_bytes }
        }),
        1 => expiry().prop_map(|expires_ms| Change::Add { amount: 1, expires_ms }),
        3 => Just(Change::Delete),
    ];
    let condition = prop_oneof![9 => Just(Condition::None), 1 => Just(Condition::Absent)];
    let write = ("[abü\0]{1,3}", condition, change);
    write.prop_map(|(key, condition, change)| Write { key: key.parse().unwrap(), condition, change })
}

/// Applies accepted writes to a plain map.
fn record(map: &mut BTreeMap<EntryKey, Entry>, proposal: &Proposal, revision: u64) {
    for write in &proposal.writes {
        let key = EntryKey::new(&proposal.store, &write.key);
        let current = map.remove(&key).filter(|entry| !entry.is_expired(proposal.at_ms));
        let (value, expires_ms, content_bytes) = match write.change.clone() {
            Change::Delete => continue,
            Change::Check { .. } => unreachable!("checks are not generated"),
            Change::Set { value, expires_ms } => (value, expires_ms, 0),
            Change::SetReference { value, expires_ms, content_bytes } => (value, expires_ms, content_bytes),
            Change::Add { amount, expires_ms } => {
                let total = current.as_ref().map_or(0, |entry| entry.as_counter().unwrap()) + amount;
                (total.to_string().into(), current.map_or(expires_ms, |entry| entry.expires_ms), 0)
            }
        };
        map.insert(key, Entry { value, revision, expires_ms, content_bytes });
    }
}

/// The state as a replica opens it: without anything that was not stored.
fn reopen(state: &KeySpace, disk: &FakeRows) -> KeySpace {
    let mut opened = KeySpace::restore(state.revision, state.time_ms, [], []);
    opened.outcomes = state.outcomes.clone();
    opened.request_order = state.request_order.clone();
    opened.set_summary(state.summary().unwrap());
    opened.table = Table::over(Arc::new(disk.clone()));
    opened.set_accounting(ACCOUNTING).unwrap();
    opened
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 100, rng_seed: RngSeed::Fixed(68), ..ProptestConfig::default() })]

    #[test]
    fn a_state_on_disk_answers_as_one_in_memory(
        steps in prop::collection::vec((0..3_usize, prop::collection::vec(writes(), 0..8), 0..6_u8), 1..60)
    ) {
        let mut disk = FakeRows::default();
        let mut map = BTreeMap::new();
        let mut in_memory = KeySpace::default();
        in_memory.set_accounting(ACCOUNTING).unwrap();
        let mut on_disk = KeySpace { disk_bytes: 1, ..in_memory.clone() };

        for (at_ms, (number, writes, event)) in (0..).step_by(5).zip(steps) {
            let quota = Quota::fixed(2_500, 3_500, 30);
            let proposal = Proposal { store: store(number), quota, ..proposal(at_ms, writes) };
            let mut unwritten = on_disk.clone();
            let outcome = in_memory.apply(&proposal).unwrap();
            prop_assert_eq!(&on_disk.apply(&proposal).unwrap(), &outcome);
            map.retain(|_, entry: &mut Entry| !entry.is_expired(at_ms));
            if let Outcome::Written(written) = outcome {
                record(&mut map, &proposal, written.revision);
            } else {
                unwritten.apply(&Proposal { writes: Vec::new(), ..proposal.clone() }).unwrap();
                prop_assert!(on_disk.table.scan(all_keys()).eq(unwritten.table.scan(all_keys())), "also the indexes");
                prop_assert_eq!((&on_disk.totals, &on_disk.accounts), (&unwritten.totals, &unwritten.accounts));
            }

            if event < 2 {
                on_disk.table = disk.flush(&on_disk.table);
            }
            if event == 0 {
                on_disk = reopen(&on_disk, &disk);
            }

            prop_assert!(on_disk.reader().entries().eq(map.clone()) && on_disk.reader().matches_checksum());
            prop_assert_eq!((on_disk.checksum(), &on_disk.totals), (in_memory.checksum(), &in_memory.totals));
            prop_assert_eq!(&on_disk.accounts, &in_memory.accounts);
            let range = KeyRange { prefix: "a".to_owned(), after: "a\0".parse().ok(), limit: 3 };
            let is_listed = |key: &EntryKey, entry: &Entry| {
                key.store == proposal.store && key.key.as_str().starts_with('a') && key.key.as_str() > "a\0"
                    && !entry.is_expired(at_ms)
            };
            let listed = map.iter().filter(|(key, entry)| is_listed(key, entry)).take(3);
            let listed: Vec<_> = listed.map(|(key, entry)| (key.key.clone(), entry.clone())).collect();
            prop_assert_eq!(on_disk.reader().list(&proposal.store, &range, at_ms).entries, listed);
        }

        let mut results: Vec<_> = map.iter().filter(|(key, _)| key.key.as_str().starts_with('a')).collect();
        results.sort_by_key(|(_, entry)| entry.revision);
        let sizes = || results.iter().map(|(key, entry)| (key.key.clone(), stored_bytes(&key.key, &entry.value)));
        prop_assert!(on_disk.reader().evictable(&label("one")).map(|result| (result.key, result.frees)).eq(sizes()));
        let account = on_disk.accounts.get(&label("one")).copied().unwrap_or_default();
        prop_assert_eq!(account.evictable, sizes().map(|(_, bytes)| bytes).sum::<u64>());
    }
}

#[test]
fn a_table_that_has_lost_a_row_does_not_match_its_checksum() {
    let set = |key: &str| Write::new(key.parse().unwrap(), Change::Set { value: "x".into(), expires_ms: None });
    let proposal = proposal(1, vec![set("a"), set("b")]);
    let mut state = KeySpace::default();
    state.apply(&proposal).unwrap();
    assert!(state.reader().matches_checksum());

    state.table.remove(&rows::entry_key(&proposal.store, &"a".parse().unwrap()));
    assert!(!state.reader().matches_checksum());
}

#[test]
fn a_failed_read_is_the_error_of_each_method_that_reads() {
    let key: crate::Key = "a".parse().unwrap();
    let set = proposal(1, vec![Write::new(key.clone(), Change::Set { value: "x".into(), expires_ms: None })]);
    let mut state = KeySpace::default();
    state.apply(&set).unwrap();
    let entry = state.reader().get(&set.store, &key, 0).unwrap();
    let mut disk = FakeRows::default();
    state.table = disk.flush(&state.table);
    disk.set_failing(true);

    let mut has_continued = false;
    let read = state.read(|reader| has_continued = reader.get(&set.store, &key, 0).is_none());
    assert!(read.is_err() && !has_continued);
    assert!(state.read(|reader| reader.entries().count()).is_err());
    assert!(state.clone().apply(&proposal(2, set.writes.clone())).is_err());
    assert!(state.clone().insert(&set.store, &key, entry).is_err());
    assert!(state.clone().remove(&set.store, &key).is_err());
    assert!(state.clone().set_charge(&set.store, &key, None).is_err());
    assert!(state.clone().set_accounting(ACCOUNTING).is_err());
}
