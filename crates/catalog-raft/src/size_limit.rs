//! The size limit of the catalog: every node has all of it in memory, and a new node gets it as one snapshot.

use bytesize::ByteSize;
use onrush_catalog::{Command, Proposal};
use onrush_raft::{SnapshotSize, StateMachine as _};
use onrush_types::{Code, CodedError};
use tracing::debug;

use crate::{Consensus, catalog_state::CatalogState};

/// The catalog is full at this part of the largest snapshot. It is measured whenever a snapshot is built.
const FULL_AT_DIVISOR: u64 = 4;

/// Snapshots pause between builds, and a disk may stall. Additions wait once the changes that no snapshot has measured
/// are this many times the limit, so that the catalog still fits into the largest snapshot.
const MAX_UNMEASURED_FACTOR: u64 = 2;

/// About what the digest and the size of a part take in a release.
const PART_BYTES: usize = 40;

impl Consensus {
    /// Refuses a proposal that is too large for one entry of the log.
    pub(crate) fn check_proposal_size(&self, proposal: &Proposal) -> Result<(), CodedError> {
        let size = CatalogState::encoded_len(proposal);
        let largest = self.config.largest_proposal;
        if size as u64 <= largest.0 {
            return Ok(());
        }
        let mut why = format!("this change has {size} bytes; the catalog takes at most {largest}");
        if let Command::ApplyRelease(plan) = proposal.command.inner() {
            let parts = plan.content.functions.values().map(|spec| spec.code_parts.len() + spec.asset_parts.len());
            why = format!("{why}. {}", advise_on_release(size, parts.sum()));
        }
        Err(CodedError { code: Code::TooLarge, why })
    }

    /// Refuses a proposal that adds to a full catalog. A repeated definition adds nothing.
    pub(crate) async fn check_catalog_size(&self, proposal: &Proposal) -> Result<(), CodedError> {
        let limit = self.config.storage.max_snapshot.0 / FULL_AT_DIVISOR;
        let snapshot = self.group.snapshot_size();
        if snapshot.bytes.max(snapshot.later_bytes) < limit || !proposal.command.grows_catalog() {
            return Ok(());
        }
        let catalog = self.catalog.borrow().clone();
        if catalog.preview(proposal).revision == catalog.revision {
            return Ok(());
        }
        // The catalog may have grown or shrunk since the last snapshot.
        if snapshot.last_index < self.group.applied_index()
            && let Err(error) = self.group.build_snapshot().await
        {
            debug!(%error, "catalog cannot be measured again");
        }
        check_space(snapshot, limit)
    }
}

/// What to do about a release of this size, whose sites and code have so many parts.
fn advise_on_release(size: usize, parts: usize) -> String {
    if 2 * parts * PART_BYTES >= size {
        return format!("Most of it lists the {parts} parts of its sites and code: split the application");
    }
    "Settings in [defaults] count once per function: move large variables into a file of the package, or split the \
     application"
        .to_owned()
}

fn check_space(snapshot: SnapshotSize, limit: u64) -> Result<(), CodedError> {
    if snapshot.bytes >= limit {
        let why = format!(
            "the catalog has {} and is full from {} on (a quarter of `max-snapshot` in [tune.consensus.storage]). \
             Remove unused functions, releases, routes or secrets, and try again in a minute",
            ByteSize(snapshot.bytes),
            ByteSize(limit),
        );
        return Err(CodedError { code: Code::TooLarge, why });
    }
    if snapshot.later_bytes >= limit * MAX_UNMEASURED_FACTOR {
        let why = format!(
            "the catalog has had {} of changes since its size was measured, and may be full; try again in a minute",
            ByteSize(snapshot.later_bytes),
        );
        return Err(CodedError { code: Code::Unavailable, why });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn additions_wait_while_snapshots_are_far_behind() {
        let code = |bytes, later_bytes| {
            check_space(SnapshotSize { bytes, last_index: 1, later_bytes }, 100).map_err(|refusal| refusal.code)
        };
        assert_eq!(code(99, 199), Ok(()));
        assert_eq!(code(0, 200), Err(Code::Unavailable));
        assert_eq!(code(100, 0), Err(Code::TooLarge));
        assert_eq!(code(100, 200), Err(Code::TooLarge));
    }

    #[test]
    fn the_advice_for_a_large_release_names_what_fills_it() {
        assert!(advise_on_release(300_000, 6_000).contains("the 6000 parts"));
        assert!(advise_on_release(300_000, 100).contains("[defaults]"));
    }
}
