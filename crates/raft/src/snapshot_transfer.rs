//! A snapshot between two members: its head, its file, and then the rows of its table, if it has one.
//!
//! Rows are read and written page by page, so neither side holds them in memory. The recipient builds a new table, and
//! keeps its own until the new one is complete and checked.

use std::{sync::Arc, time::Duration};

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use futures::{Stream, StreamExt as _, stream};
use onrush_progress::Progress;
use onrush_table::{BaseRows, Row, RowBytes, Table, all_keys, catch_read_error, successor};
use onrush_types::Code;
use onrush_wire_error::code_status;
use tokio::time::{Instant, sleep_until, timeout};
use tonic::{Status, Streaming};

use crate::{
    FormatError, GroupId,
    messages::{self, SnapshotChunk, SnapshotHead, TableEnd, snapshot_chunk::Part},
    peer_messages::describe_snapshot,
    raft_types::{Snapshot, Vote},
    records::{ProtobufRecord as _, to_u64},
    storage::{IoWorker, SnapshotFile, StorageFault, TableStore, TableVersion, append_rows},
};

/// Size of the chunks of a file.
const CHUNK_BYTES: usize = 256 << 10;

/// CRC-32C.
fn new_checksum() -> crc_fast::Digest {
    crc_fast::Digest::new(crc_fast::CrcAlgorithm::Crc32Iscsi)
}

/// The rows of a table are sent at most at this rate, in bytes per second, which leaves disk and network to the log.
const MAX_TRANSFER_RATE: u64 = 64 << 20;

/// A recipient gives up on a sender that is silent for this long, and deletes what it has.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(60);

/// Keeps a transfer at 64 MiB per second. A slow reader earns no burst afterwards.
#[derive(Debug, Default)]
pub struct TransferPacer(Option<Instant>);

impl TransferPacer {
    /// Waits until the previous chunk has had its time, and accounts for one of this size.
    pub async fn pace(&mut self, bytes: usize) {
        let now = Instant::now();
        let due = self.0.filter(|due| *due > now).unwrap_or(now);
        sleep_until(due).await;
        self.0 = Some(due + Duration::from_micros(to_u64(bytes) * 1_000_000 / MAX_TRANSFER_RATE));
    }
}

/// The chunks of a snapshot. `table_bytes` is about the size of its rows. After a failed read, the end is missing.
pub(crate) fn send_snapshot(
    group: GroupId,
    vote: Vote,
    snapshot: &Snapshot,
    table_bytes: u64,
    worker: IoWorker,
) -> impl Stream<Item = SnapshotChunk> + Send + use<> {
    let table = snapshot.snapshot.table();
    let meta = Some(describe_snapshot(&snapshot.meta, &snapshot.snapshot));
    let table_bytes = table.map(|_| table_bytes);
    let head = Part::Head(SnapshotHead { vote: Some(vote.to_message()), meta, group: group.0, table_bytes });

    let bytes = snapshot.snapshot.bytes().clone();
    let starts = (0..bytes.len()).step_by(CHUNK_BYTES);
    let data = starts.map(move |start| Part::Data(bytes.slice(start..bytes.len().min(start + CHUNK_BYTES))));

    let sender = table.map(|table| RowSender {
        rows: Arc::clone(&table.rows),
        worker,
        position: all_keys().start,
        checksum: new_checksum(),
        pacer: TransferPacer::default(),
    });
    let rows = stream::unfold(sender, |sender| async { sender?.next_part().await });
    stream::iter(std::iter::once(head).chain(data)).chain(rows).map(|part| SnapshotChunk { part: Some(part) })
}

struct RowSender {
    rows: Arc<dyn BaseRows>,
    worker: IoWorker,
    /// The first key that is not sent yet.
    position: RowBytes,
    /// Of all chunks so far.
    checksum: crc_fast::Digest,
    pacer: TransferPacer,
}

impl RowSender {
    /// The next part, and this sender unless that part is the end.
    async fn next_part(mut self) -> Option<(Part, Option<Self>)> {
        let rows = Arc::clone(&self.rows);
        let range = self.position.clone()..all_keys().end;
        let read = move || {
            let page = rows.scan(&*range.start..&*range.end, usize::MAX);
            // As for any other reader, a failed read stops this replica.
            let page = catch_read_error(|| page.unwrap_or_else(|error| Table::over(rows).fail(error)))?;
            Ok(page.rows.last().map(|(key, _)| (encode_rows(&page.rows), successor(key))))
        };
        let Some((chunk, position)) = self.worker.run(read).await.ok()? else {
            return Some((Part::End(TableEnd { crc32c: self.checksum.finalize() as u32 }), None));
        };

        self.position = position;
        self.checksum.update(&chunk);
        self.pacer.pace(chunk.len()).await;
        Some((Part::Rows(chunk), Some(self)))
    }
}

