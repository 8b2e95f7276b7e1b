//! The allocator. After [`seal`], memory comes from a new heap and the snapshot's heap is left alone: a node resets
//! every page that a call has written, so the writes of a call should be few and adjacent.

use std::{
    alloc::{GlobalAlloc, Layout},
    arch::wasm32,
    cell::{Cell, UnsafeCell},
    hint::black_box,
    ptr,
};

use dlmalloc::Dlmalloc;

const PAGE_BYTES: usize = 64 << 10;

/// Memory that a call can allocate without growing the linear memory.
const CALL_RESERVE_BYTES: usize = 256 << 10;

#[global_allocator]
static HEAP: Heap = Heap { current: UnsafeCell::new(Dlmalloc::new()), sealed_below: Cell::new(0) };

struct Heap {
    current: UnsafeCell<Dlmalloc>,
    /// Blocks below this address belong to the snapshot and are never freed.
    sealed_below: Cell<usize>,
}

// SAFETY: this target has one thread.
unsafe impl Sync for Heap {}

/// Starts the heap for calls.
pub(crate) fn seal() {
    HEAP.sealed_below.set(wasm32::memory_size::<0>() * PAGE_BYTES);
    // SAFETY: no allocation is in progress. Blocks of the former heap never reach the new one.
    unsafe { HEAP.current.get().write(Dlmalloc::new()) };
    drop(black_box(Vec::<u8>::with_capacity(CALL_RESERVE_BYTES)));
}

/// The end of the snapshot's heap.
pub(crate) fn sealed_below() -> usize {
    HEAP.sealed_below.get()
}

/// Whether a block belongs to the snapshot's heap.
pub(crate) fn is_sealed(block: *const u8) -> bool {
    block.addr() < sealed_below()
}

/// Traps instead of reporting a failure, because the node then names the memory limit that was reached.
fn or_trap(block: *mut u8) -> *mut u8 {
    if block.is_null() { wasm32::unreachable() } else { block }
}

// SAFETY: dlmalloc gets only blocks that it has allocated, and does not call back into the allocator.
unsafe impl GlobalAlloc for Heap {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        or_trap(unsafe { (*self.current.get()).malloc(layout.size(), layout.align()) })
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        if !is_sealed(block) {
            unsafe { (*self.current.get()).free(block, layout.size(), layout.align()) };
        }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        let heap = unsafe { &mut *self.current.get() };
        if !is_sealed(block) {
            return or_trap(unsafe { heap.realloc(block, layout.size(), layout.align(), size) });
        }
        let moved = or_trap(unsafe { heap.malloc(size, layout.align()) });
        unsafe { ptr::copy_nonoverlapping(block, moved, layout.size().min(size)) };
        moved
    }
}
