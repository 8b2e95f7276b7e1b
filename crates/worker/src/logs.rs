//! The log lines of functions, in bounded rings in memory, and the streams that read them. Older lines come from the
//! disk.

mod archive; // lines to the disk and back
mod files; // the files and their budget
pub(crate) mod route_secrets; // what routes hide of a path

use std::{
    collections::{HashMap, VecDeque},
    sync::{Arc, OnceLock},
    time::Duration,
};

use futures::{
    StreamExt,
    stream::{self, BoxStream},
};
use onrush_catalog::{LogLineStream, LogQuery};
use onrush_runtime::GuestLog;
use onrush_seams::WallClock;
use onrush_stats::{CallStats, RefusedRequest};
use onrush_types::{Code, CodedError, FunctionName, InvocationId, LogLine, LogStream, VersionNumber};
use parking_lot::Mutex;
use tokio::{
    sync::{
        Notify,
        broadcast::{self, error::RecvError},
    },
    task::spawn_blocking,
    time::{sleep, timeout},
};

use self::archive::{LogArchive, LogSearch, UnwrittenLines};
pub use self::files::LogDirectory;
use crate::config::LogConfig;

/// How long lines wait to be written. A node that is killed loses them.
const WRITE_INTERVAL: Duration = Duration::from_millis(250);

/// Without new lines, the archive only has files to expire.
const IDLE_INTERVAL: Duration = Duration::from_secs(30);

/// The log lines that this node keeps.
pub(crate) struct LogRing {
    config: LogConfig,
    node_name: Arc<str>,
    pub(crate) clock: Arc<dyn WallClock>,
    state: Mutex<LogState>,
    archive: Option<Arc<LogArchive>>,
    line_added: Notify,
    /// The numbers of this node by function, which limit the lines about refusals.
    pub(crate) calls: OnceLock<Arc<CallStats>>,
}

#[derive(Default)]
struct LogState {
    functions: HashMap<FunctionName, FunctionLog>,
    followers: HashMap<FunctionName, broadcast::Sender<Arc<LogLine>>>,
    /// Bytes of text of all functions.
    bytes: usize,
    /// Lines written so far: orders functions by their last line.
    line_count: u64,
    /// `None` without an archive.
    unwritten: Option<UnwrittenLines>,
}

/// A line with its position among all lines of this process, from 1.
#[derive(Clone)]
struct NumberedLine {
    sequence: u64,
    line: Arc<LogLine>,
}

#[derive(Default)]
struct FunctionLog {
    lines: VecDeque<NumberedLine>,
    bytes: usize,
    last_line: u64,
}

impl LogRing {
    pub(crate) fn new(
        config: LogConfig,
        node_name: Arc<str>,
        clock: Arc<dyn WallClock>,
        directory: Option<LogDirectory>,
    ) -> Arc<Self> {
        let archive = directory.map(|directory| LogArchive::new(directory, config.clone()));
        let unwritten = (archive.is_some() && config.disk_bytes.0 > 0).then(UnwrittenLines::default);
        let state = Mutex::new(LogState { unwritten, ..LogState::default() });
        Arc::new(Self { config, node_name, clock, state, archive, line_added: Notify::new(), calls: OnceLock::new() })
    }

    /// Writes new lines to the disk, until it is dropped.
    pub(crate) async fn keep_writing(self: &Arc<Self>) {
        while self.archive.is_some() {
            let _has_lines = timeout(IDLE_INTERVAL, self.line_added.notified()).await.is_ok();
            sleep(WRITE_INTERVAL).await;
            self.flush().await;
        }
        std::future::pending().await
    }

    /// Writes all lines so far.
    pub(crate) async fn flush(self: &Arc<Self>) {
        let Some(archive) = self.archive.clone() else { return };
        let ring = Arc::clone(self);
        let take = move |ring: &Self| ring.state.lock().unwritten.as_mut().map(std::mem::take).unwrap_or_default();
        // Fails only while the runtime shuts down.
        spawn_blocking(move || archive.write(ring.clock.now_ms(), || take(&ring))).await.ok();
    }

