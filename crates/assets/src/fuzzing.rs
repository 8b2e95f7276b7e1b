//! Entry points for fuzzing: the index and the rules of a site. They panic if a guarantee is violated.

use std::collections::BTreeMap;

use http::{HeaderMap, HeaderValue};
use onrush_types::{ArtifactRef, Digest};

use crate::{
    Requester,
    archive::{ArchiveIndex, Extent, IndexedFile},
    lookup::Lookup,
    path_pattern::decode_path,
    site::{ArchiveFiles, Site},
};

const CONTENT_BYTES: u64 = 100;

/// Input: a request's path, and after a line break either an index, or `_redirects`, an empty line and `_headers`.
/// A file lies within its archive, and only a rule that names another host leads there.
pub fn check_site(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    let (path, rest) = text.split_once('\n').unwrap_or((&text, ""));
    let index = serde_json::from_str(rest).unwrap_or_else(|_| with_rules(rest));
    let names_hosts = index.redirects.contains("://");
    let Some(site) = open(index) else { return };
    site.check_destinations().ok();

    let path = format!("/{path}");
    let Some(path) = decode_path(&path) else { return };
    site.is_function_first(&path);
    let file = match site.look_up(&path) {
        Lookup::File(file) | Lookup::Rewritten(file) => Some(file),
        Lookup::Moved(file, address) => {
            assert_is_local(&address);
            Some(file)
        }
        Lookup::Redirect(redirect) if !names_hosts => return assert_is_local(&redirect.url),
        Lookup::Redirect(_) => None,
        Lookup::Missing => site.find_fallback(&path, Requester::ClientOfFiles, &HeaderMap::new()).map(|(file, _)| file),
    };
    if let Some(file) = file {
        assert!(file.plain.extent.range().end <= CONTENT_BYTES, "{file:?} lies outside of the content");
        site.headers.apply("a.example", &path, &file.path, &mut HeaderMap::new());
    }
}

fn with_rules(text: &str) -> ArchiveIndex {
    let (redirects, headers) = text.split_once("\n\n").unwrap_or((text, ""));
    let file = IndexedFile { tag: "a".to_owned(), ..IndexedFile::default() };
    let paths = ["/index.html", "/404.html", "/a.html", "/a/index.html", "/a/b.js"];
    let files: BTreeMap<_, _> = paths.map(|path| (path.to_owned(), file.clone())).into();
    ArchiveIndex { redirects: redirects.to_owned(), headers: headers.to_owned(), files, ..ArchiveIndex::default() }
}

fn open(mut index: ArchiveIndex) -> Option<Site> {
    let archive = ArtifactRef { digest: Digest([0; 32]), size: 2 * CONTENT_BYTES };
    let files = ArchiveFiles::new(archive, Extent { at: CONTENT_BYTES, size: 1 }, std::mem::take(&mut index.files));
    Site::new(index, &files.ok()?, Vec::new()).ok()
}

/// Browsers read a backslash as a slash, and skip tabs.
fn assert_is_local(url: &str) {
    let is_path = url.replace('\t', "").strip_prefix('/').is_some_and(|rest| !rest.starts_with(['/', '\\']));
    assert!(is_path && HeaderValue::from_str(url).is_ok(), "{url:?} is not a path of this site");
}

/// Inputs to start from.
pub fn site_seeds() -> Vec<Vec<u8>> {
    let index = r#"{"redirects":"/* /a 200","ignored":[],"files":{"/a.html":{"tag":"a1","plain":{"at":90,"size":10},"gzip":{"at":0,"size":9}}}}"#;
    let seeds = [
        "old//b.example/%5C%09x\n/old/* /:splat 301\n/:a/x /:a",
        "%5Cb.example/x\n/:a/x /:a\n/b /a/b.js 200",
        "a/b.js\n/x https://b.example/y?z#f 308\n\n/a/*\n  x-a: :splat\n  ! etag\nhttps://:h.example/*\n  x-b: :h",
        "a/index.html\n/* /index.html 200",
        &format!("a.html\n{index}"),
    ];
    seeds.map(|seed| seed.as_bytes().to_vec()).to_vec()
}
