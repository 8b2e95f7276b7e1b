//! A site that consists of parts: what a deploy stores, and that every version survives nodes, rollbacks and backups.

use std::{fs, path::Path};

use onrush_tests::{Cluster, process};

use super::{EXE, write_manifest};

const MANIFEST: &str = "app = \"shop\"\n[function.site]\nassets = \"public\"\n";
const PAGES: usize = 600;

/// Deploys from a machine with this cache folder. Returns the number of artifacts on the first node.
async fn up_with_cache(cluster: &Cluster, cache: &str) -> usize {
    let cache = format!("XDG_CACHE_HOME={}", cluster.root().join(cache).display());
    let manifest = write_manifest(cluster, MANIFEST);
    let api = cluster.members[0].api();
    process::run("env".as_ref(), &[&cache, EXE, "--api", &api, "up", "-f", &manifest]).await.success();
    count_artifacts(&cluster.members[0].dir().join("artifacts"))
}

fn count_artifacts(path: &Path) -> usize {
    match fs::read_dir(path) {
        Ok(entries) => entries.map(|entry| count_artifacts(&entry.unwrap().path())).sum(),
        Err(_) => usize::from(path.file_name().unwrap().len() == 64),
    }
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
    let folder = cluster.root().join("public");
    fs::create_dir(&folder).unwrap();
    for number in 0..PAGES {
        fs::write(folder.join(format!("{number}.txt")), format!("page {number}")).unwrap();
    }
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

    let mut restored = Cluster::new(EXE, 1, "");
    let (data, name) = (restored.members[0].dir().to_str().unwrap(), &restored.members[0].name);
    process::run(EXE.as_ref(), &["restore", &backup, "--data-dir", data, "--name", name, "--insecure"]).await.success();
    restored.start_all().await;
    restored.onrush(0, &["rollback", "--app", "shop"]).await.success();
    assert_eq!(read_site(&restored, 0).await, "200 changed");
}