    /// The newest `limit` lines on the disk that precede the sequence number `before`. One file is in memory at a time.
    async fn read_archive(
        self: Arc<Self>,
        query: LogQuery,
        before: u64,
        limit: Option<usize>,
    ) -> BoxStream<'static, LogLine> {
        // The lines of a call that has just ended are in memory, and a search of the disk would delay its reply.
        let is_recent_call = query.invocation.is_some() && query.since_ms == 0;
        let Some(archive) = self.archive.clone().filter(|_| limit != Some(0) && !is_recent_call) else {
            return stream::empty().boxed();
        };
        self.flush().await;
        let search = Arc::new(LogSearch { query, node: Arc::clone(&self.node_name), before });
        let first_pass = Arc::clone(&search);
        let files = spawn_blocking(move || archive.find_files(&first_pass, limit)).await.unwrap_or_default();
        let lines = stream::iter(files).then(move |file| {
            let search = Arc::clone(&search);
            spawn_blocking(move || search.read(&file))
        });
        lines.flat_map(|lines| stream::iter(lines.unwrap_or_default())).boxed()
    }

    /// The log that the guests of one version write to.
    pub(crate) fn guest_log(self: &Arc<Self>, function: FunctionName, version: VersionNumber) -> Arc<dyn GuestLog> {
        Arc::new(VersionLog { ring: Arc::clone(self), function, version })
    }

    /// The newest lines of a function, followed by new ones if the query follows.
    pub(crate) fn stream(self: &Arc<Self>, query: &LogQuery) -> LogLineStream {
        let tail = usize::try_from(query.tail).unwrap_or(usize::MAX);
        let mut state = self.state.lock();
        let lines = state.functions.get(&query.function).map(|log| &log.lines);
        let first_in_memory = lines.and_then(VecDeque::front).map_or(state.line_count + 1, |first| first.sequence);
        let newest = lines.into_iter().flat_map(|lines| lines.iter().rev()).map(|numbered| &numbered.line);
        let mut old: Vec<_> = newest.filter(|line| query.matches(line)).take(tail).cloned().collect();
        old.reverse();
        // Subscribed under the same lock, so that no line is missed or repeated in between.
        let new = query.follow.then(|| state.follow(&query.function, &self.config));
        drop(state);

        let limit = (query.tail != LogQuery::ALL).then_some(tail - old.len());
        let stored = Arc::clone(self).read_archive(query.clone(), first_in_memory, limit);
        let old = stream::iter(old).map(|line| LogLine::clone(&line));
        let old = stream::once(stored).flatten().chain(old).map(Ok);
        match new {
            None => old.boxed(),
            Some(Err(error)) => old.chain(stream::iter([Err(error)])).boxed(),
            Some(Ok(receiver)) => {
                let new = self.new_lines(query.function.clone(), receiver);
                let query = query.clone();
                let new =
                    new.filter(move |line| std::future::ready(line.as_ref().map_or(true, |it| query.matches(it))));
                old.chain(new).boxed()
            }
        }
    }

    fn new_lines(
        self: &Arc<Self>,
        function: FunctionName,
        receiver: broadcast::Receiver<Arc<LogLine>>,
    ) -> impl futures::Stream<Item = Result<LogLine, CodedError>> + Send + use<> {
        let ring = Arc::clone(self);
        stream::unfold((ring, function, receiver), |(ring, function, mut receiver)| async move {
            let line = match receiver.recv().await {
                Ok(line) => LogLine::clone(&line),
                Err(RecvError::Lagged(lost)) => {
                    let text = format!("{lost} lines are missing here: they were written faster than they were read");
                    ring.create_line(&function, VersionNumber::default(), None, LogStream::Platform, &text)
                }
                Err(RecvError::Closed) => return None,
            };
            Some((Ok(line), (ring, function, receiver)))
        })
    }

    fn create_line(
        &self,
        function: &FunctionName,
        version: VersionNumber,
        invocation: Option<InvocationId>,
        stream: LogStream,
        text: &str,
    ) -> LogLine {
        LogLine {
            at_ms: self.clock.now_ms(),
            node: self.node_name.to_string(),
            function: function.clone(),
            version,
            invocation,
            stream,
            text: truncate(text, self.config.line).to_owned(),
        }
    }
}

