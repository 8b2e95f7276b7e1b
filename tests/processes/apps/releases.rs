//! `up` as one release, with environments and saved contexts.

use std::{fs, os::unix::fs::PermissionsExt as _, path::Path};

use onrush_tests::{
    Cluster,
    cluster::TIMEOUT,
    guests, private,
    process::{self, Output},
    wait,
};

use super::{EXE, up, write_manifest};

/// Each function with its variable `RELEASE`.
async fn live(cluster: &Cluster, node: usize) -> String {
    let functions = cluster.onrush(node, &["list", "--fresh", "-o", "json"]).await.json();
    let functions = functions.as_array().unwrap().iter();
    let described = functions.map(|it| format!("{}={}", it["name"], it["environment"]["RELEASE"]).replace('"', ""));
    described.collect::<Vec<_>>().join(" ")
}

fn shop(release: u8, rest: &str) -> String {
    format!(
        "app = 'shop'\n[defaults]\nsource = HELLO\nenvironment = {{ RELEASE = '{release}' }}\n[function.web]\n{rest}"
    )
}

fn billed_by(name: &str) -> String {
    format!(
        "[function.{name}]\n[[schedule]]\nfunction = '{name}'\nevery = '1h'\n[workflow.{name}]\nsteps = ['{name}']\n\
         [[route]]\nhost = 'pay.test'\nfunction = '{name}'\n"
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn a_release_with_problems_changes_nothing() {
    let cluster = Cluster::start(EXE, 1).await;
    up(&cluster, &shop(1, "[function.jobs]"), &[]).await.success();

    let secrets = up(&cluster, &shop(2, "secrets = ['a-key']\n[function.jobs]\nsecrets = ['b-key']"), &[]).await;
    assert!(secrets.code == 1 && ["a-key", "b-key"].iter().all(|name| secrets.stderr.contains(name)), "{secrets:?}");

    // Only the node finds this, after `jobs` is compiled.
    fs::write(cluster.root().join("empty.wasm"), b"\0asm\x0d\0\x01\0").unwrap();
    let code = up(&cluster, &shop(2, "source = 'empty.wasm'\n[function.jobs]"), &[]).await;
    assert!(code.code == 1 && code.stderr.contains("web.default"), "{code:?}");

    let plan = up(&cluster, &shop(2, "[function.mail]"), &["--dry-run", "--prune"]).await.success();
    for line in ["would remove function jobs", "would add function mail", "would change function web (environment)"] {
        assert!(plan.contains(line), "{plan}");
    }
    assert_eq!(live(&cluster, 0).await, "jobs=1 web=1");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_renamed_function_stops_and_a_rollback_returns_it_after_prune_and_a_restart() {
    let mut cluster = Cluster::start(EXE, 3).await;
    up(&cluster, &shop(1, &billed_by("billing")), &[]).await.success();

    let renamed = up(&cluster, &shop(2, &billed_by("invoices")), &[]).await;
    assert!(renamed.stderr.contains("no longer in the manifest: function billing, workflow billing"), "{renamed:?}");
    let schedules = cluster.onrush(0, &["schedule", "list"]).await.success();
    assert!(schedules.contains("invoices") && !schedules.contains("billing"), "{schedules}");
    up(&cluster, &shop(2, &billed_by("invoices")), &["--prune"]).await.success();
    assert_eq!(live(&cluster, 1).await, "invoices=2 web=2");

    for member in &mut cluster.members {
        member.kill().await;
    }
    cluster.start_all().await;
    let joined = cluster.join("n4").await;
    let manifest = write_manifest(&cluster, &shop(2, ""));
    let said = cluster.onrush(joined, &["rollback", "-f", &manifest]).await.success();
    assert!(said.contains("release 4 of shop.default is live, and restores release 1 ("), "{said}");
    assert_eq!(live(&cluster, 2).await, "billing=1 web=1");

    let run = cluster.onrush(1, &["workflow", "start", "billing"]).await.success();
    assert!(cluster.onrush(2, &["result", run.trim(), "--wait", "30s"]).await.success().contains("Hello"));
    let app = cluster.onrush(joined, &["app", "describe", "shop", "-o", "json"]).await.json();
    assert_eq!(app["releases"][0]["restores"], 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn earlier_releases_and_grants_outlast_the_replacement_of_their_node() {
    let mut cluster = Cluster::start(EXE, 1).await;
    up(&cluster, &shop(1, &billed_by("billing")), &[]).await.success();
    up(&cluster, &shop(2, "source = ECHO"), &["--prune"]).await.success();
    cluster.onrush(0, &["host", "grant", "pay.test", "-n", "default"]).await.success();

    let successor = cluster.join("n2").await;
    cluster.onrush(successor, &["node", "drain", "n1"]).await.success();
    cluster.members[0].kill().await;
    cluster.onrush(successor, &["node", "remove", "n1"]).await.success();

    cluster.onrush(successor, &["rollback", "--app", "shop"]).await.success();
    assert!(cluster.onrush(successor, &["invoke", "billing"]).await.success().contains("Hello"));
    assert!(cluster.onrush(successor, &["host", "list"]).await.success().contains("pay.test"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_cluster_has_the_grants_and_the_code_of_earlier_releases() {
    let original = Cluster::start(EXE, 1).await;
    up(&original, &shop(1, &billed_by("billing")), &[]).await.success();
    up(&original, &shop(2, "source = ECHO"), &["--prune"]).await.success();
    original.onrush(0, &["host", "grant", "pay.test", "-n", "default"]).await.success();
    original.onrush(0, &["stream", "grant", "ORDERS", "-n", "default"]).await.success();
    let file = original.root().join("backup").display().to_string();
    original.onrush(0, &["backup", &file]).await.success();

    let mut restored = Cluster::new(EXE, 1, "");
    let (folder, name) = (restored.members[0].dir().to_str().unwrap(), &restored.members[0].name);
    process::run(EXE.as_ref(), &["restore", &file, "--data-dir", folder, "--name", name, "--insecure"]).await.success();
    restored.start_all().await;
    restored.onrush(0, &["rollback", "--app", "shop"]).await.success();
    assert!(restored.onrush(0, &["invoke", "billing"]).await.success().contains("Hello"));
    assert!(restored.onrush(0, &["workflow", "list"]).await.success().contains("billing"));
    assert!(restored.onrush(0, &["host", "list"]).await.success().contains("pay.test"));
    assert!(restored.onrush(0, &["stream", "list"]).await.success().contains("ORDERS"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_undoes_a_hotfix_and_prune_spares_published_versions() {
    let cluster = Cluster::start(EXE, 1).await;
    for release in [1, 2] {
        up(&cluster, &shop(release, "[function.jobs]"), &[]).await.success();
    }
    let hotfix = up(&cluster, &shop(3, "[function.jobs]"), &["web"]).await;
    assert!(hotfix.code == 0 && hotfix.stderr.contains("not one of its releases"), "{hotfix:?}");
    cluster.onrush(0, &["rollback", "--app", "shop"]).await.success();
    assert_eq!(live(&cluster, 0).await, "jobs=2 web=2");

    cluster.onrush(0, &["publish", "jobs"]).await.success();
    assert!(up(&cluster, &shop(4, ""), &["--prune"]).await.stderr.contains("onrush remove jobs.default"));
    assert_eq!(live(&cluster, 0).await, "jobs=2 web=2");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_keeps_an_added_function_with_published_versions() {
    let cluster = Cluster::start(EXE, 1).await;
    up(&cluster, &shop(1, ""), &[]).await.success();
    up(&cluster, &shop(2, "[function.pay]\n[function.mail]"), &[]).await.success();
    cluster.onrush(0, &["publish", "pay"]).await.success();
    cluster.onrush(0, &["rollback", "--app", "shop"]).await.success();
    assert_eq!(live(&cluster, 0).await, "pay=2 web=1");
    assert!(cluster.onrush(0, &["invoke", "pay@1"]).await.success().contains("Hello"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_release_names_what_it_takes_from_others() {
    let cluster = Cluster::start(EXE, 1).await;
    up(&cluster, &shop(1, &billed_by("billing")), &[]).await.success();
    up(&cluster, "app = 'blog'\n[function.blog]\nsource = HELLO\ncalls = ['billing']", &[]).await.success();
    let pruned = up(&cluster, &shop(2, ""), &["--prune", "--dry-run"]).await;
    assert!(pruned.stderr.contains("it still needs billing.default"), "{pruned:?}");

    let staging = shop(2, "[[route]]\nhost = 'pay.test'\npath = '/cart'\nfunction = 'web'");
    let taken = up(&cluster, &staging, &["-n", "staging"]).await;
    assert!(taken.code == 1 && taken.stderr.contains("namespace default serves pay.test"), "{taken:?}");
    cluster.onrush(0, &["host", "grant", "pay.test", "-n", "staging"]).await.success();
    up(&cluster, &staging, &["-n", "staging", "--dry-run"]).await.success();
    cluster.onrush(0, &["host", "revoke", "pay.test"]).await.success();

    up(&cluster, &shop(2, ""), &["-n", "shared"]).await.success();
    let first = ["route", "set", "a", "--host", "pay.test", "--path", "/a", "--function", "web", "-n", "shared"];
    cluster.onrush(0, &first).await.success();
    up(&cluster, &staging, &["-n", "shared", "--dry-run"]).await.success();

    cluster.onrush(0, &["host", "grant", "pay.test", "-n", "default"]).await.success();
    let granted = up(&cluster, &staging, &["-n", "staging"]).await;
    assert!(granted.code == 1 && granted.stderr.contains("is granted to namespace default"), "{granted:?}");

    cluster.onrush(0, &["host", "grant", "other.test", "-n", "staging"]).await.success();
    let set = cluster.onrush(0, &["route", "set", "x", "--host", "other.test", "--function", "billing"]).await;
    assert!(set.code == 1 && set.stderr.contains("is granted to namespace staging"), "{set:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_releases_never_mix() {
    let cluster = Cluster::start(EXE, 1).await;
    let releases = (1..=4).map(async |release| {
        let path = cluster.root().join(format!("{release}.toml"));
        let text = shop(release, "[function.jobs]").replace("HELLO", &format!("{:?}", guests::component("hello")));
        fs::write(&path, text).unwrap();
        cluster.onrush(0, &["up", "-f", path.to_str().unwrap()]).await
    });
    let outcomes = futures::future::join_all(releases).await;

    let has_lost = |up: &Output| up.stderr.contains("in the meantime") || up.stderr.contains("from another request");
    assert!(outcomes.iter().all(|up| up.code == 0 || has_lost(up)), "{outcomes:?}");
    let live = live(&cluster, 0).await;
    let is_whole = |(release, up): (u8, &Output)| up.code == 0 && live == format!("jobs={release} web={release}");
    assert!((1..).zip(&outcomes).any(is_whole), "{live}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_for_staging_deploys_staging_through_a_saved_context() {
    let root = tempfile::tempdir().unwrap();
    let mut node = private::member(EXE, "n1", root.path());
    let seeds = [node.peer()];
    private::start(&mut node, &seeds, None);
    node.running().ready(TIMEOUT).await;
    let admin = fs::read_to_string(node.dir().join("admin-token")).unwrap();
    let admin = async |arguments: &[&str]| private::onrush(&node, admin.trim(), arguments).await;
    let token = admin(&["token", "create", "ci", "--allow", "staging:deploy"]).await.success();
    let user = async |arguments: &[&str]| {
        let (folder, home) = (root.path().to_str().unwrap(), format!("XDG_CONFIG_HOME={}", root.path().display()));
        process::run(Path::new("env"), &[&["-C", folder, &home, EXE], arguments].concat()).await
    };

    let rest = "secrets = ['api-key']\n[[route]]\nhost = 'shop.test'\nfunction = 'web'\n\
                [env.staging]\nhosts = { 'shop.test' = 'staging.test' }\n[env.production]";
    let manifest = shop(1, rest).replace("HELLO", &format!("{:?}", guests::component("hello")));
    fs::write(root.path().join("onrush.toml"), manifest).unwrap();
    fs::write(root.path().join(".env"), "\u{feff}# keys\r\nexport API_KEY=\"a b\"\r\n").unwrap();
    let api = node.api().replace("http://", "https://");
    user(&["login", &api, "--token", token.trim(), "--name", "shop"]).await.success();
    let contexts = root.path().join("onrush/contexts.toml");
    assert_eq!(fs::metadata(&contexts).unwrap().permissions().mode() & 0o777, 0o600);
    fs::set_permissions(&contexts, fs::Permissions::from_mode(0o640)).unwrap();
    let open = user(&["list", "-n", "staging"]).await;
    assert!(open.code == 1 && open.stderr.contains("chmod 600"), "{open:?}");
    fs::set_permissions(&contexts, fs::Permissions::from_mode(0o600)).unwrap();
    user(&["secret", "import", ".env", "-n", "staging"]).await.success();

    let refused = user(&["up", "--env", "staging"]).await;
    assert!(refused.stderr.contains("onrush host grant staging.test -n staging"), "{refused:?}");
    admin(&["host", "grant", "staging.test", "-n", "staging"]).await.success();
    user(&["up", "--env", "staging"]).await.success();
    assert_eq!(user(&["app", "list", "-o", "json"]).await.json()[0]["releases"][0]["author"], "token:ci");

    assert!(user(&["up", "--env", "production"]).await.stderr.contains("does not allow production:deploy"));
    assert_eq!(user(&["up", "--env", "staging", "-n", "production"]).await.code, 2);
    let other_host = user(&["route", "set", "x", "-n", "staging", "--host", "shop.test", "--function", "web"]).await;
    assert!(other_host.stderr.contains("*:deploy"), "{other_host:?}");
    // The saved token goes to no other address.
    assert_ne!(user(&["--api", &api, "list"]).await.code, 0);
    assert!(admin(&["secret", "set", "x", "--value", "x", "-n", "onrush-acme"]).await.stderr.contains("is reserved"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_run_keeps_its_data_across_a_signal_and_shows_each_step() {
    let cluster = Cluster::start_with(EXE, 1, "[tune.workflows]\nmax-time = '20s'").await;
    let steps =
        "[{ function = 'echo', path = '/first' }, { signal = 'paid', timeout = '30d', into = 'payment' }, 'echo']";
    up(&cluster, &format!("[function.echo]\nsource = ECHO\n[workflow.order]\nsteps = {steps}"), &[]).await.success();

    // Too large for its row.
    let order = format!(r#"{{"note":"{}"}}"#, "x".repeat(70_000));
    let run = cluster.onrush(0, &["workflow", "start", "order", "-d", &order]).await.success();
    let run = run.trim();
    wait::until("the first step's output", TIMEOUT, async || {
        let output = cluster.onrush(0, &["workflow", "output", run, "1"]).await;
        if output.stdout == order { Ok(()) } else { Err(output.stderr) }
    })
    .await;
    cluster.onrush(0, &["workflow", "signal", run, "paid", "-d", r#"{"by":"card"}"#]).await.success();

    let result = cluster.onrush(0, &["result", run, "--wait", "30s"]).await.json();
    assert_eq!((result["note"].as_str().unwrap().len(), &result["payment"]["by"]), (70_000, &"card".into()));
    assert!(cluster.onrush(0, &["workflow", "input", run, "1"]).await.success() == order);
    assert!(cluster.onrush(0, &["workflow", "input", run, "2"]).await.success() == order);
    assert_eq!(cluster.onrush(0, &["workflow", "input", run, "4"]).await.code, 1);
}
