//! The harness of the cluster tests: real `onrush` processes on loopback.
//!
//! Knows: the command line and the public HTTP interface, as a user does.
//! Does not know: anything inside.
pub mod balanced_load; // a constant rate of calls, through a load balancer
pub mod cluster; // several nodes with the same seed list
pub mod comparison; // the same requests to two platforms
pub mod deno; // the executable of the engine `v8`
pub mod guests; // where compiled functions are
pub mod load; // a constant number of concurrent calls
pub mod logged_process; // a child process with a log file
pub mod ports;
pub mod postgres; // a real server
pub mod private; // nodes and clients with credentials
pub mod process; // `onrush` commands and node processes
pub mod serve_process; // `onrush serve` and `wasmtime serve`
pub mod shortcuts; // shared compiled code and quick stops, only for tests
pub mod skip; // tests that cannot run on this machine
pub mod stores; // key-value stores while nodes die
pub mod wait; // polls conditions, with a time limit

pub use self::{
    cluster::{Cluster, Member},
    logged_process::LoggedProcess,
    postgres::Postgres,
    process::{NodeProcess, Output},
    serve_process::ServeProcess,
};
