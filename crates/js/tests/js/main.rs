//! JavaScript functions on the real engines, from their source files to their responses.
#![allow(clippy::unwrap_used, reason = "tests")]

mod calls; // requests, responses and failures
mod deferral; // modules that each call evaluates
mod fixture;
mod heap_reserve; // the memory of busy functions
mod library; // runs the tests in `tests/library`
mod modules; // the order of modules, and links between their formats
mod outgoing; // `fetch` to a real server
mod refusals; // what a deploy refuses
mod resets; // instances that serve further calls
mod snapshots; // what a snapshot may contain
mod state_requests; // requests to a store, beside timers and the end of a call
mod v8; // what only that engine has, and its bad input
mod warm_up; // requests before the snapshot
mod workers; // service workers, and their streams
