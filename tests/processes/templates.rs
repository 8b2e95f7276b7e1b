//! Projects from `onrush new` compile and serve without changes. Templates whose compiler is not installed are
//! skipped.

use std::{
    path::{Path, PathBuf},
    process::Stdio,
};

use onrush_tests::{
    Cluster, ServeProcess,
    comparison::{assert_same, get, post},
    serve_process, skip,
};
use tokio::process::Command;

use crate::EXE;

/// Runs a command. Returns its output, or its errors if it fails. Also finds compilers beside the tests' Python.
async fn run_command(folder: &Path, command: &[&str]) -> Result<String, String> {
    #[allow(clippy::disallowed_methods, reason = "depends on what is installed")]
    let python = std::env::var_os("ONRUSH_PYTHON");
    let path = std::env::var_os("PATH").unwrap_or_default();
    let tools = python.and_then(|python| Path::new(&python).parent().map(Path::to_owned));
    let path = std::env::join_paths(tools.into_iter().chain(std::env::split_paths(&path))).unwrap();
    let mut run = Command::new(command[0]);
    run.args(&command[1..]).current_dir(folder).env("PATH", path).stdin(Stdio::null()).kill_on_drop(true);
    let output = run.output().await.map_err(|error| error.to_string())?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}

/// Whether a command succeeds that checks for a tool. If not, the test is recorded as skipped.
async fn has_tool(home: &Path, check: &[&str]) -> bool {
    let result = run_command(home, check).await;
    if let Err(error) = &result {
        skip::missing_tool(&format!("`{}` failed: {error}", check.join(" ")));
    }
    result.is_ok()
}

/// Creates the project `greeter`, appends `extra_source`, and compiles it. Returns the component.
async fn build_template(home: &Path, template: &str, extra_source: &str) -> PathBuf {
    run_command(home, &[EXE, "new", "greeter", "--template", template]).await.unwrap();
    let project = home.join("greeter");
    if !extra_source.is_empty() {
        let source = project.join("app.py");
        let text = std::fs::read_to_string(&source).unwrap();
        std::fs::write(source, text + extra_source).unwrap();
    }
    let built = run_command(&project, &[EXE, "build", "-o", "json"]).await.unwrap();
    let built: serde_json::Value = serde_json::from_str(&built).unwrap();
    project.join(built[0]["source"].as_str().unwrap())
}

