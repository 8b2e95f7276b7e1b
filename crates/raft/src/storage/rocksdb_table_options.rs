//! How RocksDB caches and compacts a table, which may be a queue or have random keys.

use std::io;

use onrush_system::open_file_limit;
use rocksdb::{BlockBasedIndexType, BlockBasedOptions, Cache, DBCompressionType, Env, Options};

use super::{
    StorageConfig,
    rocksdb_disk::{database_options, to_io_error, to_usize},
};

/// For blocks, indexes and filters together. The kernel's page cache holds what exceeds it.
pub(super) const CACHE_BYTES: usize = 32 << 20;

/// The threads for compactions, and those for flushes, which all databases of a process share. Each database uses one
/// of each, so the tables of three groups leave one to the logs.
const BACKGROUND_THREADS: i32 = 4;

/// Flushed files at which they are compacted. With random keys, a compaction rewrites the whole next level.
const COMPACTION_FILES: i32 = 12;

/// They are also compacted when they reach this share of the disk. Until then, replaced rows keep their space.
const UNCOMPACTED_DISK_FRACTION: u64 = 64;

/// The bounds of that share. The upper one is that of [`COMPACTION_FILES`] full flushes.
const MIN_UNCOMPACTED_BYTES: u64 = 64 << 20;
const MAX_UNCOMPACTED_BYTES: u64 = 384 << 20;

/// A file is compacted if this many of twice as many consecutive rows are deletions, as at the head of a queue.
const DELETIONS_TO_COMPACT: usize = 8_192;

/// The size of compacted files in the first level; it triples with each further one. The files at the ends of a queue
/// are rewritten again and again, so they are small.
const FIRST_FILE_BYTES: u64 = 2 << 20;

/// A file ends before it spans more of the next level. The head and the tail of a queue are gigabytes apart.
const MAX_COMPACTION_BYTES: u64 = 128 << 20;

/// A table may keep this fraction of the process's files open. With fewer than it has, most random reads open one.
const OPEN_FILES_FRACTION: usize = 16;

pub(super) fn table_options(config: &StorageConfig, disk_bytes: u64) -> io::Result<Options> {
    let mut env = Env::new().map_err(to_io_error)?;
    env.set_low_priority_background_threads(BACKGROUND_THREADS);
    env.set_high_priority_background_threads(BACKGROUND_THREADS);

    // Partitioned, so that the indexes and filters of any number of rows share the cache.
    let mut blocks = BlockBasedOptions::default();
    blocks.set_block_cache(&Cache::new_lru_cache(CACHE_BYTES));
    blocks.set_block_size(8 << 10);
    blocks.set_bloom_filter(10.0, false);
    blocks.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    blocks.set_partition_filters(true);
    blocks.set_cache_index_and_filter_blocks(true);
    blocks.set_pin_top_level_index_and_filter(true);
    blocks.set_pin_l0_filter_and_index_blocks_in_cache(true);

    let mut options = database_options(config);
    options.set_block_based_table_factory(&blocks);
    options.set_max_open_files(max_open_files(config, open_file_limit()));
    options.set_write_buffer_size(to_usize(config.write_buffer.as_u64()));
    options.set_db_write_buffer_size(0);
    options.set_compression_type(DBCompressionType::Lz4);
    options.set_level_zero_file_num_compaction_trigger(COMPACTION_FILES);
    options.set_level_zero_slowdown_writes_trigger(COMPACTION_FILES * 3);
    options.set_level_zero_stop_writes_trigger(COMPACTION_FILES * 4);
    options.set_max_bytes_for_level_base(uncompacted_bytes(disk_bytes));
    options.set_target_file_size_base(FIRST_FILE_BYTES);
    options.set_target_file_size_multiplier(3);
    options.set_max_compaction_bytes(MAX_COMPACTION_BYTES);
    options.add_compact_on_deletion_collector_factory(2 * DELETIONS_TO_COMPACT, DELETIONS_TO_COMPACT, 0.0);
    // The syncs of the logs must not wait for a whole file.
    options.set_bytes_per_sync(1 << 20);
    // Otherwise the last reader of a file deletes it.
    options.set_avoid_unnecessary_blocking_io(true);
    Ok(options)
}

/// A flushed file is short-lived, and is written while a burst needs the processor. Its compaction compresses it.
pub(super) fn flush_options(mut options: Options) -> Options {
    options.set_compression_type(DBCompressionType::None);
    options
}

fn max_open_files(config: &StorageConfig, process_limit: usize) -> i32 {
    let share = process_limit / OPEN_FILES_FRACTION;
    i32::try_from(share.max(to_usize(config.open_files.into()))).unwrap_or(i32::MAX)
}

fn uncompacted_bytes(disk_bytes: u64) -> u64 {
    (disk_bytes / UNCOMPACTED_DISK_FRACTION).clamp(MIN_UNCOMPACTED_BYTES, MAX_UNCOMPACTED_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_opens_its_share_of_files_or_the_configured_number() {
        for (process_limit, expected) in [(1_024, 256), (524_288, 32_768), (usize::MAX, i32::MAX)] {
            assert_eq!(max_open_files(&StorageConfig::default(), process_limit), expected);
        }
    }
}
