//! Keys on disk: the log and the snapshot of each format stay readable, and a log leads to the state that it led to in
//! the build that wrote it.

use std::path::PathBuf;

use onrush_kv::{Change, Condition, KeySpace, LeaderStamp, Proposal, Quota, Write};
use onrush_proto::{
    internal::StoreProposal,
    stores::{decode_key_space, encode_key_space},
};
use onrush_types::{ClusterVersion, RequestId, StoreName};
use prost::Message as _;
use uuid::Uuid;

const START_MS: u64 = 1_790_000_000_000;
const HOUR_MS: u64 = 3_600_000;

fn write(key: &str, condition: Condition, change: Change) -> Write {
    Write { key: key.parse().expect("a key"), condition, change }
}

fn set(key: &str, value: &'static str, expires_ms: Option<u64>) -> Write {
    write(key, Condition::None, Change::Set { value: value.into(), expires_ms })
}

fn proposal(id: u128, at_ms: u64, store: &str, writes: Vec<Write>) -> Proposal {
    let store = StoreName::new("shop".parse().expect("a label"), store.parse().expect("a label"));
    let quota = Quota::fixed(2_000, 4_000, 1_000);
    let request = RequestId(Uuid::from_u128(id));
    Proposal { request, at_ms, stamp: None, store, writes, quota, disk_bytes: 0 }
}

/// Every kind of write and outcome, a repeated request, and a proposer whose clock is two hours ahead.
fn proposals_7() -> Vec<Proposal> {
    let at = |offset_ms| START_MS + offset_ms;
    let add = |key, expires_ms| write(key, Condition::None, Change::Add { amount: -3, expires_ms });
    let lock = || write("lock", Condition::Absent, Change::Set { value: "x".into(), expires_ms: Some(at(60_000)) });
    let object = |key, content_bytes| {
        let change = Change::SetReference { value: "digest".into(), expires_ms: Some(at(48 * HOUR_MS)), content_bytes };
        write(key, Condition::None, change)
    };
    vec![
        proposal(1, at(0), "sessions", vec![set("anna", "cart", Some(at(HOUR_MS))), set("ü/ben", "", None)]),
        proposal(2, at(10), "counters", vec![add("visits", None), add("logins", Some(at(24 * HOUR_MS)))]),
        proposal(2, at(10), "counters", vec![add("visits", None)]),
        proposal(3, at(20), "locks", vec![lock()]),
        proposal(4, at(15), "locks", vec![lock()]),
        proposal(5, at(30), "photos", vec![object("cat.png", 600)]),
        proposal(6, at(40), "photos", vec![object("dog.png", 600)]),
        proposal(7, at(50), "sessions", vec![add("anna", None)]),
        proposal(8, at(60), "counters", vec![write("visits", Condition::Revision(2), Change::Delete)]),
        proposal(9, at(2 * HOUR_MS), "sessions", vec![set("cleo", "cart", Some(at(3 * HOUR_MS)))]),
        proposal(10, at(70), "locks", vec![lock()]),
        proposal(11, at(80), "locks", vec![lock()]),
    ]
}

/// The same, and stamps: the time comes back, a proposer is wrong, the time steps, and an unconfirmed leader follows.
fn proposals_8() -> Vec<Proposal> {
    let stamped = |id, at_ms, key, stamp| {
        let writes = vec![set(key, "cart", Some(at_ms + HOUR_MS))];
        Proposal { stamp: Some(stamp), ..proposal(id, at_ms, "sessions", writes) }
    };
    let first = LeaderStamp { clock: 71, monotonic_ms: 500, now_ms: START_MS + 100, is_confirmed: true };
    let stepped = LeaderStamp { monotonic_ms: 2_500, now_ms: START_MS + HOUR_MS, ..first };
    let unconfirmed = LeaderStamp { clock: 72, monotonic_ms: 9, now_ms: START_MS - HOUR_MS, is_confirmed: false };
    let mut proposals = proposals_7();
    proposals.extend([
        stamped(20, first.now_ms, "dora", first),
        stamped(21, START_MS + 9 * HOUR_MS, "emil", first),
        stamped(22, stepped.now_ms, "finn", stepped),
        stamped(23, stepped.now_ms, "greta", unconfirmed),
    ]);
    proposals
}

fn apply(proposals: &[Proposal]) -> KeySpace {
    let mut state = KeySpace::default();
    assert!(proposals.iter().all(|proposal| state.apply(proposal).is_ok()));
    state
}

fn encode_log(proposals: &[Proposal]) -> Vec<u8> {
    proposals.iter().flat_map(|proposal| StoreProposal::from(proposal).encode_length_delimited_to_vec()).collect()
}

fn decode_log(mut bytes: &[u8]) -> Vec<Proposal> {
    let mut proposals = Vec::new();
    while !bytes.is_empty() {
        let message = StoreProposal::decode_length_delimited(&mut bytes).expect("a message");
        proposals.push(message.try_into().expect("a proposal"));
    }
    proposals
}

fn golden(format: u8, name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join(format!("tests/golden/format-{format}/{name}"))
}

fn check_golden_files(format: u8, proposals: &[Proposal]) {
    let log = std::fs::read(golden(format, "key-proposals.bin")).expect("the golden log");
    let snapshot = std::fs::read(golden(format, "keys.bin")).expect("the golden snapshot");
    assert_eq!(decode_log(&log), proposals);
    assert_eq!(encode_log(proposals), log);

    let replayed = apply(proposals);
    assert_eq!(decode_key_space(&snapshot).as_ref(), Ok(&replayed));
    assert_eq!(encode_key_space(ClusterVersion(format), &replayed), snapshot);
}

#[test]
fn a_log_of_format_7_leads_to_the_snapshot_of_the_released_build() {
    check_golden_files(7, &proposals_7());
}

#[test]
fn a_log_of_format_8_leads_to_its_snapshot() {
    check_golden_files(8, &proposals_8());
}

/// Run it once for each new format: `cargo test -p onrush-proto --test stored_keys -- --ignored`.
#[test]
#[ignore = "writes the golden files of the current format"]
fn write_golden_files() {
    let format = 8;
    let proposals = proposals_8();
    let snapshot = encode_key_space(ClusterVersion(format), &apply(&proposals));
    std::fs::create_dir_all(golden(format, "")).unwrap();
    std::fs::write(golden(format, "key-proposals.bin"), encode_log(&proposals)).unwrap();
    std::fs::write(golden(format, "keys.bin"), snapshot).unwrap();
}
