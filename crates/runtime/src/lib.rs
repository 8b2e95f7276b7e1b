//! The contract between the worker and the runtimes that execute functions. `onrush-wasm` and `onrush-process`
//! implement it.
//!
//! Knows: what a worker asks of a runtime, and what a runtime may expect of a worker.
//! Does not know: how a function is executed, which node this is, who calls.
mod call_end; // the outcome of a call whose caller no longer waits
mod call_life; // when a call goes on without its caller
mod code_parts; // large code, whose artifact is an index
mod command; // one-off commands
mod contract;
#[cfg(feature = "test-util")]
pub mod fake;
mod line_writer; // a function's output, line by line
mod step_list; // the requests that a call makes

pub use self::{
    call_end::{CallAnswer, CallEnd},
    call_life::{CallLife, CallStopped},
    code_parts::CodePart,
    command::{
        CommandError, CommandEvent, CommandHandle, CommandIo, CommandLine, CommandResult, CommandSpec, Terminal,
    },
    contract::{
        Artifact, CallPriority, CodePeers, CompiledFile, GuestLog, Inspection, Permit, PrepareError, Prepared,
        ProcessUsage, PythonPlatform, Runtime, Usage,
    },
    line_writer::LineWriter,
    step_list::{RunningStep, StepEnd, StepList, StepName, TimedBody},
};
