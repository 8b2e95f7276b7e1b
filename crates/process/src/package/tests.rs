use std::{assert_matches, io::Write, time::SystemTime};

use onrush_system::{DiskReserve, Inodes};
use rustix::{fs::Mode, process::umask};
use zip::{ZipWriter, write::SimpleFileOptions};

use super::*;

/// An entry's name, its mode with the file type, and its content.
type ZipEntry<'a> = (&'a str, u32, &'a [u8]);

fn create_zip(entries: &[ZipEntry<'_>]) -> tempfile::NamedTempFile {
    let file = tempfile::NamedTempFile::new().unwrap();
    let mut zip = ZipWriter::new(file.reopen().unwrap());
    for (name, mode, content) in entries {
        let options = SimpleFileOptions::default().unix_permissions(*mode);
        if mode & TYPE_MASK == 0o120_000 {
            zip.add_symlink(*name, String::from_utf8_lossy(content), options).unwrap();
        } else {
            zip.start_file(*name, options).unwrap();
            zip.write_all(content).unwrap();
        }
    }
    zip.finish().unwrap();
    file
}

/// Unpacks a package. Returns it with the folder that contains its own.
fn unpack(entries: &[ZipEntry<'_>], config: &Config) -> Result<(TempDir, UnpackedPackage), String> {
    let file = create_zip(entries);
    let folder = tempfile::tempdir().unwrap();
    let unpacked = PackageArchive::open(file.path(), config).and_then(|archive| archive.unpack(folder.path()));
    let left = fs::read_dir(folder.path()).unwrap().count();
    assert_eq!(left, usize::from(unpacked.is_ok()), "files of a refused package are left");
    unpacked.map(|package| (folder, package)).map_err(|error| error.to_string())
}

fn mode_of(package: &UnpackedPackage, name: &str) -> u32 {
    fs::metadata(package.root().join(name)).unwrap().permissions().mode() & 0o777
}

#[test]
fn files_keep_their_paths_and_stay_executable() {
    let entries: [ZipEntry<'_>; 4] =
        [("./bootstrap", 0o644, b"#!"), ("bin/tool", 0o755, b"x"), ("data/a.txt", 0o600, b"y"), ("empty", 0o644, b"")];
    let (_folder, package) = unpack(&entries, &Config::default()).unwrap();
    for (name, mode) in [("bootstrap", 0o555), ("bin/tool", 0o555), ("data/a.txt", 0o444)] {
        assert_eq!(mode_of(&package, name), mode, "{name}");
    }
    assert_eq!(fs::read(package.root().join("data/a.txt")).unwrap(), b"y");
    assert!(package.extensions.is_empty());
}

#[test]
fn files_in_the_extensions_folder_are_external_extensions() {
    let entries: [ZipEntry<'_>; 3] =
        [("bootstrap", 0o755, b"#!"), ("extensions/a", 0o644, b"x"), ("extensions/lib/b", 0o644, b"y")];
    let (_folder, package) = unpack(&entries, &Config::default()).unwrap();
    assert_eq!(package.extensions, ["a"]);
    assert_eq!(mode_of(&package, "extensions/a"), 0o555);
    assert_eq!(mode_of(&package, "extensions/lib/b"), 0o444);
}

#[test]
fn links_inside_of_a_package_are_kept() {
    let entries: [ZipEntry<'_>; 7] = [
        ("node_modules/.bin/serve", 0o120_777, b"../serve/bin/cli.js"),
        ("node_modules/serve/bin/cli.js", 0o755, b"cli"),
        ("bootstrap", 0o120_777, b"node_modules/.bin/serve"),
        ("extensions/a", 0o120_777, b"../node_modules/./serve/bin/cli.js"),
        ("extensions/folder", 0o120_777, b"../node_modules"),
        ("current", 0o120_777, b"node_modules/serve"),
        ("missing", 0o120_777, b"current/../nowhere"),
    ];
    let (_folder, package) = unpack(&entries, &Config::default()).unwrap();
    let root = package.root();
    assert_eq!(fs::read_link(root.join("node_modules/.bin/serve")).unwrap(), Path::new("../serve/bin/cli.js"));
    for path in ["bootstrap", "extensions/a", "current/bin/cli.js"] {
        assert_eq!(fs::read(root.join(path)).unwrap(), b"cli", "{path}");
    }
    assert_eq!(package.extensions, ["a"]);
}

#[test]
fn links_that_leave_the_package_are_refused() {
    let program: &[ZipEntry<'_>] = &[("bootstrap", 0o755, b"x")];
    let long = "a/".repeat(MAX_DEPTH + 1);
    let cases: [&[ZipEntry<'_>]; 9] = [
        &[("link", 0o120_777, b"/etc/passwd")],
        &[("link", 0o120_777, b"..")],
        &[("a/link", 0o120_777, b"../../etc")],
        &[("link", 0o120_777, b"a/../../etc")],
        // Leaves the package only because `deep` leads upwards.
        &[("a/b/link", 0o120_777, b"deep/../../etc"), ("a/b/deep", 0o120_777, b"../../c")],
        &[("link", 0o120_777, b"other"), ("other", 0o120_777, b"link")],
        &[("link", 0o120_777, b"")],
        &[("link", 0o120_777, b"a\0b")],
        &[("link", 0o120_777, long.as_bytes())],
    ];
    for links in cases {
        let why = unpack(&[program, links].concat(), &Config::default()).unwrap_err();
        assert!(why.contains("which is not inside of the package"), "{links:?}: {why}");
    }
    let below: [ZipEntry<'_>; 3] = [("bootstrap", 0o755, b"x"), ("a", 0o120_777, b"b"), ("a/file", 0o644, b"x")];
    let why = unpack(&below, &Config::default()).unwrap_err();
    assert!(why.contains("both a link and a folder"), "{why}");
}

#[test]
fn backslashes_stand_between_folders() {
    let entries: [ZipEntry<'_>; 3] =
        [("bootstrap", 0o755, b"x"), ("app\\", 0o755, b""), ("app\\lib\\a.js", 0o644, b"y")];
    let (_folder, package) = unpack(&entries, &Config::default()).unwrap();
    assert_eq!(fs::read(package.root().join("app/lib/a.js")).unwrap(), b"y");
    let why = unpack(&[("bootstrap", 0o755, b"x"), ("..\\evil", 0o644, b"x")], &Config::default()).unwrap_err();
    assert!(why.contains("outside"), "{why}");
}

#[test]
fn a_script_that_cannot_start_because_of_its_line_ends_is_refused() {
    let check = |script: &str| unpack(&[("bootstrap", 0o755, script.as_bytes())], &Config::default()).map(drop);
    for script in ["#!/bin/sh\r\nexec sleep 1\r\n", "#!/bin/bash -e\r\n", "#! /usr/bin/env python3\r\n", "#!/bin/sh\r"]
    {
        assert!(check(script).unwrap_err().contains("\"bootstrap\" is a script with Windows line ends"), "{script:?}");
    }
    for script in ["#!/bin/sh\necho a\r\n", "#!/usr/bin/perl -w\r\n", "\x7fELF\r\n", "", "#!\r\n"] {
        assert_eq!(check(script), Ok(()), "{script:?}");
    }
}

#[test]
fn each_folder_counts_once() {
    let entries: [ZipEntry<'_>; 4] =
        [("bootstrap", 0o755, b"#!"), ("a/b/c", 0o644, b""), ("a/b/d", 0o644, b""), ("./a/b/e", 0o644, b"")];
    for (unpacked_files, is_enough) in [(5, false), (6, true)] {
        let config = Config { unpacked_files, ..Config::default() };
        assert_eq!(unpack(&entries, &config).is_ok(), is_enough, "{unpacked_files}");
    }
}

#[test]
fn folders_are_readable_for_the_programs_user_whatever_the_nodes_umask_is() {
    let entries: [ZipEntry<'_>; 2] = [("bootstrap", 0o755, b"#!"), ("a/b/c", 0o644, b"x")];
    // The umask belongs to the whole process, but no other test depends on it.
    let before = umask(Mode::RWXG | Mode::RWXO);
    let unpacked = unpack(&entries, &Config::default());
    umask(before);
    let (_folder, package) = unpacked.unwrap();
    for folder in ["a", "a/b"] {
        assert_eq!(mode_of(&package, folder), 0o755, "{folder}");
    }
}

#[test]
fn harmful_packages_are_refused_with_a_reason() {
    let small = Config { unpacked_bytes: 1_000, unpacked_files: 3, ..Config::default() };
    let zeros = vec![0; 2_000];
    let deep = "a/".repeat(MAX_DEPTH) + "b";
    let cases: [(&[ZipEntry<'_>], &str); 8] = [
        (&[("bootstrap", 0o755, b"x"), ("../evil", 0o644, b"x")], "../evil"),
        (&[("bootstrap", 0o755, b"x"), ("/etc/passwd", 0o644, b"x")], "/etc/passwd"),
        (&[("bootstrap", 0o755, b"x"), ("a/../../b", 0o644, b"x")], "outside"),
        (&[("bootstrap", 0o755, b"x"), ("bomb", 0o644, &zeros)], "unpacked-bytes"),
        (&[("bootstrap", 0o755, b"x"), ("a", 0o644, b""), ("b", 0o644, b""), ("c", 0o644, b"")], "limit is 3"),
        (&[("bootstrap", 0o755, b"x"), ("a/b/c", 0o644, b"")], "limit is 3"),
        (&[("bootstrap", 0o755, b"x"), (&deep, 0o644, b"")], "levels deep"),
        (&[("sub/bootstrap", 0o755, b"x")], "no file \"bootstrap\""),
    ];
    for (entries, words) in cases {
        let why = unpack(entries, &small).unwrap_err();
        assert!(why.contains(words), "{words}: {why}");
    }
}

#[test]
fn a_package_leaves_the_catalog_its_reserve_of_the_disk() {
    let config = Config { disk_reserve: DiskReserve { bytes: 100 }, ..Config::default() };
    let limits = PackageLimits(&config);
    let space = Some(DiskSpace { free: 110, total: 10_000, inodes: Some(Inodes { free: 30, total: 100 }) });
    assert_eq!(limits.check_disk(space, 10, 4), Ok(()));
    assert!(limits.check_disk(space, 10, 5).unwrap_err().to_string().contains("inodes"));
    let error = limits.check_disk(space, 11, 4).unwrap_err();
    assert!(matches!(&error, PrepareError::Failed(why) if why.contains("reserve")), "{error}");
}

#[test]
fn a_file_that_is_not_a_zip_is_refused_with_what_is_expected() {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(file.path(), b"#!/bin/sh").unwrap();
    let Err(error) = PackageArchive::open(file.path(), &Config::default()) else { panic!("not refused") };
    assert!(error.to_string().contains("bootstrap"), "{error}");
}

/// Unpacks each part, and joins them in `folder`.
fn join(folder: &Path, parts: &[&[ZipEntry<'_>]], config: &Config) -> Result<UnpackedPackage, String> {
    let unpack_part = |entries: &&[ZipEntry<'_>]| {
        let zip = create_zip(entries);
        PackageArchive::open(zip.path(), config)?.needing_bootstrap(false).unpack(folder).map(Arc::new)
    };
    let join = PackageJoin { config, access: PackageAccess::ReadOnly, needs_bootstrap: true, parent: folder };
    join.run(parts.iter().map(unpack_part)).map_err(|error| error.to_string())
}

#[test]
fn parts_become_one_folder_without_a_copy() {
    use std::os::unix::fs::MetadataExt as _;

    let folder = tempfile::tempdir().unwrap();
    let parts: [&[ZipEntry<'_>]; 2] = [
        &[("bootstrap", 0o120_777, b"lib/serve"), ("lib/a.jar", 0o644, b"a"), ("extensions/e", 0o644, b"e")],
        &[("lib/serve", 0o755, b"serve")],
    ];
    let package = join(folder.path(), &parts, &Config::default()).unwrap();
    assert_eq!(fs::read(package.root().join("bootstrap")).unwrap(), b"serve");
    assert_eq!(["lib", "lib/a.jar", "lib/serve"].map(|name| mode_of(&package, name)), [0o755, 0o444, 0o555]);
    assert_eq!(fs::metadata(package.root().join("lib/serve")).unwrap().nlink(), 2);
    assert!(package.has_java && package.extensions == ["e"]);

    let later = SystemTime::now() + std::time::Duration::from_secs(1);
    File::open(package.root().join("lib/serve")).unwrap().set_modified(later).unwrap();
    assert_eq!(package.parts.iter().map(|part| part.is_modified()).collect::<Vec<_>>(), [false, true]);
    fs::remove_file(package.parts[0].root().join("lib/a.jar")).unwrap();
    assert!(package.parts[0].is_modified());
}

#[test]
fn the_rules_of_a_package_apply_to_its_parts_together() {
    let config = Config { unpacked_files: 5, unpacked_bytes: 10, ..Config::default() };
    let first: &[ZipEntry<'_>] = &[("bootstrap", 0o755, b"123456"), ("a/up", 0o120_777, b"..")];
    let cases: [(&[ZipEntry<'_>], &str); 6] = [
        (&[("bootstrap", 0o755, b"x")], "several of its parts"),
        (&[("bootstrap/x", 0o644, b"x")], "several of its parts"),
        (&[("a/up/x", 0o644, b"x")], "both a link and a folder"),
        (&[("a/out", 0o120_777, b"up/..")], "not inside of the package"),
        (&[("b", 0o644, b"123456")], "too large"),
        (&[("b", 0o644, b""), ("c", 0o644, b""), ("d", 0o644, b"")], "too many files"),
    ];
    for (second, words) in cases {
        let folder = tempfile::tempdir().unwrap();
        let why = join(folder.path(), &[first, second], &config).unwrap_err();
        assert!(why.contains(words), "{words}: {why}");
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0, "{words}");
    }
    let folder = tempfile::tempdir().unwrap();
    assert!(join(folder.path(), &[&[("b", 0o644, b"")]], &config).unwrap_err().contains("no file \"bootstrap\""));
}

#[test]
fn a_full_disk_is_not_blamed_on_the_package() {
    let full = fs::write("/dev/full", "x").unwrap_err();
    assert_matches!(damaged(full.into()), PrepareError::Failed(_));
    let corrupt = io::Error::from(io::ErrorKind::InvalidData);
    assert_matches!(damaged(corrupt.into()), PrepareError::Unfit(_));
}
