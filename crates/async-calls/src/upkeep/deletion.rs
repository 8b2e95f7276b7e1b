//! Deletes results before they expire, with their large bodies.

use std::sync::Arc;

use futures::future::join_all;
use onrush_kv::{Key, Write};
use onrush_types::{Code, InvocationId};
use tracing::debug;

use crate::{
    CallQueue,
    batch_writer::MAX_BATCH,
    bodies::{BodyName, unshared_bodies},
    changes::delete_row,
    record::EndedCall,
    rows::CallsView,
};

/// The writes that delete something, and the objects that are not needed afterwards.
pub(crate) struct EarlyDeletion {
    writes: Vec<Write>,
    bodies: Vec<BodyName>,
}

impl EarlyDeletion {
    pub(crate) const fn of_rows(writes: Vec<Write>) -> Self {
        Self { writes, bodies: Vec::new() }
    }

    /// Deletes the result of a call. `None` for other rows.
    pub(crate) fn of_call(view: CallsView<'_>, key: &Key) -> Option<Self> {
        let id: InvocationId = key.as_str().strip_prefix("e/")?.parse().ok()?;
        let (ended, _) = view.read::<EndedCall>(key).ok()??;
        Some(Self { writes: delete_row(key.clone()), bodies: unshared_bodies(id, &ended, None) })
    }
}

impl CallQueue {
    /// Returns for each deletion whether it has taken effect.
    pub(crate) async fn delete_early(self: &Arc<Self>, deletions: Vec<EarlyDeletion>) -> Vec<bool> {
        let (changes, bodies): (Vec<_>, Vec<_>) = deletions.into_iter().map(|one| (one.writes, one.bodies)).unzip();
        let are_deleted = self.write_changes(changes).await;

        let unused = bodies.into_iter().zip(&are_deleted).filter(|(_, is_deleted)| **is_deleted);
        let unused: Vec<_> = unused.flat_map(|(bodies, _)| bodies).collect();
        if !unused.is_empty() {
            let queue = Arc::clone(self);
            tokio::spawn(async move { queue.delete_bodies(&unused).await });
        }
        are_deleted
    }

    /// Writes changes with small values in concurrent batches. Returns for each whether it has taken effect.
    pub(crate) async fn write_changes(&self, changes: Vec<Vec<Write>>) -> Vec<bool> {
        let mut batches: Vec<(usize, Vec<Write>)> = Vec::new();
        for change in changes {
            match batches.last_mut() {
                Some((count, writes)) if writes.len() + change.len() <= MAX_BATCH.writes => {
                    *count += 1;
                    writes.extend(change);
                }
                Some(_) | None => batches.push((1, change)),
            }
        }
        let write =
            |(count, writes): (usize, Vec<Write>)| async move { vec![self.write_in_order(&writes).await; count] };
        join_all(batches.into_iter().map(write)).await.concat()
    }

    /// A change that is larger than a batch is written in parts.
    async fn write_in_order(&self, writes: &[Write]) -> bool {
        for part in writes.chunks(MAX_BATCH.writes) {
            if let Err(error) = self.deps.keys.write(&self.store, part.to_vec()).await {
                debug!(%error, "upkeep of calls was not written, trying again");
                if error.code() != Code::Conflict {
                    self.progress.upkeep.fail(error);
                }
                return false;
            }
            self.progress.upkeep.advance();
        }
        true
    }
}
