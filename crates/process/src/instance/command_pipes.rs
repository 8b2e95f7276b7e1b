//! Copies between the streams of a one-off command and the channels to its caller, with backpressure.

use std::{io, os::fd::OwnedFd, sync::Arc};

use bytes::Bytes;
use onrush_runtime::{CommandEvent, CommandIo, LineWriter};
use onrush_sandbox::NodeStreams;
use onrush_types::LogStream;
use tokio::{
    io::{Interest, unix::AsyncFd},
    sync::mpsc,
};
use tokio_util::sync::CancellationToken;

use super::ProcessTemplate;

const CHUNK_BYTES: usize = 32 << 10;

/// More than the largest pipe holds. Without a sandbox, a daemon may keep writing after the command's end.
const MAX_BYTES_AFTER_END: usize = 2 << 20;

/// Ctrl-D, which ends the input of a terminal.
const END_OF_TRANSMISSION: &[u8] = b"\x04";

pub(super) struct CommandPipes {
    stdin: AsyncFd<OwnedFd>,
    stdout: CommandOutput,
    /// None with a terminal.
    stderr: Option<CommandOutput>,
}

struct CommandOutput {
    file: AsyncFd<OwnedFd>,
    to_event: fn(Bytes) -> CommandEvent,
    /// The log reacts to some lines with a hint.
    lines: LineWriter,
}

impl CommandPipes {
    pub(super) fn new(streams: NodeStreams, template: &ProcessTemplate) -> io::Result<Self> {
        let output = |file, stream, to_event: fn(Bytes) -> CommandEvent| {
            let lines = LineWriter::new(Arc::clone(&template.log), stream, template.config.line);
            register(file).map(|file| CommandOutput { file, to_event, lines })
        };
        Ok(Self {
            stdin: register(streams.stdin)?,
            stdout: output(streams.stdout, LogStream::Stdout, CommandEvent::Stdout)?,
            stderr: streams.stderr.map(|file| output(file, LogStream::Stderr, CommandEvent::Stderr)).transpose()?,
        })
    }

    /// Returns when the command has ended, and its output is sent or no longer wanted.
    pub(super) async fn relay(self, io: &mut CommandIo, has_ended: &CancellationToken) {
        let Self { stdin, stdout, stderr } = self;
        let CommandIo { input, events, stop } = io;
        let events = &*events;
        let is_terminal = stderr.is_none();
        // After a stop, the input stays open: the command must not take a part of it for the whole.
        let copy_input = has_ended.run_until_cancelled(copy_input(input, stdin, is_terminal));
        let copy_errors = async {
            if let Some(stderr) = &stderr {
                stderr.copy(events, has_ended).await;
            }
        };
        let copy_all = async {
            drop(events.send(CommandEvent::Started).await);
            tokio::join!(copy_input, stdout.copy(events, has_ended), copy_errors);
        };
        let abandoned = async {
            stop.cancelled().await;
            has_ended.cancelled().await;
        };
        tokio::select! {
            biased;
            () = copy_all => {}
            () = abandoned => {}
        }
    }
}

#[allow(unsafe_code, reason = "tokio cannot know that the descriptor is owned")]
fn register(file: OwnedFd) -> io::Result<AsyncFd<OwnedFd>> {
    rustix::io::ioctl_fionbio(&file, true)?;
    // SAFETY: An `OwnedFd` stays open, and the same descriptor, until it is dropped with the result.
    Ok(unsafe { AsyncFd::register(file) }?)
}

/// Ends early if the command closes its input.
async fn copy_input(input: &mut mpsc::Receiver<Bytes>, stdin: AsyncFd<OwnedFd>, is_terminal: bool) {
    while let Some(chunk) = input.recv().await {
        if write_all(&stdin, &chunk).await.is_err() {
            return;
        }
    }
    if is_terminal {
        write_all(&stdin, END_OF_TRANSMISSION).await.ok();
    }
}

async fn write_all(file: &AsyncFd<OwnedFd>, mut bytes: &[u8]) -> io::Result<()> {
    while !bytes.is_empty() {
        let mut ready = file.writable().await?;
        // A terminal that has hung up stays ready although it is full.
        if ready.ready().is_write_closed() {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        if let Ok(written) = ready.try_io(|file| Ok(rustix::io::write(file.get_ref(), bytes)?)) {
            bytes = &bytes[written?..];
        }
    }
    Ok(())
}

impl CommandOutput {
    async fn copy(&self, events: &mpsc::Sender<CommandEvent>, has_ended: &CancellationToken) {
        let mut buffer = vec![0; CHUNK_BYTES];
        let mut bytes_after_end = 0;
        while bytes_after_end < MAX_BYTES_AFTER_END {
            let mut read = |file: &OwnedFd| -> io::Result<usize> { Ok(rustix::io::read(file, &mut buffer[..])?) };
            let result = match has_ended.run_until_cancelled(self.file.async_io(Interest::READABLE, &mut read)).await {
                Some(result) => result,
                None => read(self.file.get_ref()).inspect(|bytes| bytes_after_end += bytes),
            };
            // A terminal ends with an error.
            let Ok(bytes @ 1..) = result else { break };
            // Without a reader, the caller stops the command.
            drop(events.send((self.to_event)(Bytes::copy_from_slice(&buffer[..bytes]))).await);
            self.lines.push(&buffer[..bytes]);
        }
        self.lines.end();
    }
}
