//! Scripts on V8 in a cluster: their sandbox, bursts, deploys under load, and how nodes get the engine.

use std::{fs, net::TcpListener, path::Path};

use onrush_tests::{
    Cluster,
    cluster::{TIMEOUT, WITHOUT_LOAD_SHEDDING},
    deno,
    load::{Load, summary},
    process::{NodeProcess, Output},
    skip, wait,
};
use tokio::task::JoinSet;

use crate::EXE;

const UNCONFINED: &str = "process-isolation = 'none'\n";
const HELLO: &str = "export default () => new Response('hello')";

async fn deploy(cluster: &Cluster, name: &str, source: &str, flags: &[&str]) -> Output {
    let file = cluster.root().join(format!("{name}.js"));
    fs::write(&file, source).unwrap();
    cluster.onrush(0, &[&["deploy", name, "--js", file.to_str().unwrap(), "--engine", "v8"], flags].concat()).await
}

async fn call(cluster: &Cluster, path: &str) -> (u16, String) {
    let (status, _, body) = cluster.call(0, &format!("/function/{path}")).await.unwrap();
    (status, String::from_utf8(body.to_vec()).unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn in_its_sandbox_a_script_reaches_its_egress_and_its_failures_stay_its_own() {
    let Some(_) = deno::find() else { return };
    let settings = "process-isolation = 'available'\n[tune.wasm.egress]\nallow-networks = ['127.0.0.0/8']\n";
    let cluster = Cluster::start_with(EXE, 1, settings).await;
    let steady = "const id = crypto.randomUUID(); export default () => new Response(id)";
    let deployed = deploy(&cluster, "steady", steady, &[]).await;
    if deployed.stderr.contains("lacks namespaces") {
        return skip::no_sandbox(&deployed.stderr);
    }
    deployed.success();
    let steady = call(&cluster, "steady").await;

    let source = "
        const { get } = process.getBuiltinModule('http');
        const handlers = {
          '/': () => new Response(process.getBuiltinModule('os').hostname()),
          '/fetch': (url) => fetch(url),
          '/socket': (url) => new Promise((resolve) => get(url, async (reply) => resolve(new Response(await reply.toArray())))),
          '/leak': () => { for (const all = []; ; ) all.push(new Array(1e5).fill(0.5)); },
          '/exit': () => process.exit(3),
          '/loop': () => { for (;;); },
        };
        export default (request, env) => handlers[new URL(request.url).pathname](`${env.GATEWAY}/function/steady`);";
    let gateway = cluster.members[0].gateway();
    let flags = ["--timeout", "4s", "--memory", "32MiB", "--egress", &gateway, "--env", &format!("GATEWAY={gateway}")];
    deploy(&cluster, "wild", source, &flags).await.success();
    let host = call(&cluster, "wild").await;
    assert_ne!(host.1, fs::read_to_string("/proc/sys/kernel/hostname").unwrap().trim());
    assert_eq!(
        [call(&cluster, "wild/fetch").await, call(&cluster, "wild/socket").await],
        [steady.clone(), steady.clone()]
    );

    for (path, status, code) in
        [("leak", 502, "function_failed"), ("exit", 502, "function_failed"), ("loop", 504, "deadline_exceeded")]
    {
        let failure = call(&cluster, &format!("wild/{path}")).await;
        assert!(failure.0 == status && failure.1.contains(code), "{path}: {failure:?}");
        assert_eq!([call(&cluster, "wild").await, call(&cluster, "steady").await], [host.clone(), steady.clone()]);
    }
    assert!(cluster.onrush(0, &["logs", "wild"]).await.success().contains("memory limit of 32 MiB"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_burst_from_zero_and_a_deploy_under_load_lose_no_call_and_no_pending_work() {
    let Some(_) = deno::find() else { return };
    let cluster = Cluster::start_with(EXE, 1, &format!("{UNCONFINED}{WITHOUT_LOAD_SHEDDING}")).await;
    let first = "
        export default (request, { DATA }, context) => {
          const copy = async () => {
            while (!(await DATA.get('gate'))) await new Promise((resolve) => setTimeout(resolve, 50));
            await DATA.put('done', 'yes');
          };
          if (request.url.endsWith('/later')) context.waitUntil(copy());
          return new Response('first');
        }";
    deploy(&cluster, "web", first, &["--store", "data", "--timeout", "2m"]).await.success();
    let url = format!("{}/function/web", cluster.members[0].gateway());
    let burst: JoinSet<_> = (0..400).map(|_| cluster.http.get(&url).send()).collect();
    for response in burst.join_all().await {
        assert_eq!(response.unwrap().status(), 200);
    }

    assert_eq!(call(&cluster, "web/later").await.1, "first");
    let load = Load::start(&cluster.http, &[url], 8);
    deploy(&cluster, "web", HELLO, &[]).await.success();
    assert_eq!(call(&cluster, "web").await.1, "hello");
    assert_eq!(summary(&load.finish().await).into_keys().collect::<Vec<_>>(), ["200"]);

    // Ends the processes of all versions.
    cluster.onrush(0, &["remove", "web"]).await.success();
    cluster.onrush(0, &["kv", "set", "gate", "open", "--store", "data"]).await.success();
    wait::until("the work of the first version", TIMEOUT, async || {
        let output = cluster.onrush(0, &["kv", "get", "done", "--store", "data"]).await;
        if output.code == 0 { Ok(()) } else { Err(output.stderr) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_download_refuses_the_deploy_and_a_node_takes_the_engine_from_another() {
    let Some(deno) = deno::find() else { return };
    // The proxy of all downloads. It closes each connection.
    let proxy = TcpListener::bind("127.0.0.1:0").unwrap();
    let proxy_url = format!("http://{}", proxy.local_addr().unwrap());
    std::thread::spawn(move || proxy.incoming().for_each(drop));

    let mut cluster = Cluster::new(EXE, 2, UNCONFINED);
    let seeds = cluster.seeds().to_vec();
    let unset = ["ONRUSH_DENO", "ONRUSH_CODE_CACHE", "NO_PROXY", "no_proxy"].map(|name| (name, Path::new("")));
    let variables = [&unset[..], &[("HTTPS_PROXY", Path::new(&proxy_url))]].concat();
    for member in &mut cluster.members {
        let arguments = member.arguments(&seeds);
        member.process =
            Some(NodeProcess::start_with_environment(Path::new(EXE), &arguments, &variables, &member.log_path()));
    }
    cluster.start_all().await;
    let refused = deploy(&cluster, "web", HELLO, &[]).await;
    assert!(
        refused.code != 0 && refused.stderr.contains(&proxy_url) && refused.stderr.contains("ONRUSH_DENO"),
        "{refused:?}"
    );

    let hashed = onrush_tests::process::run(Path::new("sha256sum"), &[deno.to_str().unwrap()]).await.success();
    let [own, other] = [0, 1].map(|node| cluster.members[node].dir().join(format!("engines/deno-{}", &hashed[..64])));
    fs::create_dir_all(other.parent().unwrap()).unwrap();
    fs::copy(deno, other).unwrap();
    wait::until("the deploy", TIMEOUT, async || {
        let output = deploy(&cluster, "web", HELLO, &[]).await;
        if output.code == 0 { Ok(()) } else { Err(output.stderr) }
    })
    .await;
    assert!(own.is_file());
    assert_eq!(call(&cluster, "web").await, (200, "hello".to_owned()));
}

#[tokio::test(flavor = "multi_thread")]
async fn on_both_engines_a_stack_trace_names_its_request_and_the_route_counts_its_exception() {
    let Some(_) = deno::find() else { return };
    let cluster = Cluster::start_with(EXE, 1, UNCONFINED).await;
    let source = "export default (request, env, context) => {
          if (request.url.includes('hooks')) throw new TypeError('private');
          if (request.url.includes('caught')) return console.error(new Error()) ?? new Response('', { status: 503 });
          context.waitUntil(new Promise((resolve) => setTimeout(resolve, 5)).then(() => null.late));
          return new Response('', { status: 201 });
        }";
    let file = cluster.root().join("web.js");
    fs::write(&file, source).unwrap();

    for engine in ["snapshot", "v8"] {
        cluster.onrush(0, &["deploy", engine, "--js", file.to_str().unwrap(), "--engine", engine]).await.success();
        let path = format!("/{engine}/{{*rest}}");
        cluster.onrush(0, &["route", "set", engine, "--path", &path, "--function", engine]).await.success();
        for (path, logged, status) in
            [("hooks/hidden", "hooks/…", 502), ("caught?hidden", "caught", 503), ("late", "late", 201)]
        {
            assert_eq!(cluster.call(0, &format!("/{engine}/{path}")).await.unwrap().0, status);
            let line = format!("in GET /{engine}/{logged}, status {status}");
            let is_logged = async || {
                let log = cluster.onrush(0, &["logs", engine]).await.success();
                if log.contains(&line) && !log.contains("hidden") { Ok(()) } else { Err(log) }
            };
            wait::until("the request of the stack trace", TIMEOUT, is_logged).await;
        }

        let top = cluster.onrush(0, &["top", "--routes", engine]).await.success();
        assert!(top.contains("502 function_failed TypeError at ") && top.contains("502 GET /"), "{top}");
        assert!(!top.contains("hidden") && !top.contains("private"), "{top}");
    }
}
