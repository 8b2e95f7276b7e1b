//! The only way to the entries of a state, which makes a failed read of its table a `Result`.
//!
//! The error belongs to a whole closure, not to each read in it: the closure does not continue after a failed read, so
//! it has no error that an `.ok()` could turn into a missing entry.

use std::ops::Deref;

use onrush_table::{ReadError, catch_read_error};
use onrush_types::StoreName;
use tokio::runtime::{Handle, RuntimeFlavor};

use crate::{Key, KeySpace, rows};

/// Reads the entries of a state. It exists only inside [`KeySpace::read`], and inside the methods that change a state.
#[derive(Debug, Clone, Copy)]
pub struct KeyReader<'a>(pub(crate) &'a KeySpace);

impl Deref for KeyReader<'_> {
    type Target = KeySpace;

    fn deref(&self) -> &KeySpace {
        self.0
    }
}

impl KeySpace {
    /// Lets `read` read entries, on this thread.
    ///
    /// # Errors
    /// A read has failed, and has ended `read` at that point. The replica has been told, and stops.
    pub fn read<T>(&self, read: impl FnOnce(KeyReader<'_>) -> T) -> Result<T, ReadError> {
        catch_read_error(|| read(KeyReader(self)))
    }

    /// The same for many reads from a task. If they may wait for the disk, other tasks leave its thread first.
    ///
    /// # Errors
    /// As for [`read`](Self::read).
    pub fn read_in_place<T>(&self, read: impl FnOnce(KeyReader<'_>) -> T) -> Result<T, ReadError> {
        let has_other_threads = || Handle::current().runtime_flavor() == RuntimeFlavor::MultiThread;
        if self.table.may_block() && has_other_threads() {
            tokio::task::block_in_place(|| self.read(read))
        } else {
            self.read(read)
        }
    }

    /// Whether a read of this key may wait for the disk.
    pub fn may_block_on(&self, store: &StoreName, key: &Key) -> bool {
        self.table.may_block() && self.table.may_block_on(&rows::entry_key(store, key))
    }

    /// A reader for tests whose reads do not fail. A failed one would end the test.
    #[cfg(any(test, feature = "test-util"))]
    pub const fn reader(&self) -> KeyReader<'_> {
        KeyReader(self)
    }
}
