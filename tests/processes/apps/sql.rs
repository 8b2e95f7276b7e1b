//! SQL from scripts and programs, and the limit of connections over real nodes.

use std::{fs, path::Path};

use futures::future::join_all;
use onrush_tests::{Cluster, Postgres, cluster::TIMEOUT, wait};
use serde_json::{Value, json};

use super::{EXE, up};

const SETTINGS: &str = "process-isolation = 'none'\n[tune.wasm.egress]\nallow-networks = ['127.0.0.0/8']\n";

const SCRIPT: &str = r#"
const failure = (promise) => promise.then(() => "no error", (error) => [error.code ?? error.name, error.reason, error.constraint]);

export default {
  async fetch(request, env) {
    if (request.url.endsWith("/endless")) return Response.json(await failure(env.DB.query("select pg_sleep(1000)")));

    const values = [2n ** 63n - 1n, [Uint8Array.of(9, 0, 255).subarray(1), null], { a: [1] }, new Date(0), NaN];
    const { rows: [row] } = await env.DB.query("select $1::int8 a, $2::bytea[] b, $3::jsonb c, $4::timestamptz d, $5::float8 e", values);
    const results = await env.DB.transaction(
      ["create table t (id int primary key)", ["insert into t values ($1)", [1]], "show transaction_isolation"],
      { isolationLevel: "Serializable" },
    );

    const refusal = async (value) => (await failure(env.DB.query("select $1", [value])))[0];
    const farDates = [new Date("-000043-03-15"), new Date("+010000-01-01")];

    // As Neon's driver does.
    const host = new URL(env.DB.connectionString).hostname.replace(/^[^.]+\./, "api.");
    const headers = { "Neon-Connection-String": env.DB.connectionString, "Neon-Raw-Text-Output": "true", "Neon-Array-Mode": "true" };
    const body = JSON.stringify({ query: "select id from t", params: [] });
    return Response.json({
      row: { ...row, b: [[...row.b[0]], row.b[1]] },
      results: [results[1].rowCount, results[2].rows],
      driver: (await (await fetch(`https://${host}/sql`, { method: "POST", headers, body })).json()).rows,
      unlisted: (await fetch(`${env.ONRUSH_STATE_URL}/sql/other`, { method: "POST", body })).status,
      duplicate: await failure(env.DB.query("insert into t values (1)")),
      missing: await failure(env.DB.query("select $1", [undefined])),
      promise: await failure(env.DB.query("select $1", [Promise.resolve(1)])),
      withoutJson: await Promise.all([new Blob([]), { a: new Set() }, { a: NaN }, [{ a: new Date(NaN) }]].map(refusal)),
      halfPair: (await env.DB.query("select $1::text a", ["\ud83d"])).rows[0].a,
      lists: (await env.DB.query("select $1::jsonb a, $2::json b", [[], [1, "a", true, { b: [] }]])).rows,
      extremes: (await env.DB.query("select $1::float8[]::text a, $2::date[] b", [[-0], farDates])).rows,
      variables: Object.keys(process.env).sort(),
    });
  },
};
"#;

const PYTHON_SERVER: &str = r#"
import datetime, decimal, http.server, json, os
import onrush_client as onrush
db = onrush.Platform().database("db")
# In the trial start, the release that defines the database is not committed yet.
db.query("select 1")

def check():
    values = [2**63 - 1, decimal.Decimal("0.10"), b"\0\xff", [1.5, None], {"a": [1]}, datetime.datetime.now(datetime.UTC)]
    result = db.query("select $1::int8 a, $2::numeric b, $3::bytea c, $4::float8[] d, $5::json e, $6::timestamptz f", values)
    assert list(result.rows[0].values()) == values, result
    lists = [[], [1, 1.5, "a", True, {"b": []}]]
    assert list(db.query("select $1::jsonb a, $2::json b", lists).rows[0].values()) == lists
    assert str(db.query("select '-0'::float8 a").rows[0]["a"]) == "-0.0"
    try:
        db.transaction(["create table p (id int primary key)", ("insert into p values ($1), ($1)", [1])])
    except onrush.Conflict as error:
        return [error.sqlstate, error.constraint]

