use std::{assert_matches, io::Write as _, os::unix::fs::MetadataExt as _};

use tar::EntryType;
use tempfile::TempDir;

use super::*;
use crate::{
    fake::{FakeLayer, MODIFIED},
    source::digest_of,
};

const LIMITS: LayerLimits =
    LayerLimits { bytes: 1 << 20, free_bytes: u64::MAX, free_files: u64::MAX, entries: 100, owner: None };

fn layer() -> FakeLayer {
    FakeLayer::default()
}

/// Unpacks the layers, and writes their tree to `root` in the returned folder.
fn unpack(layers: &[Vec<u8>]) -> Result<TempDir, String> {
    let folder = tempfile::tempdir().unwrap();
    let written = (|| {
        let unpacked = layers.iter().map(|bytes| UnpackedLayer::unpack(&bytes[..], folder.path(), LIMITS));
        let unpacked = unpacked.collect::<Result<Vec<_>, _>>()?;
        let mut tree = FileTree::new(LIMITS);
        unpacked.iter().try_for_each(|layer| tree.apply(layer))?;
        tree.write(&folder.path().join("root"))
    })();
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), usize::from(written.is_ok()), "nothing else is left");
    written.map(|()| folder).map_err(|error| error.to_string())
}

/// A line for each file, link and empty directory.
fn list(folder: &TempDir) -> Vec<String> {
    let root = folder.path().join("root");
    let mut lines = Vec::new();
    let mut pending = vec![root.clone()];
    while let Some(path) = pending.pop() {
        let name = path.strip_prefix(&root).unwrap().display();
        if let Ok(target) = fs::read_link(&path) {
            lines.push(format!("{name} -> {}", target.display()));
        } else if let Ok(text) = fs::read_to_string(&path) {
            lines.push(format!("{name}: {text}"));
        } else {
            let children: Vec<_> = fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().path()).collect();
            lines.extend(children.is_empty().then(|| format!("{name}/")));
            pending.extend(children);
        }
    }
    lines.sort();
    lines
}

#[test]
fn upper_layers_replace_delete_and_link_to_what_lower_ones_have() {
    let lower = layer()
        .file("./kept", "1")
        .file("/replaced", "old")
        .file("deleted/file", "1")
        .file("opaque/old", "1")
        .file("merged/old", "1")
        .symlink("was-link", "/etc")
        .file("was-directory/file", "1");
    let upper = layer()
        .directory("./")
        .file("replaced", "new")
        .file(".wh.deleted", "")
        .file("opaque/new", "2")
        .file("opaque/.wh..wh..opq", "")
        .directory("merged/")
        .file("was-link/file", "2")
        .symlink("was-directory", "kept")
        .hard_link("linked", "kept")
        .entry(EntryType::Char, "device", "", &[]);
    let folder = unpack(&[lower.finish(), upper.finish()]).unwrap();
    assert_eq!(
        list(&folder),
        [
            "kept: 1",
            "linked: 1",
            "merged/old: 1",
            "opaque/new: 2",
            "replaced: new",
            "was-directory -> kept",
            "was-link/file: 2"
        ]
    );
    let file = fs::metadata(folder.path().join("root/kept")).unwrap();
    assert_eq!((file.mode() & 0o7777, file.mtime().unsigned_abs()), (0o755, MODIFIED));
}

#[test]
fn paths_and_links_that_leave_the_root_are_refused() {
    for (layer, cause) in [
        (layer().file("a/../../escaped", "1"), "is outside of the image's root"),
        (layer().hard_link("stolen", "../../etc/passwd"), "is outside of the image's root"),
        (layer().hard_link("stolen", "/etc/passwd"), "is not a file of the image"),
        (layer().symlink("etc", "/etc").hard_link("stolen", "etc/passwd"), "is not a file of the image"),
        (layer().symlink("out", "../etc").file("out/escaped", "1"), "is below the link"),
        (layer().symlink("a", "..").hard_link("b", "a").file("b/escaped", "1"), "is below the link"),
        (layer().symlink("a", "b").symlink("b", "a").file("a/file", "1"), "form a loop"),
    ] {
        let why = unpack(&[layer.finish()]).unwrap_err();
        assert!(why.contains(cause), "{why}");
    }
}

