//! Keeps an unpacked layer on the disk for a later process. Blocks.

use std::{borrow::Cow, fs, io, path::Path};

use onrush_types::Digest;
use serde::{Deserialize, Serialize};

use super::{LayerEntry, UnpackedLayer, create_folder};

/// Lies beside the numbered files. Another format, or other rules for unpacking, need another name.
const INDEX_FILE: &str = "index-1.json";

#[derive(Serialize, Deserialize)]
struct LayerIndex<'a> {
    owner: Option<u32>,
    digest: Digest,
    bytes: u64,
    entries: Cow<'a, [LayerEntry]>,
}

impl UnpackedLayer {
    /// Moves the files to `path`, on the same file system. The caller has synced them. No tree can be written from
    /// this layer afterwards.
    ///
    /// # Errors
    /// The disk fails, or a name is not UTF-8.
    pub fn keep_at(&self, path: &Path) -> io::Result<()> {
        let entries = Cow::Borrowed(&*self.entries);
        let index = LayerIndex { owner: self.owner, digest: self.digest, bytes: self.bytes, entries };
        fs::write(self.folder.path().join(INDEX_FILE), serde_json::to_vec(&index)?)?;
        fs::rename(self.folder.path(), path)
    }

    /// Moves the layer that was kept at `path` into a new folder below `parent`. `None` if there is none, if its index
    /// is damaged, or if its files have another owner.
    pub fn take_kept(path: &Path, parent: &Path, owner: Option<u32>) -> Option<Self> {
        let index = fs::read(path.join(INDEX_FILE)).ok()?;
        let index = serde_json::from_slice::<LayerIndex<'_>>(&index).ok().filter(|index| index.owner == owner)?;
        let folder = create_folder(parent).ok()?;
        fs::rename(path, folder.path()).ok()?;
        Some(Self { folder, owner, entries: index.entries.into_owned(), digest: index.digest, bytes: index.bytes })
    }
}

#[cfg(test)]
mod tests {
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
}
