//! What the API keeps between requests: its limits, and short-lived caches.

pub(crate) mod anonymous; // requests without a token: short responses, few at once
mod command_slots; // how many commands a node takes
mod known_images; // base images that were fetched
mod report_cache; // the last reports of all nodes
mod upload_receipts; // who has uploaded which artifact

use std::sync::Arc;

use onrush_types::Code;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

pub(crate) use self::{
    anonymous::AnonymousRequests,
    command_slots::{CommandSlot, CommandSlots},
    known_images::{ArchivedImages, KnownImage},
    report_cache::{ReportCache, Reports},
    upload_receipts::UploadReceipts,
};
use crate::ApiError;

/// A permit for one more request of a kind, or a refusal if the limit is reached.
pub(crate) fn acquire_permit(permits: &Arc<Semaphore>, kind: &str) -> Result<OwnedSemaphorePermit, ApiError> {
    Arc::clone(permits).try_acquire_owned().map_err(|_| {
        ApiError::new(Code::Overloaded, format!("this node has reached its limit of concurrent {kind}; try again"))
    })
}
