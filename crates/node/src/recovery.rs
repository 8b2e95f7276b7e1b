//! Creates a new cluster from the data directories of surviving nodes, or from a backup, while no node runs.

mod blobs; // files of code and objects
mod recover; // from surviving nodes
mod report; // what the survivors have
mod restore; // from a backup
mod restored_keys; // the key of a restored cluster, and its secrets

use std::collections::BTreeMap;

pub use onrush_catalog::Catalog;
pub use onrush_catalog_raft::{NodeIdentity, RecoveredNode};
use onrush_kv_raft::{StoppedGroup, StoreGroup};
pub use onrush_trust::{AuthorityScope, SharedKeys};

pub(crate) use self::restore::refuse_unfinished_restore;
pub use self::{
    blobs::MissingArtifacts,
    recover::Recovery,
    report::{CopyReport, CopyState, GroupReport},
    restore::{BackupRestore, RestoreOptions, RestoreReport},
};
pub use crate::state_backup::{ARTIFACTS, BackupManifest, CATALOG, MANIFEST, OBJECTS, ObjectCoverage};

/// The least distance between the revisions of a lost cluster and its successor.
const REVISION_GAP: u64 = 1 << 32;

/// A wrong clock must not push revisions beyond what JSON numbers hold exactly, which is 2^53.
const MAX_CLOCK_REVISION: u64 = 1 << 52;

/// The revision at which a new cluster continues. The lost cluster has handed out revisions after `known`, and a
/// client's condition on one of them must not match another write. The time in microseconds also keeps two restores of
/// the same backup apart.
fn continued_revision(known: u64, now_ms: u64) -> u64 {
    known.saturating_add(REVISION_GAP).max(now_ms.saturating_mul(1_000).min(MAX_CLOCK_REVISION))
}

/// Adds the group of keys if it is missing. The lost cluster may have created it later, and handed out its revisions.
fn add_key_group(groups: &mut BTreeMap<StoreGroup, StoppedGroup>) {
    groups.entry(StoreGroup::Keys).or_default();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn revisions_continue_far_above_all_that_were_handed_out() {
        const NOW_MS: u64 = 1_800_000_000_000;
        let first = continued_revision(7, NOW_MS);
        let writes_in_a_minute = 50_000_000;
        assert!(continued_revision(7, NOW_MS + 60_000) > first + writes_in_a_minute, "the same backup again");
        assert!(continued_revision(first, 0) > first + writes_in_a_minute, "with a clock that is behind");
        assert!(continued_revision(7, u64::MAX) < 1 << 53);
    }
}
