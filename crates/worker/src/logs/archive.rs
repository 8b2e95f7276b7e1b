//! Log lines on their way to the disk and back. A call only adds its lines to a bounded buffer; a blocking task encodes
//! and writes them.

use std::{borrow::Cow, collections::HashMap, fs, sync::Arc};

use onrush_catalog::LogQuery;
use onrush_types::{FunctionName, InvocationId, LogLine, LogStream, VersionNumber};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tracing::warn;

use super::{
    NumberedLine,
    files::{LogDirectory, LogFiles, SegmentFile},
};
use crate::{config::LogConfig, metrics};

/// What a line takes in memory beside its text.
const LINE_OVERHEAD: u64 = 160;

/// How often the age of files is checked while no lines are written.
const EXPIRY_INTERVAL_MS: u64 = 60_000;

/// A line in a file. Node and function follow from the file's place.
#[derive(Serialize, Deserialize)]
struct StoredLine<'a> {
    at_ms: u64,
    /// Counts the lines of the process that has written the file.
    sequence: u64,
    version: VersionNumber,
    stream: LogStream,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    invocation: Option<InvocationId>,
    #[serde(borrow)]
    text: Cow<'a, str>,
}

/// The lines that wait to be written.
#[derive(Default)]
pub(super) struct UnwrittenLines {
    functions: HashMap<FunctionName, FunctionBatch>,
    bytes: u64,
}

#[derive(Default)]
struct FunctionBatch {
    lines: Vec<NumberedLine>,
    bytes: u64,
    lost: u64,
}

impl UnwrittenLines {
    pub(super) fn push(&mut self, numbered: &NumberedLine, config: &LogConfig) {
        let function = &numbered.line.function;
        let batch = match self.functions.get_mut(function) {
            Some(batch) => batch,
            None => self.functions.entry(function.clone()).or_default(),
        };
        let bytes = numbered.line.text.len() as u64 + LINE_OVERHEAD;
        let limit = config.unwritten_bytes.0;
        if batch.bytes + bytes > limit / 4 || self.bytes + bytes > limit {
            batch.lost += 1;
            return;
        }
        batch.lines.push(numbered.clone());
        batch.bytes += bytes;
        self.bytes += bytes;
    }

    pub(super) fn is_empty(&self) -> bool {
        self.functions.is_empty()
    }
}

/// The lines on this node's disk.
pub(super) struct LogArchive {
    directory: LogDirectory,
    config: LogConfig,
    /// Opened with the first use, off the threads that serve sockets.
    writer: Mutex<Option<LogWriter>>,
}

struct LogWriter {
    files: LogFiles,
    /// Lines that could not be written, by function. The function's log reports them once it can be written again.
    lost: HashMap<FunctionName, u64>,
    expiry_checked_ms: u64,
}

impl LogArchive {
    pub(super) fn new(directory: LogDirectory, config: LogConfig) -> Arc<Self> {
        Arc::new(Self { directory, config, writer: Mutex::default() })
    }

    fn with_writer<T>(&self, work: impl FnOnce(&mut LogWriter) -> T) -> T {
        let open = || LogWriter {
            files: LogFiles::open(self.directory.clone(), &self.config),
            lost: HashMap::new(),
            expiry_checked_ms: 0,
        };
        work(self.writer.lock().get_or_insert_with(open))
    }

    /// Writes the lines that `take` returns. It is called under the writer's lock, which keeps the lines in order.
    pub(super) fn write(&self, now_ms: u64, take: impl FnOnce() -> UnwrittenLines) {
        self.with_writer(|writer| {
            let unwritten = take();
            if unwritten.is_empty() && now_ms.abs_diff(writer.expiry_checked_ms) < EXPIRY_INTERVAL_MS {
                return;
            }
            let has_space = writer.files.has_space(unwritten.bytes);
            for (function, batch) in unwritten.functions {
                writer.write_batch(function, &batch, now_ms, has_space);
            }
            metrics::count_evicted_log_bytes(writer.files.enforce_limits(now_ms));
            writer.expiry_checked_ms = now_ms;
        });
    }

