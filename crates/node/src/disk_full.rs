//! A full disk stops Raft on this node, but not calls. The node keeps serving them, and exits once a restart can
//! succeed. The other nodes learn of it early, and stop counting on its vote.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use onrush_progress::Progress;
use onrush_system::{DiskLevel, DiskSpace};
use rustix::{
    fs::{FallocateFlags, fallocate},
    io::Errno,
};
use tokio::{task::spawn_blocking, time::sleep};
use tokio_util::sync::CancellationToken;
use tracing::{error, info, warn};

/// If a file of this size does not fit, a full disk is taken for the cause of Raft's failure.
const FULL_BELOW: u64 = 16 << 20;
/// What a starting node writes besides snapshots, such as the write-ahead log.
const START_BYTES: u64 = 64 << 20;
/// What RocksDB preallocates for its manifest.
const MANIFEST_BYTES: u64 = 4 << 20;
/// The files that a starting node creates.
const START_INODES: u64 = 32;
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// For a disk that writes to the stores could fill between two usual checks.
const QUICK_CHECK_INTERVAL: Duration = Duration::from_millis(100);
const TEST_FILE: &str = "space-test";

/// The space with which a node can start and catch up. A snapshot is written beside the old one, and then installed.
pub(crate) const fn restart_bytes(snapshot_bytes: u64) -> u64 {
    START_BYTES + 2 * snapshot_bytes
}

/// The Raft groups of this node that have failed.
#[derive(Default)]
pub(crate) struct FailedGroups {
    /// What their databases had preallocated. Closing them frees it, but a restart takes it again, so it does not count
    /// as free.
    released_bytes: AtomicU64,
    /// They return only with a restart, so the disk counts as full until then.
    wait_for_space: AtomicBool,
    pub(crate) progress: Progress,
}

impl FailedGroups {
    /// A database preallocates its write-ahead log: a little more than one write buffer, so two are an upper bound.
    pub(crate) fn add_databases(&self, count: u64, write_buffer_bytes: u64) {
        let bytes = write_buffer_bytes.saturating_mul(2).saturating_add(MANIFEST_BYTES).saturating_mul(count);
        self.released_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    fn released_bytes(&self) -> u64 {
        self.released_bytes.load(Ordering::Relaxed)
    }
}

/// Delays the exit of a node while its disk is full, until `needed` bytes fit or `stop` is cancelled. Returns at once
/// if the disk is not full. `fits` says whether a file of a size fits.
pub(crate) async fn wait_for_space<F: Future<Output = bool>>(
    fits: impl Fn(u64) -> F,
    needed: u64,
    failed: &FailedGroups,
    stop: &CancellationToken,
) {
    let has_space = |bytes: u64| fits(bytes.saturating_add(failed.released_bytes()));
    if has_space(FULL_BELOW).await {
        return;
    }
    failed.wait_for_space.store(true, Ordering::Relaxed);
    failed.progress.fail("they have stopped on a full disk");
    error!(
        needed_mib = needed.saturating_add(failed.released_bytes()) >> 20,
        "disk full: this node serves calls but receives no changes, and exits for a restart once there is space"
    );
    while !has_space(needed).await {
        if stop.run_until_cancelled(sleep(CHECK_INTERVAL)).await.is_none() {
            return;
        }
    }
    info!("disk has space again, exiting for a restart");
}

/// Calls `announce` whenever the level or the size of the disk of `dir` changes, until `stop` is cancelled. Raft fails
/// only later, when the space that its database has reserved is used up. `snapshot_bytes` is what the stores may write
/// beside what they have.
pub(crate) async fn watch_disk(
    dir: PathBuf,
    snapshot_bytes: impl Fn() -> u64,
    failed: Arc<FailedGroups>,
    announce: impl Fn(DiskLevel, u64),
    stop: CancellationToken,
) {
    let mut level = DiskLevel::Normal;
    let mut size = 0;
    loop {
        let checked = dir.clone();
        // A disk that hangs must not occupy a thread that serves sockets.
        let Some(space) = stop.run_until_cancelled(spawn_blocking(move || DiskSpace::of(&checked))).await else {
            return;
        };

        let mut interval = CHECK_INTERVAL;
        if let Ok(Some(space)) = space {
            let snapshot_bytes = snapshot_bytes();
            let has_failed = failed.wait_for_space.load(Ordering::Relaxed);
            let current = if has_failed { DiskLevel::Full } else { space.level(snapshot_bytes, level) };
            if current != level {
                log_level(current, space);
            }
            // Some file systems report a size that varies a little.
            if current != level || space.total.abs_diff(size) > size / 64 {
                level = current;
                size = space.total;
                announce(level, size);
            }
            if space.free < 4 * space.store_reserve(snapshot_bytes) {
                interval = QUICK_CHECK_INTERVAL;
            }
        }
        if stop.run_until_cancelled(sleep(interval)).await.is_none() {
            return;
        }
    }
}

fn log_level(level: DiskLevel, space: DiskSpace) {
    let free_mib = space.free >> 20;
    let free_inodes = space.inodes.map(|inodes| inodes.free);
    match level {
        DiskLevel::Normal => info!(free_mib, free_inodes, "disk has space again"),
        DiskLevel::Low => warn!(free_mib, free_inodes, "disk almost full: the rest is for deletes and the catalog"),
        DiskLevel::Full => {
            error!(
                free_mib,
                free_inodes, "disk full: this node hands over its leaderships, and no quorum counts on it"
            );
        }
    }
}

/// Whether a file of this size fits into the directory, beside the other files of a start. Free bytes alone do not say
/// so: a quota or the metadata of btrfs may be used up. Other errors are not a matter of space.
pub(crate) async fn fits_on_disk(dir: PathBuf, bytes: u64) -> bool {
    let fits = spawn_blocking(move || {
        let space = DiskSpace::of(&dir);
        if space.and_then(|space| space.inodes).is_some_and(|inodes| inodes.free < START_INODES) {
            return false;
        }
        // A reservation that fails takes all free space for a moment, which the groups that still run need.
        if space.is_some_and(|space| space.free < bytes) {
            return false;
        }
        !allocate(&dir, bytes).is_err_and(|error| is_out_of_space(&error))
    });
    fits.await.unwrap_or(true)
}

/// Reserves the space for a file, and releases it again. The catalog and the stores may do so concurrently.
fn allocate(dir: &Path, bytes: u64) -> io::Result<()> {
    let path = dir.join(TEST_FILE);
    let file = File::create(&path)?;
    // The other check may have removed the name already. That error must not hide a lack of space.
    let _is_removed = fs::remove_file(&path).is_ok();
    Ok(fallocate(&file, FallocateFlags::empty(), 0, bytes)?)
}

fn is_out_of_space(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::NOSPC | Errno::DQUOT))
}

