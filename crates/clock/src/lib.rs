//! The cluster's time. It advances by this machine's monotonic clock, and is steered by the majority of the members'
//! system clocks (docs/operate/clocks.md).
//!
//! Knows: how members ask each other for the time, which time follows from their replies, and when it was set back.
//! Does not know: what the time is used for, the disk.
//!
//! [`ClusterClock`] is the [`WallClock`](onrush_seams::WallClock) of all components. [`ClockSync`] steers it, and
//! [`record_rewinds`] tells the catalog when it has gone back.
mod clock_log; // log lines about wrong clocks
mod cluster_clock; // the clock that components read
mod config;
mod hello; // the request for a member's time
mod metrics;
mod rewinds; // what follows when the time goes back
mod steering; // which time follows from the readings (pure)
mod sync; // the loop that asks the members

pub use self::{
    cluster_clock::{ClusterClock, StoredTime, TimeMark},
    config::Config,
    hello::{ClockReport, HelloTimeSource, TimePeer, TimeSource},
    rewinds::record_rewinds,
    sync::ClockSync,
};
