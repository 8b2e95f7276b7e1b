//! Layers and scripts while nodes stop, join and leave, space runs out, and functions are removed.

use std::{fs, os::unix::fs::MetadataExt as _, path::Path};

use onrush_image::fake::{FakeLayer, saved_image};
use onrush_tests::{Cluster, cluster::TIMEOUT, process, wait};
use rustix::process::Signal;

use super::{
    EXE, ISOLATED, base_layer, count_unpacked, deploy_archive, digest_of, get, page_layer, process_state, web_server,
};

const SCRIPT: &str = "export default { fetch: () => new Response('script') }";

async fn expect_reply(cluster: &Cluster, node: usize, name: &str, expected: &str) {
    assert_eq!(wait::until(name, TIMEOUT, async || get(cluster, node, name).await).await.0, expected);
}

/// Whether a node has a copy of this artifact.
fn has_artifact(cluster: &Cluster, node: usize, content: &[u8]) -> bool {
    fn contains(folder: &Path, name: &str) -> bool {
        let mut paths = fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
        paths.any(|path| path.ends_with(name) || contains(&path, name))
    }
    contains(&cluster.members[node].dir().join("artifacts"), &digest_of(content).to_string())
}

/// Stops the only node, and starts it again after `meanwhile`.
async fn stop_and_start(cluster: &mut Cluster, meanwhile: impl FnOnce(&Path)) {
    let node = &mut cluster.members[0];
    node.running().signal(Signal::TERM);
    assert_eq!(node.running().ended(TIMEOUT).await, 0);
    meanwhile(node.dir());
    cluster.restart(0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_frozen_image_resumes_and_ends_with_its_node() {
    let Some(base) = base_layer().await else { return };
    let settings = format!("{ISOLATED}[tune.process]\nidle-timeout = \"100ms\"\nfree-memory-percent = 0\n");
    let mut cluster = Cluster::start_with(EXE, 1, &settings).await;
    // Unique, to find the process by.
    let realm = format!("frozen-{}", std::process::id());
    let command = ["httpd", "-f", "-p", "80", "-r", &realm];
    let server = serde_json::json!({ "Cmd": command, "WorkingDir": "/www" });
    deploy_archive(&cluster, "site", &saved_image(&server, &[base, page_layer("one")]), &[]).await.success();
    let has_state = async |expected: Option<char>| {
        let state = process_state(&command);
        if state == expected { Ok(()) } else { Err(format!("{state:?}")) }
    };

    for signal in [Signal::KILL, Signal::TERM] {
        for _ in 0..2 {
            expect_reply(&cluster, 0, "site", "one").await;
            wait::until("the server to freeze", TIMEOUT, async || has_state(Some('T')).await).await;
        }
        cluster.members[0].running().signal(signal);
        wait::until("its end with the node", TIMEOUT, async || has_state(None).await).await;
        cluster.members[0].kill().await;
        cluster.restart(0).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopped_node_keeps_its_unpacked_layers_and_can_do_without_them() {
    let Some(base) = base_layer().await else { return };
    let mut cluster = Cluster::start_with(EXE, 1, ISOLATED).await;
    let page = page_layer("one");
    deploy_archive(&cluster, "site", &saved_image(&web_server(80), &[base, page.clone()]), &[]).await.success();
    expect_reply(&cluster, 0, "site", "one").await;

    // The link shows whether the same file serves after the start.
    let link = cluster.root().join("link");
    let kept_page = format!("programs.kept/{}/0", digest_of(&page));
    stop_and_start(&mut cluster, |directory| fs::hard_link(directory.join(kept_page), &link).unwrap()).await;
    expect_reply(&cluster, 0, "site", "one").await;
    assert_eq!(fs::metadata(&link).unwrap().nlink(), 3, "the link, the layer and the image's tree");

    stop_and_start(&mut cluster, |directory| fs::remove_dir_all(directory.join("programs.kept")).unwrap()).await;
    expect_reply(&cluster, 0, "site", "one").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_image_and_a_script_outlast_the_replacement_of_their_node_and_a_restore() {
    let Some(base) = base_layer().await else { return };
    let mut cluster = Cluster::start_with(EXE, 1, ISOLATED).await;
    deploy_archive(&cluster, "site", &saved_image(&web_server(80), &[base, page_layer("one")]), &[]).await.success();
    let script = cluster.root().join("script.js");
    fs::write(&script, SCRIPT).unwrap();
    cluster.onrush(0, &["deploy", "script", "--js", script.to_str().unwrap()]).await.success();

    let successor = cluster.join("n2").await;
    cluster.onrush(successor, &["node", "drain", "n1"]).await.success();
    cluster.members[0].kill().await;
    cluster.onrush(successor, &["node", "remove", "n1"]).await.success();
    expect_reply(&cluster, successor, "site", "one").await;
    expect_reply(&cluster, successor, "script", "script").await;

    let backup = cluster.root().join("backup.tar").display().to_string();
    cluster.onrush(successor, &["backup", &backup]).await.success();
    let mut restored = Cluster::new(EXE, 1, ISOLATED);
    let directory = restored.members[0].dir().display().to_string();
    let restore = ["restore", &backup, "--data-dir", &directory, "--insecure", "--name", "n1"];
    process::run(Path::new(EXE), &restore).await.success();
    restored.start_all().await;
    expect_reply(&restored, 0, "site", "one").await;
    expect_reply(&restored, 0, "script", "script").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_store_refuses_an_image_until_a_removed_function_has_freed_its_layers() {
    let Some(base) = base_layer().await else { return };
    let large = |byte: u8| FakeLayer::default().file("www/index.html", [byte]).file("large", vec![byte; 4 << 20]);
    let image = |byte: u8| saved_image(&web_server(80), &[base.clone(), large(byte).finish()]);
    // Room for one large layer.
    let store = format!("max-total = {}\ncollect-after = \"5s\"\nrepair-interval = \"1s\"\n", base.len() + (6 << 20));
    let cluster = Cluster::start_with(EXE, 1, &format!("{ISOLATED}[tune.artifacts]\n{store}")).await;
    deploy_archive(&cluster, "first", &image(b'1'), &[]).await.success();
    deploy_archive(&cluster, "small", &saved_image(&web_server(80), &[base.clone(), page_layer("s")]), &[])
        .await
        .success();

    let refused = deploy_archive(&cluster, "second", &image(b'2'), &[]).await;
    assert!(refused.code != 0 && refused.stderr.contains("max-total"), "{refused:?}");
    expect_reply(&cluster, 0, "first", "1").await;
    let first_layer = large(b'1').finish();
    assert!(has_artifact(&cluster, 0, &first_layer));

    cluster.onrush(0, &["remove", "first"]).await.success();
    let is_freed = async || match (has_artifact(&cluster, 0, &first_layer), count_unpacked(&cluster, 0, "layer-")) {
        (false, 2) => Ok(()),
        left => Err(format!("stored, and unpacked layers: {left:?}")),
    };
    wait::until("the deletion of the layer", TIMEOUT, is_freed).await;
    expect_reply(&cluster, 0, "small", "s").await;
    deploy_archive(&cluster, "second", &image(b'2'), &[]).await.success();
    expect_reply(&cluster, 0, "second", "2").await;
}
