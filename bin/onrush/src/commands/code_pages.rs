//! Moves the program's code to huge pages.
//!
//! A call runs code on hundreds of pages. After a pause or a guest, the processor has to translate their addresses
//! again, which is slow with pages of 4 KiB. So the code is copied to pages of 2 MiB, which then
//! replace the original ones, as in HHVM and Node.js (`--use-largepages`).
//!
//! Measured in turns with and without it, a call needs 5.4 % less processor time in the benchmark row `warm`, and
//! 1.3 % less in `fresh`.
#![allow(unsafe_code, reason = "replaces code by equal code; the only block explains why this is sound")]

use std::{fs, io, ops::Range, ptr};

use rustix::{
    mm::{
        Advice, MapFlags, MprotectFlags, MremapFlags, ProtFlags, madvise, mmap_anonymous, mprotect, mremap_fixed,
        munmap,
    },
    thread::{disable_transparent_huge_pages, transparent_huge_pages_are_disabled},
};

const HUGE_PAGE_BYTES: usize = 2 << 20;

/// Moves the code, and returns the number of bytes; 0 if the kernel has no huge pages. This takes some milliseconds,
/// and the same amount of memory for as long as the process runs.
///
/// # Errors
/// A system call failed, and the code is where it was. Only if the kernel itself has no memory for the last step, the
/// process ends: `mremap` has removed the old pages by then.
pub(super) fn move_to_huge_pages() -> io::Result<usize> {
    // Other processors require a flush of the instruction cache, and the gain was not measured on them.
    if !cfg!(target_arch = "x86_64") {
        return Ok(0);
    }
    match fs::read_to_string("/sys/kernel/mm/transparent_hugepage/enabled") {
        Ok(mode) if !mode.contains("[never]") => {}
        _ => return Ok(0),
    }
    let own_address = move_to_huge_pages as fn() -> io::Result<usize> as usize;
    let code = aligned_code(&fs::read_to_string("/proc/self/maps")?, own_address);
    if !code.is_empty() {
        // main.rs disables huge pages for the process, because of its small buffers. Existing huge pages are not
        // affected.
        let was_disabled = transparent_huge_pages_are_disabled()?;
        disable_transparent_huge_pages(false)?;
        let replaced = replace_pages(&code);
        disable_transparent_huge_pages(was_disabled)?;
        replaced?;
    }
    Ok(code.len())
}

/// The part of the code segment with this address that consists of complete huge pages.
fn aligned_code(maps: &str, address: usize) -> Range<usize> {
    let code = maps.lines().find_map(|line| {
        let (range, rest) = line.split_once(' ')?;
        let (start, end) = range.split_once('-')?;
        let range = usize::from_str_radix(start, 16).ok()?..usize::from_str_radix(end, 16).ok()?;
        (rest.starts_with("r-xp") && range.contains(&address)).then_some(range)
    });
    let Some(code) = code else { return 0..0 };
    let start = code.start.next_multiple_of(HUGE_PAGE_BYTES);
    let end = code.end / HUGE_PAGE_BYTES * HUGE_PAGE_BYTES;
    start..end.max(start)
}

