//! Adds changes to a table as sorted files. A batch and a write buffer would be two more copies of them, and RocksDB
//! would compact after each flush with many deletions.

use std::{fs, io, path::Path};

use rocksdb::{DB, IngestExternalFileOptions, Options, SstFileWriter};

use super::{rocksdb_disk::to_io_error, table_files::Change};

/// The most files of one flush. Changes in more places than that are scattered, and stay together.
const MAX_FILES: usize = 12;

/// A smaller table is cheap to rewrite as a whole. Fewer files postpone its compaction beyond a short burst.
const MIN_SPLIT_BYTES: usize = 64 << 20;

/// The first and the last key of a file.
type FileBounds = (Vec<u8>, Vec<u8>);

/// Writes changes whose keys are in order, atomically and durably.
pub(super) fn ingest(db: &DB, options: &Options, changes: &[Change<'_>]) -> io::Result<()> {
    // What a crash has left may be a second link to a file of the database, and must not be truncated.
    let mut paths: Vec<_> = (0..MAX_FILES).map(|number| db.path().join(format!("incoming-{number}"))).collect();
    for path in &paths {
        if path.try_exists()? {
            fs::remove_file(path)?;
        }
    }

    let parts = split_around(changes, &files_to_avoid(db)?);
    paths.truncate(parts.len());
    for (path, part) in paths.iter().zip(parts) {
        write_file(path, options, part)?;
    }

    let mut options = IngestExternalFileOptions::default();
    options.set_move_files(true);
    db.ingest_external_file_opts(&options, paths).map_err(to_io_error)
}

fn files_to_avoid(db: &DB) -> io::Result<Vec<FileBounds>> {
    let mut compacted = db.live_files().map_err(to_io_error)?;
    compacted.retain(|file| file.level > 0);
    if compacted.iter().map(|file| file.size).sum::<usize>() < MIN_SPLIT_BYTES {
        return Ok(Vec::new());
    }
    Ok(compacted.into_iter().filter_map(|file| file.start_key.zip(file.end_key)).collect())
}

/// Splits the changes wherever a whole file lies between two of them. A compaction rewrites all files that a flushed
/// one spans, and a queue changes only at its ends.
fn split_around<'a, 'b>(changes: &'a [Change<'b>], files: &[FileBounds]) -> Vec<&'a [Change<'b>]> {
    let mut cuts = vec![0, changes.len()];
    for (first, last) in files {
        let next = changes.partition_point(|(key, _)| *key < first.as_slice());
        if changes.get(next).is_some_and(|(key, _)| *key > last.as_slice()) {
            cuts.push(next);
        }
    }
    cuts.sort_unstable();
    cuts.dedup();

    let parts: Vec<_> = cuts.windows(2).map(|ends| &changes[ends[0]..ends[1]]).collect();
    if parts.len() <= MAX_FILES { parts } else { vec![changes] }
}

fn write_file(path: &Path, options: &Options, changes: &[Change<'_>]) -> io::Result<()> {
    let mut writer = SstFileWriter::create(options);
    writer.open(path).map_err(to_io_error)?;
    for (key, value) in changes {
        let written = match value {
            Some(value) => writer.put(key, value),
            None => writer.delete(key),
        };
        written.map_err(to_io_error)?;
    }
    writer.finish().map_err(to_io_error)?;

    // The writer evicts its file from the kernel's cache, although the latest rows are the most likely to be read.
    // From file to file, the kernel reads them without a copy.
    io::copy(&mut fs::File::open(path)?, &mut fs::File::options().write(true).open("/dev/null")?).map(drop)
}

#[cfg(test)]
mod tests {
    use rocksdb::{DBCompressionType, IteratorMode};

    use super::*;

    /// Each letter is a key, and each pair of letters a file.
    fn split(keys: &str, files: &[&str]) -> Vec<String> {
        let changes: Vec<_> = keys.as_bytes().chunks(1).map(|key| (key, None)).collect();
        let files: Vec<_> = files.iter().map(|file| (file[..1].into(), file[1..].into())).collect();
        let to_text = |part: &[Change<'_>]| part.iter().map(|(key, _)| char::from(key[0])).collect();
        split_around(&changes, &files).into_iter().map(to_text).collect()
    }

    #[test]
    fn changes_are_split_only_around_whole_files() {
        assert_eq!(split("cdmnx", &[]), ["cdmnx"]);
        assert_eq!(split("cdmnx", &["ab", "df", "km", "mn", "yz"]), ["cdmnx"]);
        assert_eq!(split("cdmnx", &["op", "ef", "gh", "eg"]), ["cd", "mn", "x"]);

        let between = ["bb", "dd", "ff", "hh", "jj", "ll", "nn", "pp", "rr", "tt", "vv", "xx"];
        assert_eq!(split("acegikmoqsuw", &between).len(), MAX_FILES);
        assert_eq!(split("acegikmoqsuwy", &between), ["acegikmoqsuwy"]);
    }

    #[test]
    fn a_flush_of_both_ends_of_a_large_queue_does_not_span_its_middle() {
        for (middle_bytes, expected_files) in [(1, 1), (MIN_SPLIT_BYTES, 2)] {
            let dir = tempfile::tempdir().unwrap();
            let mut options = Options::default();
            options.create_if_missing(true);
            options.set_disable_auto_compactions(true);
            options.set_compression_type(DBCompressionType::None);
            let db = DB::open(&options, dir.path()).unwrap();
            for (key, bytes) in [(b"a", 1), (b"m", middle_bytes), (b"y", 1)] {
                ingest(&db, &options, &[(key, Some(&vec![7; bytes]))]).unwrap();
            }

            ingest(&db, &options, &[(b"a", None), (b"z", Some(b"new"))]).unwrap();

            let keys: Vec<_> = db.iterator(IteratorMode::Start).map(|row| row.unwrap().0[0]).collect();
            assert_eq!(keys, b"myz");
            assert_eq!(db.live_files().unwrap().len(), 3 + expected_files);
        }
    }
}
