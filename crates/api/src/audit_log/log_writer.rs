//! A log in files of bounded size: when the newest file is full, the files are rotated and the oldest is removed.
//!
//! Group commit: lines that arrive while the disk is busy are written, and flushed, together. Writing does not wait
//! for flushing.

use std::{
    collections::VecDeque,
    fs::{self, DirBuilder, File, OpenOptions},
    io::{self, BufRead as _, BufReader, Write as _},
    os::unix::fs::{DirBuilderExt as _, FileExt as _, OpenOptionsExt as _},
    path::PathBuf,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use onrush_system::sync_dir;
use tokio::{sync::oneshot, time::timeout};

use crate::AuditConfig;

/// Maximum number of lines that wait for the disk.
const MAX_PENDING: usize = 1_024;

/// This many lines are written without waiting for more.
const MAX_GATHERED: usize = 64;

/// A write or flush that takes longer counts as failed, so that clients of a node whose disk hangs get a reply.
const DISK_TIMEOUT: Duration = Duration::from_secs(5);

/// Why a line is not on disk.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(crate) struct WriteError(String);

/// A log in a folder: `NAME.jsonl` is the newest file, `NAME.1.jsonl` the one before.
pub(super) struct RollingLog {
    folder: PathBuf,
    name: &'static str,
    config: AuditConfig,
    pending: Mutex<Pending>,
    /// Number of lines that were written to files.
    written: AtomicU64,
    /// Number of lines that were flushed. Locked during a flush.
    flushed: Arc<tokio::sync::Mutex<u64>>,
    /// The last flush failed.
    has_failed_flush: AtomicBool,
}

/// Lines that wait for the disk, and the state of the writer.
#[derive(Default)]
struct Pending {
    lines: Vec<PendingLine>,
    /// A writer is running and will take the pending lines.
    has_writer: bool,
    segment: Option<Segment>,
    /// The newest file, for flushing while it is written. None after a failed flush.
    newest: Option<Arc<File>>,
}

struct PendingLine {
    line: String,
    written: oneshot::Sender<Result<(), WriteError>>,
}

/// The file that is being written.
struct Segment {
    file: Arc<File>,
    bytes: u64,
}

impl RollingLog {
    /// Does not access the disk: a full or missing one is reported by the first write.
    pub(super) fn new(folder: PathBuf, name: &'static str, config: AuditConfig) -> Arc<Self> {
        Arc::new(Self {
            folder,
            name,
            config,
            pending: Mutex::default(),
            written: AtomicU64::default(),
            flushed: Arc::default(),
            has_failed_flush: AtomicBool::default(),
        })
    }

    /// Appends a line. Returns when it is in the file, which is not flushed yet.
    pub(super) async fn write(self: &Arc<Self>, line: String) -> Result<(), WriteError> {
        let (written, outcome) = oneshot::channel();
        let waiting = {
            let mut pending = self.pending();
            if pending.lines.len() >= MAX_PENDING {
                return Err(WriteError(format!("{MAX_PENDING} lines are waiting for the disk already")));
            }
            pending.lines.push(PendingLine { line, written });
            pending.lines.len()
        };
        if waiting == 1 {
            // Requests that are ready add their lines first. Otherwise each line would wake a thread, and be woken by
            // it. In a task, because the caller may be cancelled.
            let log = Arc::clone(self);
            tokio::spawn(async move {
                tokio::task::yield_now().await;
                log.start_writer();
            });
        } else if waiting == MAX_GATHERED {
            self.start_writer();
        }
        let outcome = timeout(DISK_TIMEOUT, outcome).await.map_err(|_| self.error(&io::ErrorKind::TimedOut.into()))?;
        outcome.unwrap_or_else(|_| Err(WriteError("this node is shutting down".to_owned())))
    }

    fn start_writer(self: &Arc<Self>) {
        let mut pending = self.pending();
        if pending.has_writer || pending.lines.is_empty() {
            return;
        }
        pending.has_writer = true;
        drop(pending);

        let log = Arc::clone(self);
        tokio::task::spawn_blocking(move || log.write_pending());
    }

    /// Returns when all lines that were written before are flushed to the disk.
    pub(super) async fn flush(&self) -> Result<(), WriteError> {
        let Ok(outcome) = timeout(DISK_TIMEOUT, self.flush_written()).await else {
            self.has_failed_flush.store(true, Ordering::SeqCst);
            return Err(self.error(&io::ErrorKind::TimedOut.into()));
        };
        outcome
    }

    async fn flush_written(&self) -> Result<(), WriteError> {
        let wanted = self.written.load(Ordering::SeqCst);
        let flushed = Arc::clone(&self.flushed).lock_owned().await;
        if *flushed >= wanted {
            return Ok(());
        }
        // In this order: older files were flushed when they were rotated.
        let all = self.written.load(Ordering::SeqCst);
        let newest = self.pending().newest.clone();
        // The thread has the lock, so that a disk that hangs occupies only one.
        let done = tokio::task::spawn_blocking(move || match newest {
            Some(file) => (flushed, file.sync_data()),
            None => (flushed, Err(io::Error::other("the last lines could not be flushed"))),
        });
        let (mut flushed, done) = done.await.map_err(|error| self.error(&io::Error::other(error)))?;
        if let Err(error) = done {
            // The kernel reports a failed write-back once: another flush of the same file would succeed although data
            // is lost, so the file is opened again. In this order: the writer opens the new file when it sees the
            // flag, and that file must not be reset here.
            self.pending().newest = None;
            self.has_failed_flush.store(true, Ordering::SeqCst);
            return Err(self.error(&error));
        }
        self.has_failed_flush.store(false, Ordering::SeqCst);
        *flushed = all;
        Ok(())
    }

    /// Whether the last flush failed, so that it is unknown whether lines reach the disk.
    pub(super) fn has_failed_flush(&self) -> bool {
        self.has_failed_flush.load(Ordering::SeqCst)
    }

    fn error(&self, error: &io::Error) -> WriteError {
        WriteError(format!("{}: {error}", self.path(0).display()))
    }

    /// Writes until no line is pending.
    fn write_pending(&self) {
        let mut segment = self.pending().segment.take();
        loop {
            let lines = {
                let mut pending = self.pending();
                if pending.lines.is_empty() {
                    pending.has_writer = false;
                    pending.segment = segment;
                    return;
                }
                // After a failed flush the file may belong to a disk that has been replaced.
                segment = segment.filter(|_| !self.has_failed_flush());
                let count = self.batch_size(segment.as_ref(), &pending.lines);
                pending.lines.drain(..count).collect::<Vec<_>>()
            };
            // After a failed write the next line opens the file again.
            let outcome = self.append(segment.take(), &lines).map(|open| segment = Some(open));
            let outcome = outcome.map_err(|error| self.error(&error));
            for line in lines {
                // The receiver is gone if the client cancelled the request.
                drop(line.written.send(outcome.clone()));
            }
        }
    }

    /// How many of the pending lines go into the same file: as many as fit into the present one, or into a new one if
    /// not even the next line fits. At least one, because a line is never split.
    fn batch_size(&self, segment: Option<&Segment>, pending: &[PendingLine]) -> usize {
        let count_fitting = |free: u64| {
            let mut bytes = 0;
            let fits = |line: &&PendingLine| {
                bytes += line.line.len() as u64 + 1;
                bytes <= free
            };
            pending.iter().take_while(fits).count()
        };
        let capacity = self.config.file_bytes;
        let fitting = count_fitting(capacity.saturating_sub(segment.map_or(0, |segment| segment.bytes)));
        if fitting > 0 { fitting } else { count_fitting(capacity).max(1) }
    }

    fn append(&self, segment: Option<Segment>, lines: &[PendingLine]) -> io::Result<Segment> {
        let text: String = lines.iter().flat_map(|line| [line.line.as_str(), "\n"]).collect();
        let mut segment = segment.map_or_else(|| self.open(), Ok)?;
        if segment.bytes > 0 && segment.bytes + text.len() as u64 > self.config.file_bytes {
            // `flush` only knows the newest file.
            segment.file.sync_data()?;
            self.rotate()?;
            segment = self.open()?;
        }
        (&*segment.file).write_all(text.as_bytes())?;
        segment.bytes += text.len() as u64;
        self.written.fetch_add(lines.len() as u64, Ordering::SeqCst);
        Ok(segment)
    }

    fn open(&self) -> io::Result<Segment> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.folder)?;
        let mut file = OpenOptions::new().read(true).append(true).create(true).mode(0o600).open(self.path(0))?;
        let mut bytes = file.metadata()?.len();
        let mut last = *b"\n";
        if bytes > 0 {
            file.read_exact_at(&mut last, bytes - 1)?;
        } else {
            sync_dir(&self.folder)?;
        }
        if last != *b"\n" {
            // An incomplete line, from a full disk or a crash. The next record begins on a new line.
            file.write_all(b"\n")?;
            bytes += 1;
        }
        let file = Arc::new(file);
        self.pending().newest = Some(Arc::clone(&file));
        Ok(Segment { file, bytes })
    }

    /// Renames each file to the next older name, which replaces the oldest.
    fn rotate(&self) -> io::Result<()> {
        let files = self.config.files.get();
        if files == 1 {
            return fs::remove_file(self.path(0));
        }
        for age in (1..files).rev() {
            match fs::rename(self.path(age - 1), self.path(age)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                Ok(()) | Err(_) => {}
            }
        }
        Ok(())
    }

    /// The newest lines that match, oldest first. Blocks.
    pub(super) fn newest(&self, most: usize, matches: impl Fn(&str) -> bool) -> io::Result<Vec<String>> {
        // All files are opened before the first is read, so that none is read twice if they are rotated meanwhile.
        let mut files = Vec::new();
        for age in 0..self.config.files.get() {
            match File::open(self.path(age)) {
                Ok(file) => files.push(file),
                Err(error) if error.kind() == io::ErrorKind::NotFound => break,
                Err(error) => return Err(error),
            }
        }
        let mut found = Vec::new();
        for file in files {
            let mut lines = VecDeque::new();
            for line in BufReader::new(file).split(b'\n') {
                let Ok(line) = String::from_utf8(line?) else { continue };
                if matches(&line) {
                    lines.push_back(line);
                    if lines.len() > most - found.len() {
                        lines.pop_front();
                    }
                }
            }
            lines.extend(found);
            found = lines.into();
            if found.len() >= most {
                break;
            }
        }
        Ok(found)
    }

    /// The path of the file that was rotated `age` times.
    fn path(&self, age: usize) -> PathBuf {
        let name = self.name;
        self.folder.join(if age == 0 { format!("{name}.jsonl") } else { format!("{name}.{age}.jsonl") })
    }

    fn pending(&self) -> MutexGuard<'_, Pending> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    fn open_log(folder: &std::path::Path, file_bytes: u64, files: usize) -> Arc<RollingLog> {
        let config = AuditConfig { file_bytes, files: files.try_into().unwrap(), ..AuditConfig::default() };
        RollingLog::new(folder.join("audit"), "changes", config)
    }

    #[tokio::test]
    async fn files_are_private_and_the_oldest_lines_are_dropped() {
        let folder = tempfile::tempdir().unwrap();
        let log = open_log(folder.path(), 40, 3);
        for number in 10..30 {
            log.write(format!("line {number}")).await.unwrap();
            log.flush().await.unwrap();
        }
        let names = fs::read_dir(folder.path().join("audit")).unwrap().map(|entry| entry.unwrap());
        let mut sizes = Vec::new();
        for file in names {
            assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600, "{file:?}");
            sizes.push(file.metadata().unwrap().len());
        }
        assert!(sizes.len() == 3 && sizes.iter().all(|size| *size <= 40), "{sizes:?}");
        assert_eq!(log.newest(2, |_| true).unwrap(), ["line 28", "line 29"]);
        assert_eq!(log.newest(7, |_| true).unwrap().first().unwrap(), "line 23", "an older file is read as well");
        assert_eq!(log.newest(2, |line| line < "line 22").unwrap(), ["line 20", "line 21"]);
    }

    #[tokio::test]
    async fn the_line_of_a_cancelled_request_is_written_and_delays_no_other() {
        let folder = tempfile::tempdir().unwrap();
        let log = open_log(folder.path(), 1_000, 2);
        assert_eq!(futures::FutureExt::now_or_never(log.write("cancelled".to_owned())), None);
        log.write("next".to_owned()).await.unwrap();
        assert_eq!(log.newest(9, |_| true).unwrap(), ["cancelled", "next"]);
    }

    #[tokio::test]
    async fn a_flush_behind_one_that_hangs_fails_and_a_later_one_succeeds() {
        let folder = tempfile::tempdir().unwrap();
        let log = open_log(folder.path(), 1_000, 2);
        log.write("line".to_owned()).await.unwrap();
        let hanging = log.flushed.lock().await;
        tokio::time::pause();
        assert!(log.flush().await.is_err() && log.has_failed_flush());

        tokio::time::resume();
        drop(hanging);
        assert!(log.flush().await.is_ok() && !log.has_failed_flush());
    }

    #[tokio::test]
    async fn an_incomplete_line_does_not_damage_the_next() {
        let folder = tempfile::tempdir().unwrap();
        fs::create_dir(folder.path().join("audit")).unwrap();
        fs::write(folder.path().join("audit/changes.jsonl"), "{\"half").unwrap();
        let log = open_log(folder.path(), 1_000, 2);
        log.write("whole".to_owned()).await.unwrap();
        assert_eq!(log.newest(9, |_| true).unwrap(), ["{\"half", "whole"]);
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn writing_resumes_when_the_disk_is_back() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("audit"), "in the way").unwrap();
        let log = open_log(folder.path(), 1_000, 2);
        let refused = log.write("lost".to_owned()).await.unwrap_err();
        assert!(refused.to_string().contains("changes.jsonl"), "{refused}");
        fs::remove_file(folder.path().join("audit")).unwrap();
        let all = (0..200).map(|number| {
            let log = Arc::clone(&log);
            tokio::spawn(async move { log.write(format!("line {number}")).await })
        });
        for one in all.collect::<Vec<_>>() {
            one.await.unwrap().unwrap();
        }
        assert_eq!(log.newest(1_000, |_| true).unwrap().len(), 200);
        for age in 0..2 {
            let bytes = fs::metadata(log.path(age)).unwrap().len();
            assert!(bytes <= 1_000, "lines that were written together make a file of {bytes} bytes");
        }
    }
}
