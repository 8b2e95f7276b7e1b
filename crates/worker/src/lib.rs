//! Runs the calls of functions on this node, within its limits.
//!
//! Knows: admission control, fair queueing and overload, which versions are prepared here, the log lines of functions.
//! Does not know: HTTP, other nodes, how a runtime executes a guest. A worker never forwards a call (P5).
//!
//! Read `worker.rs` for the path of a call, then `admission.rs` and `queue.rs` for when it starts. A call needs a
//! **permit**, which it holds until its guest ends, and a **slot**, which it holds while it computes.
//! `docs/operate/overload.md` describes the same from outside.
mod worker; // the path of a call, and the background work

mod admission; // run now, queue, or refuse
mod call_counts; // all running and waiting calls in one atomic word
mod function_table; // limits and averages of each function and namespace
mod limits; // the configured limits
mod open_streams; // event streams and upgraded connections leave permits for other calls
mod permit; // what one call holds
mod refusal; // reasons and errors of refused calls
mod ticket; // tells a queued call that it may start

mod adaptive_limit; // AIMD, for functions whose calls time out while they wait
mod fair_scheduler; // start-time fair queueing
mod moving_average;
mod overload; // CoDel, changed for bursts
mod queue; // the waiting calls
mod wait_estimate; // how long one more call would wait

mod cap_share; // this node's share of a function's cluster-wide cap
mod hang_detector; // whether a function's calls hang here
mod prefetch; // which versions are prepared before their first call
mod secrets;
mod share_claim; // how much of a share the other workers have left
mod version_cache; // prepared versions
mod version_fallback; // what runs a call while its version is being prepared

mod call_ages; // when the running calls of a function started
mod config;
mod load_meter; // the node's load, and what each function uses
mod logs; // what functions print
mod memory_pressure;
mod metrics;
mod process_clock; // how much the node's own process computes
mod reply_length; // holds replies to their content-length
mod upload; // keeps a request's body readable until its call ends

pub use self::{
    config::{Config, LogConfig},
    logs::LogDirectory,
    version_cache::{BuiltInFunction, PictureComponent},
    worker::{RunError, StepSink, Worker, WorkerDependencies},
};
