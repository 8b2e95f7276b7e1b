//! Real programs on the real runtime. Most are in bash, which can send HTTP requests by itself.
#![allow(missing_docs, clippy::unwrap_used, reason = "tests; clippy exempts only the bodies of test functions")]
#[path = "process/bench.rs"]
mod bench;
#[path = "process/calls.rs"]
mod calls;
#[path = "process/concurrency.rs"]
mod concurrency;
#[path = "process/extensions.rs"]
mod extensions;
#[path = "process/freezing.rs"]
mod freezing;
#[path = "process/http_server.rs"]
mod http_server;
#[path = "process/python.rs"]
mod python;
#[path = "process/rust.rs"]
mod rust;
#[path = "process/state.rs"]
mod state;