#[cfg(test)]
mod tests {
    use std::{cell::Cell, future::ready, pin::pin};

    use tokio::time::{Instant, timeout};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_full_disk_delays_the_exit_and_only_until_a_start_can_succeed() {
        let stop = CancellationToken::new();
        let failed = FailedGroups::default();
        let started = Instant::now();
        wait_for_space(|_| ready(true), START_BYTES, &failed, &stop).await;
        assert_eq!(started.elapsed(), Duration::ZERO, "Raft failed for another reason");
        let free = Cell::new(0);
        let fits = |bytes: u64| {
            free.set(free.get() + (32 << 20));
            ready(bytes + (32 << 20) <= free.get())
        };
        // The catalog's snapshot has 32 MiB, so 64 MiB are not enough.
        wait_for_space(fits, restart_bytes(32 << 20), &failed, &stop).await;
        assert_eq!(started.elapsed(), CHECK_INTERVAL * 3);
        stop.cancel();
        wait_for_space(|_| ready(false), START_BYTES, &failed, &stop).await;
    }

    #[tokio::test(start_paused = true)]
    async fn space_that_closed_databases_have_released_does_not_end_the_wait() {
        let stop = CancellationToken::new();
        let failed = FailedGroups::default();
        failed.add_databases(3, 16 << 20);
        let free = Cell::new(108 << 20);
        let mut waiting = pin!(wait_for_space(|bytes| ready(bytes <= free.get()), START_BYTES, &failed, &stop));
        assert!(timeout(CHECK_INTERVAL * 10, &mut waiting).await.is_err(), "the disk is as full as before");

        free.set(free.get() + START_BYTES);
        timeout(CHECK_INTERVAL * 2, waiting).await.unwrap();
    }

    #[tokio::test]
    async fn a_disk_counts_as_full_for_as_long_as_a_group_waits_for_space() {
        let dir = tempfile::tempdir().unwrap();
        let failed = Arc::<FailedGroups>::default();
        let stopped = CancellationToken::new();
        stopped.cancel();
        wait_for_space(|_| ready(false), START_BYTES, &failed, &stopped).await;

        let stop = CancellationToken::new();
        let announced = Cell::new(None);
        let announce = |level, _| {
            announced.set(Some(level));
            stop.cancel();
        };
        watch_disk(dir.path().to_owned(), || 0, failed, announce, stop.clone()).await;
        assert_eq!(announced.get(), Some(DiskLevel::Full));
    }

    #[tokio::test]
    async fn a_file_that_fits_leaves_nothing_and_quotas_count_as_a_full_disk() {
        let dir = tempfile::tempdir().unwrap();
        assert!(fits_on_disk(dir.path().to_owned(), 1 << 16).await);
        assert_eq!(dir.path().read_dir().unwrap().count(), 0);
        assert!(fits_on_disk("/there is no such folder".into(), 1).await, "an error of another kind");
        let is_full = [Errno::NOSPC, Errno::DQUOT, Errno::IO].map(|error| is_out_of_space(&error.into()));
        assert_eq!(is_full, [true, true, false]);
    }

    #[test]
    fn concurrent_checks_do_not_fail_each_other() {
        let dir = tempfile::tempdir().unwrap();
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| (0..500).for_each(|_| allocate(dir.path(), 1 << 16).unwrap()));
            }
        });
        assert_eq!(dir.path().read_dir().unwrap().count(), 0);
    }
}
