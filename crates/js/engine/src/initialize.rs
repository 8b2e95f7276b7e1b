//! The exports that a node calls before the snapshot. `onrush_wasm::Interpreter` describes the protocol.

use std::{
    arch::wasm32,
    cell::RefCell,
    sync::atomic::{AtomicBool, Ordering},
};

use rquickjs::{CatchResultExt, Object, Result};

use crate::{
    ambient,
    convert::{Text, define},
    interpreter, modules,
};

/// Output beyond this size is dropped.
const MAX_REPORT_BYTES: usize = 8 << 10;

/// Set by the node when the time is up.
static STOP: AtomicBool = AtomicBool::new(false);

thread_local! {
    static REPORT: RefCell<String> = const { RefCell::new(String::new()) };
}

pub(crate) fn install(host: &Object<'_>) -> Result<()> {
    define(host, "isStopping", is_stopping)?;
    define(host, "takeOutput", || REPORT.take())?;
    define(host, "refuse", |reason: Text| -> () { refuse(&reason.0) })
}

pub(crate) fn is_stopping() -> bool {
    STOP.load(Ordering::Relaxed)
}

pub(crate) fn add_to_report(line: &str) {
    REPORT.with_borrow_mut(|report| {
        let space = MAX_REPORT_BYTES.saturating_sub(report.len());
        if space > 0 {
            report.push_str(&line[..line.floor_char_boundary(space)]);
            report.push('\n');
        }
    });
}

/// Ends the run with a trap, after which the node reads the reason.
pub(crate) fn refuse(reason: &str) -> ! {
    REPORT.take();
    add_to_report(reason);
    wasm32::unreachable()
}

#[unsafe(no_mangle)]
extern "C" fn allocate(length: usize) -> *mut u8 {
    Box::into_raw(vec![0_u8; length].into_boxed_slice()).cast()
}

/// # Safety
/// `input` and `length` are those of [`allocate`].
#[unsafe(no_mangle)]
unsafe extern "C" fn compile_library(input: *mut u8, length: usize) -> u64 {
    // SAFETY: see above.
    let library = unsafe { Vec::from_raw_parts(input, length, length) };
    let bytecode = modules::compile_library(&String::from_utf8_lossy(&library));
    span(bytecode.unwrap_or_else(|reason| refuse(&reason)).leak())
}

/// # Safety
/// `input` and `length` are those of [`allocate`], and the bytes are those of [`compile_library`].
#[unsafe(no_mangle)]
unsafe extern "C" fn load_library(input: *mut u8, length: usize) {
    // SAFETY: see above.
    let bytecode = unsafe { Vec::from_raw_parts(input, length, length) };
    interpreter::start(bytecode).unwrap_or_else(|reason| refuse(&reason));
}

/// # Safety
/// `input` and `length` are those of [`allocate`].
#[unsafe(no_mangle)]
unsafe extern "C" fn load_program(input: *mut u8, length: usize) -> u32 {
    // SAFETY: see above.
    let input = unsafe { Vec::from_raw_parts(input, length, length) };
    let input = String::from_utf8(input).unwrap_or_else(|_| refuse("not JavaScript: the file is not UTF-8 text"));

    let hint = interpreter::with_context(|ctx| {
        let loaded = interpreter::hook(&ctx, "loadProgram").and_then(|load| load.call((input,)));
        loaded.catch(&ctx).unwrap_or_else(|error| refuse(&error.to_string()))
    });
    if hint == 0 {
        if ambient::is_tainted() {
            refuse("bug: the snapshot would contain the time, randomness or a secret");
        }
        interpreter::seal();
    }
    hint
}

#[unsafe(no_mangle)]
extern "C" fn stop_flag() -> *const AtomicBool {
    &raw const STOP
}

#[unsafe(no_mangle)]
extern "C" fn report() -> u64 {
    REPORT.with_borrow(|report| span(report.as_bytes()))
}

/// The address in the upper half, the length in the lower half.
fn span(bytes: &[u8]) -> u64 {
    (bytes.as_ptr().addr() as u64) << 32 | bytes.len() as u64
}
