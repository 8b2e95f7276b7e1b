//! Packs a site: as one archive if it is small, and else as parts and an archive that lists them. The same files and
//! options give the same bytes, so a cluster has the unchanged parts already, whichever machine deploys.

use std::{
    collections::HashMap,
    fs::File,
    io::{self, Read as _},
    num::NonZero,
    ops::Range,
    panic::resume_unwind,
    path::PathBuf,
    sync::atomic::{AtomicUsize, Ordering},
    thread,
};

use onrush_types::{ArtifactRef, Digest, PRIVATE_FILE_MARK};

use crate::{
    IgnoreFile, RuleError, SiteOptions, WrittenArchive,
    archive::{ArchiveIndex, Extent, IndexedFile, MAX_INDEX_BYTES, PartFiles},
    archive_writer::ArchiveWriter,
    redirect_rules::complete_sources,
    site::{ArchiveFiles, Site},
    split::split_files,
};

/// Maximum number of files in a site.
pub const MAX_FILES: usize = 100_000;

/// Maximum size of a site's files together, before compression.
pub const MAX_SITE_BYTES: u64 = 512 << 20;

/// Each thread may hold a file of 32 MiB with its encodings.
const MAX_THREADS: usize = 16;

/// BLAKE3 of a file's content, or of all that an archive is made from.
pub type ContentHash = [u8; 32];

/// Archives by the hash of what they were made from.
pub type KnownArchives = HashMap<ContentHash, ArtifactRef>;

/// What an archive is made from.
#[derive(Debug, Default)]
pub struct SiteSource {
    /// How the files are served.
    pub options: SiteOptions,
    /// The text of `_headers`.
    pub headers: String,
    /// The text of `_redirects`.
    pub redirects: String,
    /// What was left out, and must not be served from other versions either.
    pub ignored: Vec<IgnoreFile>,
    /// Within [`MAX_FILES`] and [`MAX_SITE_BYTES`], in a stable order.
    pub files: Vec<SourceFile>,
}

/// A file on the deploying machine.
#[derive(Debug, Clone)]
pub struct SourceFile {
    /// Its path in the site, which starts with a slash.
    pub path: String,
    /// Where it is read from.
    pub location: PathBuf,
    /// Number of bytes.
    pub size: u64,
    /// Of its content.
    pub hash: ContentHash,
}

/// Why no archive was written.
#[derive(Debug, thiserror::Error)]
pub enum PackError {
    /// A line of `_headers` or `_redirects`, or an option.
    #[error(transparent)]
    Rule(#[from] RuleError),
    /// A file cannot be read.
    #[error("{}: {cause}", location.display())]
    Read {
        /// The file.
        location: PathBuf,
        /// The error of the system.
        cause: io::Error,
    },
    /// A file no longer has the content of its hash.
    #[error("{} has changed while it was read; deploy again", .0.display())]
    Changed(PathBuf),
    /// The temporary file cannot be written.
    #[error("cannot write a temporary file: {0}; free some space, or name another folder in TMPDIR")]
    Write(io::Error),
    /// The names of the files are too long together.
    #[error("the list of the files has more than {} MiB: use fewer files or shorter names", MAX_INDEX_BYTES >> 20)]
    IndexTooLarge,
}

/// A site whose rules are checked, and whose files are divided into parts.
#[derive(Debug)]
pub struct SitePlan {
    /// Without files and parts.
    rules: ArchiveIndex,
    files: Vec<SourceFile>,
    /// Ranges of `files`. A single one is in the site's own archive.
    parts: Vec<Range<usize>>,
}

/// The archives of a site.
#[derive(Debug)]
pub struct PackedSite {
    /// What a spec names in `assets`.
    pub archive: ArtifactRef,
    /// The archives that were not known.
    pub written: Vec<WrittenArchive>,
    /// All archives with files, for the next time.
    pub known: KnownArchives,
    /// The paths of the files that are served. Each starts with a slash.
    pub paths: Vec<String>,
}

impl SourceFile {
    /// Hashes a file, up to just above [`MAX_SITE_BYTES`].
    ///
    /// # Errors
    /// It cannot be read.
    pub fn read(path: String, location: PathBuf) -> io::Result<Self> {
        let mut hasher = blake3::Hasher::new();
        hasher.update_reader(File::open(&location)?.take(MAX_SITE_BYTES + 1))?;
        Ok(Self { path, location, size: hasher.count(), hash: hasher.finalize().into() })
    }
}

impl SitePlan {
    /// # Errors
    /// An invalid rule.
    pub fn new(source: SiteSource) -> Result<Self, RuleError> {
        let SiteSource { options, headers, redirects, ignored, files } = source;
        let redirects = complete_sources(&redirects);
        let rules = ArchiveIndex { options, headers, redirects, ignored, ..ArchiveIndex::default() };

        // Only redirects refer to files, and only to their paths.
        let destinations = if rules.redirects.trim().is_empty() { &[][..] } else { &files[..] };
        let paths = destinations.iter().map(|file| (file.path.clone(), IndexedFile::default())).collect();
        let paths = ArchiveFiles::new(ArtifactRef { digest: Digest([0; 32]), size: 0 }, Extent::default(), paths)?;
        Site::new(rules.clone(), &paths, Vec::new())?.check_destinations()?;

        Ok(Self { rules, parts: split_files(&files), files })
    }

