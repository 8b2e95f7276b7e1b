//! A writer that reports only its first error.
//!
//! If `ZipWriter::finish` fails, its `Drop` writes the end of the archive again and prints the second error to standard
//! error. With this writer, that attempt succeeds without an effect.

use std::io::{self, ErrorKind, Seek, SeekFrom, Write};

/// Writes to `W` from its start until a write fails, and discards everything after that.
pub(super) struct FusedWriter<W> {
    inner: W,
    /// The number of bytes accepted. It is the position after an error, because no earlier position is higher.
    written: u64,
    has_failed: bool,
}

impl<W> FusedWriter<W> {
    pub(super) fn new(inner: W) -> Self {
        Self { inner, written: 0, has_failed: false }
    }
}

impl<W: Write> Write for FusedWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let result = if self.has_failed { Ok(bytes.len()) } else { self.inner.write(bytes) };
        match &result {
            Ok(count) => self.written += *count as u64,
            // `write_all` repeats an interrupted write without reporting it.
            Err(error) => self.has_failed = error.kind() != ErrorKind::Interrupted,
        }
        result
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.has_failed { Ok(()) } else { self.inner.flush() }
    }
}

impl<W: Seek> Seek for FusedWriter<W> {
    fn seek(&mut self, position: SeekFrom) -> io::Result<u64> {
        if self.has_failed { Ok(self.written) } else { self.inner.seek(position) }
    }
}
