//! The commands of a log entry, together with their encoding.

use std::{fmt, sync::Arc};

use bytes::Bytes;

use crate::{FormatError, StateMachine};

/// Commands as every member reads them. A member decodes them once, and stores and sends the bytes as they are.
/// Clones share both.
#[derive(Debug, Clone)]
pub(crate) struct LoggedCommands<S: StateMachine> {
    encoded: Arc<[Bytes]>,
    decoded: Arc<[S::Command]>,
}

impl<S: StateMachine> LoggedCommands<S> {
    /// Encodes what was proposed and reads it back, because the result may differ, such as in the precision of a time.
    pub(crate) fn encode(commands: &[S::Command]) -> Result<Self, FormatError> {
        Self::decode(commands.iter().map(|command| S::encode_command(command).into()).collect())
    }

    pub(crate) fn decode(encoded: Vec<Bytes>) -> Result<Self, FormatError> {
        let decoded = encoded.iter().cloned().map(S::decode_command).collect::<Result<_, _>>()?;
        Ok(Self { encoded: encoded.into(), decoded })
    }

    pub(crate) fn encoded(&self) -> &[Bytes] {
        &self.encoded
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &S::Command> {
        self.decoded.iter()
    }
}

impl<S: StateMachine> fmt::Display for LoggedCommands<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} commands", self.encoded.len())
    }
}

// A derived one would require the trait of the state machine.
impl<S: StateMachine> PartialEq for LoggedCommands<S> {
    fn eq(&self, other: &Self) -> bool {
        self.decoded == other.decoded
    }
}
