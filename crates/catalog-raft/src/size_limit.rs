//! The size limit of the catalog: every node has all of it in memory, and a new node gets it as one snapshot.

use bytesize::ByteSize;
use onrush_catalog::{Command, Proposal};
use onrush_raft::StateMachine as _;
use onrush_types::{Code, CodedError};
use tracing::debug;

use crate::{Consensus, catalog_state::CatalogState};

/// The catalog is full at this part of the largest snapshot. It is measured whenever a snapshot is built. What is
/// added until the next one, up to `snapshot-every` entries of `batch-bytes`, fits into the rest.
const FULL_AT_DIVISOR: u64 = 4;

impl Consensus {
    /// Refuses a proposal that is too large for one entry of the log.
    pub(crate) fn check_proposal_size(&self, proposal: &Proposal) -> Result<(), CodedError> {
        let size = CatalogState::encoded_len(proposal);
        let largest = self.config.largest_proposal;
        if size as u64 <= largest.0 {
            return Ok(());
        }
        let mut why = format!("this change has {size} bytes; the catalog takes at most {largest}");
        if matches!(proposal.command, Command::ApplyRelease(_)) {
            why.push_str(
                ". Settings in [defaults] count once per function: move large variables into a file of the package, \
                 or split the application",
            );
        }
        Err(CodedError { code: Code::TooLarge, why })
    }

    /// Refuses a proposal that adds to a full catalog. A repeated definition adds nothing.
    pub(crate) async fn check_catalog_size(&self, proposal: &Proposal) -> Result<(), CodedError> {
        let limit = self.config.storage.max_snapshot.0 / FULL_AT_DIVISOR;
        let snapshot = self.group.snapshot_size();
        if snapshot.bytes < limit || !proposal.command.grows_catalog() {
            return Ok(());
        }
        let catalog = self.catalog.borrow().clone();
        if catalog.preview(proposal).revision == catalog.revision {
            return Ok(());
        }
        // Something may have been removed since the last snapshot.
        if snapshot.last_index < self.group.applied_index()
            && let Err(error) = self.group.build_snapshot().await
        {
            debug!(%error, "catalog cannot be measured again");
        }
        let why = format!(
            "the catalog has {} and is full from {} on (a quarter of `max-snapshot` in [tune.consensus.storage]). \
             Remove unused functions, releases, routes or secrets, and try again in a minute",
            ByteSize(snapshot.bytes),
            ByteSize(limit),
        );
        Err(CodedError { code: Code::TooLarge, why })
    }
}
