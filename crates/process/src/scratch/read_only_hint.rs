//! Names the path and the remedy when a write to a read-only file fails. The node sees that only in the program's
//! output.

use std::{path::Path, sync::Arc, time::Duration};

use onrush_runtime::GuestLog;
use onrush_sandbox::TASK_ROOT;
use onrush_types::{InvocationId, LogStream};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::{FILE_PREFIX, ScratchEntry, format_line};

/// How programs report such a write: `EROFS`, and the error of a recursive `mkdir` in Node.js.
const SIGNS: [&str; 3] = ["Read-only file system", "read-only file system", "no such file or directory, mkdir"];

/// SQLite's errors, which have no path.
const SQLITE_SIGNS: [&str; 2] = ["unable to open database file", "readonly database"];

/// The minimum time between two hints, so that they do not displace the program's own lines.
const HINT_INTERVAL: Duration = Duration::from_secs(10);

/// The most that `scratch` accepts.
const MAX_PATH_BYTES: usize = 512;

/// What a file is for, as far as its path tells.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FileKind {
    Database,
    Session,
    Upload,
    BuildOutput,
    Other,
}

impl FileKind {
    fn of(path: &str) -> Self {
        let path = path.to_lowercase();
        let words: Vec<_> = path.split(|sign: char| !sign.is_alphanumeric()).collect();
        let has = |known: &str| known.split(' ').any(|word| words.contains(&word));
        if has("db sqlite sqlite3 duckdb") {
            Self::Database
        } else if has("sess session sessions sesskey") {
            Self::Session
        } else if has("cache log logs pid") {
            Self::Other
        } else if has("upload uploads media attachments") {
            Self::Upload
        } else if has("mo css js dist build static staticfiles locale translations") {
            Self::BuildOutput
        } else if has("jpg jpeg png gif webp pdf") {
            Self::Upload
        } else {
            Self::Other
        }
    }
}

/// The hint for a line that reports a failed write.
fn explain(text: &str, scratch: &[String]) -> Option<String> {
    let around_sign = SIGNS.iter().find_map(|sign| text.rsplit_once(sign));
    if around_sign.is_none() && !SQLITE_SIGNS.iter().any(|sign| text.contains(sign)) {
        return None;
    }
    let path = around_sign.and_then(|(before, after)| find_path_after(after).or_else(|| find_path_before(before)));
    let path = path.filter(|path| (1..=MAX_PATH_BYTES).contains(&path.len()));
    let path = path.map(|path| Path::new(path).strip_prefix(TASK_ROOT).ok().and_then(Path::to_str).unwrap_or(path));

    let mut line = format_line(scratch, &[Path::new(path.unwrap_or("PATH"))]);
    if let Some(path) = path.filter(|path| !ScratchEntry::parse(path).is_file) {
        line = format!("{line} (\"{FILE_PREFIX}{path}\" if it is a file)");
    }
    let kind = if around_sign.is_some() { path.map_or(FileKind::Other, FileKind::of) } else { FileKind::Database };
    let remedy = match kind {
        FileKind::Database => format!("Keep data in PostgreSQL or a store. If the database holds no data, set {line}"),
        FileKind::Session => format!(
            "Keep sessions in cookies, PostgreSQL or a store, and their key in a secret. If a deploy may end all \
             sessions, set {line} together with `affinity`, which keeps each user on one process"
        ),
        FileKind::Upload => "Keep uploads in an S3 service, or as objects of a store".to_owned(),
        FileKind::BuildOutput => "Create it before the deploy, with `build` or in the Dockerfile".to_owned(),
        FileKind::Other => format!(
            "Keep data in PostgreSQL or a store and uploads in an S3 service, and create other files with `build`. \
             For a cache or a log, which may vanish, set {line}"
        ),
    };
    let subject = path.map_or_else(|| "a file that the program writes".to_owned(), |path| format!("{path:?}"));
    Some(format!("{subject} is read-only, because written files vanish whenever a process ends. {remedy}"))
}

