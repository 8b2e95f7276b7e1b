//! Checks whether the kernel's scan for dirty pages is reliable.
//!
//! A slot of the pooling allocator keeps its memory for the next instance. wasmtime asks the kernel which pages the
//! last instance wrote (`PAGEMAP_SCAN`), and resets those. If the answer lacks a page, the next guest can read it.
//! The answer depends on the kernel's version, and on whether a page is in memory or in swap. So a test decides, with
//! wasmtime itself: one instance writes, and the next one in the same slot must not see it.
#![allow(unsafe_code, reason = "madvise on a guest's memory, and a file descriptor that belongs to wasmtime")]

use std::{
    fs::{self, File},
    io,
    os::fd::{AsRawFd, RawFd},
    sync::Arc,
    thread,
};

use tracing::warn;
use wasmtime::{Enabled, Engine, Instance, InstanceAllocationStrategy, Memory, Module, PoolingAllocationConfig, Store};

use crate::written_pages::PageScanner;

/// `(module (memory (export "") 3) (data (i32.const 65536) "\01"))`, in binary because wasmtime is built without its
/// text parser. The page with the one byte is mapped from the module's image, all others start as zeros.
const MODULE: &[u8] =
    b"\0asm\x01\0\0\0\x05\x03\x01\0\x03\x07\x04\x01\0\x02\0\x0b\x09\x01\0\x41\x80\x80\x04\x0b\x01\x01";

/// Size of the module's memory in bytes.
const MEMORY_SIZE: usize = 3 << 16;

/// Address of the one byte.
const DATA_ADDRESS: usize = 1 << 16;

/// A scan that is reliable.
pub(crate) struct DirtyScan {
    switch: Arc<ScanSwitch>,
    has_swap: bool,
}

impl DirtyScan {
    /// `None` if the kernel has no scan, or one that misses pages.
    pub(crate) fn detect() -> Option<Self> {
        let has_swap = has_swap();
        if !PoolingAllocationConfig::is_pagemap_scan_available() || !is_reliable() {
            return None;
        }
        match ScanSwitch::find() {
            Ok(switch) => Some(Self { switch: Arc::new(switch), has_swap }),
            Err(error) => {
                warn!(%error, "resetting memory without PAGEMAP_SCAN");
                None
            }
        }
    }

    pub(crate) fn scanner(&self) -> PageScanner {
        PageScanner(self.switch.pagemap)
    }

    /// Repeats the test when swap has been added, because the scan may miss pages that are swapped out. Called at each
    /// tick.
    pub(crate) fn check_swap(&mut self) {
        if !self.was_swap_added(has_swap()) {
            return;
        }
        let switch = Arc::clone(&self.switch);
        // On its own thread, because the test waits for the disk and the ticker must not.
        let started = thread::Builder::new().name("wasm-scan".to_owned()).spawn(move || {
            if !is_reliable() {
                switch.disable_scan();
            }
        });
        if started.is_err() {
            self.switch.disable_scan();
        }
    }

    fn was_swap_added(&mut self, has_swap: bool) -> bool {
        let had_swap = std::mem::replace(&mut self.has_swap, has_swap);
        has_swap && !had_swap
    }
}

/// Uses a system call, because some containers have a fake `/proc/swaps`.
fn has_swap() -> bool {
    rustix::system::sysinfo().totalswap > 0
}

/// Whether the scan finds all pages that a guest wrote.
fn is_reliable() -> bool {
    let tested = engine_with_one_slot().and_then(|engine| is_memory_reset(&engine, &Module::new(&engine, MODULE)?));
    match tested {
        Ok(true) => return true,
        Ok(false) => warn!("PAGEMAP_SCAN misses written pages on this kernel, resetting memory without it"),
        Err(error) => warn!(%error, "PAGEMAP_SCAN could not be tested, resetting memory without it"),
    }
    false
}

/// Whether an instance sees nothing of the previous one in the engine's only slot.
fn is_memory_reset(engine: &Engine, module: &Module) -> wasmtime::Result<bool> {
    let (mut store, memory) = instantiate(engine, module)?;
    // Every second page of 4 KiB; where pages are larger, all of them.
    memory.data_mut(&mut store).chunks_mut(8 << 10).for_each(|pages| pages[0] = 0xff);
    // Moves the first half to swap, if there is any. The rest stays in memory.
    // SAFETY: the range is inside of the memory, which lives as long as the store. Its content does not change.
    let _ignored = unsafe { libc::madvise(memory.data_ptr(&store).cast(), MEMORY_SIZE / 2, libc::MADV_PAGEOUT) };
    drop(store);
    let (store, memory) = instantiate(engine, module)?;
    let mut bytes = memory.data(&store).iter().enumerate();
    Ok(bytes.all(|(address, byte)| *byte == u8::from(address == DATA_ADDRESS)))
}

fn instantiate(engine: &Engine, module: &Module) -> wasmtime::Result<(Store<()>, Memory)> {
    let mut store = Store::new(engine, ());
    let memory = Instance::new(&mut store, module, &[])?.get_memory(&mut store, "");
    Ok((store, memory.ok_or_else(|| wasmtime::Error::msg("the module has no memory"))?))
}