class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        count = "select count(*) n from pg_stat_activity where $1::jsonb ? usename"
        try:
            value = check() if self.path == "/check" else db.query(count, [["app"]]).rows[0]["n"]
        except Exception as error:
            value = repr(error)
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps(value).encode())
http.server.ThreadingHTTPServer.request_queue_size = 64
http.server.ThreadingHTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
"#;

const NODE_SERVER: &str = r#"
import { createServer } from "node:http";
import { Platform } from "./onrush.mjs";
const db = new Platform().database("db");

createServer(async (request, response) => {
  if (request.url !== "/check") return response.end();
  const [{ rows: [{ a, b }] }] = await db.transaction([["select $1::int8 a, $2::bytea b", [2n ** 62n, Buffer.from("hi")]]]);
  const error = await db.transaction(["create table n ()"], { readOnly: true }).catch((error) => error);
  const { rows: [{ list }] } = await db.query("select $1::jsonb list", [[1, true, { a: [] }]]);
  const { rows: [extremes] } = await db.query("select $1::float8::text a, $2::date b", [-0, new Date("0000-01-01")]);
  response.end(JSON.stringify([a, b.toString(), error.code, list, extremes]));
}).listen(process.env.PORT, "127.0.0.1");
"#;

const DATABASE: &str = "[database.db]\nsecret = 'url'\nconnections = 2\n[database.other]\nsecret = 'url'\n";

fn program(name: &str, command: &str) -> String {
    let settings = "runtime = 'process'\nsource = 'programs'\nhttp = true\nmemory = '512MiB'\ndatabases = ['db']";
    format!("[function.{name}]\n{settings}\ncommand = 'exec {command}'\n")
}

/// Writes the functions' code with the clients, and sets the secret.
async fn prepare(cluster: &Cluster, server: &Postgres) {
    let clients = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../clients");
    let programs = cluster.root().join("programs");
    fs::create_dir_all(programs.join("onrush_client")).unwrap();
    for file in
        fs::read_dir(clients.join("python/onrush_client")).unwrap().flatten().filter(|file| file.path().is_file())
    {
        fs::copy(file.path(), programs.join("onrush_client").join(file.file_name())).unwrap();
    }
    fs::copy(clients.join("node/onrush.mjs"), programs.join("onrush.mjs")).unwrap();
    fs::write(programs.join("server.py"), PYTHON_SERVER).unwrap();
    fs::write(programs.join("server.mjs"), NODE_SERVER).unwrap();
    fs::write(cluster.root().join("web.js"), SCRIPT).unwrap();
    cluster.onrush(0, &["secret", "set", "url", "--value", &server.url()]).await.success();
}

/// The function's JSON, or else the text of an error.
async fn call(cluster: &Cluster, node: usize, path: &str) -> Value {
    let (_, _, body) = cluster.call(node, &format!("/function/{path}")).await.unwrap();
    serde_json::from_slice(&body).unwrap_or_else(|_| String::from_utf8_lossy(&body).into())
}

