//! Per-namespace quotas in the store of calls. A namespace that floods the store loses only its own data, and only its
//! own requests are refused.
//!
//! Each row is charged to a namespace when it is written, and the store keeps the totals. The leader evicts what
//! exceeds a namespace's share, and publishes the namespace's [`Pressure`] in a row that every node reads before it
//! accepts a call.

mod admission; // refuses requests of namespaces that are out of space
mod charge; // which namespace a row counts against
mod in_flight; // each namespace's share of a node's write queue
mod keeper; // enforces the shares, on the leader
mod log; // warnings about namespaces that are out of space
mod share; // how much a namespace may have (pure)

pub(crate) use self::{admission::KnownPressures, in_flight::WritesInFlight, keeper::SpaceKeeper};
pub use self::{
    charge::{CALL_ACCOUNTING, RowEviction},
    share::Pressure,
};

#[cfg(test)]
mod tests;
