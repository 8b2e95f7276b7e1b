//! Copies what a program writes to one of its outputs into the log.

use std::{io, os::fd::OwnedFd, sync::Arc};

use onrush_runtime::LineWriter;
use parking_lot::Mutex;
use tokio::{net::unix::pipe::Receiver, task::coop::consume_budget};

const CHUNK_BYTES: usize = 8 << 10;

/// Twice what a pipe holds by default. A program that never stops writing must not delay its reply.
const MAX_WAITING_CHUNKS: usize = 16;

pub(super) struct OutputPipe {
    pub(super) lines: LineWriter,
    pipe: Receiver,
    /// Locked from a read until its lines are written, so that two readers keep their order.
    chunk: Mutex<Vec<u8>>,
}

impl OutputPipe {
    pub(super) fn new(pipe: OwnedFd, lines: LineWriter) -> io::Result<Arc<Self>> {
        Ok(Arc::new(Self { lines, pipe: Receiver::from_owned_fd(pipe)?, chunk: Mutex::new(vec![0; CHUNK_BYTES]) }))
    }

    /// Copies until the program closes the pipe. It stays open until then, because a closed one would end the program.
    pub(super) async fn copy_all(self: Arc<Self>) {
        while self.pipe.readable().await.is_ok() {
            match self.pipe.try_io(|| self.copy_chunk()) {
                Ok(1..) => consume_budget().await,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                // An error ends the output like its normal end.
                Ok(0) | Err(_) => break,
            }
        }
        self.lines.end();
    }

    /// Copies what the program has written by now, even if [`copy_all`](Self::copy_all) has not been woken yet.
    pub(super) fn copy_waiting(&self) {
        for _ in 0..MAX_WAITING_CHUNKS {
            if !matches!(self.copy_chunk(), Ok(CHUNK_BYTES)) {
                return;
            }
        }
    }

    fn copy_chunk(&self) -> io::Result<usize> {
        let mut chunk = self.chunk.lock();
        let bytes = rustix::io::read(&self.pipe, &mut chunk[..])?;
        self.lines.push(&chunk[..bytes]);
        Ok(bytes)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use onrush_runtime::GuestLog;
    use onrush_types::{InvocationId, LogStream};

    use super::*;

    #[derive(Default)]
    struct RecordedLog(Mutex<Vec<String>>);

    impl GuestLog for RecordedLog {
        fn line(&self, _: Option<InvocationId>, _: LogStream, text: &str) {
            self.0.lock().push(text.to_owned());
        }
    }

    #[tokio::test]
    async fn waiting_output_is_copied_once_although_the_task_has_not_run() {
        let log = Arc::new(RecordedLog::default());
        let (reader, mut writer) = io::pipe().unwrap();
        let pipe = OutputPipe::new(reader.into(), LineWriter::new(log.clone(), LogStream::Stdout, 80)).unwrap();
        let task = tokio::spawn(Arc::clone(&pipe).copy_all());

        let mut lines: Vec<_> = (0..3_000).map(|number| format!("line {number}")).collect();
        writeln!(writer, "{}", lines.join("\n")).unwrap();
        pipe.copy_waiting();
        assert_eq!(*log.0.lock(), lines);

        write!(writer, "last").unwrap();
        drop(writer);
        task.await.unwrap();
        lines.push("last".to_owned());
        assert_eq!(*log.0.lock(), lines);
    }
}