async fn await_sessions(server: &Postgres, condition: &str, count: &str) {
    let query = format!("select count(*) from pg_stat_activity where usename = 'app' and {condition}");
    wait::until(condition, TIMEOUT, async || {
        Some(server.psql(&query)).filter(|seen| seen == count).ok_or_else(String::new)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn scripts_and_programs_run_statements_that_end_with_their_call() {
    let server = Postgres::start();
    let cluster = Cluster::start_with(EXE, 1, SETTINGS).await;
    prepare(&cluster, &server).await;
    let script = "[function.web]\nsource = 'web.js'\ndatabases = ['db']\ntimeout = '10m'\n";
    let programs = program("python", "/usr/bin/python3 server.py") + &program("node", "node server.mjs");
    up(&cluster, &format!("{DATABASE}{script}{programs}"), &[]).await.success();

    let expected = json!({
        "row": { "a": "9223372036854775807", "b": [[0, 255], null], "c": { "a": [1] }, "d": "1970-01-01 00:00:00+00", "e": "NaN" },
        "results": [1, [{ "transaction_isolation": "serializable" }]],
        "driver": [["1"]],
        "unlisted": 403,
        "duplicate": ["23505", "conflict", "t_pkey"],
        "missing": ["TypeError", null, null],
        "promise": ["TypeError", null, null],
        "withoutJson": ["TypeError", "TypeError", "TypeError", "TypeError"],
        "halfPair": "\u{fffd}",
        "lists": [{ "a": [], "b": [1, "a", true, { "b": [] }] }],
        "extremes": [{ "a": "{-0}", "b": ["0044-03-15 BC", "10000-01-01"] }],
        "variables": ["NODE_ENV", "ONRUSH_STATE_URL"],
    });
    assert_eq!(call(&cluster, 0, "web").await, expected);
    assert_eq!(call(&cluster, 0, "python/check").await, json!(["23505", "p_pkey"]));
    assert_eq!(
        call(&cluster, 0, "node/check").await,
        json!(["4611686018427387904", "hi", "25006", [1, true, { "a": [] }], { "a": "-0", "b": "0001-01-01 BC" }])
    );

    // A client that leaves would not end the call, because a statement is an effect.
    let endless = cluster.http.post(format!("{}/async-function/web/endless", cluster.members[0].gateway()));
    let accepted: Value = endless.send().await.unwrap().json().await.unwrap();
    await_sessions(&server, "wait_event = 'PgSleep'", "1").await;
    cluster.onrush(0, &["queue", "cancel", accepted["id"].as_str().unwrap()]).await.success();
    await_sessions(&server, "state = 'active'", "0").await;

    let api = cluster.members[0].api();
    let outside = cluster.http.post(format!("{api}/v1/sql/db")).json(&json!({ "query": "select id from t" }));
    assert_eq!(outside.send().await.unwrap().json::<Value>().await.unwrap()["rows"], json!([{ "id": 1 }]));
    let metrics = cluster.http.get(format!("{api}/metrics")).send().await.unwrap().text().await.unwrap();
    assert!(metrics.contains(r#"onrush_sql_errors_total{database="db.default",code="conflict"} 2"#), "{metrics}");
}

#[tokio::test(flavor = "multi_thread")]
async fn four_nodes_share_one_connection_and_it_outlasts_the_quorum() {
    let server = Postgres::start();
    let mut cluster = Cluster::start_with(EXE, 3, SETTINGS).await;
    let has_three_voters = |status: &Value| status["groups"][0]["voters"].as_array().is_some_and(|ids| ids.len() == 3);
    for node in 0..3 {
        cluster.status_until(node, "three voters", TIMEOUT, has_three_voters).await;
    }
    let worker = cluster.launch_new("w1", &["--ephemeral"]);
    cluster.members[worker].running().ready(TIMEOUT).await;
    prepare(&cluster, &server).await;
    let manifest = "[database.db]\nsecret = 'url'\nconnections = 1\n".to_owned();
    up(&cluster, &(manifest + &program("python", "/usr/bin/python3 server.py")), &[]).await.success();

    let await_answer = async |cluster: &Cluster, node| {
        let count = async || match call(cluster, node, "python").await {
            Value::Number(count) => Ok(count),
            other => Err(other.to_string()),
        };
        assert_eq!(wait::until("a statement to run", TIMEOUT, count).await.0, 1.into());
    };
    for node in 0..4 {
        await_answer(&cluster, node).await;
    }
    let counts = join_all((0..40).map(|index| call(&cluster, index % 4, "python"))).await;
    assert!(counts.iter().all(|count| count == 1), "{counts:?}");

    let mut holders = Vec::new();
    for node in 0..3 {
        let metrics = cluster.http.get(format!("{}/metrics", cluster.members[node].api())).send().await.unwrap();
        if metrics.text().await.unwrap().contains(r#"onrush_sql_connections{database="db.default"} 1"#) {
            holders.push(node);
        }
    }
    let [holder] = holders[..] else { panic!("{holders:?}") };
    cluster.members[holder].kill().await;
    cluster.members[(holder + 1) % 3].kill().await;
    for node in [(holder + 2) % 3, worker] {
        await_answer(&cluster, node).await;
    }
}
