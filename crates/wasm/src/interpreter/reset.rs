//! Returns the memory of a script's instance to its snapshot, which costs less than a new instance.
//!
//! | state of an instance | how the next call gets it as a new instance has it |
//! |---|---|
//! | memory | the written pages are copied from a [`PristineMemory`]; an instance that has grown is discarded |
//! | globals | the entry point ends by setting them (`split.rs`) |
//! | tables and segments | code that can change them is refused (`split.rs`) |
//! | handles | an instance that has left one is discarded |
//! | the host's state | it is replaced (`instance.rs`) |
#![allow(unsafe_code, reason = "wasmtime gives no access to the memory of a component")]

use std::{
    ptr, slice,
    sync::{
        Arc, Weak,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
};

use onrush_system::ByteLease;
use parking_lot::Mutex;
use wasmtime::{
    Store,
    component::{Func, WasmList},
};

use crate::{
    host::{Host, StoreTemplate},
    prewarm::CallInterval,
    written_pages::PageScanner,
};

/// Instances are reset once this many were made in a row, each soon after the last. Other scripts need no copy.
const BUSY_INSTANCES: u32 = 16;

/// Copying a larger snapshot would block its thread for too long.
const MAX_MEMORY_BYTES: usize = 32 << 20;

/// Decides which instances of one snapshot can be reset.
#[derive(Default)]
pub(super) struct ResetPolicy {
    interval: CallInterval,
    busy_instances: AtomicU32,
    /// It goes with the last instance.
    pristine: Mutex<Weak<PristineMemory>>,
}

/// The memory of an instance that has not run.
struct PristineMemory {
    bytes: Vec<u8>,
    _lease: ByteLease,
}

/// The memory of one instance.
pub(crate) struct ResettableMemory {
    address: usize,
    pristine: Arc<PristineMemory>,
    scanner: PageScanner,
}

impl ResetPolicy {
    /// For an instance that has not run. `locator` returns an empty list at the start of its memory.
    pub(super) async fn track(
        &self,
        template: &StoreTemplate,
        store: &mut Store<Host>,
        locator: impl FnOnce(&mut Store<Host>) -> wasmtime::Result<Func>,
    ) -> wasmtime::Result<Option<ResettableMemory>> {
        let length = usize::try_from(store.data().limits().used_memory())?;
        let scanner = template.page_scanner.filter(|_| length <= MAX_MEMORY_BYTES && self.is_busy(template));
        let Some(scanner) = scanner else { return Ok(None) };

        let locator = locator(store)?.typed::<(), (WasmList<u8>,)>(&*store)?;
        let (start,) = locator.call_async(&mut *store, ()).await?;
        let address = start.as_le_slice(&*store).as_ptr().expose_provenance();
        // SAFETY: the instance has one memory, whose size its limits know. It does not run while its store is borrowed.
        let memory = unsafe { slice::from_raw_parts(ptr::with_exposed_provenance(address), length) };

        let mut shared = self.pristine.lock();
        let pristine = shared.upgrade().or_else(|| PristineMemory::copy(memory, template));
        let pristine = pristine.inspect(|pristine| *shared = Arc::downgrade(pristine));
        Ok(pristine.map(|pristine| ResettableMemory { address, pristine, scanner }))
    }

    fn is_busy(&self, template: &StoreTemplate) -> bool {
        let is_soon = self.interval.record_call(template.config.prewarm_within);
        let count = if is_soon { self.busy_instances.load(Relaxed).saturating_add(1) } else { 0 };
        self.busy_instances.store(count, Relaxed);
        count >= BUSY_INSTANCES || self.pristine.lock().strong_count() > 0
    }
}

impl PristineMemory {
    /// `None` if the node is short of memory.
    fn copy(memory: &[u8], template: &StoreTemplate) -> Option<Arc<Self>> {
        let lease = template.memory_budget.lease_spare(memory.len() as u64)?;
        // Pages that stay zero need no memory.
        let (mut bytes, page_bytes) = (vec![0; memory.len()], rustix::param::page_size());
        let pages = bytes.chunks_mut(page_bytes).zip(memory.chunks(page_bytes));
        pages.filter(|(copy, page)| copy != page).for_each(|(copy, page)| copy.copy_from_slice(page));
        Some(Arc::new(Self { bytes, _lease: lease }))
    }
}

impl ResettableMemory {
    /// Returns whether the memory is as it was before the first call. More than `max_bytes` are not worth keeping.
    ///
    /// # Safety
    /// `store` must be that of this memory's instance.
    pub(crate) unsafe fn restore(&self, _store: &mut Store<Host>, max_bytes: u64) -> bool {
        let pristine = &self.pristine.bytes[..];
        // SAFETY: memories of the pool neither move nor shrink, and the guest does not run while its store is borrowed.
        let memory =
            unsafe { slice::from_raw_parts_mut(ptr::with_exposed_provenance_mut::<u8>(self.address), pristine.len()) };
        let mut written_bytes = 0;
        let scanned = self.scanner.visit_written(self.address..self.address + pristine.len(), |addresses| {
            let pages = addresses.start - self.address..addresses.end - self.address;
            written_bytes += pages.len() as u64;
            memory[pages.clone()].copy_from_slice(&pristine[pages]);
        });
        debug_assert!(scanned.is_err() || memory == pristine, "a reset instance differs from a new one");
        scanned.is_ok() && written_bytes <= max_bytes
    }
}
