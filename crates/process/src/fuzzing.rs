//! Entry points for fuzzing: packages, and replies of programs. Each check panics if a guarantee is violated.

use std::{fs, io::Write as _, os::unix::fs::MetadataExt as _, path::Path};

use bytes::Bytes;
use zip::{CompressionMethod, ZipWriter, write::SimpleFileOptions};

use crate::{Config, http_event, package::PackageArchive, runtime_api, streamed_reply};

/// Checks that a zip is refused without a trace, or unpacked into one new folder with regular files within the limits,
/// and links to them.
pub fn check_package(bytes: &[u8]) {
    let config = Config { unpacked_bytes: 64 << 10, unpacked_files: 8, ..Config::default() };
    let home = tempfile::tempdir().expect("a folder");
    let file = home.path().join("zip");
    let folder = home.path().join("unpacked");
    fs::write(&file, bytes).and_then(|()| fs::create_dir(&folder)).expect("a file and a folder");
    let unpacked = PackageArchive::open(&file, &config).and_then(|archive| archive.unpack(&folder));
    assert_eq!(count_entries(home.path()), 2, "a file was written outside of the folder");
    assert_eq!(count_entries(&folder), usize::from(unpacked.is_ok()), "files of a refused package are left");
    if let Ok(package) = unpacked {
        let root = fs::canonicalize(package.root()).expect("the package's folder");
        assert!(root.join("bootstrap").symlink_metadata().is_ok_and(|metadata| !metadata.is_dir()));
        assert!(count_bytes(&root, &root) <= config.unpacked_bytes);
    }
}

fn count_entries(folder: &Path) -> usize {
    fs::read_dir(folder).expect("a readable folder").count()
}

/// The size of all files below a folder. Panics if one is neither a regular file nor a folder, or is a link out of
/// `root`.
fn count_bytes(folder: &Path, root: &Path) -> u64 {
    let entries = fs::read_dir(folder).expect("a readable folder").map(|entry| entry.expect("a readable entry"));
    let sizes = entries.map(|entry| {
        let metadata = fs::symlink_metadata(entry.path()).expect("a readable entry");
        if metadata.is_symlink() {
            // Its target may be missing.
            assert!(fs::canonicalize(entry.path()).map_or(true, |target| target.starts_with(root)), "a link leads out");
            return 0;
        }
        assert!(metadata.is_dir() || metadata.is_file() && metadata.nlink() == 1, "neither a file nor a folder");
        if metadata.is_dir() { count_bytes(&entry.path(), root) } else { metadata.len() }
    });
    sizes.sum()
}

/// Parses a reply in all its forms: a complete reply, trailers, an error.
pub fn check_reply(bytes: &[u8]) {
    if let Ok(response) = http_event::to_response(Bytes::copy_from_slice(bytes)) {
        // Gateways add headers of their own.
        assert!(response.headers().len() <= http_event::MAX_HEADERS);
    }
    streamed_reply::trailer_error(&streamed_reply::parse_trailers(bytes));
    runtime_api::describe_error(bytes);
}

/// Seeds for [`check_package`]: a valid package, one with a file outside of it, one with links, and one that exceeds
/// the limit unpacked.
pub fn package_seeds() -> Vec<Vec<u8>> {
    let create_zip = |entries: &[(&str, &[u8])]| {
        let mut zip = ZipWriter::new(std::io::Cursor::new(Vec::new()));
        for (name, content) in entries {
            let method = if content.len() > 99 { CompressionMethod::Deflated } else { CompressionMethod::Stored };
            let options = SimpleFileOptions::default().unix_permissions(0o755).compression_method(method);
            let written = match content.strip_prefix(b"-> ") {
                Some(target) => zip.add_symlink(*name, String::from_utf8_lossy(target), options),
                None => zip.start_file(*name, options).and_then(|()| Ok(zip.write_all(content)?)),
            };
            written.expect("enough memory");
        }
        zip.finish().expect("enough memory").into_inner()
    };
    vec![
        create_zip(&[("bootstrap", b"#!"), ("extensions/a", b"x"), ("lib/a/b", b"y")]),
        create_zip(&[("bootstrap", b"#!"), ("../evil", b"x")]),
        create_zip(&[("bootstrap", b"-> bin/a"), ("bin/a", b"#!"), ("bin/b", b"-> ../../evil")]),
        create_zip(&[("bootstrap", b"#!"), ("zeros", &[0; 100_000])]),
    ]
}

/// Seeds for [`check_reply`]: a response, one with a repeated header (see `tests/fuzz/src/repeat.rs`), errors, and a
/// text.
pub fn reply_seeds() -> Vec<Vec<u8>> {
    let response = br#"{"statusCode":201,"headers":{"X-A":["b","c"],"n":1},"cookies":["a=1"],
        "body":"aGk=","isBase64Encoded":true}"#;
    let repeated_header =
        [&br#"{"statusCode":200,"headers":{"a"#[..], &[0xfe], br#"":1,"a"#, &[0xff, 6, 15], br#"":1}}"#].concat();
    let trailers = b"Lambda-Runtime-Function-Error-Type: Oops\r\nLambda-Runtime-Function-Error-Body: e30=\r\n";
    vec![
        response.to_vec(),
        repeated_header,
        trailers.to_vec(),
        br#"{"errorType":"E","errorMessage":"m"}"#.to_vec(),
        b"\"text\"".to_vec(),
    ]
}