impl LogState {
    fn push(&mut self, line: Arc<LogLine>, config: &LogConfig) {
        if let Some(followers) = self.followers.get(&line.function)
            && followers.send(Arc::clone(&line)).is_err()
        {
            self.followers.remove(&line.function);
        }
        self.line_count += 1;
        let size = line.text.len();
        if !self.functions.contains_key(&line.function) && self.functions.len() >= config.functions.max(1) {
            self.evict_function();
        }
        let log = self.functions.entry(line.function.clone()).or_default();
        log.last_line = self.line_count;
        let numbered = NumberedLine { sequence: self.line_count, line };
        if let Some(unwritten) = &mut self.unwritten {
            unwritten.push(&numbered, config);
        }
        log.lines.push_back(numbered);
        log.bytes += size;
        self.bytes += size;
        let max_function_bytes = to_usize(config.function_bytes);
        while log.lines.len() > config.lines || log.bytes > max_function_bytes {
            let Some(oldest) = log.lines.pop_front() else { break };
            log.bytes -= oldest.line.text.len();
            self.bytes -= oldest.line.text.len();
        }
        while self.bytes > to_usize(config.bytes) && self.functions.len() > 1 {
            self.evict_function();
        }
    }

    /// Removes the lines of the function whose last line is oldest.
    fn evict_function(&mut self) {
        let oldest = self.functions.iter().min_by_key(|(_, log)| log.last_line).map(|(function, _)| function.clone());
        if let Some(log) = oldest.and_then(|function| self.functions.remove(&function)) {
            self.bytes -= log.bytes;
        }
    }

    fn follow(
        &mut self,
        function: &FunctionName,
        config: &LogConfig,
    ) -> Result<broadcast::Receiver<Arc<LogLine>>, CodedError> {
        if let Some(sender) = self.followers.get(function) {
            return Ok(sender.subscribe());
        }
        self.followers.retain(|_, sender| sender.receiver_count() > 0);
        if self.followers.len() >= config.followed {
            let why = format!(
                "the logs of {} functions are being followed on this node already, which is its limit; stop following \
                 one of them and try again",
                config.followed
            );
            return Err(CodedError { code: Code::Overloaded, why });
        }
        let (sender, receiver) = broadcast::channel(config.backlog.max(1));
        self.followers.insert(function.clone(), sender);
        Ok(receiver)
    }
}

fn to_usize(size: bytesize::ByteSize) -> usize {
    usize::try_from(size.as_u64()).unwrap_or(usize::MAX)
}

/// At most `max_bytes` of a text, cut between characters.
fn truncate(text: &str, max_bytes: usize) -> &str {
    &text[..text.floor_char_boundary(max_bytes)]
}

struct VersionLog {
    ring: Arc<LogRing>,
    function: FunctionName,
    version: VersionNumber,
}

impl GuestLog for VersionLog {
    fn line(&self, invocation: Option<InvocationId>, stream: LogStream, text: &str) {
        let line = self.ring.create_line(&self.function, self.version, invocation, stream, text);
        if self.ring.config.print {
            tracing::info!(target: "onrush::function", function = %line.function, "{}", line.text);
        }
        self.ring.state.lock().push(Arc::new(line), &self.ring.config);
        self.ring.line_added.notify_one();
    }

    fn count_refusal(&self, request: RefusedRequest<'_>) {
        if let Some(calls) = self.ring.calls.get() {
            calls.record_refusal(&self.function, self.version, request);
        }
    }
}

#[cfg(test)]
mod tests;