#[test]
fn entries_below_a_link_of_their_layer_land_at_its_target_inside_of_the_image() {
    let outside = tempfile::tempdir().unwrap();
    let outside_path = outside.path().to_str().unwrap();
    let layer = layer()
        .symlink("lib", "usr/lib")
        .file("lib/libc", "1")
        .symlink("lib/up", "../share")
        .hard_link("lib/up/copy", "lib/libc")
        .symlink("out", outside_path)
        .file("out/kept", "2");
    let lines = list(&unpack(&[layer.finish()]).unwrap());
    let kept = format!("{}/kept: 2", outside_path.trim_start_matches('/'));
    for line in ["lib -> usr/lib", "usr/lib/libc: 1", "usr/share/copy: 1", &kept] {
        assert!(lines.iter().any(|known| known == line), "{lines:?}");
    }
    assert_eq!(fs::read_dir(outside.path()).unwrap().count(), 0);
}

#[test]
fn links_cannot_make_a_path_deeper_than_its_limit() {
    let deep = ["a"; 40].join("/");
    let layer = layer().symlink("one", &deep).symlink("one/two", &deep).file("one/two/file", "1");
    let why = unpack(&[layer.finish()]).unwrap_err();
    assert!(why.contains("deep"), "{why}");
}

#[test]
fn bombs_and_damaged_archives_are_refused() {
    let compress = |bytes: Vec<u8>| zstd::encode_all(&bytes[..], 1).unwrap();
    let many = (0..101).fold(layer(), |layer, number| layer.file(&number.to_string(), ""));
    let deep = (0..3).fold(layer(), |layer, number| layer.file(&format!("{number}{}", "/a".repeat(40)), ""));
    let long_name = layer().entry(EntryType::GNULongName, "././@LongLink", "", &vec![b'a'; 5 << 20]).file("a", "");
    for (bytes, cause) in [
        (compress(layer().file("zeros", vec![0; 2 << 20]).finish()), "larger than 1 MiB unpacked"),
        (many.finish(), "more than 100 files"),
        (deep.finish(), "more than 100 files"),
        (compress(long_name.finish()), "larger than 4 MiB"),
        (compress(vec![0; 5 << 20]), "larger than 4 MiB"),
        (layer().file("cut", [1; 2_000]).finish()[..1_000].to_vec(), "damaged"),
        (b"not a tar".repeat(100), "damaged"),
    ] {
        let why = unpack(&[bytes]).unwrap_err();
        assert!(why.contains(cause), "{why}");
    }
}

#[test]
fn a_full_disk_is_blamed_on_the_node_and_nothing_is_left() {
    let folder = tempfile::tempdir().unwrap();
    let archive = layer().file("first", [1; 4_000]).file("second", [2; 4_000]).finish();
    let refused = UnpackedLayer::unpack(&archive[..], folder.path(), LayerLimits { free_files: 0, ..LIMITS });
    assert_matches!(refused, Err(ImageError::Unavailable(why)) if why.contains("inodes"));
    let refused = UnpackedLayer::unpack(&archive[..], folder.path(), LayerLimits { free_bytes: 6_000, ..LIMITS });
    assert!(matches!(&refused, Err(ImageError::Unavailable(why)) if why.contains("almost full")), "{refused:?}");
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
}

#[test]
fn the_digest_of_a_layer_is_that_of_its_uncompressed_archive() {
    let tar = layer().file("a", "1").finish();
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gzip.write_all(&tar).unwrap();
    let folder = tempfile::tempdir().unwrap();
    for bytes in [tar.clone(), gzip.finish().unwrap(), zstd::encode_all(&tar[..], 1).unwrap()] {
        assert_eq!(UnpackedLayer::unpack(&bytes[..], folder.path(), LIMITS).unwrap().digest, digest_of(&tar));
    }
}

#[test]
fn links_are_resolved_inside_of_the_image_and_cannot_redirect_additions() {
    let folder = tempfile::tempdir().unwrap();
    let bytes = layer()
        .symlink("bin", "usr/bin")
        .symlink("usr/bin/sh", "/usr/bin/../bin/dash")
        .file("usr/bin/dash", "shell")
        .symlink("loop", "loop")
        .symlink("etc/hosts", "/usr/bin/dash")
        .symlink("proc", "/usr");
    let unpacked = UnpackedLayer::unpack(&bytes.finish()[..], folder.path(), LIMITS).unwrap();
    let mut tree = FileTree::new(LIMITS);
    tree.apply(&unpacked).unwrap();
    assert_eq!([tree.read_text("/bin/sh"), tree.read_text("/loop"), tree.read_text("/etc/passwd")], ["shell", "", ""]);

    tree.set_text("/etc/hosts", "hosts".to_owned());
    tree.add_mount_point("/proc");
    tree.write(&folder.path().join("root")).unwrap();
    let lines = list(&folder);
    for line in ["etc/hosts: hosts", "proc/", "usr/bin/dash: shell"] {
        assert!(lines.iter().any(|known| known == line), "{lines:?}");
    }
}
