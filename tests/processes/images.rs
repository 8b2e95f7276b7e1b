//! Container images as functions, from archives and from a registry.

mod entry_points;
mod life_cycle;
mod read_only;
mod registry;

use std::{fs, path::Path};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use onrush_image::fake::{FakeLayer, saved_image};
use onrush_tests::{
    Cluster,
    cluster::TIMEOUT,
    process::{self, Output},
    skip, wait,
};
use serde_json::{Value, json};

use self::registry::{Registry, digest_of};
use crate::EXE;

const ISOLATED: &str = "process-isolation = \"available\"\n";

/// Runs the body of a request as a shell script.
const SHELL_CGI: &str = "#!/bin/sh\necho\nsh -c \"$(head -c \"$CONTENT_LENGTH\")\" 2>&1\n";

/// A client of the Runtime API that returns its arguments.
const LAMBDA_CLIENT: &str = r#"#!/bin/sh
api=http://$AWS_LAMBDA_RUNTIME_API/2018-06-01/runtime/invocation
while id=$(wget -Y off -S -q -O /dev/null "$api/next" 2>&1 | sed -n 's/.*request-id: //p'); do
  wget -Y off -q -O /dev/null --post-data "\"$*\"" "$api/$id/response"
done
"#;

/// A layer with BusyBox. None if the test cannot run.
async fn base_layer() -> Option<Vec<u8>> {
    let Some(busybox) = skip::find_program("busybox") else {
        skip::missing_tool("busybox-static is not installed");
        return None;
    };
    let sandbox = std::process::Command::new("bwrap").args(["--unshare-all", "--dev-bind", "/", "/", "true"]).output();
    if !sandbox.is_ok_and(|output| output.status.success()) {
        skip::no_sandbox("this host does not support namespaces");
        return None;
    }
    let names = process::run(&busybox, &["--list"]).await.success();
    let layer = FakeLayer::default().file("bin/busybox", fs::read(busybox).unwrap());
    let applets = names.lines().filter(|name| *name != "busybox");
    let layer = applets.fold(layer, |layer, name| layer.symlink(&format!("bin/{name}"), "busybox"));
    let layer = layer.file("etc/passwd", "root:x:0:0::/root:/bin/sh\nwww:x:33:33::/www:/bin/sh\n");
    Some(layer.file("www/cgi-bin/sh", SHELL_CGI).file("var/runtime/bootstrap", LAMBDA_CLIENT).finish())
}

fn page_layer(text: &str) -> Vec<u8> {
    FakeLayer::default().file("www/index.html", text).finish()
}

/// The configuration of a web server that ignores `$PORT`.
fn web_server(port: u16) -> Value {
    json!({ "Entrypoint": ["httpd"], "Cmd": ["-f", "-p", port.to_string()], "WorkingDir": "/www", "Env": ["A=image"] })
}

async fn deploy_archive(cluster: &Cluster, name: &str, archive: &[u8], flags: &[&str]) -> Output {
    let path = cluster.root().join("image.tar");
    fs::write(&path, archive).unwrap();
    cluster.onrush(0, &[&["deploy", name, "--image", path.to_str().unwrap()], flags].concat()).await
}

async fn get(cluster: &Cluster, node: usize, name: &str) -> Result<String, String> {
    let (status, _, body) = cluster.call(node, &format!("/function/{name}/")).await.map_err(|it| it.to_string())?;
    let text = String::from_utf8_lossy(&body).into_owned();
    if status == 200 { Ok(text) } else { Err(format!("{status}: {text}")) }
}

async fn run_script(cluster: &Cluster, name: &str, script: &str) -> String {
    let url = format!("{}/function/{name}/cgi-bin/sh", cluster.members[0].gateway());
    cluster.http.post(url).body(script.to_owned()).send().await.unwrap().text().await.unwrap()
}

/// The state of a process of this machine with this command line, such as `T` for a stopped one.
fn process_state(command: &[&str]) -> Option<char> {
    let line = format!("{}\0", command.join("\0"));
    let mut folders = fs::read_dir("/proc").unwrap().flatten().map(|process| process.path());
    let folder = folders.find(|folder| fs::read_to_string(folder.join("cmdline")).is_ok_and(|own| own == line))?;
    fs::read_to_string(folder.join("stat")).ok()?.rsplit_once(") ")?.1.chars().next()
}

