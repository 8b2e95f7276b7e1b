//! One slip does not change production: environments, previews, pipelines, and contexts that outlive a node.

use std::{fs, path::Path, process::Stdio, time::SystemTime};

use onrush_tests::{
    Cluster,
    cluster::TIMEOUT,
    guests,
    process::{self, Output},
    wait,
};
use serde_json::json;

use super::{EXE, up, write_manifest};

const SHOP: &str = "app = 'shop'\n[function.web]\nsource = HELLO\nstores = ['files']\nsecrets = ['key']\n\
                    [[route]]\nhost = 'dev.test'\nfunction = 'web'\n\
                    [env.production]\nhosts = { 'dev.test' = 'shop.test' }\n\
                    [env.'pr-*']\nhosts = { 'dev.test' = '{env}.preview.test' }\n";

/// Runs a command in the cluster's directory, which also has the saved contexts.
async fn run_in(root: &Path, line: &str) -> Output {
    let home = format!("XDG_CONFIG_HOME={}", root.display());
    let arguments: Vec<_> = ["-C", root.to_str().unwrap(), &home, EXE].into_iter().chain(line.split(' ')).collect();
    process::run(Path::new("env"), &arguments).await
}

async fn status_of(cluster: &Cluster, host: &str) -> u16 {
    let client = reqwest::Client::builder().no_proxy().build().unwrap();
    client.get(cluster.members[0].gateway()).header("host", host).send().await.unwrap().status().as_u16()
}

