//! The places that bodies are copied to.

use std::{
    fs::File,
    io::{self, IsTerminal as _, Write},
};

/// A destination of a body. Writes may block.
pub(crate) trait BodyOutput: Write + Send + 'static {
    /// Whether it is the terminal, and the user has not asked for the bytes with `-o FILE`.
    fn shows_text(&self) -> bool {
        false
    }
}

impl BodyOutput for io::Stdout {
    fn shows_text(&self) -> bool {
        self.is_terminal()
    }
}

impl BodyOutput for io::Stderr {
    fn shows_text(&self) -> bool {
        self.is_terminal()
    }
}

impl BodyOutput for File {}

impl BodyOutput for io::Sink {}