/// The number of unpacked layers or trees of a node.
fn count_unpacked(cluster: &Cluster, node: usize, prefix: &str) -> usize {
    let entries = fs::read_dir(cluster.members[node].dir().join("programs")).unwrap().flatten();
    entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(prefix)).count()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_image_runs_with_its_own_settings_in_a_small_writable_root() {
    let Some(base) = base_layer().await else { return };
    // Also without isolation, an image gets a sandbox.
    let mut cluster = Cluster::start_with(EXE, 1, "process-isolation = \"none\"\n").await;
    let layers = [base, page_layer("one")];
    let archive = saved_image(&web_server(80), &layers);
    deploy_archive(&cluster, "site", &archive, &["--memory", "32MiB", "--env", "B=own", "--scratch", "."])
        .await
        .success();
    assert_eq!(get(&cluster, 0, "site").await.unwrap(), "one");

    let host = cluster.root().display();
    for (script, output) in [
        ("echo $(id -u) $A $B $HOME $(hostname -i) ${AWS_REGION-none}", "1000 image own /root 127.0.0.1 none\n"),
        ("chown -R www /www && echo two > /www/index.html && echo x > /dev/shm/x && cat /www/index.html", "two\n"),
        ("head -c 40m /dev/zero > /large 2>/dev/null; test $(wc -c < /large) -le 33554432 && echo full", "full\n"),
        ("echo logged > /proc/1/fd/1 && echo written", "written\n"),
        ("grep ^Cap /proc/self/status | cut -f 2 | uniq", "0000000000000000\n"),
        (
            &format!("ls -d {host} /run/onrush /usr 2>/dev/null; mount -t tmpfs x /tmp 2>/dev/null || echo denied"),
            "denied\n",
        ),
    ] {
        assert_eq!(run_script(&cluster, "site", script).await, output, "{script}");
    }

    // It shares the layers, has a port that must be detected, and does not see the changes.
    let other = saved_image(&web_server(4321), &layers);
    let deployed = deploy_archive(&cluster, "other", &other, &["--user", "root"]).await;
    assert!(deployed.code == 0 && deployed.stderr.contains("calls go to port 4321"), "{deployed:?}");
    assert_eq!(run_script(&cluster, "other", "id -u; cat /www/index.html").await, "0\none");
    assert_eq!(count_unpacked(&cluster, 0, "layer-"), 2);

    // Unique, to find the process by.
    let seconds = format!("1000.{}", std::process::id());
    run_script(&cluster, "site", &format!("setsid sleep {seconds} >/dev/null 2>&1 &")).await;
    let is_running = async |expected: bool| {
        (process_state(&["sleep", &seconds]).is_some() == expected).then_some(()).ok_or_else(String::new)
    };
    wait::until("the background process", TIMEOUT, async || is_running(true).await).await;
    cluster.members[0].kill().await;
    wait::until("its end with the node", TIMEOUT, async || is_running(false).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pulled_image_outlives_its_registry_a_new_node_and_a_restart() {
    let Some((base, registry)) = base_layer().await.zip(Registry::start(true).await) else { return };
    let mut cluster = Cluster::start_with(EXE, 3, ISOLATED).await;
    let deploy = async |cluster: &Cluster, reference: &str, password: &str| {
        let auths = json!({ "auths": { &registry.address: { "auth": STANDARD.encode(format!("ada:{password}")) } } });
        fs::write(cluster.root().join("config.json"), auths.to_string()).unwrap();
        let config = format!("DOCKER_CONFIG={}", cluster.root().display());
        let api = cluster.members[0].api();
        process::run(Path::new("env"), &[&config, EXE, "deploy", "site", "--image", reference, "--api", &api]).await
    };
    let reference = registry.push("site", &web_server(80), &[base.clone(), page_layer("one")]).await;
    let broken = registry.push("broken", &web_server(80), &[page_layer("broken")]).await;
    registry.damage(&page_layer("broken"));
    for (reference, password, cause) in [
        (&reference, "wrong", "the stored credentials are wrong"),
        (&format!("{reference}.1"), "right", "not found in the registry"),
        (&broken, "right", "layer 1 of 1"),
    ] {
        let refused = deploy(&cluster, reference, password).await;
        assert!(refused.code == 1 && refused.stderr.lines().last().unwrap().contains(cause), "{refused:?}");
    }

    deploy(&cluster, &reference, "right").await.success();
    registry.push("site", &web_server(80), &[base.clone(), page_layer("two")]).await;
    let again = deploy(&cluster, &reference, "right").await;
    assert!(again.stderr.contains("uploading layer 2 of 2") && !again.stderr.contains("layer 1"), "{again:?}");
    registry.stop().await;

    let joined = cluster.join("n4").await;
    for node in 0..joined {
        cluster.onrush(0, &["node", "cordon", &cluster.members[node].name]).await.success();
    }
    for member in &mut cluster.members {
        member.kill().await;
    }
    cluster.start_all().await;
    assert_eq!(wait::until("a call", TIMEOUT, async || get(&cluster, joined, "site").await).await.0, "two");
    assert!(count_unpacked(&cluster, joined, "layer-") >= 2, "the new node runs it");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_has_the_layers_of_all_versions() {
    let Some(base) = base_layer().await else { return };
    let cluster = Cluster::start_with(EXE, 1, ISOLATED).await;
    for text in ["one", "two"] {
        deploy_archive(&cluster, "site", &saved_image(&web_server(80), &[base.clone(), page_layer(text)]), &[])
            .await
            .success();
    }
    let backup = cluster.root().join("backup.tar");
    cluster.onrush(0, &["backup", backup.to_str().unwrap()]).await.success();

    let mut restored = Cluster::new(EXE, 1, ISOLATED);
    let directory = restored.members[0].dir().to_str().unwrap().to_owned();
    process::run(
        Path::new(EXE),
        &["restore", backup.to_str().unwrap(), "--data-dir", &directory, "--insecure", "--name", "n1"],
    )
    .await
    .success();
    restored.start_all().await;
    restored.onrush(0, &["rollback", "site"]).await.success();
    assert_eq!(get(&restored, 0, "site").await.unwrap(), "one");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bad_image_is_refused_and_leaves_no_files() {
    let Some(base) = base_layer().await else { return };
    let cluster = Cluster::start_with(EXE, 1, &format!("{ISOLATED}[tune.process]\nunpacked-bytes = \"4MiB\"\n")).await;
    let with_layer = |layer: FakeLayer| saved_image(&web_server(80), &[base.clone(), layer.finish()]);
    let layer = FakeLayer::default;
    let mut changed = with_layer(layer().file("a", "original"));
    let position = changed.windows(8).rposition(|bytes| bytes == b"original").unwrap();
    changed[position] = b'O';
    for (archive, flags, cause) in [
        (saved_image(&json!({}), std::slice::from_ref(&base)), &[][..], "has no command"),
        (with_layer(layer().file("../escaped", "1")), &[], "outside of the image's root"),
        (with_layer(layer().symlink("out", "../etc").file("out/passwd", "1")), &[], "below the link"),
        (with_layer(layer().file("zeros", vec![0; 5 << 20])), &[], "larger than 4 MiB unpacked"),
        (with_layer(layer()), &["--user", "ada"], "no \"ada\" in /etc/passwd"),
        (saved_image(&web_server(80), &[page_layer("")]), &["--command", "serve"], "needs /bin/sh"),
        (changed, &[], &*digest_of(&layer().file("a", "original").finish()).short()),
    ] {
        let refused = deploy_archive(&cluster, "bad", &archive, flags).await;
        assert!(refused.code == 1 && refused.stderr.contains(cause), "{cause}: {refused:?}");
    }

    let left = async || match count_unpacked(&cluster, 0, "layer-") + count_unpacked(&cluster, 0, "image-") {
        0 => Ok(()),
        count => Err(format!("{count} folders")),
    };
    wait::until("the deletion of unpacked files", TIMEOUT, left).await;
    assert_eq!(cluster.onrush(0, &["list", "-o", "json"]).await.json(), json!([]));
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_pull_for_the_lambda_and_openfaas_apis_from_permitted_registries() {
    let Some((base, registry)) = base_layer().await.zip(Registry::start(false).await) else { return };
    let settings = format!("{ISOLATED}[tune.api]\nregistries = [\"{}/team\"]\n", registry.address);
    let cluster = Cluster::start_with(EXE, 1, &settings).await;
    let post = async |path: &str, document: Value| {
        let response =
            cluster.http.post(format!("{}{path}", cluster.members[0].api())).json(&document).send().await.unwrap();
        (response.status().as_u16(), response.text().await.unwrap())
    };

    let site = registry.push("team/site", &web_server(8080), &[base.clone(), page_layer("one")]).await;
    assert_eq!(post("/system/functions", json!({ "service": "site", "image": site })).await.0, 202);
    assert_eq!(get(&cluster, 0, "site").await.unwrap(), "one");
    let (status, text) = post("/system/functions", json!({ "service": "b", "image": site.replace("team", "b") })).await;
    assert!(status == 400 && text.contains("[tune.api] registries"), "{text}");

    let run = json!({ "Entrypoint": ["/var/runtime/bootstrap"], "Cmd": ["app.handler"] });
    let job = registry.push("team/job", &run, &[base]).await;
    let create = json!({
        "FunctionName": "job", "PackageType": "Image", "Code": { "ImageUri": job }, "Timeout": 30,
        "Role": "arn:aws:iam::000000000000:role/any", "ImageConfig": { "Command": ["other.handler"] },
    });
    let (status, text) = post("/2015-03-31/functions", create).await;
    assert!(status == 201 && text.contains(r#""PackageType":"Image""#), "{text}");
    assert_eq!(post("/2015-03-31/functions/job/invocations", json!({})).await, (200, "\"other.handler\"".to_owned()));

    cluster.onrush(0, &["deploy", "direct", "--image", &job]).await.success();
    assert_eq!(get(&cluster, 0, "direct").await.unwrap(), "app.handler");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_managed_runtime_runs_on_its_base_image_also_when_that_cannot_be_fetched_again() {
    let Some(base) = base_layer().await else { return };
    let folder = tempfile::tempdir().unwrap();
    let archive = folder.path().join("base.tar");
    fs::write(&archive, saved_image(&json!({ "Cmd": ["node"], "Env": ["A=base"] }), &[base])).unwrap();
    let settings = format!("{ISOLATED}[tune.api.base-images]\n\"nodejs22.x\" = {archive:?}\n");
    let cluster = Cluster::start_with(EXE, 1, &settings).await;
    let package = tempfile::tempdir().unwrap();
    let source = package.path().to_str().unwrap();
    let command =
        "! touch new && echo $A >> a.txt && echo $(cat a.txt page) > www/index.html && httpd -f -p $PORT -h www";
    let deploy = ["deploy", "site", "--process", source, "--runtime", "nodejs", "--command", command];
    let deploy = [&deploy[..], &["--scratch", "www", "--scratch", "a.txt"]].concat();

    for (text, is_replaced) in [("one", false), ("two", true)] {
        fs::write(package.path().join("page"), text).unwrap();
        let deployed = cluster.onrush(0, &deploy).await;
        assert_eq!(deployed.stderr.contains("the previous version's image is kept"), is_replaced, "{deployed:?}");
        assert_eq!(get(&cluster, 0, "site").await.unwrap(), format!("base {text}\n"));
        fs::write(&archive, "damaged").unwrap();
    }

    // The node's own interpreter is not a substitute.
    let refused = cluster.onrush(0, &[&["deploy", "new"], &deploy[2..]].concat()).await;
    assert!(refused.code == 1 && refused.stderr.contains("cannot fetch the base image of nodejs"), "{refused:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_release_pulls_its_base_image_once_and_clients_learn_its_c_library() {
    let Some((base, registry)) = base_layer().await.zip(Registry::start(false).await) else { return };
    let musl = FakeLayer::default().file("lib/ld-musl-x86_64.so.1", "").finish();
    let image = registry.push("python", &json!({}), &[base, musl]).await;
    let settings = format!("{ISOLATED}[tune.api.base-images]\n\"python3.12\" = {image:?}\n");
    let cluster = Cluster::start_with(EXE, 1, &settings).await;
    let url = format!("{}/v1/platform?runtime=python", cluster.members[0].api());
    let platform: Value = cluster.http.get(url).send().await.unwrap().json().await.unwrap();
    assert_eq!(platform["c_library"], "musl");

    let project = tempfile::tempdir().unwrap();
    let manifest = "[defaults]\nruntime = 'python'\ncommand = 'httpd -f -p $PORT'\n[function.a]\n[function.b]\n";
    fs::write(project.path().join("onrush.toml"), manifest).unwrap();
    for releases in 1..=2 {
        cluster.onrush(0, &["up", "-f", project.path().to_str().unwrap()]).await.success();
        assert_eq!(registry.count_pulls("python"), releases);
    }
}
