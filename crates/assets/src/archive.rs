//! The artifact with a version's files: their content, an index in JSON, and a trailer that locates the index.
//! The index of a large site lists parts, which are archives with files alone. `docs/reference/assets.md` describes both
//! for other writers.

use std::{collections::BTreeMap, ops::Range};

use onrush_types::ArtifactRef;
use serde::{Deserialize, Serialize};

use crate::{IgnoreFile, SiteOptions};

/// The last bytes of an archive, with the version of its format.
const MAGIC: &[u8; 16] = b"onrush-assets-1\n";

/// The length of the index as a little-endian number, and [`MAGIC`].
pub(crate) const TRAILER_BYTES: u64 = 24;

/// Maximum size of a site's indexes together.
pub(crate) const MAX_INDEX_BYTES: u64 = 32 << 20;

/// Maximum number of parts of a site. Each takes 42 bytes of its version in the catalog.
pub(crate) const MAX_PARTS: usize = 512;

/// By path, which starts with a slash.
pub(crate) type IndexedFiles = BTreeMap<String, IndexedFile>;

/// What an archive contains.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct ArchiveIndex {
    pub(crate) options: SiteOptions,
    /// The text of `_headers`.
    pub(crate) headers: String,
    /// The text of `_redirects`.
    pub(crate) redirects: String,
    /// Since cluster version 10.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) ignored: Vec<IgnoreFile>,
    /// Since cluster version 10.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) parts: Vec<ArtifactRef>,
    pub(crate) files: IndexedFiles,
}

/// What a part contains.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct PartFiles {
    pub(crate) files: IndexedFiles,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct IndexedFile {
    /// A hash of the content.
    pub(crate) tag: String,
    pub(crate) plain: Extent,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) brotli: Option<Extent>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) gzip: Option<Extent>,
}

/// A range of an archive's bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Extent {
    pub(crate) at: u64,
    pub(crate) size: u64,
}

impl Extent {
    pub(crate) const fn range(self) -> Range<u64> {
        self.at..self.at.saturating_add(self.size)
    }
}

/// What follows the index in an archive.
pub(crate) fn encode_trailer(index: &[u8]) -> Vec<u8> {
    [&(index.len() as u64).to_le_bytes()[..], MAGIC].concat()
}

/// Where the index of an archive of this size is. `None` if `trailer` does not end an archive.
pub(crate) fn locate_index(trailer: &[u8], archive_bytes: u64) -> Option<Extent> {
    let size = u64::from_le_bytes(trailer.strip_suffix(MAGIC)?.try_into().ok()?);
    let at = archive_bytes.checked_sub(TRAILER_BYTES)?.checked_sub(size)?;
    (size <= MAX_INDEX_BYTES).then_some(Extent { at, size })
}
