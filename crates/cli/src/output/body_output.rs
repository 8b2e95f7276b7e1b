//! The places that bodies are copied to.

use std::io::{self, IsTerminal as _};

use tokio::io::AsyncWrite;

/// A destination of a body.
pub(crate) trait BodyOutput: AsyncWrite + Unpin {
    /// Whether it is the terminal, and the user has not asked for the bytes with `-o FILE`.
    fn shows_text(&self) -> bool {
        false
    }
}

impl BodyOutput for tokio::io::Stdout {
    fn shows_text(&self) -> bool {
        io::stdout().is_terminal()
    }
}

impl BodyOutput for tokio::io::Stderr {
    fn shows_text(&self) -> bool {
        io::stderr().is_terminal()
    }
}

impl BodyOutput for tokio::fs::File {}

impl BodyOutput for tokio::io::Sink {}
