//! Asks the kernel which pages of a guest's memory were written (`PAGEMAP_SCAN`).
#![allow(unsafe_code, reason = "an ioctl that no library wraps")]

use std::{io, ops::Range, os::fd::RawFd};

/// `_IOWR('f', 16, struct pm_scan_arg)`
const PAGEMAP_SCAN: u32 = 0xC060_6610;

const IS_FILE: u64 = 1 << 2;
const IS_PRESENT: u64 = 1 << 3;
const IS_SWAPPED: u64 = 1 << 4;
const IS_ZERO_PAGE: u64 = 1 << 5;

const RANGES_PER_SCAN: usize = 64;

/// The kernel's `struct pm_scan_arg`.
#[repr(C)]
#[derive(Default)]
struct ScanArguments {
    size: u64,
    flags: u64,
    start: u64,
    end: u64,
    walk_end: u64,
    regions: u64,
    region_count: u64,
    max_pages: u64,
    inverted_categories: u64,
    required_categories: u64,
    alternative_categories: u64,
    returned_categories: u64,
}

/// The kernel's `struct page_region`.
#[repr(C)]
#[derive(Clone, Copy, Default)]
struct PageRegion {
    start: u64,
    end: u64,
    categories: u64,
}

/// wasmtime's descriptor of `/proc/self/pagemap`. So a scan fails from the moment at which wasmtime's is disabled.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PageScanner(pub(crate) RawFd);

impl PageScanner {
    /// Visits the pages at these addresses that the process has a copy of its own of, in memory or in swap. All other
    /// pages still show their file, or zeros.
    pub(crate) fn visit_written(self, addresses: Range<usize>, mut visit: impl FnMut(Range<usize>)) -> io::Result<()> {
        let mut regions = [PageRegion::default(); RANGES_PER_SCAN];
        let mut start = addresses.start as u64;
        while start < addresses.end as u64 {
            let mut arguments = ScanArguments {
                size: size_of::<ScanArguments>() as u64,
                start,
                end: addresses.end as u64,
                regions: regions.as_mut_ptr().expose_provenance() as u64,
                region_count: RANGES_PER_SCAN as u64,
                inverted_categories: IS_FILE | IS_ZERO_PAGE,
                required_categories: IS_FILE | IS_ZERO_PAGE,
                alternative_categories: IS_PRESENT | IS_SWAPPED,
                ..ScanArguments::default()
            };
            // SAFETY: the kernel writes only the arguments and at most `region_count` regions, which outlive the call.
            let count = unsafe { libc::ioctl(self.0, PAGEMAP_SCAN as _, &raw mut arguments) };
            let count = usize::try_from(count).map_err(|_| io::Error::last_os_error())?;
            regions.iter().take(count).for_each(|region| visit(region.start as usize..region.end as usize));
            start = arguments.walk_end;
        }
        Ok(())
    }
}