    /// Those of `known` that the site would use.
    pub fn select_archives(&self, known: &KnownArchives) -> KnownArchives {
        self.list_keys().into_iter().filter_map(|key| Some((key, *known.get(&key)?))).collect()
    }

    /// Writes the archives that are not in `known`, on all cores. `on_progress` gets the numbers of the finished files
    /// and of all files in them.
    ///
    /// # Errors
    /// A file cannot be read or has changed, or the temporary folder is full.
    pub fn pack(
        self,
        known: &KnownArchives,
        on_progress: &(dyn Fn(usize, usize) + Sync),
    ) -> Result<PackedSite, PackError> {
        let keys = self.list_keys();
        let unknown: Vec<usize> = (0..keys.len()).filter(|part| !known.contains_key(&keys[*part])).collect();
        let mut new_parts = self.write_in_parallel(&unknown, on_progress)?;
        new_parts.sort_by_key(|(part, _)| *part);

        let mut known = known.clone();
        known.extend(new_parts.iter().map(|(part, archive)| (keys[*part], archive.id)));
        known.retain(|key, _| keys.contains(key));
        let mut written: Vec<_> = new_parts.into_iter().map(|(_, archive)| archive).collect();

        let parts: Vec<ArtifactRef> = keys.iter().map(|key| known[key]).collect();
        let archive = if let [single] = parts[..] {
            single
        } else {
            let list = ArchiveWriter::new()?.finish(&ArchiveIndex { parts, ..self.rules })?;
            let id = list.id;
            written.push(list);
            id
        };
        let paths = self.files.into_iter().map(|file| file.path).filter(|path| !path.contains(PRIVATE_FILE_MARK));
        Ok(PackedSite { archive, written, known, paths: paths.collect() })
    }

    /// For each part, the hash of all that its archive is made from.
    fn list_keys(&self) -> Vec<ContentHash> {
        let rules =
            if self.parts.len() == 1 { serde_json::to_vec(&self.rules).unwrap_or_default() } else { Vec::new() };
        let hash_part = |part: &Range<usize>| {
            let mut hasher = blake3::Hasher::new();
            hasher.update(&rules).update(&[0]);
            for file in &self.files[part.clone()] {
                hasher.update(&file.path.len().to_le_bytes()).update(file.path.as_bytes()).update(&file.hash);
            }
            ContentHash::from(hasher.finalize())
        };
        self.parts.iter().map(hash_part).collect()
    }

    fn write_in_parallel(
        &self,
        parts: &[usize],
        on_progress: &(dyn Fn(usize, usize) + Sync),
    ) -> Result<Vec<(usize, WrittenArchive)>, PackError> {
        let file_count: usize = parts.iter().map(|part| self.parts[*part].len()).sum();
        let next_part = AtomicUsize::new(0);
        let finished_files = AtomicUsize::new(0);
        let write_parts = || -> Result<Vec<(usize, WrittenArchive)>, PackError> {
            let mut writer = ArchiveWriter::new()?;
            let mut written = Vec::new();
            while let Some(&part) = parts.get(next_part.fetch_add(1, Ordering::Relaxed)) {
                written.push((part, self.write_part(part, &mut writer)?));
                let count = self.parts[part].len();
                on_progress(finished_files.fetch_add(count, Ordering::Relaxed) + count, file_count);
            }
            Ok(written)
        };

        let cores = thread::available_parallelism().map_or(1, NonZero::get);
        thread::scope(|scope| {
            let count = cores.min(MAX_THREADS).min(parts.len());
            let threads: Vec<_> = (0..count).map(|_| scope.spawn(write_parts)).collect();
            let mut written = Vec::new();
            for thread in threads {
                written.extend(thread.join().unwrap_or_else(|panic| resume_unwind(panic))?);
            }
            Ok(written)
        })
    }

    fn write_part(&self, part: usize, writer: &mut ArchiveWriter) -> Result<WrittenArchive, PackError> {
        let files = writer.append_files(&self.files[self.parts[part].clone()])?;
        if self.parts.len() == 1 {
            writer.finish(&ArchiveIndex { files, ..self.rules.clone() })
        } else {
            writer.finish(&PartFiles { files })
        }
    }
}
