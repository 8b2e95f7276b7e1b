//! Explains why a call failed: traps, exits, limits and missing capacity.

use onrush_invoke::{InvokeError, Reached};
use onrush_types::Code;
use wasmtime::{PoolConcurrencyLimitError, Trap, WasmBacktrace};
use wasmtime_wasi::I32Exit;
use wasmtime_wasi_http::FieldMapError;

use crate::limits::ReachedLimit;

/// How wasmtime's error for an exit status above 125 begins. That error has no type, and does not contain the status.
const LARGE_EXIT_STATUS: &str = "exit with invalid exit status";

/// Why this node cannot create an instance, although the function is fine. An error with this context says that the
/// call has not reached a guest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CapacityError {
    /// The engine's pool is full.
    #[error("all instances of this node are in use ([tune.wasm] instances)")]
    Pool,
    /// The memory limit of all functions is reached.
    #[error("this node has no memory left for functions ([tune.wasm] memory-total)")]
    Memory,
}

impl CapacityError {
    /// Adds the context to the error of an instance that was not created, if the reason was missing capacity.
    pub(crate) fn add_context(error: wasmtime::Error, reached: Option<ReachedLimit>) -> wasmtime::Error {
        if error.is::<PoolConcurrencyLimitError>() {
            error.context(Self::Pool)
        } else if reached == Some(ReachedLimit::NodeMemory) {
            error.context(Self::Memory)
        } else {
            error
        }
    }
}

/// Why a call has no reply, or an incomplete one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum GuestFailure {
    /// The guest itself failed.
    Function(String),
    /// No instance could be created; nothing ran.
    NoInstance(CapacityError),
    /// The node could not give a running guest what it needed later, such as the stack of another task.
    Starved(String),
    /// The deadline passed.
    Deadline(String),
}

impl GuestFailure {
    /// Explains an error to the author of the function. `memory_limit` is the function's, in bytes.
    pub(crate) fn from_error(error: &wasmtime::Error, reached: Option<ReachedLimit>, memory_limit: u64) -> Self {
        if let Some(capacity) = error.downcast_ref::<CapacityError>() {
            return Self::NoInstance(*capacity);
        }
        if let Some(limit) = error.downcast_ref::<PoolConcurrencyLimitError>() {
            return Self::Starved(format!("this node ran out of capacity during the call: {limit}"));
        }
        if let Some(I32Exit(status)) = error.downcast_ref::<I32Exit>() {
            return Self::Function(format!("the function exited with status {status} instead of answering"));
        }
        if error.downcast_ref::<FieldMapError>() == Some(&FieldMapError::TotalSizeTooBig) {
            let text = "the headers of the function's response or request are too large ([tune.wasm] header-bytes)";
            return Self::Function(text.to_owned());
        }
        if error.root_cause().to_string().starts_with(LARGE_EXIT_STATUS) {
            let text = "the function exited with a status above 125, such as 255 or -1, instead of answering";
            return Self::Function(text.to_owned());
        }
        let mut text = match error.downcast_ref::<Trap>() {
            Some(Trap::UnreachableCodeReached) => "the function trapped: it panicked or aborted".to_owned(),
            Some(Trap::StackOverflow) => "the function trapped: stack overflow".to_owned(),
            Some(trap) => format!("the function trapped: {trap}"),
            None => format!("the function failed: {}", error.root_cause()),
        };
        match reached {
            Some(ReachedLimit::FunctionMemory) => text.push_str(&format!(
                "; before that it requested more memory than its limit of {} MiB ('memory' in its manifest)",
                memory_limit >> 20
            )),
            Some(ReachedLimit::NodeMemory) => text.push_str("; before that this node had no memory left for functions"),
            Some(ReachedLimit::TableElements) => {
                text.push_str("; before that it requested a larger table than allowed ([tune.wasm] table-elements)");
            }
            None => {}
        }
        Self::Function(text)
    }

    /// The error for the caller.
    pub(crate) fn to_invoke_error(&self) -> InvokeError {
        match self {
            Self::Function(text) => InvokeError::function(Code::FunctionFailed, text),
            Self::NoInstance(capacity) => overloaded(&capacity.to_string()),
            Self::Starved(text) => InvokeError::interrupted(Code::Overloaded, text),
            Self::Deadline(text) => InvokeError::deadline(Reached::MaybeRan, text),
        }
    }
}

/// A refusal: nothing ran, so another node may take the call.
pub(crate) fn overloaded(text: &str) -> InvokeError {
    InvokeError::refused(Code::Overloaded, text)
}

/// The names of the innermost functions at the point of failure, for the function's log.
pub(crate) fn describe_backtrace(error: &wasmtime::Error) -> Option<String> {
    let backtrace = error.downcast_ref::<WasmBacktrace>()?;
    let names: Vec<_> = backtrace.frames().iter().filter_map(|frame| frame.func_name()).take(12).collect();
    let mut text = names.join(" < ");
    text.truncate(text.floor_char_boundary(2 << 10));
    (!text.is_empty()).then_some(text)
}

#[cfg(test)]
mod tests {
    use wasmtime::{Instance, Module, Store};

    use super::*;
    use crate::{
        Config,
        engines::{Engines, World},
    };

    fn message(error: impl Into<wasmtime::Error>, reached: Option<ReachedLimit>) -> String {
        GuestFailure::from_error(&error.into(), reached, 128 << 20).to_invoke_error().message().to_owned()
    }

    #[test]
    fn a_failure_names_its_cause() {
        assert!(message(Trap::UnreachableCodeReached, None).contains("panicked"));
        let out_of_memory = message(Trap::UnreachableCodeReached, Some(ReachedLimit::FunctionMemory));
        assert!(out_of_memory.contains("limit of 128 MiB"));
        assert!(message(I32Exit(3), None).contains("exited with status 3"));
        assert!(message(wasmtime::Error::msg("why"), None).contains("why"));
    }

    #[test]
    fn origin_and_retries_depend_on_the_kind_of_failure() {
        let function = GuestFailure::Function(String::new()).to_invoke_error();
        assert_eq!((function.code, function.origin), (Code::FunctionFailed, onrush_types::Origin::Function));
        assert!(GuestFailure::NoInstance(CapacityError::Memory).to_invoke_error().may_retry_elsewhere(false));
        let late = GuestFailure::Deadline(String::new()).to_invoke_error();
        assert_eq!((late.code, late.reached), (Code::DeadlineExceeded, Reached::MaybeRan));
    }

    #[test]
    fn a_full_pool_means_that_nothing_ran_only_before_there_is_an_instance() {
        let engines = Engines::new(&Config { instances: 1, ..Config::default() }, false).unwrap();
        let engine = engines.for_world(World::P2);
        let empty = Module::new(engine, b"\0asm\x01\0\0\0").unwrap();
        let mut store = Store::new(engine, ());
        // Each component instance may have four core instances.
        let pool_full = (0..5).find_map(|_| Instance::new(&mut store, &empty, &[]).err()).unwrap();
        let running = GuestFailure::from_error(&pool_full, None, 0).to_invoke_error();
        assert_eq!((running.code, running.reached), (Code::Overloaded, Reached::MaybeRan), "{running}");
        let starting = CapacityError::add_context(pool_full, None);
        let starting = GuestFailure::from_error(&starting, None, 0).to_invoke_error();
        assert_eq!((starting.code, starting.reached), (Code::Overloaded, Reached::NotSent), "{starting}");
    }
}
