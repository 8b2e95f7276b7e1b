use std::collections::BTreeMap;

use proptest::{prelude::*, test_runner::RngSeed};

use super::*;
use crate::{Row, catch_read_error, fake::FakeRows};

fn key(number: u16) -> RowBytes {
    [&[1][..], &number.to_be_bytes()].concat().into()
}

fn value(number: usize) -> RowBytes {
    Arc::from(number.to_be_bytes())
}

fn flushed_table(rows: u16) -> (Table, FakeRows) {
    let mut table = Table::default();
    (0..rows).for_each(|number| table.insert_absent(key(number), value(0)));
    let mut disk = FakeRows::default();
    (disk.flush(&table), disk)
}

#[test]
fn a_row_that_is_removed_before_a_flush_never_reaches_the_disk() {
    let (mut table, _) = flushed_table(1);
    table.insert(key(7), value(1));
    table.remove(&key(7));
    assert_eq!((table.changes().count(), table.overlay_bytes()), (0, 0));
}

#[test]
fn the_head_of_a_queue_is_found_without_skipping_the_rows_that_were_deleted() {
    const ROWS: u16 = 20_000;
    // Also behind a row that stays, such as a call that is blocked.
    for stuck in [0, 1] {
        let (mut table, disk) = flushed_table(ROWS);
        for head in (stuck..ROWS).step_by(100) {
            let batch: Vec<_> = table.scan(all_keys()).skip(stuck.into()).take(100).collect();
            assert_eq!(batch[0].0, key(head));
            batch.iter().for_each(|(key, _)| table.remove_present(key));
        }
        assert!(disk.scanned_rows() < 10 * u64::from(ROWS), "{} rows were read", disk.scanned_rows());
    }
}

#[test]
fn keys_in_order_are_read_ahead_and_random_ones_hardly() {
    const ROWS: u16 = 30_000;
    let (mut table, disk) = flushed_table(ROWS);
    for number in 0..ROWS {
        assert!(table.remove(&key(number)).is_some() && table.insert(key(ROWS + number), value(1)).is_none());
    }
    assert!(disk.lookups() < 1_000, "{} lookups", disk.lookups());

    let (table, disk) = flushed_table(ROWS);
    for number in 0..2_000_u32 {
        let scattered = u16::try_from(number * 7_919 % u32::from(ROWS)).unwrap();
        assert!(table.get_reading_ahead(&key(scattered)).is_some());
    }
    assert!(disk.scanned_rows() < 2_000, "{} rows were read ahead", disk.scanned_rows());
}

#[test]
fn a_hot_key_is_read_once_and_follows_its_changes() {
    let (mut table, mut disk) = flushed_table(1);
    for _ in 0..10 {
        assert_eq!((table.get(&key(0)), table.get(&key(1))), (Some(value(0)), None));
    }
    assert_eq!(disk.lookups(), 2);

    table.remove_present(&key(0));
    table.insert_absent(key(1), value(1));
    for table in [disk.flush(&table), table] {
        assert_eq!((table.get(&key(0)), table.get(&key(1))), (None, Some(value(1))));
    }
}

#[test]
fn a_gap_holds_neither_for_an_older_copy_nor_for_one_that_has_deleted_other_rows() {
    let (older, _) = flushed_table(200);
    let without = |numbers: Range<u16>| {
        let mut table = older.clone();
        numbers.for_each(|number| table.remove_present(&key(number)));
        table
    };
    let first_key = |table: &Table| table.scan(all_keys()).next().unwrap().0;
    assert_eq!(first_key(&without(0..50)), key(50));
    assert_eq!(first_key(&older), key(0));
    assert_eq!(first_key(&without(100..200)), key(0));
}

#[test]
fn a_failed_read_is_never_a_missing_row() {
    let (table, disk) = flushed_table(1);
    disk.set_failing(true);
    assert!(catch_read_error(|| table.get(&key(0))).is_err());
    assert!(catch_read_error(|| table.scan(all_keys()).count()).is_err());
    assert!(catch_read_error(|| table.clone().remove(&key(0))).is_err());

    disk.set_failing(false);
    assert_eq!(catch_read_error(|| table.scan(all_keys()).count()), Ok(1));
}

#[derive(Debug, Clone)]
enum Step {
    Insert(Range<u16>),
    Remove(Range<u16>),
    Scan(Range<u16>, usize),
    /// Starts a flush, or finishes the one that has started.
    Flush,
    Keep,
    /// Continues from the copy that was kept, as after a refused proposal.
    RollBack,
}

fn steps() -> impl Strategy<Value = Step> {
    let range = || (0..200_u16, 0..60_u16).prop_map(|(start, length)| start..start + length);
    prop_oneof![
        3 => range().prop_map(Step::Insert),
        3 => range().prop_map(Step::Remove),
        4 => (range(), 1..80_usize).prop_map(|(range, rows)| Step::Scan(range, rows)),
        3 => Just(Step::Flush),
        1 => Just(Step::Keep),
        1 => Just(Step::RollBack),
    ]
}

/// A table, and the plain map that it must equal.
#[derive(Clone, Default)]
struct Checked {
    table: Table,
    oracle: BTreeMap<RowBytes, RowBytes>,
}

impl Checked {
    fn check_scan(&self, range: Range<RowBytes>, rows: usize) {
        let expected = self.oracle.range(range.clone()).take(rows).map(|(key, value)| (key.clone(), value.clone()));
        assert_eq!(self.table.scan(range).take(rows).collect::<Vec<_>>(), expected.collect::<Vec<Row>>());
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, rng_seed: RngSeed::Fixed(68), ..ProptestConfig::default() })]

    #[test]
    fn a_table_equals_a_plain_map_through_flushes_and_copies(steps in prop::collection::vec(steps(), 1..60)) {
        let mut disk = FakeRows::default();
        let mut current = Checked::default();
        let mut kept = Checked::default();
        let mut may_roll_back = false;
        let mut flushing: Option<Table> = None;
        for (index, step) in steps.into_iter().enumerate() {
            match step {
                Step::Insert(numbers) => for key in numbers.map(key) {
                    let value = value(index % 3);
                    let expected = current.oracle.insert(key.clone(), value.clone());
                    prop_assert_eq!(current.table.insert(key, value), expected);
                },
                Step::Remove(numbers) => for key in numbers.map(key) {
                    prop_assert_eq!(current.table.remove(&key), current.oracle.remove(&key));
                },
                Step::Scan(numbers, rows) => {
                    current.check_scan(key(numbers.start)..key(numbers.end), rows);
                    kept.check_scan(key(numbers.start)..key(numbers.end), rows);
                    for key in numbers.map(key) {
                        prop_assert_eq!(current.table.get(&key), current.oracle.get(&key).cloned());
                    }
                }
                Step::Flush => {
                    may_roll_back = false;
                    match flushing.take() {
                        None => flushing = Some(current.table.clone()),
                        Some(flushed) => {
                            prop_assert!(flushed.changes().is_sorted_by(|one, next| one.0 < next.0));
                            disk.write(flushed.changes());
                            current.table = current.table.rebase(&flushed, Arc::new(disk.clone()));
                        }
                    }
                }
                Step::Keep => (kept, may_roll_back) = (current.clone(), true),
                Step::RollBack if may_roll_back => std::mem::swap(&mut current, &mut kept),
                Step::RollBack => {}
            }
        }
        current.check_scan(all_keys(), usize::MAX);
        for key in (0..260).map(key) {
            prop_assert_eq!(current.table.get(&key), current.oracle.get(&key).cloned());
        }
    }
}
