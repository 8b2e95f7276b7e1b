//! Remembers who has uploaded which artifact, as the proof that a caller has its bytes.

use std::{
    collections::{HashSet, VecDeque},
    sync::{Mutex, PoisonError},
};

use onrush_types::Digest;

/// Enough for several releases of the largest size. A client whose receipt was evicted uploads again.
const MAX_RECEIPTS: usize = 16_384;

/// The latest uploads to this node with their callers' identities, the oldest first.
#[derive(Default)]
pub(crate) struct UploadReceipts(Mutex<VecDeque<(Digest, String)>>);

impl UploadReceipts {
    /// Notes that a caller has an artifact. A caller without an identity needs no receipt.
    pub(crate) fn record(&self, digest: Digest, caller: Option<String>) {
        let Some(identity) = caller else { return };
        let mut receipts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if receipts.len() == MAX_RECEIPTS {
            receipts.pop_front();
        }
        receipts.push_back((digest, identity));
    }

    /// What a caller has uploaded.
    pub(crate) fn list(&self, caller: Option<&str>) -> HashSet<Digest> {
        let receipts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        receipts.iter().filter(|(_, identity)| Some(identity.as_str()) == caller).map(|(digest, _)| *digest).collect()
    }
}
