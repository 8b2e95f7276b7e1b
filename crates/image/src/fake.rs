//! Layers and archives for tests. Names are written as they are, so tests can make archives that tools refuse to write.
#![allow(clippy::unwrap_used, clippy::missing_panics_doc, reason = "for tests")]

use serde_json::{Value, json};
use tar::{Builder, EntryType, Header};

use crate::{host_architecture, source::digest_of};

/// The modification time of all entries, in seconds since the epoch.
pub const MODIFIED: u64 = 1_700_000_000;

/// A tar that is being written.
#[must_use]
pub struct FakeLayer(Builder<Vec<u8>>);

impl Default for FakeLayer {
    fn default() -> Self {
        Self(Builder::new(Vec::new()))
    }
}

impl FakeLayer {
    /// Adds an executable file that belongs to root.
    pub fn file(self, name: &str, content: impl AsRef<[u8]>) -> Self {
        self.entry(EntryType::Regular, name, "", content.as_ref())
    }

    /// Adds a directory.
    pub fn directory(self, name: &str) -> Self {
        self.entry(EntryType::Directory, name, "", &[])
    }

    /// Adds a symbolic link.
    pub fn symlink(self, name: &str, target: &str) -> Self {
        self.entry(EntryType::Symlink, name, target, &[])
    }

    /// Adds a hard link.
    pub fn hard_link(self, name: &str, target: &str) -> Self {
        self.entry(EntryType::Link, name, target, &[])
    }

    /// Adds any entry, with the set-user-id bit. Both names have at most 100 bytes.
    pub fn entry(mut self, kind: EntryType, name: &str, target: &str, content: &[u8]) -> Self {
        let mut header = Header::new_gnu();
        header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
        header.as_old_mut().linkname[..target.len()].copy_from_slice(target.as_bytes());
        header.set_entry_type(kind);
        header.set_mode(0o4555);
        header.set_mtime(MODIFIED);
        header.set_size(content.len() as u64);
        header.set_cksum();
        self.0.append(&header, content).unwrap();
        self
    }

    /// The tar, without compression.
    pub fn finish(self) -> Vec<u8> {
        self.0.into_inner().unwrap()
    }
}

/// The configuration of an image for this machine with these uncompressed layers. `run` is its member `config`.
pub fn image_config(run: &Value, layers: &[Vec<u8>]) -> Vec<u8> {
    let digests: Vec<_> = layers.iter().map(|layer| format!("sha256:{}", digest_of(layer))).collect();
    let rootfs = json!({ "type": "layers", "diff_ids": digests });
    json!({ "os": "linux", "architecture": host_architecture(), "config": run, "rootfs": rootfs }).to_string().into()
}

/// An archive as `docker save` writes it.
pub fn saved_image(run: &Value, layers: &[Vec<u8>]) -> Vec<u8> {
    let names: Vec<_> = (0..layers.len()).map(|number| format!("{number}/layer.tar")).collect();
    let list = json!([{ "Config": "config.json", "RepoTags": ["fake:1"], "Layers": names }]);
    let archive = names.iter().zip(layers).fold(FakeLayer::default(), |all, (name, layer)| all.file(name, layer));
    archive.file("config.json", image_config(run, layers)).file("manifest.json", list.to_string()).finish()
}
