//! Keeps the generated parts of `docs/reference` current. A test generates Markdown from the code and compares it with
//! a page; with `ONRUSH_REWRITE=1`, it writes the page instead.
//!
//! Knows: where the pages are, and how a generated block is marked.
//! Does not know: the product, so that the tests of every crate may use it.
mod page; // compares or rewrites a page, or its marked blocks
mod table; // Markdown tables

pub use self::{
    page::{assert_blocks, assert_page, block_names},
    table::table,
};
