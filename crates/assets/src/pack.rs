//! Writes the archive of a site. The same files and options give the same bytes.

use std::{
    collections::HashMap,
    fs::File,
    io::{self, Read as _, Write as _},
    num::NonZero,
    panic::resume_unwind,
    path::PathBuf,
    thread,
};

use brotli::enc::BrotliEncoderParams;
use flate2::{Compression, write::GzEncoder};

use crate::{
    IgnoreFile, RuleError, SiteOptions,
    archive::{ArchiveIndex, Extent, IndexedFile, MAX_INDEX_BYTES, append_index},
    media_type::is_compressible,
    redirect_rules::complete_sources,
    site::Site,
};

/// Maximum number of files in a site.
pub const MAX_FILES: usize = 100_000;

/// Maximum size of a site's files together, before compression.
pub const MAX_SITE_BYTES: u64 = 512 << 20;

/// Smaller files gain less than their further headers cost. Larger ones would slow the deploy down.
const COMPRESSED_SIZES: std::ops::RangeInclusive<usize> = 256..=32 << 20;

/// The two highest qualities take about ten times as long.
const BROTLI_QUALITY: i32 = 9;

/// Files that are compressed together, between two reports of progress.
const BATCH_FILES: usize = 256;

/// What an archive is made from.
#[derive(Debug, Default)]
pub struct SiteSource {
    /// How the files are served.
    pub options: SiteOptions,
    /// The text of `_headers`.
    pub headers: String,
    /// The text of `_redirects`.
    pub redirects: String,
    /// What was left out, and must not be served from other versions either. Needs cluster version 10.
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
    /// The names of the files are too long together.
    #[error("the list of the files has more than {} MiB: use fewer files or shorter names", MAX_INDEX_BYTES >> 20)]
    IndexTooLarge,
}

struct EncodedFile {
    tag: String,
    plain: Vec<u8>,
    brotli: Option<Vec<u8>>,
    gzip: Option<Vec<u8>>,
}

/// Reads and compresses the files on all cores. `on_progress` gets the number of finished files.
///
/// # Errors
/// An invalid rule or an unreadable file. The syntax of the rules is checked before any file is read.
pub fn pack(source: SiteSource, mut on_progress: impl FnMut(usize)) -> Result<Vec<u8>, PackError> {
    let SiteSource { options, headers, redirects, ignored, files } = source;
    let redirects = complete_sources(&redirects);
    let mut index = ArchiveIndex { options, headers, redirects, ignored, ..ArchiveIndex::default() };
    Site::new(index.clone(), 0)?;

    let mut archive = Vec::new();
    let mut stored = HashMap::<(String, bool), IndexedFile>::new();
    for batch in files.chunks(BATCH_FILES) {
        for (file, encoded) in batch.iter().zip(encode_in_parallel(batch)?) {
            let content = (encoded.tag.clone(), is_compressible(&file.path));
            let entry = stored.entry(content).or_insert_with(|| encoded.append_to(&mut archive));
            index.files.insert(file.path.clone(), entry.clone());
        }
        on_progress(index.files.len());
    }

    let json = serde_json::to_vec(&index).ok().filter(|json| json.len() as u64 <= MAX_INDEX_BYTES);
    Site::new(index, archive.len() as u64)?.check_destinations()?;
    append_index(&mut archive, &json.ok_or(PackError::IndexTooLarge)?);
    Ok(archive)
}

fn encode_in_parallel(files: &[SourceFile]) -> Result<Vec<EncodedFile>, PackError> {
    let cores = thread::available_parallelism().map_or(1, NonZero::get);
    thread::scope(|scope| {
        let mut threads = Vec::new();
        for share in files.chunks(files.len().div_ceil(cores)) {
            threads.push(scope.spawn(move || share.iter().map(encode).collect::<Vec<_>>()));
        }
        threads.into_iter().flat_map(|thread| thread.join().unwrap_or_else(|panic| resume_unwind(panic))).collect()
    })
}

fn encode(file: &SourceFile) -> Result<EncodedFile, PackError> {
    let mut plain = Vec::new();
    let read = File::open(&file.location).and_then(|opened| opened.take(MAX_SITE_BYTES).read_to_end(&mut plain));
    read.map_err(|cause| PackError::Read { location: file.location.clone(), cause })?;

    let tag = blake3::hash(&plain).to_hex()[..32].to_owned();
    if !is_compressible(&file.path) || !COMPRESSED_SIZES.contains(&plain.len()) {
        return Ok(EncodedFile { tag, plain, brotli: None, gzip: None });
    }
    let is_worthwhile = |compressed: &Vec<u8>| compressed.len() < plain.len() / 10 * 9;
    let gzip = compress_gzip(&plain).ok().filter(is_worthwhile);
    let brotli = gzip.as_ref().and_then(|_| compress_brotli(&plain).ok()).filter(is_worthwhile);
    Ok(EncodedFile { tag, plain, brotli, gzip })
}

fn compress_gzip(plain: &[u8]) -> io::Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
    encoder.write_all(plain)?;
    encoder.finish()
}

/// For content that is compressed once and sent often.
///
/// # Errors
/// The encoder fails.
pub fn compress_brotli(mut plain: &[u8]) -> io::Result<Vec<u8>> {
    // The encoder's tables grow with the window, and setting them up is most of the work for a small file.
    let window_bits = (plain.len().max(1).ilog2() + 1).clamp(10, 22).cast_signed();
    let parameters = BrotliEncoderParams {
        quality: BROTLI_QUALITY,
        lgwin: window_bits,
        size_hint: plain.len(),
        ..BrotliEncoderParams::default()
    };
    let mut compressed = Vec::new();
    brotli::BrotliCompress(&mut plain, &mut compressed, &parameters)?;
    Ok(compressed)
}

impl EncodedFile {
    fn append_to(self, archive: &mut Vec<u8>) -> IndexedFile {
        let mut append = |bytes: Vec<u8>| {
            let extent = Extent { at: archive.len() as u64, size: bytes.len() as u64 };
            archive.extend_from_slice(&bytes);
            extent
        };
        IndexedFile {
            tag: self.tag,
            plain: append(self.plain),
            brotli: self.brotli.map(&mut append),
            gzip: self.gzip.map(&mut append),
        }
    }
}