/// Sends a `GET` and a `POST`. Returns the content type and the text of the first reply, and the body of the second.
async fn fetch_replies(served: &ServeProcess) -> (reqwest::header::HeaderValue, String, Vec<u8>) {
    let http = reqwest::Client::new();
    let reply = http.get(format!("{}/there", served.url)).send().await.unwrap();
    assert_eq!(reply.status(), 200);
    let kind = reply.headers()["content-type"].clone();
    let text = reply.text().await.unwrap();
    let sent =
        http.post(&served.url).header("content-type", "text/plain").body(vec![b'x'; 100_000]).send().await.unwrap();
    assert_eq!(sent.status(), 200);
    (kind, text, sent.bytes().await.unwrap().to_vec())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_function_in_c() {
    let home = tempfile::tempdir().unwrap();
    if !has_tool(home.path(), &["python3", "-m", "ziglang", "version"]).await {
        return;
    }
    let file = build_template(home.path(), "c", "").await.display().to_string();
    let (kind, text, body) = fetch_replies(&ServeProcess::start(EXE.as_ref(), &[&file]).await).await;
    assert_eq!(
        (kind.to_str().unwrap(), text.as_str()),
        ("text/plain; charset=utf-8", "Hello from greeter at /there!\n")
    );
    assert!(body == [b'x'; 100_000]);
    // Deployed to a cluster, with the project's manifest.
    let cluster = Cluster::start(EXE, 1).await;
    let manifest = home.path().join("greeter/onrush.toml").display().to_string();
    cluster.onrush(0, &["deploy", "-f", &manifest]).await.success();
    let (status, _, greeting) = cluster.call(0, "/function/greeter/there").await.unwrap();
    assert_eq!((status, greeting), (200, text.clone().into()));
    // The same component in wasmtime prints the same text.
    let Some(wasmtime) = serve_process::find_wasmtime() else { return };
    let command = [wasmtime.to_str().unwrap(), "run", "--env", "PATH_INFO=/there", &file];
    let printed = run_command(home.path(), &command).await.unwrap();
    assert_eq!(printed.split_once("\n\n").unwrap().1, text);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_test_of_the_c_template_passes() {
    let home = tempfile::tempdir().unwrap();
    run_command(home.path(), &[EXE, "new", "greeter", "--template", "c"]).await.unwrap();
    run_command(&home.path().join("greeter"), &["./test.sh"]).await.unwrap();
}

/// Added to the template: failures of all kinds, and an unusual status.
const FAILURES: &str = r#"

greet = IncomingHandler.handle


def handle(self, request, response_out):
    path = request.path_with_query()
    if path == "/raise":
        raise ValueError("on purpose")
    if path == "/exit":
        sys.exit(3)
    if path == "/silent":
        return
    if path == "/teapot":
        response = OutgoingResponse(Fields.from_list([("x-one", b"1"), ("x-one", b"2")]))
        response.set_status_code(418)
        body = response.body()
        ResponseOutparam.set(response_out, Ok(response))
        OutgoingBody.finish(body, None)
        return
    greet(self, request, response_out)


IncomingHandler.handle = handle
"#;

#[tokio::test(flavor = "multi_thread")]
async fn a_function_in_python() {
    let home = tempfile::tempdir().unwrap();
    if !has_tool(home.path(), &["componentize-py", "--version"]).await {
        return;
    }
    let file = build_template(home.path(), "python", FAILURES).await.display().to_string();
    let ours = ServeProcess::start(EXE.as_ref(), &[&file]).await;
    let (_, text, body) = fetch_replies(&ours).await;
    assert_eq!(text, "Hello from greeter at /there!\n");
    assert!(body == [b'x'; 100_000]);
    let Some(wasmtime) = serve_process::find_wasmtime() else { return };
    let theirs = ServeProcess::start(&wasmtime, &["-Scli", &file]).await;
    let requests = [
        get("/a%20b?c=d&e"),
        post("/", 0),
        post("/", 300_000),
        get("/teapot"),
        get("/raise"),
        get("/exit"),
        get("/silent"),
        get("/"),
    ];
    assert_same("python", &ours, &theirs, &requests).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn functions_in_rust() {
    let templates =
        [("rust", "wasm32-wasip2"), ("rust-wstd", "wasm32-wasip2"), ("rust-lean", "wasm32-unknown-unknown")];
    for (template, target) in templates {
        let home = tempfile::tempdir().unwrap();
        // Fails if the target's standard library is not installed.
        let library = "test -d \"$(rustc --print target-libdir --target \"$0\")\"";
        if run_command(home.path(), &["sh", "-c", library, target]).await.is_err() {
            skip::unsupported(&format!("the template {template} needs `rustup target add {target}`"));
            continue;
        }
        let file = build_template(home.path(), template, "").await;
        let served = ServeProcess::start(EXE.as_ref(), &[&file.display().to_string()]).await;
        assert_eq!(reqwest::get(&served.url).await.unwrap().status(), 200);
    }
}

/// They run on this machine, so they need no compiler for WebAssembly.
#[tokio::test(flavor = "multi_thread")]
async fn the_tests_of_the_wstd_template_pass() {
    let home = tempfile::tempdir().unwrap();
    run_command(home.path(), &[EXE, "new", "greeter", "--template", "rust-wstd"]).await.unwrap();
    // Keeps the compiled dependencies for the next run.
    let target = concat!(env!("CARGO_TARGET_TMPDIR"), "/rust-wstd");
    let command = ["cargo", "test", "--config=profile.dev.debug=false", "--target-dir", target];
    let printed = run_command(&home.path().join("greeter"), &command).await.unwrap();
    assert!(printed.contains("3 passed"), "{printed}");
}

/// Creates a program from a template, runs its own test, and deploys it. Returns its reply to `GET /`, or `None` if
/// nodes would not find the interpreter.
async fn serve_program(template: &str, interpreter: &str, own_test: &[&str]) -> Option<String> {
    let home = tempfile::tempdir().unwrap();
    if !has_tool(home.path(), &["env", "PATH=/usr/local/bin:/usr/bin", interpreter, "--version"]).await {
        return None;
    }
    run_command(home.path(), &[EXE, "new", "greeter", "--template", template]).await.unwrap();
    let project = home.path().join("greeter");
    run_command(&project, own_test).await.unwrap();
    let cluster = Cluster::start_with(EXE, 1, "process-isolation = \"none\"\n").await;
    let manifest = project.join("onrush.toml").display().to_string();
    cluster.onrush(0, &["up", "-f", &manifest]).await.success();
    let (status, _, body) = cluster.call(0, "/function/greeter/").await.unwrap();
    assert_eq!(status, 200);
    Some(String::from_utf8(body.to_vec()).unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_program_for_node() {
    let Some(reply) = serve_program("node", "node", &["node", "--test"]).await else { return };
    let reply: serde_json::Value = serde_json::from_str(&reply).unwrap();
    assert_eq!(reply["message"], "Hello from greeter!");
    assert_eq!(reply["next"], "/function/greeter/hello/world");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_static_site() {
    let home = tempfile::tempdir().unwrap();
    run_command(home.path(), &[EXE, "new", "greeter", "--template", "static"]).await.unwrap();
    let cluster = Cluster::start(EXE, 1).await;
    cluster.onrush(0, &["up", "-f", &home.path().join("greeter").display().to_string()]).await.success();
    let (_, _, page) = cluster.call(0, "/function/greeter/").await.unwrap();
    let page = String::from_utf8_lossy(&page);
    assert!(page.contains("<h1>Hello from greeter!</h1>"), "{page}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_function_in_typescript() {
    let home = tempfile::tempdir().unwrap();
    run_command(home.path(), &[EXE, "new", "greeter"]).await.unwrap();
    let cluster = Cluster::start(EXE, 1).await;
    let manifest = home.path().join("greeter/onrush.toml").display().to_string();
    cluster.onrush(0, &["up", "-f", &manifest]).await.success();
    // Naming the file keeps the function's name and its store.
    let deploy = [EXE, "deploy", "index.ts", "--api", &cluster.members[0].api()];
    run_command(&home.path().join("greeter"), &deploy).await.unwrap();
    let saved = std::fs::read(&manifest).unwrap();
    std::fs::write(&manifest, "[function.greeter").unwrap();
    assert!(run_command(&home.path().join("greeter"), &deploy).await.is_err(), "a broken manifest is not ignored");
    let replies =
        [("there", "Hello from greeter at /there!\n"), ("visits", r#"{"visits":1}"#), ("visits", r#"{"visits":2}"#)];
    for (path, expected) in replies {
        let (status, _, body) = cluster.call(0, &format!("/function/greeter/{path}")).await.unwrap();
        assert_eq!((status, body), (200, expected.into()));
    }

    std::fs::write(&manifest, saved).unwrap();
    let mut by_flags = Command::new(EXE);
    by_flags.args(["deploy", "greeter", "--js", "index.ts", "--api", &cluster.members[0].api()]);
    let output = by_flags.current_dir(home.path().join("greeter")).output().await.unwrap();
    assert!(String::from_utf8_lossy(&output.stderr).contains("settings in the manifest are not used"), "{output:?}");
}

/// The part of Hono that its template uses.
const HONO: &str = "export class Hono {
    routes = {};
    get(path, handle) { this.routes[path] = handle }
    fetch = (request, env) => this.routes[new URL(request.url).pathname]({
        env, text: (text) => new Response(text), json: (value) => Response.json(value) });
}";

#[tokio::test(flavor = "multi_thread")]
async fn the_tests_of_the_typescript_templates_run_with_their_env() {
    let home = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(EXE, 1).await;
    let api = cluster.members[0].api();
    for template in ["typescript", "hono"] {
        run_command(home.path(), &[EXE, "new", template, "--template", template]).await.unwrap();
        let project = home.path().join(template);
        std::fs::create_dir_all(project.join("node_modules")).unwrap();
        std::fs::write(project.join("node_modules/hono.js"), HONO).unwrap();
        let run = async |line: &[&str]| {
            run_command(&project, &[&[EXE], line, &["--env", "test", "--api", &api]].concat()).await
        };
        run(&["up"]).await.unwrap();
        assert_eq!(run(&["invoke", template]).await.unwrap(), "ok\n");

        let source = std::fs::read_to_string(project.join("index.ts")).unwrap();
        std::fs::write(project.join("index.ts"), source.replace("\"total\"", "\"other\"")).unwrap();
        run(&["up"]).await.unwrap();
        assert!(run(&["invoke", template]).await.is_err());
        assert!(run(&["logs"]).await.unwrap().contains(r#"expected {"visits":42}, got {"visits":1}"#));
    }
}
