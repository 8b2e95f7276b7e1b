//! The usage that this node has counted, until it is stored.
//!
//! A batch is written to the node's file before its first attempt, and never changes after it. So a process that is
//! killed leaves only batches that its successor can send again.

use std::{fs, io, path::PathBuf, sync::Arc, time::Duration};

use onrush_kv::{Change, Condition, Consistency, KeyValueStore, StoreError, Write, usage_store};
use onrush_stats::{CallStats, IntervalUsage, UsageBatch, UsageHistory};
use onrush_system::replace_file;
use onrush_types::Code;
use parking_lot::Mutex;
use tokio::{task::spawn_blocking, time::sleep};

use crate::{
    prune::delete_old_rows,
    rows::{Row, RowKey, damaged, split_into_rows},
};

/// How often a row is read again because another node has changed it, before the batch waits for the next time.
const MAX_CONFLICTS: u64 = 20;

/// The batches of one node.
pub struct UsageOutbox {
    calls: Arc<CallStats>,
    path: PathBuf,
    writer: u64,
    state: Mutex<OutboxState>,
    /// Keeps the file and the batches in order.
    turn: tokio::sync::Mutex<()>,
}

struct OutboxState {
    /// The oldest first. They may be stored already, as a whole or in part.
    sealed: Vec<Arc<UsageBatch>>,
    /// The number that the usage in `calls` will have.
    next_sequence: u64,
}

impl UsageOutbox {
    /// Takes over what earlier processes have left in the file at `path`. `writer` must be random. Blocks.
    pub fn open(calls: Arc<CallStats>, path: PathBuf, writer: u64, now_ms: u64) -> Self {
        // A missing or damaged file loses only what was not stored.
        let bytes = fs::read(&path).unwrap_or_default();
        let sealed = UsageBatch::decode_all(&bytes).unwrap_or_default().into_iter().map(Arc::new).collect();
        if let Some(day) = UsageHistory::decode_day(&bytes) {
            calls.with_usage(now_ms, |usage| usage.add(&day));
        }
        let state = Mutex::new(OutboxState { sealed, next_sequence: 1 });
        Self { calls, path, writer: writer.max(1), state, turn: tokio::sync::Mutex::new(()) }
    }

    /// Everything that may not be stored yet. The last batch still grows.
    pub fn unstored(&self, now_ms: u64) -> Vec<UsageBatch> {
        let state = self.state.lock();
        let history = self.calls.with_usage(now_ms, |usage| usage.clone());
        let open = UsageBatch { writer: self.writer, sequence: state.next_sequence, history };
        state.sealed.iter().map(|batch| UsageBatch::clone(batch)).chain([open]).collect()
    }

    /// Whether any function has usage here.
    pub fn has_functions(&self, now_ms: u64) -> bool {
        self.unstored(now_ms).iter().any(|batch| batch.history.has_functions())
    }

    /// Writes the file in the form of cluster version 10, in which no batch is ever stored.
    ///
    /// # Errors
    /// The disk's.
    pub async fn save_day(&self, now_ms: u64) -> io::Result<()> {
        let _turn = self.turn.lock().await;
        self.write_file(self.calls.with_usage(now_ms, |usage| usage.encode_day())).await
    }

    /// Writes the file, and then all batches to `keys`, if there is such a store yet.
    ///
    /// # Errors
    /// The disk's or the store's. Nothing is lost, and the next call tries again.
    pub async fn flush(&self, keys: Option<&dyn KeyValueStore>, now_ms: u64) -> Result<(), StoreError> {
        let _turn = self.turn.lock().await;
        let Some(keys) = keys else { return self.save(now_ms).await };
        // While earlier batches wait, the open one grows, so that their number stays small.
        if self.oldest().is_some() {
            self.store_sealed(keys, now_ms).await?;
        }
        self.seal(now_ms);
        self.store_sealed(keys, now_ms).await
    }

    async fn store_sealed(&self, keys: &dyn KeyValueStore, now_ms: u64) -> Result<(), StoreError> {
        self.save(now_ms).await?;
        while let Some(batch) = self.oldest() {
            store_batch(keys, &batch, now_ms).await?;
            self.state.lock().sealed.remove(0);
        }
        Ok(())
    }

    async fn save(&self, now_ms: u64) -> Result<(), StoreError> {
        let mut batches = self.unstored(now_ms);
        batches.retain(|batch| !batch.history.0.is_empty());
        let saved = self.write_file(UsageBatch::encode_all(&batches)).await;
        saved.map_err(|error| StoreError::new(Code::Internal, format!("{}: {error}", self.path.display())))
    }

    fn oldest(&self) -> Option<Arc<UsageBatch>> {
        self.state.lock().sealed.first().cloned()
    }

    fn seal(&self, now_ms: u64) {
        let state = &mut *self.state.lock();
        let history = self.calls.with_usage(now_ms, std::mem::take);
        state.sealed.push(Arc::new(UsageBatch { writer: self.writer, sequence: state.next_sequence, history }));
        state.next_sequence += 1;
    }

    async fn write_file(&self, bytes: Vec<u8>) -> io::Result<()> {
        let path = self.path.clone();
        spawn_blocking(move || replace_file(&path, &bytes)).await?
    }
}

async fn store_batch(keys: &dyn KeyValueStore, batch: &Arc<UsageBatch>, now_ms: u64) -> Result<(), StoreError> {
    // A row that is deleted has forgotten its batches.
    for (key, usage) in split_into_rows(&batch.history).into_iter().filter(|(key, _)| key.expires_ms() > now_ms) {
        let usage = Arc::new(usage);
        let mut conflicts = 0;
        while let Err(error) = add_to_row(keys, key, Arc::clone(batch), Arc::clone(&usage), now_ms).await {
            conflicts += 1;
            if !matches!(error, StoreError::Conflict(_)) || conflicts == MAX_CONFLICTS {
                return Err(error);
            }
            // Differs between nodes.
            sleep(Duration::from_millis(batch.writer % (10 * conflicts + 1))).await;
        }
    }
    Ok(())
}

async fn add_to_row(
    keys: &dyn KeyValueStore,
    row_key: RowKey,
    batch: Arc<UsageBatch>,
    usage: Arc<IntervalUsage>,
    now_ms: u64,
) -> Result<(), StoreError> {
    let (store, key) = (usage_store(), row_key.to_key()?);
    let entry = keys.get(&store, std::slice::from_ref(&key), Consistency::Fresh).await?.pop().flatten();
    if entry.is_none() && row_key.is_first_of_day() {
        delete_old_rows(keys, now_ms).await?;
    }
    let condition = entry.as_ref().map_or(Condition::Absent, |entry| Condition::Revision(entry.revision));
    let add = move || {
        let mut row = entry.map(|entry| Row::decode(&entry.value)).transpose()?.unwrap_or_default();
        if row.includes(batch.writer, batch.sequence) {
            return Ok(None);
        }
        row.add(&batch, &usage);
        row.encode().map(Some)
    };
    let Some(value) = spawn_blocking(add).await.map_err(damaged)?? else { return Ok(()) };
    let change = Change::Set { value: value.into(), expires_ms: None };
    keys.write(&store, vec![Write { key, condition, change }]).await.map(drop)
}
