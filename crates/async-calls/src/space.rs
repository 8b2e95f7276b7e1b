//! The space of each namespace in the store of calls. A namespace that floods loses only its own data, and is the only
//! one refused.
//!
//! No counter is stored for this. The leader derives each namespace's usage from the rows, so rows that expire, that an
//! earlier build wrote or that a backup restored are all accounted for. It deletes what exceeds a namespace's share,
//! and writes the namespace's [`Pressure`] into a row that all nodes read before they accept a call.

mod admission; // refuses what a namespace has no space for
mod charge; // which namespace a row counts against
mod in_flight; // the same for the writes that wait on a node
mod keeper; // enforces the shares, on the leader
mod ledger; // the usage of each namespace
mod log; // tells operators
mod share; // how much a namespace may have (pure)

pub(crate) use self::{admission::KnownPressures, in_flight::WritesInFlight, keeper::SpaceKeeper};
pub use self::{
    charge::{RowAccounting, RowCharge, RowKind, row_bytes},
    share::Pressure,
};

#[cfg(test)]
mod tests;
