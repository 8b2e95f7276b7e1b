//! Asks a running interpreter to stop, so that it can report where its program was.
//!
//! An epoch callback cannot borrow the guest's memory mutably, so the flag is written through a pointer.
#![allow(unsafe_code, reason = "writes one byte of a paused guest's memory")]

use wasmtime::{Memory, StoreHookState, ensure};

/// Sets the byte at `address`, which the interpreter polls.
pub(super) fn raise_stop_flag<T>(
    store: &mut StoreHookState<'_, T>,
    memory: Memory,
    address: u32,
) -> wasmtime::Result<()> {
    let offset = address as usize;
    ensure!(offset < memory.data_size(&*store), "the interpreter's stop flag is outside of its memory");
    // SAFETY: the offset is within the memory, which is not shared. The guest is paused in the callback that lends
    // `store` exclusively, so the memory neither moves nor is borrowed.
    unsafe { memory.data_ptr(&*store).add(offset).write_volatile(1) };
    Ok(())
}
