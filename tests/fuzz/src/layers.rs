//! Layers of images.

use std::{fs, os::unix::fs::MetadataExt as _, path::Path};

use onrush_image::{FileTree, LayerLimits, UnpackedLayer, fake::FakeLayer};

const LIMITS: LayerLimits =
    LayerLimits { bytes: 64 << 10, free_bytes: u64::MAX, free_files: u64::MAX, entries: 16, owner: None };

/// Checks that a layer is refused without a trace, or becomes a tree within the limits, also above a layer whose links
/// lead outside. Headers get valid checksums first, so that mutations reach the unpacker.
pub(crate) fn check(input: &[u8]) {
    let home = tempfile::tempdir().expect("a folder");
    let [outside, folder] = ["outside", "unpacked"].map(|name| home.path().join(name));
    fs::create_dir(&outside).and_then(|()| fs::create_dir(&folder)).expect("two folders");
    let lower = FakeLayer::default().symlink("out", "../../outside").file("lower/file", "1").finish();

    let root = folder.join("root");
    let written = (|| {
        let lower = UnpackedLayer::unpack(&lower[..], &folder, LIMITS)?;
        let upper = UnpackedLayer::unpack(&with_checksums(input)[..], &folder, LIMITS)?;
        let mut tree = FileTree::new(LIMITS);
        [&lower, &upper].into_iter().try_for_each(|layer| tree.apply(layer))?;
        tree.read_text("/etc/passwd");
        tree.add_mount_point("/proc");
        tree.write(&root)
    })();

    let count = |folder: &Path| fs::read_dir(folder).expect("a readable folder").count();
    assert_eq!((count(home.path()), count(&outside)), (2, 0), "a file was written outside of the folder");
    assert_eq!(count(&folder), usize::from(written.is_ok()), "files of a layer are left");
    if written.is_ok() {
        check_tree(&root);
    }
}

fn check_tree(path: &Path) {
    let metadata = fs::symlink_metadata(path).expect("a readable entry");
    assert!(metadata.is_dir() || metadata.is_file() || metadata.is_symlink(), "a device");
    assert!(metadata.mode() & 0o6000 == 0 && metadata.len() <= LIMITS.bytes, "a set-id bit, or a large file");
    if metadata.is_dir() {
        fs::read_dir(path).expect("a readable folder").flatten().for_each(|entry| check_tree(&entry.path()));
    }
}

fn with_checksums(input: &[u8]) -> Vec<u8> {
    let mut bytes = input.to_vec();
    for header in bytes.as_chunks_mut::<512>().0.iter_mut().filter(|block| block[257..].starts_with(b"ustar")) {
        header[148..156].fill(b' ');
        let sum: u32 = header.iter().map(|byte| u32::from(*byte)).sum();
        header[148..156].copy_from_slice(format!("{sum:07o}\0").as_bytes());
    }
    bytes
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let layer = FakeLayer::default;
    let layers = [
        layer().directory("etc/").file("etc/passwd", "root").hard_link("linked", "lower/file").file("out/file", "1"),
        layer().file("lower/.wh..wh..opq", "").file(".wh.out", "").symlink("etc", "etc"),
        layer().symlink("up", "..").file("up/file", "1"),
        layer().file("../file", "1"),
    ];
    layers.map(FakeLayer::finish).into()
}
