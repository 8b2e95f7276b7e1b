//! Catalogs and proposals in files, snapshots and backups: a decoder refuses them, or returns a catalog that commands
//! can be applied to.

use onrush_catalog::{Catalog, Command, Proposal};
use onrush_proto::{
    FormatError,
    catalog::{FORMAT, decode_catalog, decode_stored, encode_catalog, encode_stored},
    released,
};
use onrush_types::{ClusterVersion, RequestId};
use uuid::Uuid;

use crate::targets::{dispatch, with_selectors};

pub(crate) fn check(input: &[u8]) {
    dispatch(
        input,
        &[
            check_catalog,
            check_proposals,
            onrush_catalog_raft::fuzzing::check_log_row,
            onrush_catalog_raft::fuzzing::check_snapshot,
            onrush_catalog_raft::fuzzing::check_disk,
        ],
    );
}

/// A catalog from a backup or another node.
fn check_catalog(input: &[u8]) {
    let Ok(mut catalog) = decode_catalog(input) else { return };
    assert_eq!(decode_catalog(&encode_catalog(&catalog)).as_ref(), Ok(&catalog));
    // Commands can still be applied: to its functions, and to its counters, which may be near their limits.
    let functions: Vec<_> = catalog.functions.keys().take(4).cloned().collect();
    let function_commands = functions.into_iter().flat_map(|name| {
        let publish = Command::Publish { name: name.clone(), annotations: Default::default(), expected: None };
        [publish, Command::RemoveFunction { name, with_routes: true }]
    });
    let allocate_node = Command::AllocateNode {
        name: "one-more".parse().expect("a valid label"),
        peer: "a:1".to_owned(),
        roles: Default::default(),
        token: None,
    };
    apply(&mut catalog, function_commands.chain([allocate_node]));
}

/// A batch of log entries.
fn check_proposals(input: &[u8]) {
    let decode = |bytes: &[u8]| -> Result<Vec<Proposal>, FormatError> {
        decode_stored::<released::Batch>("Batch", bytes)?.proposals.into_iter().map(TryInto::try_into).collect()
    };
    let Ok(proposals) = decode(input) else { return };
    let batch = released::Batch { proposals: proposals.iter().map(Into::into).collect() };
    assert_eq!(decode(&encode_stored(ClusterVersion::NEWEST, &batch)).as_ref(), Ok(&proposals));
    let mut catalog = Catalog::default();
    for proposal in &proposals {
        catalog.apply(proposal);
    }
}

fn apply(catalog: &mut Catalog, commands: impl Iterator<Item = Command>) {
    for (number, command) in (0_u128..).zip(commands) {
        catalog.apply(&Proposal { request: RequestId(Uuid::from_u128(number)), at_ms: u64::MAX, command });
    }
}

/// The golden files of the newest format, among others.
pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let catalog = include_bytes!("../../../crates/proto/tests/golden/format-5/catalog.bin").to_vec();
    let proposals = include_bytes!("../../../crates/proto/tests/golden/format-5/proposals.bin").to_vec();
    let mut seeds = with_selectors(vec![
        vec![catalog, vec![FORMAT]],
        vec![proposals],
        onrush_catalog_raft::fuzzing::log_row_seeds(),
        onrush_catalog_raft::fuzzing::snapshot_seeds(),
        vec![vec![0, 9, 1, 1], vec![2, 0, 0, 3], vec![4, 2, 9, 2, 1, 3, 3, 3]],
    ]);
    seeds.push(Vec::new());
    seeds
}