    /// The files with the newest `limit` lines of a search, the oldest first.
    pub(super) fn find_files(&self, search: &LogSearch, limit: Option<usize>) -> Vec<SegmentFile> {
        let mut files = self.with_writer(|writer| writer.files.select_files(&search.query));
        let Some(mut missing) = limit else { return files };
        let mut first = files.len();
        while missing > 0 && first > 0 {
            first -= 1;
            let file = &mut files[first];
            let bytes = fs::read(&file.path).unwrap_or_default();
            let mut unread = bytes.len() + 1;
            for line in bytes.rsplit(|byte| *byte == b'\n') {
                unread -= line.len() + 1;
                missing -= usize::from(search.select(line, file).is_some());
                if missing == 0 {
                    break;
                }
            }
            file.start = unread;
        }
        files.split_off(first)
    }
}

/// Selects lines of files.
pub(super) struct LogSearch {
    pub(super) query: LogQuery,
    pub(super) node: Arc<str>,
    /// Lines of this process count only below this sequence number. The later ones are in memory.
    pub(super) before: u64,
}

impl LogSearch {
    /// Blocks. The file may have been deleted meanwhile.
    pub(super) fn read(&self, file: &SegmentFile) -> Vec<LogLine> {
        let bytes = fs::read(&file.path).unwrap_or_default();
        let lines = bytes.get(file.start..).unwrap_or_default().split(|byte| *byte == b'\n');
        lines.filter_map(|line| self.select(line, file)).collect()
    }

    /// The last line of a file may be partial.
    fn select(&self, line: &[u8], file: &SegmentFile) -> Option<LogLine> {
        let stored: StoredLine<'_> = serde_json::from_slice(line).ok()?;
        let line = (!file.is_own || stored.sequence < self.before).then_some(stored)?;
        Some(line.into_line(&self.query.function, &self.node)).filter(|line| self.query.matches(line))
    }
}

impl LogWriter {
    fn write_batch(&mut self, function: FunctionName, batch: &FunctionBatch, now_ms: u64, has_space: bool) {
        let lost_before = self.lost.remove(&function).unwrap_or_default();
        let first_ms = batch.lines.first().map_or(now_ms, |first| first.line.at_ms);
        let last_ms = batch.lines.last().map_or(now_ms, |last| last.line.at_ms);

        let mut bytes = Vec::with_capacity(usize::try_from(batch.bytes).unwrap_or_default());
        encode_loss(&mut bytes, lost_before, first_ms, "the node's disk was full or failed");
        for NumberedLine { sequence, line } in &batch.lines {
            let LogLine { at_ms, version, invocation, stream, .. } = **line;
            StoredLine { at_ms, sequence: *sequence, version, stream, invocation, text: line.text.as_str().into() }
                .encode(&mut bytes);
        }
        encode_loss(&mut bytes, batch.lost, last_ms, "they were printed faster than they could be stored");

        let written = match has_space {
            true => self.files.append(&function, &bytes, last_ms),
            false => Err(std::io::ErrorKind::StorageFull.into()),
        };
        let Err(error) = written else { return metrics::count_lost_log_lines(batch.lost) };
        if lost_before == 0 {
            warn!(%function, %error, "log lines are not stored");
        }
        let lost = batch.lost + batch.lines.len() as u64;
        metrics::count_lost_log_lines(lost);
        self.lost.insert(function, lost_before + lost);
    }
}

fn encode_loss(bytes: &mut Vec<u8>, lost: u64, at_ms: u64, reason: &str) {
    if lost > 0 {
        let text = format!("{lost} lines are missing here: {reason}").into();
        let version = VersionNumber::default();
        StoredLine { at_ms, sequence: 0, version, stream: LogStream::Platform, invocation: None, text }.encode(bytes);
    }
}

impl StoredLine<'_> {
    fn encode(&self, bytes: &mut Vec<u8>) {
        // Cannot fail: it writes to memory, and the line has no maps.
        serde_json::to_writer(&mut *bytes, self).ok();
        bytes.push(b'\n');
    }

    fn into_line(self, function: &FunctionName, node: &str) -> LogLine {
        let Self { at_ms, version, stream, invocation, text, .. } = self;
        LogLine {
            at_ms,
            node: node.to_owned(),
            function: function.clone(),
            version,
            invocation,
            stream,
            text: text.into(),
        }
    }
}
