use http::{Request, StatusCode};
use onrush_invoke::{Body, ParentCall};
use onrush_sql::{SqlRequest, Statement};
use onrush_tests::Postgres;
use onrush_types::{ArtifactRef, Code, Digest, FunctionName, FunctionSpec, RuntimeKind};
use serde_json::{Value, json};

use crate::fixture::{PATIENCE, TestNode, single, transaction};

/// A type, a value as `psql` prints it, and its JSON if that is not the same text.
const VALUES: &[(&str, &str, &str)] = &[
    ("bool", "t", "true"),
    ("int2", "-32768", "-32768"),
    ("int4", "2147483647", "2147483647"),
    ("int8", "9223372036854775807", ""),
    ("numeric", "123456789012345678901234567890.1234567890", ""),
    ("float4", "1.5", "1.5"),
    ("float8", "1.7976931348623157e+308", "1.7976931348623157e+308"),
    ("float8", "-Infinity", ""),
    ("float8", "NaN", ""),
    ("money", "$1,234.50", ""),
    ("text", "a \"b\" \\ é 🎟 \t\n,{}", ""),
    ("text", "NULL", ""),
    ("text", "", ""),
    ("varchar(9)", "a", ""),
    ("char(3)", "a  ", ""),
    ("bytea", r"\x00ff10", ""),
    ("date", "0044-03-15 BC", ""),
    ("time", "23:59:59.999999", ""),
    ("timetz", "01:02:03+05:30", ""),
    ("timestamp", "infinity", ""),
    ("timestamptz", "2026-01-02 03:04:05.123456+00", ""),
    ("interval", "1 year 2 mons 3 days 04:05:06.000007", ""),
    ("uuid", "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11", ""),
    ("inet", "2001:db8::1/64", ""),
    ("macaddr8", "08:00:2b:01:02:03:04:05", ""),
    ("json", r#"{"b": [1, "\""], "a": null}"#, r#"{"b":[1,"\""],"a":null}"#),
    ("jsonb", r#""text""#, r#""text""#),
];

/// Types whose arrays stay text too, and arrays with something special.
const OTHER_VALUES: &[(&str, &str, &str)] = &[
    ("int4range", "[1,5)", ""),
    ("point", "(1.5,2)", ""),
    ("bit(3)", "101", ""),
    ("tsvector", "'a':1", ""),
    ("xml", "<a/>", ""),
    ("int4[]", "{{1,2},{3,NULL}}", "[[1,2],[3,null]]"),
    ("int4[]", "{}", "[]"),
    ("int4[]", "[0:1]={1,2}", ""),
];

async fn post(node: &TestNode, path: &str, headers: &[(&str, &str)], body: Value) -> (StatusCode, Value) {
    let function = FunctionName::new("shop".parse().unwrap(), "web".parse().unwrap());
    let code = ArtifactRef { digest: Digest([0; 32]), size: 1 };
    let spec = FunctionSpec { databases: vec!["db".to_owned()], ..FunctionSpec::new(RuntimeKind::Js, code) };
    let request = headers.iter().fold(Request::post(path), |request, (name, value)| request.header(*name, *value));
    let request = request.body(Body::from(body.to_string())).unwrap();
    let response = node.databases.answer_function(&function, &spec, &ParentCall::default(), request).await;
    (response.status(), serde_json::from_slice(&response.into_body().collect(usize::MAX).await.unwrap()).unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn every_type_has_the_value_that_psql_prints() {
    let server = Postgres::start();
    let node = TestNode::alone(&server.url(), 1);
    let all = || VALUES.iter().chain(OTHER_VALUES);
    let selects: Vec<_> = all().map(|(name, text, _)| format!("select $v${text}$v$::{name};")).collect();
    assert_eq!(server.psql(&selects.concat()), all().map(|(_, text, _)| *text).collect::<Vec<_>>().join("\n"));

    for case @ (name, text, typed) in all() {
        let expected = if typed.is_empty() { json!(text) } else { serde_json::from_str(typed).unwrap() };
        let body = json!({ "query": format!("select $1::{name} as v"), "params": [text] });
        let (_, raw) = post(&node, "/v1/sql/db", &[("neon-raw-text-output", "true")], body.clone()).await;
        assert_eq!(raw["rows"][0]["v"], *text, "{name}: {raw}");
        assert_eq!(post(&node, "/v1/sql/db", &[], body).await.1["rows"][0]["v"], expected, "{name}");

        if VALUES.contains(case) {
            let body = json!({ "query": format!("select $1::{name}[] as v"), "params": [[text, null]] });
            assert_eq!(post(&node, "/v1/sql/db", &[], body).await.1["rows"][0]["v"], json!([expected, null]), "{name}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_and_errors_have_the_shapes_of_neons_driver() {
    let server = Postgres::start();
    let node = TestNode::alone(&server.url(), 1);
    let driver =
        |name| [("neon-connection-string", name), ("neon-raw-text-output", "true"), ("neon-array-mode", "true")];
    let listed = driver("postgresql://function@api.sql.onrush.internal/db");

    let (status, result) =
        post(&node, "/v1/sql", &listed, json!({ "query": "select $1::int a", "params": ["7"] })).await;
    let field = json!({
        "name": "a", "tableID": 0, "columnID": 0, "dataTypeID": 23, "dataTypeSize": 4, "dataTypeModifier": -1,
        "format": "text",
    });
    let expected =
        json!({ "command": "SELECT", "rowCount": 1, "rows": [["7"]], "fields": [field], "rowAsArray": true });
    assert_eq!((status, result), (StatusCode::OK, expected));

    let queries = ["create table t (id int primary key)", "insert into t values (1), (2)", ""];
    let body = json!({ "queries": queries.map(|query| json!({ "query": query })) });
    let (_, result) = post(&node, "/v1/sql/db", &[], body).await;
    let summary =
        [0, 1, 2].map(|index| json!([result["results"][index]["command"], result["results"][index]["rowCount"]]));
    assert_eq!(json!(summary), json!([["CREATE", null], ["INSERT", 2], ["", null]]));
    assert_eq!(post(&node, "/v1/sql/db", &[], json!({ "queries": [] })).await.1, json!({ "results": [] }));

    let insert = json!({ "queries": [{ "query": "insert into t values (1)" }] });
    let (status, error) = post(&node, "/v1/sql/db", &[], insert.clone()).await;
    assert_eq!(status, StatusCode::BAD_REQUEST);
    assert_eq!([&error["code"], &error["reason"], &error["constraint"]], ["23505", "conflict", "t_pkey"]);
    assert_eq!(post(&node, "/v1/sql/db", &[("neon-batch-read-only", "true")], insert).await.1["code"], "25006");

    let (status, error) = post(&node, "/v1/sql/other", &[], json!({ "query": "select 1" })).await;
    assert_eq!((status, &error["code"]), (StatusCode::FORBIDDEN, &json!("forbidden")));
    let (status, error) = post(&node, "/v1/sql", &driver("postgresql://a@b/db.other"), json!({ "query": "" })).await;
    assert_eq!((status, &error["code"]), (StatusCode::BAD_REQUEST, &json!("forbidden")));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_is_atomic_and_nothing_of_its_session_reaches_the_next_request() {
    let server = Postgres::start();
    let node = TestNode::alone(&server.url(), 1);
    let process = node.query("select pg_backend_pid() v").await.unwrap();
    node.query("create table t (id int unique deferrable initially deferred)").await.unwrap();

    for (second, sqlstate) in [("select 1 / 0", "22012"), ("insert into t values (1)", "23505")] {
        let error = node.run("web", transaction(&["insert into t values (1)", second]), PATIENCE).await.unwrap_err();
        assert_eq!((error.sqlstate(), error.may_have_committed), (Some(sqlstate), false));
    }
    assert_eq!(node.query("insert into t values (1), (1)").await.unwrap_err().code, Code::Conflict);
    assert_eq!(server.psql("select count(*) from t"), "0");

    let changes = ["set timezone = 'Asia/Tokyo'", "create temp table mine ()", "listen a", "prepare p as select 1"];
    node.run("web", transaction(&changes), PATIENCE).await.unwrap();
    node.query("select pg_advisory_lock(1)").await.unwrap();
    let failing = ["select pg_advisory_lock(2)", "prepare q as select 1", "savepoint a", "select 1 / 0"];
    node.run("web", transaction(&failing), PATIENCE).await.unwrap_err();
    node.query("select 1 / (pg_advisory_lock(3) is null)::int").await.unwrap_err();
    let leftovers = "select array[current_setting('timezone'), to_regclass('mine')::text, (select count(*) from \
                     pg_listening_channels())::text, (select count(*) from pg_prepared_statements)::text, (select \
                     count(*) from pg_locks where locktype = 'advisory')::text] v";
    assert_eq!(node.query(leftovers).await.unwrap(), json!(["UTC", null, "0", "0", "0"]));
    assert_eq!(node.query("select pg_backend_pid() v").await.unwrap(), process, "the connection was reused");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_statement_runs_outside_of_a_transaction_block() {
    let server = Postgres::start();
    let node = TestNode::alone(&server.url(), 1);
    let procedure = "create procedure fill() language plpgsql as $$ begin insert into t values (1); commit; end $$";
    for text in ["create table t (id int)", procedure, "call fill()", "create index concurrently on t (id)", "vacuum t"]
    {
        let result = node.run("web", single(text), PATIENCE).await.unwrap();
        assert_eq!(result["command"], text.split(' ').next().unwrap().to_uppercase());
    }
    assert_eq!(node.run("web", single("-- nothing"), PATIENCE).await.unwrap()["rows"], json!([]));
    assert_eq!(node.run("web", transaction(&[]), PATIENCE).await.unwrap(), json!({"results": []}));
    assert_eq!(server.psql("select count(*) from t"), "1");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_script_runs_only_after_its_statements_and_a_long_pipeline_does_not_block() {
    let server = Postgres::start();
    let node = TestNode::alone(&server.url(), 1);
    node.query("create table applied (name text primary key)").await.unwrap();
    let migrate = |script: &str| {
        let record = Statement::plain("insert into applied values ('a')");
        node.run("web", SqlRequest::migration("BEGIN".to_owned(), vec![record], script.to_owned()), PATIENCE)
    };
    assert_eq!(migrate("create table t (); select 1 / 0").await.unwrap_err().sqlstate(), Some("22012"));
    migrate("begin; create table t (); select 1; commit").await.unwrap();
    assert_eq!(migrate("commit; drop table t").await.unwrap_err().sqlstate(), Some("23505"));
    node.run("web", single("select from t"), PATIENCE).await.unwrap();

    // More than the sockets buffer, in both directions.
    let echo = Statement::new("select $1::text v", [Some("x".repeat(1 << 20))]);
    let results = node.run("web", SqlRequest::transaction(vec![echo; 14]), PATIENCE).await.unwrap();
    assert_eq!(results["results"][13]["rows"][0]["v"].as_str().unwrap().len(), 1 << 20);
    let most = Statement::new(format!("select cardinality(array[{}]) v", placeholders()), vec![None; 65_535]);
    assert_eq!(node.run("web", SqlRequest::single(most), PATIENCE).await.unwrap()["rows"][0]["v"], 65_535);
}

fn placeholders() -> String {
    (1..=65_535).map(|number| format!("${number}")).collect::<Vec<_>>().join(",")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_list_is_json_or_an_array_as_the_statement_expects_and_never_an_object() {
    let server = Postgres::start();
    let node = TestNode::alone(&server.url(), 1);
    for text in ["create type mood as enum ('ok')", "create domain tags as jsonb", "create table t (a jsonb, b tags)"] {
        node.query(text).await.unwrap();
    }
    let run = async |text: &str, list: &Value| {
        let (_, reply) = post(&node, "/v1/sql/db", &[], json!({ "query": text, "params": [list] })).await;
        reply.get("code").unwrap_or(&reply["rows"][0]["v"]).clone()
    };

    for list in [json!([]), json!([[]]), json!([1, "a", null, { "b": [] }])] {
        assert_eq!(run("select $1::json v", &list).await, list);
        assert_eq!(run("insert into t (a) values ($1) returning a v", &list).await, list);
        assert_eq!(run("insert into t (b) values ($1) returning b v", &list).await, list);
        assert_eq!(run("select 'a' in ($1) v", &list).await, "bad_request");
        assert_eq!(run("select $1::bytea v", &list).await, "bad_request");
    }
    for name in ["int4[]", "jsonb[]", "mood[]"] {
        assert_eq!(run(&format!("select to_json($1::{name}) v"), &json!([])).await, json!([]), "{name}");
    }
    assert_eq!(run("select cardinality($1::box[]) v", &json!(["1,1,0,0", "2,2,0,0"])).await, 2);
    assert_eq!(run("select from missing where a = $1", &json!([])).await, "42P01");

    // Earlier statements decide the type. If they fail, or the list is refused, nothing is committed.
    for (first, expected) in [
        ("create table n (a text)", json!("bad_request")),
        ("select 1 / 0", json!("22012")),
        ("create table n (a int4[])", json!([{ "a": [] }])),
        ("alter table n alter a type tags using to_jsonb(a)", json!([{ "a": [] }])),
    ] {
        let insert = json!({ "query": "insert into n values ($1) returning a", "params": [[]] });
        let body = json!({ "queries": [{ "query": first }, insert, { "query": "select 7 b" }] });
        let (_, reply) = post(&node, "/v1/sql/db", &[], body).await;
        assert_eq!(reply.get("code").unwrap_or(&reply["results"][1]["rows"]), &expected, "{first}: {reply}");
        assert!(expected.is_string() || reply["results"][2]["rows"] == json!([{ "b": 7 }]), "{reply}");
    }
}
