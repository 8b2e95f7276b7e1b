//! A failed read must never be taken for a missing row: a dispatcher would drop the call. So it unwinds, like a panic
//! without a message, and no decision is made on it. The base has been told before, and its replica stops.
//!
//! Only `kv` and `raft` read tables. They catch the unwinding, and give their callers a `Result`.

use std::{
    io,
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
};

/// Rows on disk cannot be read, or are not what was written.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("its table cannot be read: {0}")]
pub struct ReadError(pub(crate) String);

impl ReadError {
    pub(crate) fn unwind(self) -> ! {
        resume_unwind(Box::new(self))
    }
}

impl From<ReadError> for io::Error {
    fn from(error: ReadError) -> Self {
        Self::other(error)
    }
}

/// Runs code that reads tables. Every read must be inside of it.
///
/// # Errors
/// A read has failed. Whatever `read` was changing must be dropped.
pub fn catch_read_error<T>(read: impl FnOnce() -> T) -> Result<T, ReadError> {
    catch_unwind(AssertUnwindSafe(read)).map_err(|payload| match payload.downcast::<ReadError>() {
        Ok(error) => *error,
        Err(panic) => resume_unwind(panic),
    })
}
