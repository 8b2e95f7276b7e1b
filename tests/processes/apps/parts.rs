//! The parts of sites and of code: what a deploy stores, and that every version survives nodes, rollbacks and backups.

use std::{
    fs,
    path::{Path, PathBuf},
};

use onrush_tests::{Cluster, cluster::TIMEOUT, process, wait};

use super::{EXE, write_manifest};

const MANIFEST: &str = "app = \"shop\"\n[function.site]\nassets = \"public\"\n";
const PAGES: usize = 600;

/// Deploys from a machine with this cache folder. Returns the number of artifacts on the first node.
async fn up_with_cache(cluster: &Cluster, cache: &str) -> usize {
    let cache = format!("XDG_CACHE_HOME={}", cluster.root().join(cache).display());
    let manifest = write_manifest(cluster, MANIFEST);
    let api = cluster.members[0].api();
    process::run("env".as_ref(), &[&cache, EXE, "--api", &api, "up", "-f", &manifest]).await.success();
    list_artifacts(cluster, 0).len()
}

fn list_artifacts(cluster: &Cluster, node: usize) -> Vec<PathBuf> {
    let list = |folder: &Path| fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    let files = list(&cluster.members[node].dir().join("artifacts")).flat_map(|shard| list(&shard));
    files.filter(|path| path.file_name().unwrap().len() == 64).collect()
}

/// The node's artifacts that contain one of these texts.
fn find_artifacts(cluster: &Cluster, node: usize, texts: &[&str]) -> Vec<PathBuf> {
    let mut files = list_artifacts(cluster, node);
    files.retain(|path| {
        let content = String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned();
        texts.iter().any(|text| content.contains(text))
    });
    files
}

async fn wait_for_artifacts(cluster: &Cluster, node: usize, expected: usize) {
    let has_count = async || match list_artifacts(cluster, node).len() {
        count if count == expected => Ok(()),
        count => Err(format!("{count} instead of {expected}")),
    };
    wait::until("the artifacts of a node", TIMEOUT, has_count).await;
}

fn write_site(cluster: &Cluster) -> PathBuf {
    let folder = cluster.root().join("public");
    fs::create_dir(&folder).unwrap();
    for number in 0..PAGES {
        fs::write(folder.join(format!("{number}.txt")), format!("page {number}")).unwrap();
    }
    folder
}

/// Deploys the site with a script of 1.5 MB that responds with `word`.
async fn deploy_with_script(cluster: &Cluster, name: &str, word: &str) {
    let numbers: String = (100_000..350_000).map(|number| number.to_string()).collect();
    let text = format!("export default {{ data: 'first {numbers}', fetch: () => new Response('{word}') }};");
    let [script, site] = ["index.js", "public"].map(|name| cluster.root().join(name).display().to_string());
    fs::write(&script, text).unwrap();
    cluster.onrush(0, &["deploy", name, "--js", &script, "--assets", &site]).await.success();
}

async fn call_script(cluster: &Cluster, node: usize, name: &str) -> String {
    let (_, _, body) = cluster.call(node, &format!("/function/{name}/script")).await.unwrap();
    String::from_utf8_lossy(&body).into_owned()
}

async fn restore(backup: &str, settings: &str) -> Cluster {
    let mut restored = Cluster::new(EXE, 1, settings);
    let (data, name) = (restored.members[0].dir().to_str().unwrap(), &restored.members[0].name);
    process::run(EXE.as_ref(), &["restore", backup, "--data-dir", data, "--name", name, "--insecure"]).await.success();
    restored.start_all().await;
    restored
}