#[tokio::test(flavor = "multi_thread")]
async fn environments_are_named_guarded_and_removed_only_if_they_are_previews() {
    let cluster = Cluster::start_with(EXE, 1, "[tune.gateway]\nfunction-hosts = true").await;
    let run = async |line: &str| run_in(cluster.root(), line).await;
    write_manifest(&cluster, SHOP);
    fs::write(cluster.root().join(".env"), "KEY=a\nPORT=3000\n").unwrap();
    run(&format!("login {} --name live", cluster.members[0].api())).await.success();

    for environment in ["production", "pr-7"] {
        for line in ["secret import .env", "kv set a b", "object put a .env --store files", "up"] {
            let done = run(&format!("{line} --env {environment}")).await;
            let is_named = done.stderr.starts_with("using the context live") && done.stderr.contains(environment);
            assert!(done.code == 0 && is_named, "{line}: {done:?}");
        }
    }
    let again = run("up --env production").await.success();
    assert!(again.lines().count() == 3 && again.lines().last().unwrap().starts_with("http://shop.test:"), "{again}");
    assert_eq!(run("secret list --env production").await.stderr, "");
    for line in ["up -n production", "deploy -n production", "up -n pr-7", "down --env production", "down -n pr-7"] {
        let refused = run(line).await;
        assert!(refused.code == 2 && refused.stderr.contains("--env"), "{line}: {refused:?}");
    }
    for host in ["pr-7.preview.test", "web.pr-7.localhost:8080"] {
        assert_eq!(status_of(&cluster, host).await, 200, "{host}");
    }

    assert_eq!(run("remove web.production --with-routes --env pr-7").await.code, 2);
    run("alias set web live 1 --env pr-7").await.success();
    let removed = json!({ "namespace": "pr-7", "functions": 1, "routes": 1, "secrets": 1, "keys": 1, "objects": 1 });
    assert_eq!(run("down --env pr-7 -o json").await.json(), removed);
    assert!(run("down --env pr-7").await.success().starts_with("there is no preview shop.pr-7"));
    let missing = run("remove web --env pr-7").await;
    assert!(missing.code == 1 && !missing.stderr.contains("production"), "{missing:?}");
    for (host, status) in [("pr-7.preview.test", 404), ("web.pr-7.localhost", 404), ("shop.test", 200)] {
        assert_eq!(status_of(&cluster, host).await, status, "{host}");
    }
    assert_eq!(run("kv get a --env production").await.success(), "b");

    write_manifest(&cluster, &SHOP.replace("HELLO", "ECHO"));
    run("secret set key --value b --env production").await.success();
    run("up --env production").await.success();
    assert!(run("rollback --env production").await.stderr.contains("keep their current values: key"));
    assert!(run("rollback --env production").await.stderr.contains("brings back release 2"));

    let many: Vec<_> = (0..256).map(|number| format!("NAME_{number}=a\n")).collect();
    fs::write(cluster.root().join(".env"), many.concat()).unwrap();
    assert!(run("secret import .env --env production").await.stderr.contains("would have 257 secrets"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_application_changes_nothing_in_the_environments_of_the_first() {
    let cluster = Cluster::start(EXE, 1).await;
    let run = async |line: &str| run_in(cluster.root(), &format!("{line} --api {}", cluster.members[0].api())).await;
    let blog = SHOP.replace("shop", "blog").replace("web", "posts").replace("dev.test", "blog-dev.test");
    fs::write(cluster.root().join(".env"), "KEY=a").unwrap();
    write_manifest(&cluster, SHOP);
    for line in ["secret import .env --env production", "secret import .env --env pr-5", "secret import .env", "up"] {
        run(line).await.success();
    }

    write_manifest(&cluster, &blog);
    let changes = ["secret import .env", "secret set key --value b", "secret remove key", "kv set a b", "up"];
    for line in changes.map(|line| format!("{line} --env production")) {
        let refused = run(&line).await;
        assert!(refused.code == 1 && refused.stderr.contains("namespace = \"blog-production\""), "{line}: {refused:?}");
    }
    assert!(run("down --env pr-5").await.stderr.contains("namespace = \"blog-{env}\""));
    assert!(run("secret import .env").await.stderr.contains("belongs to the function web"));

    // Naming the namespace shares it, and `down` then leaves the data to the other application.
    write_manifest(&cluster, &format!("{blog}namespace = '{{env}}'"));
    for line in ["up --env pr-5", "down --env pr-5"] {
        run(line).await.success();
    }
    assert!(run("secret list -n pr-5").await.success().contains("KEY"));
    write_manifest(&cluster, SHOP);
    assert_eq!(run("down --env pr-5 -o json").await.json()["secrets"], 1);
    write_manifest(&cluster, &blog);
    run("secret import .env --env pr-5").await.success();

    // The same holds without `app`, and before the first deploy.
    let without_app = |name: &str| format!("[function.{name}]\nsource = HELLO\nsecrets = ['key']\n[env.test]");
    write_manifest(&cluster, &without_app("one"));
    run("secret import .env --env test").await.success();
    write_manifest(&cluster, &without_app("two"));
    let refused = run("secret import .env --env test").await;
    assert!(refused.code == 1 && refused.stderr.contains("namespace = \"two-test\""), "{refused:?}");
    write_manifest(&cluster, &without_app("one"));
    run("up --env test").await.success();
    let forgotten = run("app forget one-project.test").await;
    assert!(forgotten.code == 0 && forgotten.stderr.contains("secret list -n test"), "{forgotten:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_site_is_neither_replaced_by_another_project_nor_opened_by_a_deleted_route() {
    let cluster = Cluster::start(EXE, 1).await;
    let site = |app: &str, host: &str| {
        format!(
            "{app}\n[function.web]\nsource = HELLO\nenvironment.SITE = '{host}'\n\
             [[route]]\nhost = '{host}'\nfunction = 'web'\n"
        )
    };
    up(&cluster, &site("", "a.test"), &[]).await.success();
    for app in ["", "app = 'b'"] {
        let refused = up(&cluster, &site(app, "b.test"), &[]).await;
        assert!(refused.code == 1 && refused.stderr.contains("--replace"), "{refused:?}");
    }
    up(&cluster, &site("app = 'b'", "b.test"), &["--replace"]).await.success();
    assert!(up(&cluster, &site("", "c.test"), &[]).await.stderr.contains("belongs to the application b"));

    let moved = site("app = 'b'", "c.test");
    let admin = "[[route]]\nhost = 'c.test'\npath = '/admin'\nfunction = 'web'\n\
                 filters = [{ use = 'ip-allow', allow = ['10.0.0.0/8'] }]";
    up(&cluster, &format!("{moved}{admin}"), &[]).await.success();
    assert_eq!([status_of(&cluster, "a.test").await, status_of(&cluster, "b.test").await], [200, 404]);
    let refused = up(&cluster, &moved, &[]).await;
    assert!(refused.code == 1 && refused.stderr.contains("c.test/admin") && refused.stderr.contains("--prune"));
    up(&cluster, &moved, &["--prune"]).await.success();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_release_is_refused_if_another_came_during_its_build_or_if_it_is_too_large() {
    let cluster = Cluster::start_with(EXE, 1, "[tune.gateway]\nfunction-hosts = true").await;
    let newer = cluster.root().join("newer.toml");
    fs::write(&newer, format!("app = 'shop'\n[function.web]\nsource = {:?}", guests::component("hello"))).unwrap();
    let api = cluster.members[0].api();
    let older = format!("app = 'shop'\n[function.web]\nsource = ECHO\nbuild = '{EXE} up -f newer.toml --api {api}'");

    let lost = up(&cluster, &older, &[]).await;
    assert!(lost.code == 1 && lost.stderr.contains("release 1 of shop.default was made in the meantime"), "{lost:?}");
    assert!(lost.stderr.contains("open it: http://web.localhost:"), "{lost:?}");
    assert!(cluster.onrush(0, &["invoke", "web"]).await.success().contains("Hello"));

    // A single function is not a release, and a manifest without `app` has none.
    for (number, app) in ["app = 'shop'", ""].into_iter().enumerate() {
        let hotfix = format!("{EXE} deploy web --wasm {} -e FIX={number}", guests::component("hello").display());
        let older = format!("{app}\n[function.web]\nsource = ECHO\nbuild = '{hotfix} --api {api}'");
        let lost = up(&cluster, &older, &[]).await;
        assert!(lost.code == 1 && lost.stderr.contains("web.default was deployed in the meantime"), "{lost:?}");
    }
    let older = format!("app = 'shop'\n[function.web]\nsource = ECHO\nbuild = '{EXE} app forget shop --api {api}'");
    assert!(up(&cluster, &older, &[]).await.stderr.contains("shop.default was removed in the meantime"));
    up(&cluster, "app = 'shop'\n[function.web]\nsource = HELLO", &[]).await.success();

    let late = json!({ "app": "shop", "functions": {}, "expected_release": 0 }).to_string();
    let client = reqwest::Client::builder().no_proxy().build().unwrap();
    let request =
        client.post(format!("{api}/v1/namespaces/default/releases")).header("content-type", "application/json");
    assert_eq!(request.body(late).send().await.unwrap().status(), 409);

    let functions: Vec<_> = (0..20).map(|number| format!("[function.f{number}]\n")).collect();
    let large = format!("[defaults]\nsource = HELLO\nenvironment.A = '{}'\n{}", "x".repeat(15_000), functions.concat());
    let refused = up(&cluster, &large, &["--dry-run"]).await;
    assert!(refused.code == 1 && refused.stderr.contains("count once per function"), "{refused:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_context_and_a_followed_log_outlast_their_node() {
    let mut cluster = Cluster::start(EXE, 3).await;
    let root = cluster.root().to_owned();
    cluster.deploy(0, "probe", "hostile", &[]).await;
    run_in(&root, &format!("login {} --name live", cluster.members[0].api())).await.success();
    let log = root.join("followed");
    let mut command = tokio::process::Command::new(EXE);
    command.args(["logs", "-f", "probe"]).env("XDG_CONFIG_HOME", &root).stdin(Stdio::null()).kill_on_drop(true);
    let _follower = command.stdout(fs::File::create(&log).unwrap()).stderr(Stdio::null()).spawn().unwrap();

    // Calls go to any node, so they are repeated until one has run on this node.
    let await_line = async |cluster: &Cluster, node: usize| {
        let start = humantime::format_rfc3339_millis(SystemTime::now()).to_string();
        let name = format!(" {} ", cluster.members[node].name);
        wait::until("a followed line", TIMEOUT, async || {
            cluster.call(node, "/function/probe/log").await.map_err(|error| error.to_string())?;
            let text = fs::read_to_string(&log).unwrap();
            if text.lines().any(|line| line.contains(&name) && line > start.as_str()) { Ok(()) } else { Err(text) }
        })
        .await;
    };
    await_line(&cluster, 0).await;
    cluster.members[0].kill().await;
    await_line(&cluster, 1).await;
    let listed = run_in(&root, "list").await;
    assert!(listed.stdout.contains("probe") && listed.stderr.contains("does not respond; using"), "{listed:?}");
    cluster.restart(0).await;
    await_line(&cluster, 0).await;
}

const WORKER: &str = r#"export default {
  async fetch(request, env) {
    if (new URL(request.url).pathname == "/send") await env.Jobs.send(env.API_KEY ?? "a");
    await env.MEDIA.put("a", "b");
    if ((await env.MEDIA.get("a")).httpMetadata.cacheControl) throw new Error("the upload had no cache-control");
    const job = await env.cache.get("job");
    return Response.json({ job, object: (await env.MEDIA.head("a")).size, limits: env.LIMITS, debug: env.DEBUG });
  },
  async queue(batch, env) {
    await env.cache.put("job", `${batch.queue} ${batch.messages[0].body}`);
  },
};"#;

const WRANGLER: &str = r#"{
  "name": "shop", "main": "index.js", "vars": { "DEBUG": "1" }, "ai": { "binding": "AI" },
  "env": { "live": {
    "vars": { "LIMITS": [3] }, // not a text
    "kv_namespaces": [{ "binding": "cache" }],
    "r2_buckets": [{ "binding": "MEDIA", "bucket_name": "uploads" }],
    "queues": { "producers": [{ "binding": "Jobs", "queue": "jobs" }], "consumers": [{ "queue": "jobs" }] },
  } }
}"#;

/// A part of the test of JavaScript's bindings, whose node has compiled the engine.
pub(crate) async fn a_worker_deploys_from_its_wrangler_file(cluster: &Cluster) {
    let project = tempfile::tempdir().unwrap();
    let run = async |line: &str| run_in(project.path(), line).await;
    let api = cluster.members[0].api();
    fs::write(project.path().join("index.js"), WORKER).unwrap();
    fs::write(project.path().join("wrangler.jsonc"), WRANGLER).unwrap();
    assert!(run(&format!("up --api {api}")).await.stderr.contains("cannot exist in Onrush: AI (ai)"));
    let directory = project.path().to_str().unwrap();
    let refused =
        process::run(Path::new("env"), &["-C", directory, "CLOUDFLARE_ENV=live", EXE, "up", "--api", &api]).await;
    assert!(refused.code != 0 && refused.stderr.contains("pass --env live"), "{refused:?}");

    let lone = "addEventListener('fetch', (event) => event.respondWith(LINKS.get('a') ?? fetch(event.request)))";
    fs::write(project.path().join("lone.js"), lone).unwrap();
    let warnings = run(&format!("deploy lone.js --api {api}")).await.stderr;
    assert!(warnings.contains("not set: LINKS") && warnings.contains("lone.js:1: if this `fetch`"), "{warnings}");
    let deployed = run(&format!("deploy lone.js --store links --env WORKER_ORIGIN=http://a.invalid --api {api}")).await;
    assert!(deployed.code == 0 && !deployed.stderr.contains("warning"), "{deployed:?}");

    let deployed = run(&format!("up --env live --api {api}")).await;
    assert!(deployed.code == 0 && deployed.stderr.contains("that are not set: API_KEY"), "{deployed:?}");
    run(&format!("invoke shop -p /send --env live --api {api}")).await.success();
    wait::until("the consumer's key", TIMEOUT, async || {
        let seen = run(&format!("invoke shop --env live --api {api}")).await.json();
        if seen == json!({ "job": "jobs a", "object": 1, "limits": [3] }) { Ok(()) } else { Err(seen.to_string()) }
    })
    .await;

    assert!(run("init").await.stderr.contains("AI (ai)"));
    assert!(run(&format!("up --env live --api {api}")).await.success().contains("is unchanged"));
    a_service_worker_gets_the_secrets_that_it_names(cluster).await;
    a_service_gets_the_host_that_its_caller_asks_for(cluster, "snapshot").await;
}

pub(crate) async fn a_service_gets_the_host_that_its_caller_asks_for(cluster: &Cluster, engine: &str) {
    let project = tempfile::tempdir().unwrap();
    let code = "export default (request, env) => request.url.endsWith('?ask')
        ? env.SELF.fetch('https://tenant.example:8443/a?b', request)
        : new Response(request.url);";
    let wrangler = "name = 'hosts'\nmain = 'index.js'\nservices = [{ binding = 'SELF', service = 'hosts' }]";
    fs::write(project.path().join("index.js"), code).unwrap();
    fs::write(project.path().join("wrangler.toml"), format!("{wrangler}\nengine = '{engine}'")).unwrap();
    run_in(project.path(), &format!("up --api {}", cluster.members[0].api())).await.success();

    let gateway = cluster.members[0].gateway();
    for (path, expected) in [("/?ask", "https://tenant.example:8443/a?b".to_owned()), ("/a", format!("{gateway}/a"))] {
        let request = cluster.http.get(format!("{gateway}/function/hosts{path}"));
        let request = request.header("x-service-origin", "https://forged.example").header("x-onrush-caller", "hosts");
        assert_eq!(request.send().await.unwrap().text().await.unwrap(), expected);
    }
}

async fn a_service_worker_gets_the_secrets_that_it_names(cluster: &Cluster) {
    let project = tempfile::tempdir().unwrap();
    let api = cluster.members[0].api();
    let run = async |line: &str| run_in(project.path(), &format!("{line} -n listeners --api {api}")).await;
    let code = "const seen = [MODE, navigator.userAgent, process.env[`LINK_${MODE}`]];
        const respond = () => Response.json([...seen, TOKEN, Object.keys(process.env)]);
        addEventListener('fetch', (event) => event.respondWith(respond()));";
    fs::write(project.path().join("index.js"), code).unwrap();
    fs::write(project.path().join("wrangler.toml"), "name = 'old'\nmain = 'index.js'\nvars.MODE = 'A'").unwrap();
    for name in ["LINK_A", "TOKEN", "UNUSED"] {
        run(&format!("secret set {name} --value hidden")).await.success();
    }

    let deployed = run("up").await;
    assert!(deployed.code == 0 && deployed.stderr.contains("gets the secret token"), "{deployed:?}");
    let expected = json!(["A", "Cloudflare-Workers", null, "hidden", ["NODE_ENV", "TOKEN", "MODE"]]);
    assert_eq!(run("invoke old").await.json(), expected);

    // The live version may depend on a secret that a prefix has given it.
    let settings = "name = 'old'\nmain = 'index.js'\nvars.MODE = 'A'";
    fs::write(project.path().join("wrangler.toml"), format!("{settings}\nsecrets.required = ['LINK_A']")).unwrap();
    run("up").await.success();
    fs::write(project.path().join("wrangler.toml"), settings).unwrap();
    let refused = run("up").await;
    assert!(refused.code == 1 && refused.stderr.contains("does not get LINK_A"), "{refused:?}");
    run("up --replace").await.success();

    // A second Worker gets neither the first one's secret nor the URL of a database.
    let database = "app = 'data'\n[function.data]\nsource = HELLO\n[database.db]\nsecret = 'database-url'";
    run("secret set database-url --value postgres://app@127.0.0.1:1/app").await.success();
    up(cluster, database, &["-n", "listeners"]).await.success();
    let code = "export default { fetch: (_, env) => Response.json([env.TOKEN, env.DATABASE_URL, env.UNUSED]) };";
    fs::write(project.path().join("index.js"), code).unwrap();
    fs::write(project.path().join("wrangler.toml"), "name = 'second'\nmain = 'index.js'").unwrap();
    run("up").await.success();
    assert_eq!(run("invoke second").await.json(), json!([null, null, "hidden"]));
}

pub(super) async fn a_preview_inherits_no_dead_letter_and_no_event(cluster: &Cluster) {
    let project = tempfile::tempdir().unwrap();
    let api = cluster.members[0].api();
    let run = async |line: &str| run_in(project.path(), &format!("{line} --env pr-1 --api {api}")).await.success();
    let manifest = "app = 'live'\n[function.web]\nsource = 'index.js'\nchannels = ['live']\n[env.'pr-*']";
    let code = "export default { fetch: (request, env) =>
        request.method === 'GET' ? env.LIVE.subscribe('score', request) : new Response(null, { status: 400 }) };";
    fs::write(project.path().join("onrush.toml"), manifest).unwrap();
    fs::write(project.path().join("index.js"), code).unwrap();
    run("up").await;
    run("channel publish live/score former --latest").await;
    let id = run("invoke web --async -d body").await;
    cluster.onrush(0, &["result", id.trim(), "--wait", "30s"]).await;
    assert!(run("dlq list -o json").await.contains(id.trim()));

    run("down").await;
    run("up").await;
    assert!(!run("dlq list -o json").await.contains(id.trim()));
    let url = format!("{}/function/web.pr-1", cluster.members[0].gateway());
    let mut events = cluster.http.get(url).timeout(TIMEOUT).send().await.unwrap();
    run("channel publish live/score current").await;
    let mut text = String::new();
    while !text.contains("current") {
        text += str::from_utf8(&events.chunk().await.unwrap().unwrap()).unwrap();
    }
    assert!(!text.contains("former"), "{text}");
}
