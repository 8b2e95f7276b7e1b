//! Projects that were not written for Onrush: Lambda handlers, servers with sessions, and what they expect of Linux.

mod commands;
mod dependencies;
mod frameworks;
mod handover;
mod hosts;
mod large_code;
mod scratch;

use std::{
    collections::BTreeSet,
    fs,
    io::{Cursor, Write as _},
    path::{Path, PathBuf},
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use futures::future::join_all;
use onrush_tests::{
    Cluster,
    cluster::TIMEOUT,
    process::{self, Output},
    skip, wait,
};
use serde_json::{Value, json};
use zip::{ZipWriter, write::SimpleFileOptions};

use crate::EXE;

/// Evaluates the body of a POST as Python. A GET opens a session, or says whether the process knows the request's.
const SERVER: &str = r#"
import http.server, os, time, uuid
sessions = set()
probes = []
class Handler(http.server.BaseHTTPRequestHandler):
    def send(self, status, text, **headers):
        self.send_response(status)
        for name, value in headers.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(str(text).encode())
    def do_POST(self):
        scope = dict(globals())
        try:
            exec(self.rfile.read(int(self.headers["content-length"])), scope)
        except Exception as error:
            scope["result"] = repr(error)
        self.send(200, scope["result"])
    def do_GET(self):
        if self.path == "/ready":
            probes.append(1)
            return self.send(200 if len(probes) > 3 else 503, "")
        if self.headers["session"]:
            return self.send(200, f"{self.headers['session'] in sessions} {id(sessions)}")
        session = uuid.uuid4().hex
        sessions.add(session)
        time.sleep(0.2)
        self.send(200, "", session=session)
http.server.ThreadingHTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
"#;

/// Otherwise the test is recorded as skipped.
fn has_requirements() -> bool {
    if let Some(missing) = ["/usr/bin/python3", "/usr/bin/node"].into_iter().find(|path| !Path::new(path).is_file()) {
        skip::missing_tool(&format!("{missing} is not installed"));
        return false;
    }
    let sandbox = std::process::Command::new("bwrap").args(["--unshare-all", "--dev-bind", "/", "/", "true"]).output();
    if !sandbox.is_ok_and(|output| output.status.success()) {
        skip::no_sandbox("this host does not support namespaces");
        return false;
    }
    true
}

/// None if the test cannot run.
async fn start(nodes: usize, settings: &str) -> Option<Cluster> {
    if !has_requirements() {
        return None;
    }
    Some(Cluster::start_with(EXE, nodes, &format!("process-isolation = \"available\"\n{settings}")).await)
}

fn write_project(cluster: &Cluster, name: &str, files: &[(&str, &[u8])]) -> PathBuf {
    let directory = cluster.root().join(name);
    fs::create_dir_all(&directory).unwrap();
    files.iter().for_each(|(name, bytes)| fs::write(directory.join(name), bytes).unwrap());
    directory
}

async fn deploy_server(cluster: &Cluster, flags: &[&str]) -> Output {
    let directory = write_project(cluster, "app", &[("server.py", SERVER.as_bytes())]);
    let deploy = ["deploy", "app", "--process", directory.to_str().unwrap(), "--runtime", "python"];
    cluster.onrush(0, &[&deploy[..], &["--command", "python3 server.py"], flags].concat()).await
}

async fn evaluate(cluster: &Cluster, code: &str) -> String {
    let url = format!("{}/function/app/", cluster.members[0].gateway());
    cluster.http.post(url).body(code.to_owned()).send().await.unwrap().text().await.unwrap()
}

fn create_zip(files: &[(&str, &str)]) -> Vec<u8> {
    let mut zip = ZipWriter::new(Cursor::new(Vec::new()));
    for (name, text) in files {
        zip.start_file(*name, SimpleFileOptions::default()).unwrap();
        zip.write_all(text.as_bytes()).unwrap();
    }
    zip.finish().unwrap().into_inner()
}

async fn post_lambda(cluster: &Cluster, path: &str, document: &Value) -> Value {
    let url = format!("{}{path}", cluster.members[0].api());
    cluster.http.post(url).json(document).send().await.unwrap().json().await.unwrap_or_default()
}

/// Creates a function with the Lambda API, and returns the result of a call, or else the response of the API.
async fn create_and_invoke(cluster: &Cluster, runtime: &str, handler: &str, files: &[(&str, &str)]) -> Value {
    let name = format!("f{}", onrush_types::stable_hash(format!("{handler}{files:?}").bytes()));
    let create = json!({
        "FunctionName": name, "Runtime": runtime, "Handler": handler, "Timeout": 30,
        "Role": "arn:aws:iam::000000000000:role/any", "Code": { "ZipFile": STANDARD.encode(create_zip(files)) },
    });
    let created = post_lambda(cluster, "/2015-03-31/functions", &create).await;
    if created["Runtime"] != runtime {
        return created;
    }
    post_lambda(cluster, &format!("/2015-03-31/functions/{name}/invocations"), &json!({ "n": 21 })).await
}

#[tokio::test(flavor = "multi_thread")]
async fn lambda_handlers_in_python_and_node_run_unchanged() {
    let Some(cluster) = start(1, "").await else { return };
    let python = "import decimal\ndef run(event, context):\n  return decimal.Decimal(2 * event['n'])";
    let digits =
        "from decimal import Decimal\ndef run(event, context): return {'n': Decimal('0.10000000000000000001')}";
    let encoded = format!("import sys\n{digits}\ndef text(e, c): return sys.modules['__main__'].to_json(run(e, c))");
    let module = "await null; export const handler = async (event) => 2 * event.n";
    let callback = "exports.a = { run: (event, context, done) => void setImmediate(done, null, 2 * event.n) }";
    let streaming = "exports.run = awslambda.streamifyResponse(async (event, stream) => stream.end(`${2 * event.n}`))";
    for (runtime, handler, files, expected) in [
        ("python3.12", "src/app.run", &[("src/app.py", python), ("library.wasm", "")][..], "42"),
        ("python3.12", "app.run", &[("app.py", "def run(event, context): 1 / 0")], "\"ZeroDivisionError\""),
        ("python3.12", "app.run", &[("app.py", "def run(event, context): return {1}")], "Runtime.MarshalError"),
        ("python3.12", "app.text", &[("app.py", &*encoded)], ": 0.10000000000000000001}"),
        ("python3.12", "app.other", &[("app.py", python)], "Handler 'other' missing on module 'app'"),
        ("python3.12", "app.run", &[("app.py", "import absent")], "No module named 'absent'"),
        ("nodejs22.x", "index.handler", &[("index.mjs", module)], "42"),
        ("nodejs22.x", "src/a.a.run", &[("src/a.js", callback)], "42"),
        ("nodejs22.x", "a.run", &[("a.js", streaming)], "42"),
        ("nodejs22.x", "a.run", &[("a.js", "exports.run = () => { throw new RangeError('a') }")], "\"RangeError\""),
        ("nodejs22.x", "a.run", &[("a.js", "exports.run = () => {}")], "null"),
        ("nodejs22.x", "a.run", &[("a.js", "exports.run = () => { Promise.reject(1) }")], "UnhandledPromiseRejection"),
        ("nodejs22.x", "a.run", &[("a.js", "require('absent')")], "Cannot find module 'absent'"),
        ("ruby3.3", "a.run", &[("a.rb", "")], "The managed runtimes are python3.x and nodejsNN.x"),
    ] {
        let result = create_and_invoke(&cluster, runtime, handler, files).await.to_string();
        assert!(if expected.len() < 5 { result == expected } else { result.contains(expected) }, "{files:?}: {result}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn functions_of_the_lambda_api_reach_the_hosts_that_the_operator_allows_until_a_tag_forbids_it() {
    let Some(cluster) = start(1, "[tune.wasm.egress]\nallow-networks = [\"127.0.0.1/32\"]\n").await else { return };
    let url = format!("{}/readyz", cluster.members[0].gateway());
    let code = format!("import urllib.request\ndef run(event, context): return urllib.request.urlopen({url:?}).status");
    assert_eq!(create_and_invoke(&cluster, "python3.12", "app.run", &[("app.py", &code)]).await, 200);

    let list = cluster.onrush(0, &["list", "-o", "json"]).await.json();
    let name = list[0]["name"].as_str().unwrap();
    let tags = format!("/2017-03-31/tags/arn:aws:lambda:us-east-1:000000000000:function:{name}");
    post_lambda(&cluster, &tags, &json!({ "Tags": { "onrush.egress": "none" } })).await;
    let result = post_lambda(&cluster, &format!("/2015-03-31/functions/{name}/invocations"), &json!({})).await;
    assert_eq!(result["errorType"], "URLError");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_sandbox_has_what_ordinary_programs_expect_and_limits_resident_memory() {
    let Some(cluster) = start(1, "").await else { return };
    deploy_server(&cluster, &["--ready", "/ready", "--egress", "https://*.example.test"]).await.success();
    let threads = "import threading\ndone = threading.Event()\n\
                   result = len([threading.Thread(target=done.wait).start() for _ in range(100)])\ndone.set()";
    let tls = "import socket, ssl\nconnection = socket.create_connection(('a.example.test', 443))\n\
               try: ssl.create_default_context().wrap_socket(connection, server_hostname='other.test')\n\
               except OSError: result = 'closed'";
    for (code, result) in [
        ("result = len(probes)", "4"),
        ("import locale\nlocale.setlocale(locale.LC_ALL, '')\nresult = locale.nl_langinfo(locale.CODESET)", "UTF-8"),
        ("import socket\nresult = socket.gethostbyname(socket.gethostname())", "127.0.0.1"),
        ("import multiprocessing\nresult = multiprocessing.Lock().acquire()", "True"),
        ("result = os.path.exists('/etc/os-release')", "True"),
        (threads, "100"),
        ("import socket\ntry: socket.gethostbyname('other.test')\nexcept OSError as error: result = error.errno", "-2"),
        (tls, "closed"),
    ] {
        assert_eq!(evaluate(&cluster, code).await, result, "{code}");
    }
    let log = cluster.onrush(0, &["logs", "app"]).await.success();
    assert!(log.contains("cannot connect to other.test:443: the function's 'egress' does not list it"), "{log}");

    let failure = evaluate(&cluster, "held = b'a' * (200 << 20)\ntime.sleep(25)").await;
    assert!(failure.contains("exceeded its memory limit of 128 MiB"), "{failure}");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_container_is_isolated_on_a_node_without_isolation_and_lacks_the_variables_of_lambda() {
    if !has_requirements() {
        return;
    }
    let cluster = Cluster::start_with(EXE, 1, "process-isolation = \"none\"\n").await;
    let describe = "result = (os.getcwd() == '/var/task', 'AWS_REGION' in os.environ)";
    deploy_server(&cluster, &[]).await.success();
    assert_eq!(evaluate(&cluster, describe).await, "(False, True)");
    deploy_server(&cluster, &["--container", "--port", "8080"]).await.success();
    assert_eq!(evaluate(&cluster, describe).await, "(True, False)");
    assert_eq!(evaluate(&cluster, "result = os.access('.', os.W_OK), os.environ['PORT']").await, "(False, '8080')");

    let url = format!("{}/v1/platform?runtime=python", cluster.members[0].api());
    let platform: Value = cluster.http.get(url).send().await.unwrap().json().await.unwrap();
    let own =
        evaluate(&cluster, "import sys\nresult = sys.version.split()[0], os.confstr('CS_GNU_LIBC_VERSION')").await;
    assert_eq!(format!("({}, {})", platform["python_version"], platform["c_library"]), own.replace('\'', "\""));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_never_gets_ready_is_refused_with_its_last_status() {
    let Some(cluster) = start(1, "[tune.process]\ninit-timeout = \"2s\"\n").await else { return };
    let directory = write_project(&cluster, "empty", &[("file", b"")]);
    let deploy = ["deploy", "app", "--process", directory.to_str().unwrap(), "--ready", "/absent"];
    let refused = cluster.onrush(0, &[&deploy[..], &["--command", "python3 -m http.server $PORT"]].concat()).await;
    assert!(refused.stderr.contains("GET /absent (`ready`) got 404"), "{refused:?}");
    assert!(refused.stderr.contains("change or delete `ready`"), "{refused:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_page_that_keeps_failing_is_refused_before_the_time_for_a_start_is_over() {
    let Some(cluster) = start(1, "[tune.process]\ninit-timeout = \"10m\"\n").await else { return };
    let server = SERVER.replace("200 if len(probes) > 3 else 503", "500");
    let directory = write_project(&cluster, "broken", &[("server.py", server.as_bytes())]);
    let deploy = ["deploy", "app", "--process", directory.to_str().unwrap(), "--ready", "/ready"];
    let refused = cluster.onrush(0, &[&deploy[..], &["--command", "python3 server.py"]].concat()).await;
    assert!(refused.stderr.contains("got 500 Internal Server Error, and did not succeed within 10s"), "{refused:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn sessions_stay_in_their_process_through_every_gateway() {
    let Some(cluster) = start(3, "").await else { return };
    deploy_server(&cluster, &["--affinity-header", "Session", "--instance-concurrency", "1", "--warm", "2"])
        .await
        .success();
    let get = async |node: usize, session: &str| {
        let url = format!("{}/function/app/", cluster.members[node % 3].gateway());
        cluster.http.get(url).header("session", session).send().await.unwrap().error_for_status().unwrap()
    };
    let replies_to = async |session: &str| {
        let replies = (0..6).map(async |node| get(node, session).await.text().await.unwrap());
        join_all(replies).await.into_iter().collect::<BTreeSet<_>>()
    };
    let open = async |node| get(node, "").await.headers()["session"].to_str().unwrap().to_owned();

    let open_many = async || {
        let sessions = join_all((0..12).map(open)).await;
        let processes: BTreeSet<_> = sessions.iter().map(|session| session.split('~').next()).collect();
        if processes.len() > 3 { Ok(sessions.clone()) } else { Err(format!("{processes:?}")) }
    };
    let (sessions, _) = wait::until("sessions in several processes of a node", TIMEOUT, open_many).await;
    for replies in join_all(sessions.iter().map(|session| replies_to(session))).await {
        assert!(replies.len() == 1 && replies.first().unwrap().starts_with("True"), "{replies:?}");
    }
    assert_eq!(replies_to("chosen by the client").await.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn init_and_up_install_the_requirements_and_keep_their_bytecode() {
    let Some(cluster) = start(1, "").await else { return };
    let wheel = create_zip(&[
        ("greeting.py", "TEXT = 'hello'"),
        ("greeting-1.dist-info/METADATA", "Metadata-Version: 2.1\nName: greeting\nVersion: 1\n"),
        ("greeting-1.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n"),
        ("greeting-1.dist-info/RECORD", ""),
    ]);
    let handler = "import importlib.machinery\nimportlib.machinery.SourceFileLoader.source_to_code = None\n\
                   import greeting\ndef run(event, context): return greeting.TEXT";
    let requirements = b"--no-index\r\n--find-links .\r\n\r\ngreeting\r\n";
    let files =
        [("job.py", handler.as_bytes()), ("greeting-1-py3-none-any.whl", &wheel), ("requirements.txt", requirements)];
    let directory = write_project(&cluster, "My Job", &files);
    let path = directory.to_str().unwrap();
    // The system's Python, for which the bytecode must be.
    let api = cluster.members[0].api();
    let up =
        async || process::run(Path::new("env"), &["PATH=/usr/bin:/bin", EXE, "up", "-f", path, "--api", &api]).await;

    process::run(Path::new(EXE), &["init", path]).await.success();
    up().await.success();
    assert_eq!(cluster.onrush(0, &["invoke", "my-job"]).await.success().trim(), "hello");

    fs::write(directory.join("requirements.txt"), "--no-index\nabsent\n").unwrap();
    let refused = up().await;
    assert!(refused.stderr.contains("absent") && refused.stderr.contains("has no wheel"), "{refused:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn python_is_on_the_path_and_has_the_version_that_the_project_pins() {
    let Some(cluster) = start(1, "").await else { return };
    let directory = write_project(&cluster, "app", &[("server.py", SERVER.as_bytes()), (".python-version", b"3.99\n")]);
    let deploy = async |runtime: &str| {
        let path = directory.to_str().unwrap();
        cluster
            .onrush(0, &["deploy", "app", "--process", path, "--runtime", runtime, "--command", "python server.py"])
            .await
    };
    let refused = deploy("python").await;
    assert!(refused.code == 1 && refused.stderr.contains(".python-version asks for Python 3.99"), "{refused:?}");

    // As the message suggests.
    let warned = deploy(refused.stderr.split('"').nth(1).unwrap()).await;
    assert!(warned.code == 0 && warned.stderr.contains("3.99, but it runs on"), "{warned:?}");
    assert_eq!(evaluate(&cluster, "result = 6 * 7").await, "42");
}

#[tokio::test(flavor = "multi_thread")]
async fn credentials_are_left_out_or_named_in_directories_and_zips() {
    let Some(cluster) = start(1, "").await else { return };
    let zip = create_zip(&[("job.py", ""), ("config/Staging.env", "A=1")]);
    let manifest = b"[function.app]\nruntime = 'python'\ncommand = 'python3 server.py'\n\
                     [function.job]\nruntime = 'python'\nhandler = 'job.run'\nsource = '../job.zip'\n";
    let files =
        [("server.py", SERVER.as_bytes()), ("onrush.toml", manifest), ("production.env", b"A=1"), ("signing.key", b"")];
    let directory = write_project(&cluster, "app", &files);
    fs::write(cluster.root().join("job.zip"), zip).unwrap();
    let path = directory.to_str().unwrap();

    let plan = cluster.onrush(0, &["up", "-f", path, "--dry-run", "-o", "json"]).await;
    for text in ["may have credentials: production.env", "download: signing.key", "download: config/Staging.env"] {
        assert!(plan.stderr.contains(text), "{plan:?}");
    }
    assert_eq!(plan.json()["packages"][0]["files"], json!(["onrush.toml", "server.py", "signing.key"]));

    cluster.onrush(0, &["up", "app", "-f", path]).await.success();
    assert_eq!(evaluate(&cluster, "result = os.path.exists('production.env')").await, "False");
}
