//! What functions have used, by half hour for 14 days and by day for 400, as rows of a key-value store.
//!
//! Each node adds what it has counted in numbered batches. A row remembers the last batch of each process that it
//! contains, so a batch may be sent again after any failure, and a reader can add the batches that are still on the
//! nodes. Nothing is counted twice, and no call waits for any of this.
//!
//! Knows: the rows, and a node's file of batches. Does not know: how calls are counted, Raft, the other nodes.
mod outbox; // the batches of this node, until they are stored
mod prune; // deletes old rows
mod read; // sums over a period
mod rows; // keys and values
#[cfg(test)]
mod tests;

pub use self::{outbox::UsageOutbox, read::sum_usage};
