//! Divides the files of a large package into parts, so that a change leaves most parts as they are. Pure.
//!
//! Installed dependencies are apart from the project's own files, and each large file is alone. The other files are
//! cut into runs. The cuts depend on the hashes of names, and not on offsets, so a new file moves none of them.

use onrush_assets::credentials::DEPENDENCIES;
use onrush_types::{PartIndex, stable_hash};

use super::package_zip::PackageFile;
use crate::artifact::MIN_SPLIT_BYTES;

/// Creating a file on a node takes about as long as inflating this many bytes.
const FILE_BYTES: u64 = 2 << 10;

/// A part has at most this fraction of its group, unless it is a single file. So there are fewer large files than this.
const FRACTION: u64 = 16;

/// Each of the two groups may have half of an index.
const MAX_RUNS: usize = PartIndex::MAX_PARTS / 2 - FRACTION as usize;

/// Whether sending all files again takes long enough for parts to be of use.
pub(super) fn is_large(files: &[PackageFile]) -> bool {
    files.len() > 1 && total_weight(files) > MIN_SPLIT_BYTES
}

/// The parts, of which none is empty.
pub(super) fn split(files: Vec<PackageFile>) -> Vec<Vec<PackageFile>> {
    let is_installed =
        |file: &PackageFile| !file.is_generated() && file.name.split('/').any(|name| DEPENDENCIES.contains(&name));
    let (installed, own): (Vec<_>, Vec<_>) = files.into_iter().partition(is_installed);
    [own, installed].into_iter().flat_map(split_group).collect()
}

fn split_group(files: Vec<PackageFile>) -> Vec<Vec<PackageFile>> {
    let limit = weight_limit(&files);
    let (large, small): (Vec<_>, Vec<_>) = files.into_iter().partition(|file| weight(file) > limit);

    let mut limit = weight_limit(&small);
    let mut lengths = cut_runs(&small, limit);
    while lengths.len() > MAX_RUNS {
        limit = limit.saturating_mul(2);
        lengths = cut_runs(&small, limit);
    }
    let mut small = small.into_iter();
    let runs = lengths.into_iter().map(|length| small.by_ref().take(length).collect());
    runs.chain(large.into_iter().map(|file| vec![file])).collect()
}

/// The lengths of the runs.
fn cut_runs(files: &[PackageFile], limit: u64) -> Vec<usize> {
    let weights: Vec<_> = files.iter().map(weight).collect();
    let ranks: Vec<_> = files.iter().map(|file| stable_hash(file.name.bytes())).collect();
    let runs = onrush_assets::split_within(&weights, &ranks, limit);
    runs.into_iter().map(|run| run.len()).filter(|length| *length > 0).collect()
}

/// A power of two, so that it rarely changes while a project grows.
fn weight_limit(files: &[PackageFile]) -> u64 {
    (total_weight(files).checked_next_power_of_two().unwrap_or(u64::MAX) / FRACTION).max(MIN_SPLIT_BYTES)
}

fn total_weight(files: &[PackageFile]) -> u64 {
    files.iter().map(weight).fold(0, u64::saturating_add)
}

fn weight(file: &PackageFile) -> u64 {
    file.size().saturating_add(FILE_BYTES)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::package::package_zip::FileSource;

    /// The size of a link is that of its target.
    fn file(name: String, size: usize) -> PackageFile {
        PackageFile { name, source: FileSource::Link("x".repeat(size)) }
    }

    fn modules(numbers: impl Iterator<Item = usize>) -> Vec<PackageFile> {
        numbers.map(|number| file(format!("node_modules/{:03}/{number}.js", number / 50), 100)).collect()
    }

    fn names(files: Vec<PackageFile>) -> BTreeSet<Vec<String>> {
        split(files).into_iter().map(|part| part.into_iter().map(|file| file.name).collect()).collect()
    }

    #[test]
    fn own_files_large_files_and_dependencies_are_apart() {
        let mut files = modules(0..3);
        files.extend([("a.js", 10), ("model.bin", 3 << 20), ("z.js", 10)].map(|(name, size)| file(name.into(), size)));
        let parts: Vec<_> = names(files).into_iter().map(|part| part.join(" ")).collect();
        let installed = "node_modules/000/0.js node_modules/000/1.js node_modules/000/2.js";
        assert_eq!(parts, ["a.js z.js", "model.bin", installed]);
    }

    #[test]
    fn a_new_dependency_changes_few_parts() {
        let all = names(modules(0..20_000));
        assert!((8..=MAX_RUNS).contains(&all.len()), "{}", all.len());
        assert_eq!(all.iter().map(Vec::len).sum::<usize>(), 20_000);
        for added in [0, 123, 399] {
            let before = names(modules((0..20_000).filter(|number| number / 50 != added)));
            let sent: usize = all.difference(&before).map(Vec::len).sum();
            assert!((50..4_000).contains(&sent), "{added}: {sent}");
        }
    }
}