fn engine_with_one_slot() -> wasmtime::Result<Engine> {
    let mut pool = PoolingAllocationConfig::new();
    pool.total_memories(1).total_core_instances(1).total_component_instances(1).total_tables(1).total_stacks(1);
    pool.max_memory_size(MEMORY_SIZE).decommit_batch_size(1);
    pool.pagemap_scan(Enabled::Yes).linear_memory_keep_resident(MEMORY_SIZE);
    let mut config = wasmtime::Config::new();
    config.memory_reservation(MEMORY_SIZE as u64).allocation_strategy(InstanceAllocationStrategy::Pooling(pool));
    Engine::new(&config)
}

/// Disables the scan in all engines, permanently.
///
/// An engine's settings cannot change, and all code is bound to its engine. But all engines ask the kernel through one
/// file, and reset memory without the scan if that fails.
struct ScanSwitch {
    pagemap: RawFd,
    /// Opened in advance, because later there may be no free descriptor.
    null: File,
}

impl ScanSwitch {
    fn find() -> io::Result<Self> {
        let null = File::open("/dev/null")?;
        for entry in fs::read_dir("/proc/self/fd")? {
            let entry = entry?;
            let is_pagemap = fs::read_link(entry.path()).is_ok_and(|target| target.ends_with("pagemap"));
            let number = entry.file_name().to_str().and_then(|name| name.parse().ok());
            if let Some(pagemap) = number.filter(|_| is_pagemap) {
                return Ok(Self { pagemap, null });
            }
        }
        Err(io::Error::new(io::ErrorKind::NotFound, "wasmtime has no open file for PAGEMAP_SCAN"))
    }

    fn disable_scan(&self) {
        // SAFETY: wasmtime opened this file for the life of the process and uses it only for the scan, which may
        // fail. In a forked process wasmtime itself replaces it by `/dev/null` in the same way.
        while unsafe { libc::dup3(self.null.as_raw_fd(), self.pagemap, libc::O_CLOEXEC) } == -1 {
            // Both descriptors are open, so this fails only while another thread opens a file.
            thread::yield_now();
        }
        warn!("PAGEMAP_SCAN disabled, functions are slower until this node restarts");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_binary_module_matches_its_text() {
        let text = r#"(module (memory (export "") 3) (data (i32.const 65536) "\01"))"#;
        assert_eq!(wat::parse_str(text).unwrap(), MODULE);
        assert_eq!((MEMORY_SIZE, DATA_ADDRESS), (3 * 65_536, 65_536));
    }

    #[test]
    fn swap_is_detected_each_time_it_is_added() {
        let mut scan = DirtyScan {
            switch: Arc::new(ScanSwitch { pagemap: -1, null: File::open("/dev/null").unwrap() }),
            has_swap: false,
        };
        let added = [false, true, true, false, true].map(|has_swap| scan.was_swap_added(has_swap));
        assert_eq!(added, [false, true, false, false, true]);
    }

    /// Disables the scan for the whole process, so no other unit test may depend on it.
    #[test]
    fn an_engine_still_resets_memory_after_its_scan_is_disabled() {
        let Some(scan) = DirtyScan::detect() else {
            return onrush_tests::skip::unsupported("the kernel cannot list written pages (PAGEMAP_SCAN)");
        };
        let engine = engine_with_one_slot().unwrap();
        let module = Module::new(&engine, MODULE).unwrap();
        assert!(is_memory_reset(&engine, &module).unwrap());
        scan.switch.disable_scan();
        assert!(!PoolingAllocationConfig::is_pagemap_scan_available(), "it is disabled");
        assert!(is_memory_reset(&engine, &module).unwrap());
        assert!(DirtyScan::detect().is_none());
    }

    /// Adds 32 MiB of swap until it is dropped.
    struct SwapFile(tempfile::TempDir);

    impl SwapFile {
        fn add() -> Self {
            let swap = Self(tempfile::tempdir_in(env!("CARGO_MANIFEST_DIR")).unwrap());
            fs::write(swap.file(), vec![0; 32 << 20]).unwrap();
            fs::set_permissions(swap.file(), std::os::unix::fs::PermissionsExt::from_mode(0o600)).unwrap();
            ["mkswap", "swapon"].into_iter().for_each(|program| swap.run(program));
            swap
        }

        fn file(&self) -> std::path::PathBuf {
            self.0.path().join("swap")
        }

        fn run(&self, program: &str) {
            assert!(std::process::Command::new(program).arg(self.file()).status().unwrap().success(), "{program}");
        }
    }

    impl Drop for SwapFile {
        fn drop(&mut self) {
            self.run("swapoff");
        }
    }

    #[test]
    #[ignore = "adds swap to the whole machine for a moment, which needs root"]
    fn swapped_memory_is_reset_after_swap_was_detected() {
        let mut scan = DirtyScan::detect().expect("a kernel with a scan");
        let engine = engine_with_one_slot().unwrap();
        let module = Module::new(&engine, MODULE).unwrap();
        let _swap = SwapFile::add();
        println!("before it is detected: {}", is_memory_reset(&engine, &module).unwrap());
        scan.check_swap();
        let start = std::time::SystemTime::now();
        while !is_memory_reset(&engine, &module).unwrap() {
            assert!(
                start.elapsed().unwrap() < std::time::Duration::from_secs(10),
                "a guest can read the memory of another"
            );
        }
    }
}