/// As Python, Node.js and Ruby name it.
fn find_path_after(text: &str) -> Option<&str> {
    if let Some(rest) = text.strip_prefix(" @ ") {
        return rest.split_once(" - ")?.1.split(" (").next();
    }
    let (lead, rest) = text.split_once('\'')?;
    let is_adjacent = lead.split_whitespace().count() <= 2;
    rest.split_once('\'').map(|(path, _)| path).filter(|_| is_adjacent)
}

/// As shells, Go, Java, PHP and nginx name it.
fn find_path_before(text: &str) -> Option<&str> {
    const QUOTES: [char; 4] = ['\'', '"', '‘', '’'];
    let words = text.rsplit([' ', '(', ')']).map(|word| word.trim_end_matches(':')).filter(|word| !word.is_empty());
    let is_path = |word: &&str| word.contains(['/', '.']) || word.starts_with(QUOTES);
    words.take(5).find(is_path).map(|word| word.trim_matches(QUOTES))
}

/// The log of a version with a read-only package or image.
pub(crate) struct ReadOnlyWatch {
    log: Arc<dyn GuestLog>,
    scratch: Vec<String>,
    state: Mutex<WatchState>,
}

#[derive(Default)]
struct WatchState {
    /// With its hint.
    last_failure: Option<(Instant, String)>,
    last_hint: Option<Instant>,
}

impl ReadOnlyWatch {
    pub(crate) fn new(log: Arc<dyn GuestLog>, scratch: Vec<String>) -> Arc<Self> {
        Arc::new(Self { log, scratch, state: Mutex::default() })
    }

    /// The hint for the last failed write, unless that was before `start`.
    pub(crate) fn find_hint_since(&self, start: Instant) -> Option<String> {
        self.state.lock().last_failure.clone().filter(|(failed_at, _)| *failed_at >= start).map(|(_, hint)| hint)
    }

    /// Returns whether the hint is due.
    fn record_failure(&self, now: Instant, hint: &str) -> bool {
        let mut state = self.state.lock();
        state.last_failure = Some((now, hint.to_owned()));
        let is_due = state.last_hint.is_none_or(|hint| now >= hint + HINT_INTERVAL);
        if is_due {
            state.last_hint = Some(now);
        }
        is_due
    }
}

impl GuestLog for ReadOnlyWatch {
    fn line(&self, invocation: Option<InvocationId>, stream: LogStream, text: &str) {
        self.log.line(invocation, stream, text);
        if stream != LogStream::Platform
            && let Some(hint) = explain(text, &self.scratch)
            && self.record_failure(Instant::now(), &hint)
        {
            self.log.line(invocation, LogStream::Platform, &hint);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hint_has_the_path_and_the_remedy_for_its_kind() {
        for (text, path, remedy) in [
            ("OSError: [Errno 30] Read-only file system: '.stamp'", ".stamp", r#"scratch = ["a", ".stamp"]"#),
            ("OSError(30, 'Read-only file system') [Errno 30] Read-only file system: 'b.pdf'", "b.pdf", "S3"),
            ("1.5 Error: EROFS: read-only file system, open '/var/task/my.log'", "my.log", r#"["a", "my.log"]"#),
            ("touch: cannot touch 'counter': Read-only file system", "counter", "\"file:counter\" if it is a file"),
            ("sh: can't create /app/uploads/a.txt: Read-only file system", "/app/uploads/a.txt", "S3"),
            ("Warning: fopen(b/a.png): Failed to open stream: Read-only file system in /a.php", "b/a.png", "S3"),
            ("open() \"/a/b.db\" failed (30: Read-only file system), host: \"a\"", "/a/b.db", "PostgreSQL"),
            ("Read-only file system @ rb_sysopen - tmp/sessions/1 (Errno::EROFS)", "tmp/sessions/1", "`affinity`"),
            ("open de/messages.mo: read-only file system", "de/messages.mo", "with `build`"),
        ] {
            let hint = explain(text, &["a".to_owned()]).unwrap();
            assert!(hint.starts_with(&format!("{path:?} is read-only")) && hint.contains(remedy), "{hint}");
            assert!(remedy != "S3" || !hint.contains("scratch"), "{hint}");
        }
        assert!(explain("OperationalError: unable to open database file", &[]).unwrap().contains("PostgreSQL"));
        assert_eq!(explain("GET /read-only 200", &[]), None);
    }
}
