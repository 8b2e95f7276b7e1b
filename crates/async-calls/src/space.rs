//! Per-namespace quotas in the store of calls. A namespace that floods the store loses only its own data, and only its
//! own requests are refused.
//!
//! No counter is stored for this. The leader derives each namespace's usage from the rows, which accounts for rows that
//! expire, that an earlier build wrote, or that a backup restored. It evicts what exceeds a namespace's share, and
//! publishes the namespace's [`Pressure`] in a row that every node reads before it accepts a call.

mod admission; // refuses requests of namespaces that are out of space
mod charge; // which namespace a row counts against
mod in_flight; // each namespace's share of a node's write queue
mod keeper; // enforces the shares, on the leader
mod ledger; // the usage of each namespace
mod log; // warnings about namespaces that are out of space
mod share; // how much a namespace may have (pure)

pub(crate) use self::{admission::KnownPressures, in_flight::WritesInFlight, keeper::SpaceKeeper};
pub use self::{
    charge::{RowAccounting, RowCharge, RowKind, row_bytes},
    share::Pressure,
};

#[cfg(test)]
mod tests;