fn encode_rows(rows: &[Row]) -> Bytes {
    let mut chunk = Vec::with_capacity(rows.iter().map(|(key, value)| key.len() + value.len() + 8).sum());
    for bytes in rows.iter().flat_map(|(key, value)| [key, value]) {
        chunk.put_u32(u32::try_from(bytes.len()).expect("a row fits into a log entry"));
        chunk.put_slice(bytes);
    }
    chunk.into()
}

fn decode_rows(mut chunk: &[u8]) -> Option<Vec<Row>> {
    let take = |chunk: &mut &[u8]| {
        let length = usize::try_from(chunk.try_get_u32().ok()?).ok()?;
        chunk.split_off(..length).map(RowBytes::from)
    };
    let keys = all_keys();
    let mut rows = Vec::new();
    while !chunk.is_empty() {
        rows.push((take(&mut chunk).filter(|key| keys.contains(key))?, take(&mut chunk)?));
    }
    Some(rows)
}

/// The chunks of a snapshot after its head.
pub(crate) struct SnapshotReceiver {
    pub(crate) chunks: Streaming<SnapshotChunk>,
    pub(crate) progress: Progress,
}

impl SnapshotReceiver {
    /// Receives the file. One that exceeds `max_bytes` or its announced size is refused immediately.
    pub(crate) async fn file(&mut self, meta: &messages::SnapshotMeta, max_bytes: u64) -> Result<SnapshotFile, Status> {
        let size = meta.size;
        if size > max_bytes {
            let why =
                format!("a snapshot of {size} bytes; this node accepts at most {max_bytes} (storage.max-snapshot)");
            return Err(code_status(Code::TooLarge, why));
        }

        let mut bytes = BytesMut::new();
        while to_u64(bytes.len()) < size {
            let Some(Part::Data(data)) = self.next_part().await? else { return Err(invalid_chunk("data")) };
            if to_u64(bytes.len() + data.len()) > size {
                return Err(invalid_chunk("size"));
            }
            bytes.extend_from_slice(&data);
        }
        let file = SnapshotFile::new(bytes.freeze());
        if file.crc32c() == meta.crc32c { Ok(file) } else { Err(invalid_chunk("crc32c")) }
    }

    /// Receives the rows into a new table, which is deleted unless it is installed.
    pub(crate) async fn table(
        &mut self,
        tables: Arc<dyn TableStore>,
        bytes: u64,
        worker: &IoWorker,
    ) -> Result<TableVersion, Status> {
        let failed = |fault: StorageFault| code_status(Code::Unavailable, format!("snapshot not stored: {fault}"));
        let files = worker.run(move || Ok(tables.create(bytes)?)).await.map_err(failed)?;

        let mut checksum = new_checksum();
        loop {
            let chunk = match self.next_part().await? {
                Some(Part::Rows(chunk)) => chunk,
                Some(Part::End(end)) if u64::from(end.crc32c) == checksum.finalize() => {
                    return Ok(TableVersion::new(files));
                }
                Some(Part::End(_)) => return Err(invalid_chunk("crc32c")),
                Some(Part::Head(_) | Part::Data(_)) | None => return Err(invalid_chunk("rows")),
            };
            checksum.update(&chunk);

            let files = Arc::clone(&files);
            let append = move || {
                let rows = decode_rows(&chunk).ok_or(FormatError::Field { what: "SnapshotChunk", field: "rows" })?;
                Ok(append_rows(&*files, &rows)?)
            };
            worker.run(append).await.map_err(failed)?;
        }
    }

    async fn next_part(&mut self) -> Result<Option<Part>, Status> {
        let chunk = timeout(CHUNK_TIMEOUT, self.chunks.message()).await;
        let chunk = chunk.map_err(|_| Status::deadline_exceeded("the sender of the snapshot is silent"))??;
        self.progress.allow(Duration::ZERO);
        Ok(chunk.and_then(|chunk| chunk.part))
    }
}

pub(crate) fn invalid_chunk(field: &'static str) -> Status {
    FormatError::Field { what: "SnapshotChunk", field }.into()
}
