//! Adding up the coverage of runs. Separate from the tests of seeds: in a program that links the simulation, the
//! system's clocks stand still.
#![allow(missing_docs, clippy::unwrap_used, reason = "tests; clippy exempts only the bodies of test functions")]

use onrush_dst::{Coverage, RunKind};

#[test]
fn coverage_adds_up_and_missing_events_are_listed() {
    let mut one = Coverage::default();
    one.add("partitions", 2);
    one.add("calls refused", 1);
    let parsed: Coverage = one.to_string().parse().unwrap();
    assert_eq!(parsed, one);
    one.merge(&parsed);
    assert_eq!((one.get("partitions"), one.get("calls refused")), (4, 2));
    let missing = one.missing_events(RunKind::Faults);
    assert!(missing.contains(&"power cuts") && !missing.contains(&"partitions"), "{missing:?}");
    assert!(one.missing_events(RunKind::Operator).contains(&"drains") && !missing.contains(&"drains"));
    assert!("seed 1".parse::<Coverage>().is_err());
}
