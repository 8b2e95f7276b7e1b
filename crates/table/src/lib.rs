//! An ordered map of bytes that outgrows memory: an overlay of recent changes over a base, which is an immutable
//! version of the rows on disk. A copy costs a few pointers.
//!
//! Knows: how both parts are read together, and what a flush must write. Does not know: RocksDB, what rows mean, when
//! to flush.
//!
//! A read of the base that fails does not return: see [`catch_read_error`].
mod base; // the interface to the rows on disk
#[cfg(any(test, feature = "test-util"))]
pub mod fake; // a base in memory
mod gaps; // ranges of the base without visible rows
mod page_cache; // serves keys that are used in order
mod read_error;
mod row_cache; // serves hot keys
mod scan; // iterates over both parts
mod table;

pub use self::{
    base::{BaseRows, Row, RowBytes, RowPage, successor},
    read_error::{ReadError, catch_read_error},
    scan::Scan,
    table::{Table, all_keys},
};
