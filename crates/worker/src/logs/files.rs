//! The log files of functions: `NAMESPACE/FUNCTION/NUMBER-TIME.jsonl`, within a budget of bytes and days. Everything
//! here blocks.
//!
//! A file covers at most [`SEGMENT_SPAN_MS`] from the time in its name, so neither reading nor expiry depends on the
//! file system's clock. Files are not synced: a power failure may cost the last lines.

use std::{
    collections::{BTreeMap, VecDeque},
    fs::{self, OpenOptions},
    io::{self, Write as _},
    path::{Path, PathBuf},
};

use onrush_catalog::LogQuery;
use onrush_system::{DiskReserve, DiskSpace};
use onrush_types::{FunctionName, Label};

use crate::config::LogConfig;

/// The longest time between the first and the last line of a file.
const SEGMENT_SPAN_MS: u64 = 6 * 3_600_000;

/// What a file takes on disk at least.
const BLOCK_BYTES: u64 = 4 << 10;

/// Where a node stores log lines.
#[derive(Debug, Clone)]
pub struct LogDirectory {
    /// Created with the first line.
    pub path: PathBuf,
    /// No lines are written into the free space that the node needs for other data.
    pub reserve: DiskReserve,
}

/// One file.
#[derive(Debug, Clone, Copy)]
struct Segment {
    number: u64,
    started_ms: u64,
    bytes: u64,
    /// Whether this process has created it. Sequence numbers of lines count from the start of their process.
    is_own: bool,
    /// Whether lines may be appended: not after a restart or an error, which may have left a partial line.
    is_open: bool,
}

impl Segment {
    fn read(entry: &fs::DirEntry) -> Option<Self> {
        let name = entry.file_name();
        let (number, started_ms) = name.to_str()?.strip_suffix(".jsonl")?.split_once('-')?;
        let bytes = entry.metadata().ok()?.len();
        Some(Self {
            number: number.parse().ok()?,
            started_ms: started_ms.parse().ok()?,
            bytes,
            is_own: false,
            is_open: false,
        })
    }

    fn path(self, folder: &Path) -> PathBuf {
        folder.join(format!("{:08}-{}.jsonl", self.number, self.started_ms))
    }

    const fn end_ms(self) -> u64 {
        self.started_ms.saturating_add(SEGMENT_SPAN_MS)
    }
}

/// A file to read.
pub(super) struct SegmentFile {
    pub(super) path: PathBuf,
    /// Whether this process has written it.
    pub(super) is_own: bool,
    /// The bytes to skip.
    pub(super) start: usize,
}

/// All files of this node.
pub(super) struct LogFiles {
    directory: LogDirectory,
    max_bytes: u64,
    keep_ms: u64,
    /// The files of each function, the oldest first; never empty.
    logs: BTreeMap<FunctionName, VecDeque<Segment>>,
}

impl LogFiles {
    /// Finds the files of earlier processes. Anything else in the directory is left alone.
    pub(super) fn open(directory: LogDirectory, config: &LogConfig) -> Self {
        let mut logs = BTreeMap::new();
        for (namespace, path) in list_folders(&directory.path) {
            for (name, path) in list_folders(&path) {
                let entries = fs::read_dir(path).into_iter().flatten().flatten();
                let mut segments: Vec<_> = entries.filter_map(|entry| Segment::read(&entry)).collect();
                segments.sort_by_key(|segment| segment.number);
                if !segments.is_empty() {
                    logs.insert(FunctionName::new(namespace.clone(), name), segments.into());
                }
            }
        }
        let keep_ms = u64::try_from(config.keep.as_millis()).unwrap_or(u64::MAX);
        Self { directory, max_bytes: config.disk_bytes.0, keep_ms, logs }
    }

    fn folder(&self, function: &FunctionName) -> PathBuf {
        self.directory.path.join(function.namespace.as_str()).join(function.name.as_str())
    }

    /// Whether the disk has space for this many bytes.
    pub(super) fn has_space(&self, bytes: u64) -> bool {
        let parent = self.directory.path.parent().unwrap_or(&self.directory.path);
        self.directory.reserve.allows(DiskSpace::of(parent), bytes)
    }