/// Checks a page of each part, and returns the page that changes.
async fn read_site(cluster: &Cluster, node: usize) -> String {
    let read = async |name: &str| {
        let (status, _, body) = cluster.call(node, &format!("/function/site/{name}.txt")).await.unwrap();
        format!("{status} {}", String::from_utf8_lossy(&body))
    };
    for number in (0..PAGES).step_by(25) {
        assert_eq!(read(&number.to_string()).await, format!("200 page {number}"));
    }
    read("333").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deploy_stores_the_changed_part_and_each_release_stays_complete() {
    let mut cluster = Cluster::start(EXE, 3).await;
    let folder = write_site(&cluster);
    let first = up_with_cache(&cluster, "laptop").await;
    assert!(first > 5, "{first}");
    assert_eq!(up_with_cache(&cluster, "laptop").await, first);

    fs::write(folder.join("333.txt"), "changed").unwrap();
    assert_eq!(up_with_cache(&cluster, "laptop").await, first + 2, "a part and the list");
    fs::remove_file(folder.join("333.txt")).unwrap();
    assert!(up_with_cache(&cluster, "pipeline").await <= first + 5);
    let backup = cluster.root().join("backup").display().to_string();
    cluster.onrush(1, &["backup", &backup]).await.success();

    cluster.members[0].kill().await;
    let joined = cluster.join("late").await;
    assert_eq!(read_site(&cluster, joined).await, "404 Not Found");

    let restored = restore(&backup, "").await;
    restored.onrush(0, &["rollback", "--app", "shop"]).await.success();
    assert_eq!(read_site(&restored, 0).await, "200 changed");
}

#[tokio::test(flavor = "multi_thread")]
async fn shared_parts_outlast_damage_a_drain_a_restore_and_the_removal_of_their_first_function() {
    let mut cluster = Cluster::start(EXE, 3).await;
    let folder = write_site(&cluster);
    deploy_with_script(&cluster, "old", "one").await;
    let of_one_version = list_artifacts(&cluster, 0).len();

    cluster.members[1].kill().await;
    fs::write(folder.join("333.txt"), "changed").unwrap();
    deploy_with_script(&cluster, "site", "two").await;
    let of_both = of_one_version + 4;
    assert_eq!(list_artifacts(&cluster, 0).len(), of_both, "a part and the list, of the site and of the script");
    cluster.restart(1).await;
    wait_for_artifacts(&cluster, 1, of_both).await;

    // All nodes lose a part of the site and one of the script, and the last one's other files are damaged.
    let lost = ["page 599", "first 100000"];
    for node in 0..3 {
        cluster.members[node].kill().await;
        for path in find_artifacts(&cluster, node, &lost) {
            fs::remove_file(path).unwrap();
        }
    }
    for path in list_artifacts(&cluster, 2) {
        let damaged: Vec<_> = fs::read(&path).unwrap().iter().map(|byte| !byte).collect();
        fs::write(path, damaged).unwrap();
    }
    cluster.start_all().await;
    deploy_with_script(&cluster, "site", "two").await;
    for text in lost {
        let copies: usize = (0..3).map(|node| find_artifacts(&cluster, node, &[text]).len()).sum();
        assert!(copies >= 2, "{text}: {copies}");
    }

    let successor = cluster.join("n4").await;
    cluster.onrush(successor, &["node", "drain", "n1"]).await.success();
    cluster.members[0].kill().await;
    cluster.onrush(successor, &["node", "remove", "n1"]).await.success();
    assert_eq!(read_site(&cluster, 2).await, "200 changed");
    let backup = cluster.root().join("backup").display().to_string();
    cluster.onrush(2, &["backup", &backup]).await.success();

    let restored = restore(&backup, "[tune.artifacts]\ncollect-after = '1s'\nrepair-interval = '200ms'\n").await;
    assert_eq!(call_script(&restored, 0, "old").await, "one");
    restored.onrush(0, &["remove", "old"]).await.success();
    wait_for_artifacts(&restored, 0, of_one_version).await;
    assert_eq!(read_site(&restored, 0).await, "200 changed");
    assert_eq!(call_script(&restored, 0, "site").await, "two");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_deploy_after_damage_to_the_only_copies_mends_them() {
    let cluster = Cluster::start(EXE, 1).await;
    let folder = write_site(&cluster);
    up_with_cache(&cluster, "laptop").await;
    for path in find_artifacts(&cluster, 0, &["page 25"]) {
        let damaged: Vec<_> = fs::read(&path).unwrap().iter().map(|byte| !byte).collect();
        fs::write(path, damaged).unwrap();
    }
    fs::write(folder.join("333.txt"), "changed").unwrap();
    up_with_cache(&cluster, "laptop").await;
    assert_eq!(read_site(&cluster, 0).await, "200 changed");
}
