//! Sites that consist of parts.

use serde_json::json;

use super::*;
use crate::archive::MAX_PARTS;

/// Enough files for several parts, and these in front of them.
fn plan_large_site(further: &[&str], folder: &Path) -> SitePlan {
    let pages: Vec<_> = (0..600).map(|number| format!("/{number}.txt")).collect();
    let files: Vec<_> = further.iter().copied().chain(pages.iter().map(String::as_str)).collect();
    plan_files(&files, "{}", folder).unwrap()
}

fn pack_large_site(further: &[&str], known: &KnownArchives) -> PackedSite {
    let folder = tempfile::tempdir().unwrap();
    plan_large_site(further, folder.path()).pack(known, &|_, _| {}).unwrap()
}

#[tokio::test]
async fn a_changed_file_is_written_and_loaded_with_its_part_alone() {
    let mut site = Fixture::new(&["/a"], "{}");
    let first = pack_large_site(&["/a.txt=old"], &KnownArchives::new());
    site.deploy_packed(&first);
    site.expect(&[("/a.txt", "200 old"), ("/300.txt", "200 /300.txt"), ("/599.txt", "200 /599.txt")]).await;
    let parts = site.assets.list_parts(first.archive).await.unwrap();
    assert!(parts.len() > 4 && parts.len() == first.known.len(), "{}", parts.len());

    let changed = ["/a.txt=new", "_redirects=/moved /599.txt 200"];
    let second = pack_large_site(&changed, &first.known);
    assert_eq!(second.written.len(), 2, "a part and the list");
    assert_eq!(second.archive, pack_large_site(&changed, &KnownArchives::new()).archive, "as from another machine");

    site.deploy_packed(&second);
    site.store.reads.store(0, Ordering::SeqCst);
    site.expect(&[("/a.txt", "200 new"), ("/300.txt", "200 /300.txt"), ("/moved", "200 /599.txt")]).await;
    assert_eq!(site.store.reads.load(Ordering::SeqCst), 5, "two trailers, two indexes and the new content");
}

#[test]
fn a_file_that_changes_after_it_was_hashed_is_refused() {
    for content in ["new", "", "ol"] {
        let folder = tempfile::tempdir().unwrap();
        let plan = plan_files(&["/a.txt=old"], "{}", folder.path()).unwrap();
        std::fs::write(folder.path().join("0"), content).unwrap();
        assert!(matches!(plan.pack(&KnownArchives::new(), &|_, _| {}), Err(PackError::Changed(_))), "{content}");
    }
}

#[tokio::test]
async fn invalid_parts_are_refused() {
    let site = Fixture::new(&["/a"], "{}");
    let store = |index: serde_json::Value| site.store_archive(with_index(&index.to_string()));
    let with_size = |size: u64| store(json!({ "files": { "/a": { "tag": "1", "plain": { "at": 0, "size": size } } } }));
    let valid = with_size(7);
    site.assets.check(store(json!({ "parts": [valid] }))).await.unwrap();

    for (parts, expected) in [
        (vec![valid, with_size(6)], "more than one part"),
        (vec![with_size(8)], "position"),
        (vec![store(json!({ "files": {}, "parts": [valid] }))], "unknown field"),
        (vec![site.archive], "unknown field"),
        (vec![site.store_archive(b"code".to_vec())], "not an archive"),
        (vec![store(json!({ "files": {} })); MAX_PARTS + 1], "at most"),
    ] {
        let error = site.assets.check(store(json!({ "parts": parts }))).await.unwrap_err();
        assert!(matches!(&error, ArtifactError::Rejected(why) if why.contains(expected)), "{error}");
    }
}
