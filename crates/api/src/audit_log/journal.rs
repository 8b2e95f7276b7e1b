//! The audit log of one node.

use std::{
    collections::HashSet,
    path::PathBuf,
    sync::{Arc, OnceLock},
};

use futures::{StreamExt as _, future::BoxFuture, stream};
use onrush_catalog::{AuditQuery, AuditStream};
use onrush_types::{Code, CodedError};
use tokio::sync::broadcast::{self, error::RecvError};

use super::{
    log_writer::{RollingLog, WriteError},
    record::{AuditRecord, BEGUN, RecordHeader, format_timestamp},
};
use crate::AuditConfig;

/// How many lines a follower may fall behind the writers.
const FOLLOWER_BUFFER: usize = 1_024;

/// The changes that were made through this node, and the refused requests.
pub struct AuditLog {
    /// Changes that began, and how they ended.
    changes: Arc<RollingLog>,
    /// Requests that were refused before. In files of their own, because any client can cause them, and they must not
    /// push changes out of the log.
    refused: Arc<RollingLog>,
    followers: broadcast::Sender<Arc<str>>,
    /// Set on a node whose disk may vanish.
    forwarder: OnceLock<AuditForwarder>,
}

/// Stores a record in the audit log of another node. Returns whether it is on that node's disk.
pub type AuditForwarder = Box<dyn Fn(String) -> BoxFuture<'static, bool> + Send + Sync>;

impl AuditLog {
    /// A log in this folder, which is created by the first write.
    pub fn new(config: &AuditConfig, folder: PathBuf) -> Arc<Self> {
        let changes = RollingLog::new(folder.clone(), "changes", config.clone());
        let refused = RollingLog::new(folder, "refused", config.clone());
        Arc::new(Self {
            changes,
            refused,
            followers: broadcast::Sender::new(FOLLOWER_BUFFER),
            forwarder: OnceLock::new(),
        })
    }

    /// From now on, records go to another node. Only those that it does not take stay here.
    pub fn forward_to(&self, forwarder: AuditForwarder) {
        // A node has one cluster.
        let _is_first = self.forwarder.set(forwarder).is_ok();
    }

    /// Appends a record that another node has forwarded. The record of a change is flushed.
    ///
    /// # Errors
    /// The text is not a record, or cannot be written.
    pub async fn append_forwarded(&self, text: String) -> Result<(), CodedError> {
        let header = serde_json::from_str::<RecordHeader>(&text).ok().filter(|_| !text.contains('\n'));
        let invalid = || CodedError { code: Code::BadRequest, why: "not a record of the audit log".to_owned() };
        let written = if header.ok_or_else(invalid)?.is_refusal() {
            self.append(&self.refused, text).await
        } else {
            self.append(&self.changes, text).await.and(self.flush().await)
        };
        written.map_err(|error| CodedError { code: Code::Unavailable, why: error.to_string() })
    }

    /// Appends a record. Returns when it is in the file, which is not flushed yet.
    pub(crate) async fn write(&self, record: &AuditRecord<'_>) -> Result<(), WriteError> {
        let text = serde_json::to_string(record).unwrap_or_default();
        if let Some(forward) = self.forwarder.get()
            && forward(text.clone()).await
        {
            return Ok(());
        }
        self.append(if record.is_refusal() { &self.refused } else { &self.changes }, text).await
    }

    async fn append(&self, log: &Arc<RollingLog>, text: String) -> Result<(), WriteError> {
        let line = Arc::from(text.as_str());
        log.write(text).await?;
        // Fails if there are no followers.
        drop(self.followers.send(line));
        Ok(())
    }

    /// Returns when all records of changes that were written before are flushed to the disk.
    pub(crate) async fn flush(&self) -> Result<(), WriteError> {
        self.changes.flush().await
    }

    /// Whether the last flush failed, so that it is unknown whether records reach the disk.
    pub(crate) fn has_failed_flush(&self) -> bool {
        self.changes.has_failed_flush()
    }

    /// The newest lines by time, followed by new ones if the query follows. A change that has ended has one line.
    pub fn read(self: &Arc<Self>, query: AuditQuery) -> AuditStream {
        // Subscribes first: a line that is written meanwhile is then sent twice rather than never.
        let new = query.follow.then(|| self.followers.subscribe());
        let journal = Arc::clone(self);
        let old = async move {
            let read = tokio::task::spawn_blocking(move || journal.read_existing(&query)).await;
            let read = read.unwrap_or_else(|error| Err(std::io::Error::other(error)));
            stream::iter(match read {
                Ok(lines) => lines.into_iter().map(Ok).collect(),
                Err(error) => {
                    vec![Err(CodedError { code: Code::Internal, why: format!("the audit log: {error}") })]
                }
            })
        };
        let old = stream::once(old).flatten();
        match new {
            None => old.boxed(),
            Some(new) => old.chain(stream::unfold(new, next_outcome)).boxed(),
        }
    }

    fn read_existing(&self, query: &AuditQuery) -> std::io::Result<Vec<String>> {
        let most = usize::try_from(query.tail).unwrap_or(usize::MAX);
        let since = format_timestamp(query.since_ms);
        let matches = |line: &str| serde_json::from_str::<RecordHeader>(line).is_ok_and(|header| header.at >= since);
        // A change has up to two records.
        let mut lines = self.changes.newest(most.saturating_mul(2), matches)?;
        lines.extend(self.refused.newest(most, matches)?);
        let mut lines: Vec<_> = lines
            .into_iter()
            .filter_map(|line| Some((serde_json::from_str::<RecordHeader>(&line).ok()?, line)))
            .collect();
        let ended =
            lines.iter().filter(|(header, _)| header.outcome != BEGUN).filter_map(|(header, _)| header.id.clone());
        let ended: HashSet<_> = ended.collect();
        let is_latest = |header: &RecordHeader| header.id.as_ref().is_none_or(|id| !ended.contains(id));
        lines.retain(|(header, _)| header.outcome != BEGUN || is_latest(header));
        lines.sort_by(|(one, _), (other, _)| one.at.cmp(&other.at));
        let skipped = lines.len().saturating_sub(most);
        Ok(lines.into_iter().skip(skipped).map(|(_, line)| line).collect())
    }
}

/// The next line that contains an outcome.
async fn next_outcome(
    mut lines: broadcast::Receiver<Arc<str>>,
) -> Option<(Result<String, CodedError>, broadcast::Receiver<Arc<str>>)> {
    loop {
        let line = match lines.recv().await {
            Ok(line) if serde_json::from_str::<RecordHeader>(&line).is_ok_and(|header| header.outcome == BEGUN) => {
                continue;
            }
            Ok(line) => Ok(line.to_string()),
            Err(RecvError::Lagged(lost)) => {
                let why = format!("{lost} lines are missing here: they were written faster than they were read");
                Err(CodedError { code: Code::Overloaded, why })
            }
            Err(RecvError::Closed) => return None,
        };
        return Some((line, lines));
    }
}
