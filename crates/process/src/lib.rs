//! Functions that are programs: AWS Lambda custom runtimes and HTTP servers.
//!
//! A version is a zip, a container image, or a zip on a base image. Each instance is a process that serves many calls.
//! It fetches them over the Lambda Runtime API (version 2018-06-01) or, if the function's spec says so, is an HTTP
//! server.
//!
//! Knows: how a program is unpacked, started in its sandbox, called and ended.
//! Does not know: clients, and the other nodes of the cluster.
mod call_context; // a call's client context and trace id
mod config;
mod direct_invocation; // events that are not HTTP requests
mod egress; // connections of isolated programs to other hosts
mod entry_point; // what the processes of a version execute
mod event_queue;
mod extensions; // programs beside the function's own
mod freeze_guard; // kills the command of a frozen node
mod frozen_eviction; // when frozen processes end
#[cfg(feature = "test-util")]
pub mod fuzzing; // entry points for fuzzing
mod hidden_paths; // what PHP's built-in server must not serve
mod http_call; // the path of a call to an HTTP server
mod http_client; // requests to a server, and its idle connections
mod http_event; // HTTP <-> function URL events, payload format 2.0
mod http_port; // the port of an HTTP server, and requests to it
mod http_probe; // whether a port speaks HTTP
mod instance; // one process
mod interpreter; // the interpreters of managed runtimes on this node
mod local_api; // the HTTP server that a process reaches on loopback
mod memory_watch; // the memory limit without a control group
mod metrics;
mod orphan_reaper; // kills the processes of a node that was killed
mod package; // zips: what they may contain, and their files on disk
mod pool; // the processes of a version: which one gets a call, when more are started
mod prepared_program; // the path of a call over the Runtime API
mod process_command; // how a process is started, and its environment
mod readiness; // when an HTTP server can take calls
mod runtime; // the implementation of `Runtime`
mod runtime_api; // the HTTP API that a process calls
mod runtime_api_session; // the state behind that API: calls, their results, readiness
mod scratch; // which files of a version may be written, and may vanish
mod script; // scripts whose engine is a program
mod server_connection; // one connection to an HTTP server
mod server_ports; // finds the port of a server in a sandbox
mod stale_packages; // packages that an earlier run of the node has unpacked
mod start_warnings; // what a deploy says about a program that has started
mod state_api; // the cluster's state for a process
mod stop_signal; // the names of `STOPSIGNAL`
mod streamed_reply;
mod unpack_cache; // one unpacked copy per digest
mod usage_meter; // the processor time and memory of a running program
mod version_files; // the package, dependencies and image of a version

pub use self::{
    config::Config,
    runtime::ProcessRuntime,
    script::{ScriptPorts, ScriptProgram},
};
