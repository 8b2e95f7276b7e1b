//! What must hold for the cluster's time on each node: it is right while most clocks are, and a credential that has
//! expired stays expired when the time goes back. Tokens and signed URLs are such credentials.

use std::{collections::BTreeSet, time::Duration};

use onrush_seams::WallClock;
use onrush_types::NodeId;

/// How far a confirmed time may be from the true time.
const TOLERANCE_MS: u64 = 1_000;
/// How long a majority may take to tell the other nodes its time.
const PROPAGATION: Duration = Duration::from_millis(2_500);
/// The life of a credential. It is longer than a run, so only steps of the time end it.
const CREDENTIAL_LIFE_MS: u64 = 600_000;

#[derive(Debug)]
struct Credential {
    era: u64,
    expires_ms: u64,
    refused_by: BTreeSet<NodeId>,
    /// When all members had refused it.
    expired_at: Option<Duration>,
}

#[derive(Debug, Default)]
pub(crate) struct TimeLedger {
    /// Whether most clocks are right, and have been for long enough that every member must know the true time.
    pub(crate) is_time_right: bool,
    pub(crate) members: BTreeSet<NodeId>,
    /// The oldest first. The next one is issued when the last one has expired.
    credentials: Vec<Credential>,
}

impl TimeLedger {
    /// Checks the confirmed clock of a node. `now` is the time since the start of the run.
    pub(crate) fn observe(
        &mut self,
        node: NodeId,
        clock: &dyn WallClock,
        now: Duration,
        true_ms: u64,
    ) -> Result<(), String> {
        let error_ms = clock.now_ms().abs_diff(true_ms);
        // A node that was down from before its removal until all members were replaced has no clocks left to ask.
        if self.is_time_right && self.members.contains(&node) && error_ms > TOLERANCE_MS {
            return Err(format!("the time of node {node} is wrong by {error_ms} ms, although most clocks are right"));
        }

        for credential in &mut self.credentials {
            // A node that was removed and has not noticed it yet may have missed the time at which it expired.
            let must_know = self.members.contains(&node) || credential.refused_by.contains(&node);
            if clock.latest_ms_since(credential.era) >= credential.expires_ms {
                credential.refused_by.insert(node);
            } else if must_know && credential.expired_at.is_some_and(|expired_at| now > expired_at + PROPAGATION) {
                return Err(format!("a credential had expired, and is valid again on node {node}: {credential:?}"));
            }
            if !self.members.is_empty() && credential.refused_by.is_superset(&self.members) {
                credential.expired_at.get_or_insert(now);
            }
        }

        if self.is_time_right && self.credentials.last().is_none_or(|last| last.expired_at.is_some()) {
            let expires_ms = clock.now_ms() + CREDENTIAL_LIFE_MS;
            let credential = Credential { era: clock.era(), expires_ms, refused_by: BTreeSet::new(), expired_at: None };
            self.credentials.push(credential);
        }
        Ok(())
    }

    pub(crate) fn expired_count(&self) -> u64 {
        self.credentials.iter().filter(|credential| credential.expired_at.is_some()).count() as u64
    }

    /// For credentials that the cluster does not have to remember: those from before a restore.
    pub(crate) fn forget_credentials(&mut self) {
        self.credentials.clear();
    }
}
