//! One result on disk: a line of JSON, then the content.

use std::{
    fmt,
    fs::{self, File},
    io::{self, BufRead as _, BufReader, Read as _, Write as _},
    path::Path,
};

use bytes::Bytes;
use onrush_cache::CacheSubject;
use onrush_types::{Digest, FunctionName};
use serde::{Deserialize, Serialize};

use crate::{field_hash::hash_fields, job::Picture, options::Output};

const FORMAT: u32 = 1;
const MAX_HEAD_BYTES: u64 = 256 << 10;

/// A source of one function. Functions share nothing, so none can find out what another has processed.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct SourceKey {
    pub(crate) function: FunctionName,
    /// Of everything but the options that its results depend on.
    pub(crate) digest: [u8; 32],
}

/// Identifies a result among those of its source.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct Variant(pub(super) u128);

impl Variant {
    pub(crate) const MASTER: Self = Self(0);

    pub(crate) fn of(output: Option<&Output>) -> Self {
        let hash = blake3::hash(&serde_json::to_vec(&output).unwrap_or_default());
        Self(hash.as_bytes().first_chunk().map_or(1, |bytes| u128::from_be_bytes(*bytes)))
    }
}

/// Displayed as the name of its file.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct FileKey {
    pub(crate) source: SourceKey,
    pub(crate) variant: Variant,
}

impl SourceKey {
    pub(crate) fn file(&self, variant: Variant) -> FileKey {
        FileKey { source: self.clone(), variant }
    }
}

impl FileKey {
    fn parse(name: &str) -> Option<Self> {
        let [namespace, function, digest, variant] = name.split('.').collect::<Vec<_>>()[..] else { return None };
        let function = FunctionName::new(namespace.parse().ok()?, function.parse().ok()?);
        let source = SourceKey { function, digest: digest.parse::<Digest>().ok()?.0 };
        let key = Self { source, variant: Variant(u128::from_str_radix(variant, 16).ok()?) };
        (key.to_string() == name).then_some(key)
    }
}

impl fmt::Display for FileKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let SourceKey { function, digest } = &self.source;
        write!(f, "{}.{}.{}.{:032x}", function.namespace, function.name, Digest(*digest), self.variant.0)
    }
}

impl Picture {
    /// The tag is the file's checksum. It covers the key, so that a file under another name is noticed.
    pub(crate) fn new(key: &FileKey, media_type: String, content: Bytes) -> Self {
        let hash = hash_fields(&[key.to_string().as_bytes(), media_type.as_bytes(), &content]);
        Self { media_type, tag: hash.to_hex()[..32].to_owned(), content }
    }

    /// Its size in a cache, with an estimate for the entry itself.
    pub(crate) fn weight(&self) -> u32 {
        u32::try_from(self.content.len() + 1_024).unwrap_or(u32::MAX)
    }
}

#[derive(Serialize, Deserialize)]
struct FileHead {
    format: u32,
    media_type: String,
    tag: String,
    subject: CacheSubject,
}

impl FileHead {
    fn parse(line: &[u8]) -> Option<Self> {
        serde_json::from_slice(line).ok().filter(|head: &Self| head.format == FORMAT)
    }
}

pub(super) fn write(directory: &Path, key: &FileKey, picture: &Picture, subject: CacheSubject) -> io::Result<()> {
    let head = FileHead { format: FORMAT, media_type: picture.media_type.clone(), tag: picture.tag.clone(), subject };
    let mut line = serde_json::to_vec(&head)?;
    line.push(b'\n');
    let mut file = File::create(directory.join(key.to_string()))?;
    file.write_all(&line)?;
    file.write_all(&picture.content)
}

pub(super) fn read(directory: &Path, key: &FileKey) -> io::Result<Picture> {
    let mut line = Bytes::from(fs::read(directory.join(key.to_string()))?);
    let damaged = || io::Error::new(io::ErrorKind::InvalidData, "the file is damaged");
    let content = line.split_off(line.iter().position(|byte| *byte == b'\n').ok_or_else(damaged)? + 1);
    let head = FileHead::parse(&line).ok_or_else(damaged)?;
    let picture = Picture::new(key, head.media_type, content);
    if picture.tag == head.tag { Ok(picture) } else { Err(damaged()) }
}

/// The key, size and subject of a file, without reading its content.
pub(super) fn describe(path: &Path) -> Option<(FileKey, u64, CacheSubject)> {
    let key = FileKey::parse(path.file_name()?.to_str()?)?;
    let file = File::open(path).ok()?;
    let size = file.metadata().ok()?.len();
    let mut line = Vec::new();
    BufReader::with_capacity(1_024, file.take(MAX_HEAD_BYTES)).read_until(b'\n', &mut line).ok()?;
    Some((key, size.saturating_sub(line.len() as u64), FileHead::parse(&line)?.subject))
}
