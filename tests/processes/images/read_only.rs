//! What the start of an image may write, and what its calls may.

use onrush_image::fake::{FakeLayer, saved_image};
use onrush_tests::{Cluster, cluster::TIMEOUT, wait};
use serde_json::json;

use super::{EXE, ISOLATED, base_layer, deploy_archive, run_script};

/// Prints those of these files that a call can write.
const PROBE: &str = "for path in /new /etc/started a.txt counter uploads/a logs/a made/tmp/a /data/a /tmp/a /var/log/a \
                     ~/.cache/a; do (echo x >> $path) 2>/dev/null && echo $path; done | xargs";

const DISPOSABLE: &str = "/tmp/a /var/log/a /root/.cache/a\n";

fn image(base: &[u8], setup: &str) -> Vec<u8> {
    let files = FakeLayer::default().file("www/a.txt", "a").file("www/uploads/b", "").file("www/logs/b", "");
    let run = json!({ "Cmd": ["sh", "-c", format!("{setup} && exec httpd -f -p $PORT")], "WorkingDir": "/www" });
    saved_image(&run, &[base.to_vec(), files.finish()])
}

async fn probe(cluster: &Cluster) -> String {
    run_script(cluster, "site", &format!("cd /www; {PROBE}")).await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_start_writes_anywhere_and_calls_only_to_scratch_and_disposable_folders() {
    let Some(base) = base_layer().await else { return };
    let cluster = Cluster::start_with(EXE, 1, ISOLATED).await;
    let archive = image(&base, "echo yes > /etc/started && mkdir -p made/tmp && exec 3>> logs/open");
    for flags in [&[][..], &["--user", "root", "--no-init"]] {
        deploy_archive(&cluster, "site", &archive, flags).await.success();
        assert_eq!(probe(&cluster).await, format!("logs/a made/tmp/a {DISPOSABLE}"), "{flags:?}");
        assert_eq!(run_script(&cluster, "site", "cat /etc/started").await, "yes\n");
    }

    run_script(&cluster, "site", "touch /www/uploads/a 2> /proc/1/fd/2").await;
    wait::until("the hint in the log", TIMEOUT, async || {
        let log = cluster.onrush(0, &["logs", "site"]).await.success();
        if log.contains(r#""/www/uploads/a" is read-only"#) && log.contains("S3") { Ok(()) } else { Err(log) }
    })
    .await;

    let flags = ["--scratch", "a.txt", "--scratch", "file:counter", "--scratch", "/data"];
    deploy_archive(&cluster, "site", &archive, &flags).await.success();
    assert_eq!(probe(&cluster).await, format!("a.txt counter logs/a made/tmp/a /data/a {DISPOSABLE}"));
    assert_eq!(run_script(&cluster, "site", "cat /www/a.txt").await, "ax\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_that_the_start_keeps_open_is_refused_with_the_line_that_allows_it() {
    let Some(base) = base_layer().await else { return };
    let cluster = Cluster::start_with(EXE, 1, ISOLATED).await;
    let archive = image(&base, "exec 3>> app.log");
    let refused = deploy_archive(&cluster, "site", &archive, &[]).await;
    assert!(refused.code == 1 && refused.stderr.contains(r#"scratch = ["/www/app.log"]"#), "{refused:?}");
    deploy_archive(&cluster, "site", &archive, &["--scratch", "/www/app.log"]).await.success();
}
