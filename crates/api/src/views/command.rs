//! The documents of `onrush run`.

use std::time::Duration;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use bytes::Bytes;
use onrush_runtime::CommandEvent;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};
use utoipa::ToSchema;

/// A command to run in the sandbox of a function.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = RunCommand)]
pub struct CommandView {
    /// The program and its arguments. No shell interprets them.
    pub command: Vec<String>,
    /// It is stopped after this time, at most 24h. Default: 1h.
    #[serde(default, with = "humantime_serde")]
    #[schema(value_type = Option<String>)]
    pub timeout: Option<Duration>,
    /// Gives it a pseudo-terminal instead of pipes. All its output is `stdout` then.
    #[serde(default)]
    pub terminal: Option<TerminalView>,
}

/// The pseudo-terminal of a command.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = Terminal)]
pub struct TerminalView {
    /// The value of `$TERM`.
    pub term: String,
    /// The height in characters.
    pub rows: u16,
    /// The width in characters.
    pub columns: u16,
}

/// A line of the response. The last one has `exit_code`, or `code` and `message`. An empty one keeps the connection open.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(default)]
#[schema(as = CommandEvent)]
pub struct CommandEventView {
    /// The command has started.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub started: bool,
    /// A part of its standard output, in base64.
    #[serde(skip_serializing_if = "Bytes::is_empty", serialize_with = "encode", deserialize_with = "decode")]
    #[schema(value_type = String)]
    pub stdout: Bytes,
    /// A part of its standard error, in base64.
    #[serde(skip_serializing_if = "Bytes::is_empty", serialize_with = "encode", deserialize_with = "decode")]
    #[schema(value_type = String)]
    pub stderr: Bytes,
    /// A message of the platform, for people.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub notice: Option<String>,
    /// Its exit code; 128 and the number of a signal if that has ended it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exit_code: Option<u8>,
    /// The kind of error, such as `deadline_exceeded`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
    /// What is wrong and what to do, for people.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

impl From<CommandEvent> for CommandEventView {
    fn from(event: CommandEvent) -> Self {
        match event {
            CommandEvent::Started => Self { started: true, ..Self::default() },
            CommandEvent::Stdout(stdout) => Self { stdout, ..Self::default() },
            CommandEvent::Stderr(stderr) => Self { stderr, ..Self::default() },
            CommandEvent::Notice(text) => Self { notice: Some(text), ..Self::default() },
        }
    }
}

fn encode<S: Serializer>(bytes: &Bytes, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&BASE64_STANDARD.encode(bytes))
}

fn decode<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Bytes, D::Error> {
    BASE64_STANDARD.decode(String::deserialize(deserializer)?).map(Bytes::from).map_err(D::Error::custom)
}
