//! Keeps an unpacked layer on the disk for a later process. Blocks.

use std::{
    borrow::Cow,
    fs::{self, File},
    io::{self, BufReader},
    os::unix::fs::MetadataExt as _,
    path::Path,
};

use flate2::{Crc, CrcWriter};
use onrush_types::Digest;
use serde::{Deserialize, Serialize};

use super::{LayerEntry, UnpackedLayer, create_folder};

/// Lies beside the numbered files: a CRC-32, then the JSON that it covers. Another format, or other rules for unpacking,
/// need another name.
const INDEX_FILE: &str = "index-2";

const READ_BUFFER_BYTES: usize = 64 << 10;

#[derive(Serialize, Deserialize)]
struct LayerIndex<'a> {
    owner: Option<u32>,
    digest: Digest,
    bytes: u64,
    entries: Cow<'a, [LayerEntry]>,
    checksums: Cow<'a, [FileChecksum]>,
}

/// A file as it was unpacked.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct FileChecksum {
    pub(super) number: usize,
    pub(super) bytes: u64,
    pub(super) mode: u32,
    pub(super) crc: u32,
}

impl FileChecksum {
    fn matches(self, path: &Path, owner: Option<u32>) -> io::Result<bool> {
        let metadata = fs::symlink_metadata(path)?;
        let has_access = metadata.mode() & 0o7777 == self.mode && owner.is_none_or(|id| metadata.uid() == id);
        if !metadata.is_file() || !has_access || metadata.len() != self.bytes {
            return Ok(false);
        }

        let mut content = CrcWriter::new(io::sink());
        io::copy(&mut BufReader::with_capacity(READ_BUFFER_BYTES, File::open(path)?), &mut content)?;
        Ok(content.crc().sum() == self.crc)
    }
}

fn checksum(bytes: &[u8]) -> [u8; 4] {
    let mut crc = Crc::new();
    crc.update(bytes);
    crc.sum().to_be_bytes()
}

impl UnpackedLayer {
    /// Moves the files to `path`, on the same file system. The caller has synced them. No tree can be written from
    /// this layer afterwards.
    ///
    /// # Errors
    /// The disk fails, or a name is not UTF-8.
    pub fn keep_at(&self, path: &Path) -> io::Result<()> {
        let entries = Cow::Borrowed(&*self.entries);
        let checksums = Cow::Borrowed(&*self.checksums);
        let index = LayerIndex { owner: self.owner, digest: self.digest, bytes: self.bytes, entries, checksums };
        let json = serde_json::to_vec(&index)?;
        fs::write(self.folder.path().join(INDEX_FILE), [&checksum(&json)[..], &json].concat())?;
        fs::rename(self.folder.path(), path)
    }

    /// Moves the layer that was kept at `path` into a new folder below `parent`. `None` if there is none, if its index
    /// or a file has changed, or if its files have another owner. Reads all files.
    pub fn take_kept(path: &Path, parent: &Path, owner: Option<u32>) -> Option<Self> {
        let index = fs::read(path.join(INDEX_FILE)).ok()?;
        let (_, json) = index.split_first_chunk::<4>().filter(|(stored, json)| **stored == checksum(json))?;
        let index = serde_json::from_slice::<LayerIndex<'_>>(json).ok().filter(|index| index.owner == owner)?;
        let folder = create_folder(parent).ok()?;
        fs::rename(path, folder.path()).ok()?;

        let LayerIndex { digest, bytes, entries, checksums, .. } = index;
        let layer =
            Self { folder, owner, entries: entries.into_owned(), checksums: checksums.into_owned(), digest, bytes };
        let is_intact = |file: &FileChecksum| file.matches(&layer.file_path(file.number), owner).unwrap_or(false);
        layer.checksums.iter().all(is_intact).then_some(layer)
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;
    use crate::{FileTree, LayerLimits, fake::FakeLayer};

    const LIMITS: LayerLimits =
        LayerLimits { bytes: 1 << 20, free_bytes: u64::MAX, free_files: u64::MAX, entries: 100, owner: None };

    #[test]
    fn a_kept_layer_is_taken_once_by_the_same_owner_with_a_whole_index() {
        let folder = tempfile::tempdir().unwrap();
        let kept = folder.path().join("kept");
        let archive = FakeLayer::default().file("etc/name", "ada").symlink("name", "etc/name").finish();
        let layer = UnpackedLayer::unpack(&archive[..], folder.path(), LIMITS).unwrap();
        let expected = (layer.digest, layer.bytes);
        layer.keep_at(&kept).unwrap();
        drop(layer);

        assert!(UnpackedLayer::take_kept(&kept, folder.path(), Some(7)).is_none());
        let taken = UnpackedLayer::take_kept(&kept, folder.path(), None).unwrap();
        assert!(UnpackedLayer::take_kept(&kept, folder.path(), None).is_none());
        let mut tree = FileTree::new(LIMITS);
        tree.apply(&taken).unwrap();
        assert_eq!((tree.read_text("/name"), (taken.digest, taken.bytes)), ("ada".to_owned(), expected));

        taken.keep_at(&kept).unwrap();
        let index = fs::read(kept.join(INDEX_FILE)).unwrap();
        fs::write(kept.join(INDEX_FILE), &index[..index.len() - 1]).unwrap();
        assert!(UnpackedLayer::take_kept(&kept, folder.path(), None).is_none());
    }

    #[test]
    fn a_kept_layer_with_any_damage_is_not_taken() {
        let rename_entry = |kept: &Path| {
            let mut index = fs::read(kept.join(INDEX_FILE))?;
            let position = index.windows(5).position(|bytes| bytes == b"price").unwrap();
            index[position] = b't';
            fs::write(kept.join(INDEX_FILE), index)
        };
        let damages: [fn(&Path) -> io::Result<()>; 5] = [
            |kept| fs::write(kept.join("0"), "900"),
            |kept| fs::write(kept.join("0"), ""),
            |kept| fs::remove_file(kept.join("0")),
            |kept| fs::set_permissions(kept.join("0"), fs::Permissions::from_mode(0o400)),
            rename_entry,
        ];
        for (number, damage) in damages.into_iter().enumerate() {
            let folder = tempfile::tempdir().unwrap();
            let kept = folder.path().join("kept");
            let archive = FakeLayer::default().file("price", "100").finish();
            UnpackedLayer::unpack(&archive[..], folder.path(), LIMITS).unwrap().keep_at(&kept).unwrap();
            damage(&kept).unwrap();
            assert!(UnpackedLayer::take_kept(&kept, folder.path(), None).is_none(), "damage {number}");
        }
    }
}
