//! What the entry points of images expect of a container. `tests/checks/containers.sh` compares more with Docker.

use onrush_image::fake::{FakeLayer, saved_image};
use onrush_tests::{Cluster, cluster::TIMEOUT, wait};
use serde_json::json;

use super::{EXE, ISOLATED, base_layer, deploy_archive, get, page_layer, process_state, run_script};

#[tokio::test(flavor = "multi_thread")]
async fn calls_go_to_the_port_with_http_and_an_image_may_be_root_and_process_1() {
    let Some(base) = base_layer().await else { return };
    let mut cluster = Cluster::start_with(EXE, 1, ISOLATED).await;
    let java = FakeLayer::default().file("opt/java/lib/server/libjvm.so", "").finish();
    let layers = [base, page_layer("page"), java];
    let image = |script: &str| {
        let ports = json!({ "2222/tcp": {}, "8069/tcp": {}, "9000/tcp": {} });
        let run = json!({ "Cmd": ["sh", "-c", script], "ExposedPorts": ports, "Volumes": { "/var/cache/a": {} } });
        saved_image(&run, &layers)
    };
    let others = "nc -ll -p 2222 -e echo SSH-2.0 & nc -ll -p 9000 -e true &";

    for (script, cause) in [(&*format!("{others} wait"), "port 2222, but did not answer HTTP"), ("exit 1", "user = ")] {
        let refused = deploy_archive(&cluster, "site", &image(script), &["--start-timeout", "1s"]).await;
        assert!(refused.code == 1 && refused.stderr.contains(cause), "{refused:?}");
    }

    let server = image(&format!("{others} touch /var/cache/a/page && exec httpd -f -p 8069 -h /www"));
    let flags = ["--user", "root", "--no-init", "--memory", "64MiB", "--env", "JAVA_TOOL_OPTIONS=-Da=b"];
    deploy_archive(&cluster, "site", &server, &flags).await.success();
    assert_eq!(get(&cluster, 0, "site").await.unwrap(), "page");

    let host = cluster.root().display();
    for (script, output) in [
        ("cat /proc/1/comm", "httpd\n"),
        ("mkfifo /dev/pipe && echo x > /dev/null && echo written", "written\n"),
        ("echo ${JAVA_TOOL_OPTIONS#* }", "-XX:MaxRAM=67108864 -XX:MaxRAMPercentage=60.0 -Da=b\n"),
        // Only `CAP_SYS_CHROOT`.
        ("grep -E '^Cap(Prm|Eff|Bnd)' /proc/self/status | cut -f 2 | uniq", "0000000000040000\n"),
        ("mkdir /tmp/jail && cp /bin/busybox /tmp/jail && chroot /tmp/jail /busybox ls /..", "busybox\n"),
        (
            &format!("ls -d {host} /run/onrush /../usr 2>/dev/null; mount -t tmpfs x /tmp 2>/dev/null || echo denied"),
            "denied\n",
        ),
    ] {
        assert_eq!(run_script(&cluster, "site", script).await, output, "{script}");
    }

    // Unique, to find the process by.
    let seconds = format!("1001.{}", std::process::id());
    run_script(&cluster, "site", &format!("setsid sleep {seconds} >/dev/null 2>&1 &")).await;
    let is_running = async |expected: bool| {
        (process_state(&["sleep", &seconds]).is_some() == expected).then_some(()).ok_or_else(String::new)
    };
    wait::until("the background process", TIMEOUT, async || is_running(true).await).await;
    cluster.members[0].kill().await;
    wait::until("its end with the node", TIMEOUT, async || is_running(false).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn volumes_and_databases_of_an_image_are_refused_unless_scratch_covers_them() {
    let Some(base) = base_layer().await else { return };
    let cluster = Cluster::start_with(EXE, 1, ISOLATED).await;
    let system = FakeLayer::default().file("var/lib/rpm/rpmdb.sqlite", "").file("usr/share/proj/proj.db", "").finish();
    for (volume, file, setup, lost, scratch) in [
        ("/data", "www/a", "true", "/data", "/data"),
        ("/tmp", "usr/src/app/db.sqlite3", "true", "/usr/src/app/db.sqlite3", "."),
        ("/tmp", "www/a", "mkdir -p var && touch var/shop.db", "/www/var/shop.db", "var"),
        ("/tmp", "www/a", "touch /tmp/shop.db", "/tmp/shop.db", "/tmp"),
    ] {
        let command = ["sh", "-c", &format!("{setup} && exec httpd -f -p $PORT")];
        let run = json!({ "Cmd": command, "WorkingDir": "/www", "Volumes": { volume: {} } });
        let image = saved_image(&run, &[base.clone(), system.clone(), FakeLayer::default().file(file, "").finish()]);
        let refused = deploy_archive(&cluster, "site", &image, &[]).await;
        assert!(refused.code == 1 && refused.stderr.contains(&format!("scratch = [{lost:?}]")), "{refused:?}");
        deploy_archive(&cluster, "site", &image, &["--scratch", scratch]).await.success();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_run_in_an_image_without_its_entry_point() {
    let Some(base) = base_layer().await else { return };
    let cluster = Cluster::start_with(EXE, 1, ISOLATED).await;
    let image = saved_image(&super::web_server(80), &[base, page_layer("page")]);
    let flags = ["--no-init", "--before-release", "cat index.html; touch app.css"];
    let deployed = deploy_archive(&cluster, "site", &image, &flags).await;
    let has_output =
        ["before-release: page", r#"do not see it: "/www/app.css""#].map(|it| deployed.stderr.contains(it));
    assert!(deployed.code == 0 && has_output == [true; 2], "{deployed:?}");

    let output = cluster.onrush(0, &["run", "site", "--", "sh", "-c", "echo $A $(id -u) $(ls); exit 5"]).await;
    assert_eq!((output.code, &*output.stdout), (5, "image 1000 cgi-bin index.html\n"));
    let refused = deploy_archive(&cluster, "site", &image, &["--before-release", "touch shop.db"]).await;
    assert!(refused.code == 1 && refused.stderr.contains("the command wrote a database"), "{refused:?}");
}