    /// Appends whole lines, of which the last is from `at_ms`.
    pub(super) fn append(&mut self, function: &FunctionName, lines: &[u8], at_ms: u64) -> io::Result<()> {
        let folder = self.folder(function);
        // Small enough that deleting one file takes only a small part of the budget.
        let max_segment = (self.max_bytes / 64).clamp(BLOCK_BYTES, 4 << 20);
        let last = self.logs.get(function).and_then(VecDeque::back).copied();
        let fits = |last: &Segment| {
            last.is_open && last.bytes < max_segment && (last.started_ms..last.end_ms()).contains(&at_ms)
        };
        let open = last.filter(fits);
        let number = last.map_or(1, |last| last.number + 1);
        let mut segment = open.unwrap_or(Segment { number, started_ms: at_ms, bytes: 0, is_own: true, is_open: true });
        if open.is_none() {
            fs::create_dir_all(&folder)?;
        }

        let file = OpenOptions::new().create(true).append(true).open(segment.path(&folder));
        let written = file.and_then(|mut file| file.write_all(lines));
        segment.bytes += lines.len() as u64;
        segment.is_open = written.is_ok();
        let segments = self.logs.entry(function.clone()).or_default();
        if open.is_some() {
            segments.pop_back();
        }
        segments.push_back(segment);
        written
    }

    /// The files that may have lines for a query, the oldest first.
    pub(super) fn select_files(&self, query: &LogQuery) -> Vec<SegmentFile> {
        let folder = self.folder(&query.function);
        let segments = self.logs.get(&query.function).into_iter().flatten();
        // A file is named after the last line of its first write.
        let latest_start = query.until_ms.map_or(u64::MAX, |until_ms| until_ms.saturating_add(SEGMENT_SPAN_MS));
        let selected =
            segments.filter(|segment| segment.end_ms() >= query.since_ms && segment.started_ms < latest_start);
        let to_file = |segment: &Segment| SegmentFile { path: segment.path(&folder), is_own: segment.is_own, start: 0 };
        selected.map(to_file).collect()
    }

    /// Deletes what has expired, and then what exceeds the budget. Returns the bytes that went before their time.
    pub(super) fn enforce_limits(&mut self, now_ms: u64) -> u64 {
        let keep_ms = self.keep_ms;
        let is_expired = |segments: &VecDeque<Segment>| {
            segments.front().is_some_and(|oldest| oldest.end_ms().saturating_add(keep_ms) < now_ms)
        };
        let expired: Vec<_> =
            self.logs.iter().filter(|(_, log)| is_expired(log)).map(|(name, _)| name.clone()).collect();
        for function in expired {
            while self.logs.get(&function).is_some_and(is_expired) {
                self.delete_oldest(&function);
            }
        }

        let mut evicted = 0;
        while let Some(function) = self.next_to_evict() {
            evicted += self.delete_oldest(&function);
        }
        evicted
    }

    /// If the budget is exceeded: the largest log of the largest namespace, so that a flood costs only its own lines.
    fn next_to_evict(&self) -> Option<FunctionName> {
        let size = |log: &VecDeque<Segment>| log.iter().map(|segment| segment.bytes.max(BLOCK_BYTES)).sum::<u64>();
        let mut namespaces = BTreeMap::<&Label, u64>::new();
        for (function, log) in &self.logs {
            *namespaces.entry(&function.namespace).or_default() += size(log);
        }
        if namespaces.values().sum::<u64>() <= self.max_bytes {
            return None;
        }

        let (largest, _) = namespaces.into_iter().max_by_key(|(_, bytes)| *bytes)?;
        let logs = self.logs.iter().filter(|(function, _)| function.namespace == *largest);
        logs.max_by_key(|(_, log)| size(log)).map(|(function, _)| function.clone())
    }

    /// Returns the size of the file.
    fn delete_oldest(&mut self, function: &FunctionName) -> u64 {
        let folder = self.folder(function);
        let Some(segment) = self.logs.get_mut(function).and_then(VecDeque::pop_front) else { return 0 };
        if let Err(error) = fs::remove_file(segment.path(&folder)) {
            tracing::debug!(%function, %error, "log file not deleted");
        }
        if self.logs.get(function).is_some_and(VecDeque::is_empty) {
            self.logs.remove(function);
            // Fails if it has other files.
            fs::remove_dir(folder).ok();
        }
        segment.bytes
    }
}

fn list_folders(path: &Path) -> Vec<(Label, PathBuf)> {
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    entries.filter_map(|entry| Some((entry.file_name().to_str()?.parse().ok()?, entry.path()))).collect()
}
