//! Entry points for fuzzing: messages from peers and the content of disks, with the catalog as the state. Each
//! function panics if a guarantee is violated.

use std::sync::LazyLock;

use onrush_catalog::{Command, Proposal};
use onrush_raft::fuzzing::{self, StoredRow};
use onrush_types::{ClusterId, RequestId, Roles};

use crate::catalog_state::CatalogState;

/// Checks a Raft message from another member. The first byte selects its type.
pub fn check_message(input: &[u8]) {
    fuzzing::check_message::<CatalogState>(input);
}

/// Checks a log row without its checksum.
pub fn check_log_row(input: &[u8]) {
    fuzzing::check_log_row::<CatalogState>(input);
}

/// Checks a snapshot file without its magic and checksum.
pub fn check_snapshot(input: &[u8]) {
    fuzzing::check_snapshot::<CatalogState>(input);
}

/// Checks a disk with changed rows. Four bytes describe a change; see [`fuzzing::check_disk`].
pub fn check_disk(input: &[u8]) {
    static ROWS: LazyLock<Vec<StoredRow>> = LazyLock::new(|| fuzzing::stored_rows::<CatalogState>(proposals()));
    fuzzing::check_disk::<CatalogState>(&ROWS, input);
}

/// One input of each type for [`check_message`].
pub fn message_seeds() -> Vec<Vec<u8>> {
    fuzzing::messages::<CatalogState>(proposals())
}

/// Inputs for [`check_log_row`].
pub fn log_row_seeds() -> Vec<Vec<u8>> {
    fuzzing::log_rows::<CatalogState>(proposals())
}

/// Inputs for [`check_snapshot`].
pub fn snapshot_seeds() -> Vec<Vec<u8>> {
    fuzzing::snapshots::<CatalogState>(proposals())
}

fn proposals() -> Vec<Proposal> {
    let command = Command::FormCluster {
        cluster: ClusterId(Default::default()),
        voters: 1,
        name: "a".parse().expect("a valid label"),
        peer: "a:1".to_owned(),
        roles: Roles::default(),
    };
    vec![Proposal { request: RequestId(Default::default()), at_ms: 1, command }]
}
