//! Three nodes make each result once, and keep it only as long as it is right.

use std::{fs, path::PathBuf};

use futures::{StreamExt as _, stream};
use onrush_tests::{cluster::TIMEOUT, wait};
use reqwest::Method;

use super::{Site, send};

const WIDTHS: [u32; 5] = [320, 480, 640, 960, 1_200];

#[tokio::test(flavor = "multi_thread")]
async fn a_crowd_causes_one_decode_and_results_end_with_their_source() {
    let mut site = Site::start(3, 1).await;
    site.upload("poster", site.large_photo().await).await;

    check_crowd(&site).await;
    check_deploy_and_restart(&mut site).await;
    check_damaged_files(&mut site).await;
    check_lost_owner(&mut site).await;

    site.cluster.onrush(0, &["remove", "web", "--with-routes"]).await.success();
    let is_empty =
        async || if stored_files(&site).is_empty() { Ok(()) } else { Err(format!("{:?}", stored_files(&site))) };
    wait::until("the pictures of the removed function to go", TIMEOUT, is_empty).await;
}

fn stored_files(site: &Site) -> Vec<PathBuf> {
    let directories = site.cluster.members.iter().map(|member| fs::read_dir(member.dir().join("pictures/results")));
    directories.flatten().flatten().flatten().map(|entry| entry.path()).collect()
}

async fn restart_all(site: &mut Site) {
    for member in &mut site.cluster.members {
        member.kill().await;
    }
    site.cluster.start_all().await;
}

async fn check_crowd(site: &Site) {
    let (decodes, results) = (site.decodes("original").await, site.results().await);
    let visitors = (0..300).map(|visitor| async move {
        let request = match visitor % 41 {
            0 => site.request(visitor % 3, Method::GET, "/card/poster?title=Hello"),
            _ => site.variant(visitor % 3, &format!("w={},f=auto/photos/poster", WIDTHS[visitor % 5])),
        };
        send(request).await.success();
    });
    stream::iter(visitors).buffer_unordered(60).count().await;
    // For the first width, for the master, and within the card.
    let after_crowd = site.decodes("original").await;
    assert!((1..=3).contains(&(after_crowd - decodes)), "{after_crowd} after {decodes}");
    assert_eq!(site.decodes("svg").await, 1);
    // The widths, the card, and its photo unless that was still new.
    assert!((6..=7).contains(&(site.results().await - results)));

    assert_eq!(send(site.variant(1, "w=400,f=png/photos/poster")).await.png_size(), (400, 300));
    assert_eq!(site.decodes("original").await, after_crowd, "a later width is made from the master");
    let large = send(site.variant(2, "w=3000,h=10,fit=cover,f=png/photos/poster")).await;
    assert_eq!(large.png_size(), (3_000, 10));
    assert_eq!(site.decodes("original").await, after_crowd + 1, "this one needs more pixels than the master has");
}

async fn check_deploy_and_restart(site: &mut Site) {
    site.write("public/new.txt", "another version");
    site.up().await.success();
    restart_all(site).await;
    for node in 0..3 {
        send(site.variant(node, "w=320,f=auto/photos/poster")).await.success();
    }
    send(site.request(0, Method::GET, "/card/poster?title=Hello")).await.success();
    assert_eq!(site.results().await, 0);
}

async fn check_damaged_files(site: &mut Site) {
    let before = site.get("w=320,f=auto/photos/poster").await.success().body;
    for path in stored_files(site) {
        let mut content = fs::read(&path).unwrap();
        let middle = content.len() / 2;
        content[middle] ^= 1;
        fs::write(path, content).unwrap();
    }
    restart_all(site).await;

    let after = site.get("w=320,f=auto/photos/poster").await.success().body;
    assert_eq!((site.decodes("original").await, site.results().await), (1, 1));
    assert!(after.len().abs_diff(before.len()) < before.len() / 10);
    // The second use, which makes the master again.
    site.get("w=321,f=auto/photos/poster").await.success();
}

/// The photo is deleted while the node with its files is down.
async fn check_lost_owner(site: &mut Site) {
    let largest = async || {
        let sizes = stored_files(site).into_iter().filter_map(|path| Some((fs::metadata(&path).ok()?.len(), path)));
        sizes.max().filter(|(size, _)| *size > 1_000_000).ok_or_else(|| "no large file".to_owned())
    };
    let ((_, master), _) = wait::until("the master of the photo", TIMEOUT, largest).await;
    let owner = site.cluster.members.iter().position(|member| master.starts_with(member.dir())).unwrap();
    let other = (owner + 1) % 3;
    site.cluster.members[owner].kill().await;

    let served = async || {
        let answer = send(site.variant(other, "w=123,f=png/photos/poster")).await;
        if answer.status == 200 { Ok(answer) } else { Err(format!("{:?}", answer.body)) }
    };
    assert_eq!(wait::until("another owner", TIMEOUT, served).await.0.png_size().0, 123);
    send(site.request(other, Method::GET, "/card/poster?title=Bye")).await.success();
    send(site.request(other, Method::DELETE, "/photos/poster")).await.success();
    site.cluster.restart(owner).await;

    let is_gone = async || {
        let left: Vec<_> = stored_files(site);
        if left.is_empty() { Ok(()) } else { Err(format!("{left:?}")) }
    };
    wait::until("the variants and cards of the deleted photo to go", TIMEOUT, is_gone).await;
    for node in 0..3 {
        let answer = send(site.variant(node, "w=320,f=auto/photos/poster")).await;
        assert_eq!(answer.status, 404, "through node {node}, after the restart of {owner}: {:?}", answer.body);
    }
}
