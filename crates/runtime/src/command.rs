//! One-off commands in the sandbox of a version: `before-release` and `onrush run`.

use std::time::Duration;

use bytes::Bytes;
use onrush_types::{Code, CodedError};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use crate::PrepareError;

/// Events that may wait for their reader, before the command's writes block.
const EVENT_BUFFER: usize = 16;

/// What to run, and for how long.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommandSpec {
    /// The command.
    pub line: CommandLine,
    /// With none, its standard streams are pipes.
    pub terminal: Option<Terminal>,
    /// It is stopped after this time.
    pub timeout: Duration,
}

/// The text of a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CommandLine {
    /// A line for a shell.
    BeforeRelease(String),
    /// A program and its arguments.
    Run(Vec<String>),
}

/// The pseudo-terminal of a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Terminal {
    /// The value of `$TERM`.
    pub term: String,
    /// The height in characters.
    pub rows: u16,
    /// The width in characters.
    pub columns: u16,
}

/// What happens before a command's outcome.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CommandEvent {
    /// The process runs, and takes input.
    Started,
    /// Its standard output, or all output to its terminal.
    Stdout(Bytes),
    /// Its standard error.
    Stderr(Bytes),
    /// A message of the platform, for people.
    Notice(String),
}

/// The command's end of the channels to its caller. The events end when this is dropped.
pub struct CommandIo {
    /// Its standard input, which ends with the channel. Not read before [`CommandEvent::Started`].
    pub input: mpsc::Receiver<Bytes>,
    /// Its output.
    pub events: mpsc::Sender<CommandEvent>,
    /// Ends it early.
    pub stop: CancellationToken,
}

/// The caller's end of those channels.
pub struct CommandHandle {
    /// See [`CommandIo::input`].
    pub input: mpsc::Sender<Bytes>,
    /// See [`CommandIo::events`].
    pub events: mpsc::Receiver<CommandEvent>,
    /// See [`CommandIo::stop`].
    pub stop: CancellationToken,
}

impl CommandIo {
    /// Both ends of new channels.
    pub fn channel() -> (Self, CommandHandle) {
        let (input_sender, input) = mpsc::channel(1);
        let (events, event_receiver) = mpsc::channel(EVENT_BUFFER);
        let stop = CancellationToken::new();
        let handle = CommandHandle { input: input_sender, events: event_receiver, stop: stop.clone() };
        (Self { input, events, stop }, handle)
    }
}

/// The exit code of a command; 128 and the number of a signal if that has ended it.
pub type CommandResult = Result<u8, CommandError>;

/// Why a command has no exit code that counts.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CommandError {
    /// Nothing has run, and another node may be able to run it.
    #[error(transparent)]
    Declined(CodedError),
    /// It has ended, or cannot start on any node.
    #[error(transparent)]
    Failed(CodedError),
    /// The connection to its node broke. It may run for a few more seconds.
    #[error("{0}")]
    Lost(String),
}

impl CommandError {
    /// The error code for clients.
    pub const fn code(&self) -> Code {
        match self {
            Self::Declined(error) | Self::Failed(error) => error.code,
            Self::Lost(_) => Code::OutcomeUnknown,
        }
    }

    /// A [`CommandError::Failed`].
    pub fn failed(code: Code, why: impl Into<String>) -> Self {
        Self::Failed(CodedError::new(code, why))
    }
}

impl From<PrepareError> for CommandError {
    fn from(error: PrepareError) -> Self {
        let coded = CodedError::new(error.code(), error.to_string());
        match error {
            PrepareError::Unfit(_) => Self::Failed(coded),
            PrepareError::Failed(_) => Self::Declined(coded),
        }
    }
}
