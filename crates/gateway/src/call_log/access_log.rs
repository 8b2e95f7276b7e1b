//! Writes the access log in a thread of its own, so that a slow reader of the log never delays calls.

use std::{
    io::Write,
    sync::{
        atomic::{AtomicU64, Ordering::Relaxed},
        mpsc::{Receiver, SyncSender, sync_channel},
    },
    thread,
    time::Duration,
};

use tokio::sync::oneshot;

use super::call_record::{CallRecord, CallSink};
use crate::config::AccessLogFormat;

/// Lines are written together up to this size.
const BATCH_BYTES: usize = 64 << 10;

/// Maximum time that a stopping gateway waits for its last lines to be written.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) struct AccessLog {
    is_json: bool,
    queue: SyncSender<QueuedItem>,
    dropped: AtomicU64,
}

enum QueuedItem {
    Line(String),
    /// Answered once all lines before it are written.
    Flush(oneshot::Sender<()>),
}

impl AccessLog {
    /// `None` if the access log is off.
    pub(super) fn start(
        format: AccessLogFormat,
        max_queued: usize,
        output: impl Write + Send + 'static,
    ) -> Option<Self> {
        let is_json = match format {
            AccessLogFormat::Off => return None,
            AccessLogFormat::Text => false,
            AccessLogFormat::Json => true,
        };
        let (queue, items) = sync_channel(max_queued.max(1));
        let writer = thread::Builder::new().name("access-log".to_owned()).spawn(move || write_lines(&items, output));
        if let Err(error) = writer {
            tracing::error!(%error, "no access log: its thread cannot start");
            return None;
        }
        Some(Self { is_json, queue, dropped: AtomicU64::new(0) })
    }

    /// Returns the number of lines that were dropped since the last call, because the queue was full.
    pub(super) fn take_dropped(&self) -> u64 {
        self.dropped.swap(0, Relaxed)
    }

    /// Waits until the queued lines are written, or for [`FLUSH_TIMEOUT`].
    pub(super) async fn flush(&self) {
        let (done, flushed) = oneshot::channel();
        if self.queue.try_send(QueuedItem::Flush(done)).is_ok() {
            tokio::time::timeout(FLUSH_TIMEOUT, flushed).await.ok();
        }
    }
}

impl CallSink for AccessLog {
    fn record(&self, call: &CallRecord<'_>) {
        let line = if self.is_json { call.to_json() } else { call.to_text() };
        if self.queue.try_send(QueuedItem::Line(line)).is_err() {
            self.dropped.fetch_add(1, Relaxed);
        }
    }
}

/// Ends when the [`AccessLog`] is dropped.
fn write_lines(items: &Receiver<QueuedItem>, mut output: impl Write) {
    let mut batch = String::new();
    while let Ok(first) = items.recv() {
        let mut flushes = Vec::new();
        let mut next = Some(first);
        while let Some(item) = next {
            match item {
                QueuedItem::Line(line) => {
                    batch.push_str(&line);
                    batch.push('\n');
                }
                QueuedItem::Flush(done) => flushes.push(done),
            }
            next = if batch.len() < BATCH_BYTES { items.try_recv().ok() } else { None };
        }
        // One write of whole lines, so that other log lines do not split them. If it fails, the lines are lost.
        output.write_all(batch.as_bytes()).ok();
        batch.clear();
        for done in flushes {
            done.send(()).ok();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{
        io,
        net::IpAddr,
        sync::{Arc, mpsc},
    };

    use http::Method;
    use onrush_invoke::CallPhases;
    use onrush_types::{CallOutcome, InvocationId};
    use parking_lot::Mutex;

    use super::*;

    static GET: Method = Method::GET;

    fn record(path: &str) -> CallRecord<'_> {
        CallRecord {
            started_ms: 0,
            client: IpAddr::from([192, 0, 2, 7]),
            uses_tls: false,
            method: &GET,
            path,
            status: None,
            function: None,
            version: None,
            node: None,
            duration: Duration::ZERO,
            time_to_head: None,
            phases: CallPhases::default(),
            trace: None,
            response_bytes: 0,
            invocation: InvocationId(uuid::Uuid::nil()),
            code: None,
            outcome: CallOutcome::Replied,
        }
    }

    #[derive(Clone, Default)]
    struct SharedBuffer(Arc<Mutex<Vec<u8>>>);

    impl Write for SharedBuffer {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().extend_from_slice(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[tokio::test]
    async fn each_call_is_a_line_in_the_configured_format() {
        let output = SharedBuffer::default();
        assert!(AccessLog::start(AccessLogFormat::Off, 9, output.clone()).is_none());
        for (format, start) in [(AccessLogFormat::Text, "1970-01-01T"), (AccessLogFormat::Json, "{\"timestamp\":")] {
            let log = AccessLog::start(format, 9, output.clone()).unwrap();
            log.record(&record("/a"));
            log.record(&record("/b"));
            log.flush().await;
            let text = String::from_utf8(std::mem::take(&mut *output.0.lock())).unwrap();
            assert_eq!(text.lines().count(), 2, "{text}");
            assert!(text.ends_with('\n') && text.lines().all(|line| line.starts_with(start)), "{text}");
        }
    }

    /// An output that blocks in each write until the sender of `unblock` is dropped.
    struct BlockedOutput {
        is_blocked: mpsc::Sender<()>,
        unblock: mpsc::Receiver<()>,
    }

    impl Write for BlockedOutput {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.is_blocked.send(()).ok();
            self.unblock.recv().ok();
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn a_blocked_output_delays_no_call_and_dropped_lines_are_counted() {
        let (is_blocked, blocked) = mpsc::channel();
        let (unblock_output, unblock) = mpsc::channel();
        let log = AccessLog::start(AccessLogFormat::Text, 2, BlockedOutput { is_blocked, unblock }).unwrap();
        log.record(&record("/first"));
        blocked.recv().unwrap();
        for _ in 0..100 {
            log.record(&record("/"));
        }
        assert_eq!(log.take_dropped(), 98, "two lines are queued");
        assert_eq!(log.take_dropped(), 0);
        drop(unblock_output);
    }
}
