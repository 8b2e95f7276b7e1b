//! Runs WebAssembly: HTTP handlers for WASI 0.2 and 0.3, and CGI programs for WASI 0.2 and preview 1.
//!
//! Knows: wasmtime, and how functions are inspected, compiled, linked, instantiated and limited.
//! Does not know: when a function is called, and on which node; the worker and the router decide that.
mod aot_compiler; // artifacts to compiled code, one at a time
mod background; // the priorities at which new code is prepared
mod cache_api; // the caches of functions, also for programs
mod call_driver; // one call from outside of its guest: deadline, head and body
mod cgi; // programs that read standard input and write their reply to standard output
mod code_cache; // compiled code on disk; unsafe
mod compile_clock; // a compiler's time, without its waits for a core
mod compile_process; // the compiler in a child process
mod config;
mod dirty_scan; // whether the kernel finds all dirty pages; unsafe
mod egress; // outgoing HTTP requests
mod engines; // the settings of wasmtime
mod epoch_ticker; // the epoch's thread, and periodic work
mod guest_failure; // traps and missing capacity, explained
mod guest_output; // standard output and standard error
mod guest_state; // the cluster's state: interfaces for key-value stores, and an HTTP address
mod host; // what a guest can use
mod idle_instances; // instances between two calls, and their eviction
mod inspect; // what an artifact contains
mod instance; // one live guest
mod interpreter; // programs of an interpreter, as snapshots that share its code
mod interrupt; // stops guests without epoch checks; unsafe
mod lenient_http; // misuses of wasi:http that deployed components rely on
mod limits; // memory and tables
mod missing_import; // imports that Onrush does not provide, explained
mod offload; // quick functions compute where the request is, others on the guest threads
mod pool_size; // how many instances the address space has room for; unsafe
mod prewarm; // cleanup and the next instance, after the reply
mod run_queue; // how long tasks wait on a thread that serves sockets
mod runtime; // implements `Runtime`
mod spin_variables; // fermyon:spin/variables and spin:variables
mod streamed_reply; // a body whose guest still runs
mod tiering; // tier-up: compute-heavy functions are compiled a second time; unsafe
mod user_cache; // compiled code that the nodes of `onrush dev` share
mod version; // implements `Prepared`
mod wasi; // WASI's command world, without files and sockets
mod wasi_drafts; // wasi:config and wasi:logging
mod written_pages; // asks the kernel which pages a guest has written; unsafe
mod yield_timer; // asynchronous calls offer their core to other threads; unsafe

pub use onrush_egress::IpNetwork;

pub use self::{
    compile_process::compile_component,
    config::{CompilerProcess, Config},
    egress::config::EgressConfig,
    interpreter::{Interpreter, InterpreterSource},
    runtime::{GuestHandles, WasmRuntime, WasmStartError},
};