/// Replaces the pages of `code` by huge pages with the same content.
fn replace_pages(code: &Range<usize>) -> io::Result<()> {
    let length = code.len();
    let old = ptr::with_exposed_provenance_mut::<u8>(code.start);
    // SAFETY: No other thread uses the new mapping until it is complete. `mremap` then replaces `code` by it
    // atomically. The bytes and the permissions are the same, so threads that run this code are not affected. Code is
    // never written.
    unsafe {
        let spare = mmap_anonymous(
            ptr::null_mut(),
            length + HUGE_PAGE_BYTES,
            ProtFlags::READ | ProtFlags::WRITE,
            MapFlags::PRIVATE | MapFlags::NORESERVE,
        )?
        .cast::<u8>();
        let before = spare.align_offset(HUGE_PAGE_BYTES);
        let new = spare.add(before);
        let moved = (|| {
            madvise(new.cast(), length, Advice::LinuxHugepage)?;
            ptr::copy_nonoverlapping(old, new, length);
            mprotect(new.cast(), length, MprotectFlags::READ | MprotectFlags::EXEC)?;
            mremap_fixed(new.cast(), length, length, MremapFlags::MAYMOVE, old.cast())
        })();
        // Unmaps what is left of the mapping: the part before the alignment and the part after the code, or all of it.
        let after = if moved.is_ok() { new.add(length) } else { new };
        let rest = if moved.is_ok() { HUGE_PAGE_BYTES - before } else { length + HUGE_PAGE_BYTES - before };
        for (start, length) in [(spare, before), (after, rest)] {
            if length > 0 {
                munmap(start.cast(), length)?;
            }
        }
        moved?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    #[test]
    fn only_complete_huge_pages_of_the_code_are_moved() {
        let maps = "\
55d000000000-55d000bac000 r--p 00000000 fe:00 9 /usr/bin/onrush
55d000bad000-55d001234000 r-xp 00bac000 fe:00 9 /usr/bin/onrush
7f0000000000-7f0000001000 r-xp 00000000 fe:00 7 /usr/lib/libc.so.6
";
        assert_eq!(aligned_code(maps, 0x55d0_00bb_0000), 0x55d0_00c0_0000..0x55d0_0120_0000);
        assert!(aligned_code(maps, 0x7f00_0000_0010).is_empty(), "smaller than a huge page");
        assert!(aligned_code(maps, 0x55d0_0000_0010).is_empty(), "not executable");
    }

    #[test]
    fn threads_keep_running_while_their_code_is_moved() {
        let compute =
            |seed: u64| move || (0..2_000_000_u64).fold(seed, |sum, n| std::hint::black_box(sum ^ n).rotate_left(7));
        let expected: Vec<_> = (0..4).map(|seed| compute(seed)()).collect();
        let threads: Vec<_> = (0..4).map(|seed| thread::spawn(compute(seed))).collect();
        // As in main.rs.
        disable_transparent_huge_pages(true).unwrap();
        let before = allocation_failures();
        let moved = move_to_huge_pages().unwrap();
        let results: Vec<_> = threads.into_iter().map(|thread| thread.join().unwrap()).collect();
        assert_eq!(results, expected);
        let maps = fs::read_to_string("/proc/self/maps").unwrap();
        let own_address = move_to_huge_pages as fn() -> io::Result<usize> as usize;
        let address = format!("{:x}-", aligned_code(&maps, own_address).start);
        let line = maps.lines().find(|line| line.starts_with(&address)).unwrap_or_default();
        assert_eq!(moved > 0, line.contains(" 00:00 0"), "moved code belongs to no file: {maps}");
        let huge = huge_page_kib(&address);
        assert!(moved == 0 || huge > 0 || allocation_failures() > before, "{moved} bytes were moved to small pages");
        assert!(transparent_huge_pages_are_disabled().unwrap(), "still disabled for other memory");
    }

    /// The number of KiB on huge pages in the mapping that starts at this address.
    fn huge_page_kib(address: &str) -> u64 {
        let maps = fs::read_to_string("/proc/self/smaps").unwrap();
        let lines = maps.lines().skip_while(|line| !line.starts_with(address));
        let sizes = lines.filter_map(|line| line.strip_prefix("AnonHugePages:")?.trim().strip_suffix(" kB"));
        sizes.map(|size| size.parse().unwrap()).next().unwrap_or_default()
    }

    /// The number of times that the kernel had no huge page left.
    fn allocation_failures() -> u64 {
        let counts = fs::read_to_string("/proc/vmstat").unwrap();
        let count = counts.lines().find_map(|line| line.strip_prefix("thp_fault_fallback "));
        count.unwrap_or("0").parse().unwrap()
    }
}
