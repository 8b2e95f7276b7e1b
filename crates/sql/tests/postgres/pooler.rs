use onrush_sql::{Parameter, SqlRequest, Statement};
use onrush_tests::Postgres;
use serde_json::json;

use crate::fixture::{PATIENCE, TestNode, single};

const STATE: &str = "select concat(current_setting('app.user', true), (select 'lock' from pg_locks where locktype = \
                     'advisory'), nullif(current_setting('search_path'), '\"$user\", public')) v";

fn session(texts: &[&str]) -> SqlRequest {
    SqlRequest::session(texts.iter().map(|text| Statement::plain(*text)).collect())
}

/// Another client of the pooler, which resets nothing.
fn run_psql(url: &str, sql: &str) -> String {
    let output = std::process::Command::new("psql").args(["-XAtq", url, "-c", sql]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn no_state_of_a_session_passes_through_a_pooler() {
    let mut server = Postgres::start();
    let url = server.start_pgbouncer();
    let node = TestNode::alone(&url, 1);
    node.await_recovery().await;
    run_psql(&url, "select pg_advisory_lock(1), set_config('app.user', 'other', false)");
    assert_eq!(node.query(STATE).await.unwrap(), "");

    let commits_and_fails = "do $$ begin perform set_config('app.user', 'a', false); commit; raise 'bad'; end $$";
    for (request, is_ok) in [
        (single("select 1 / (pg_advisory_lock(1) is null)::int"), false),
        (single(commits_and_fails), false),
        (session(&["set search_path = a", "begin", "commit", "begin", "select 1 / 0"]), false),
        (SqlRequest::migration("BEGIN".to_owned(), Vec::new(), "set search_path = a".to_owned()), true),
    ] {
        assert_eq!(node.run("web", request, PATIENCE).await.is_ok(), is_ok);
        assert_eq!(run_psql(&url, STATE), "");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_keeps_its_settings_and_names_the_statement_that_fails() {
    let mut server = Postgres::start();
    for url in [server.url(), server.start_pgbouncer()] {
        let node = TestNode::alone(&url, 1);
        node.await_recovery().await;
        let create = "create table t as select current_setting('lock_timeout') v";
        let index = "create index concurrently on t (v)";
        let texts = ["set lock_timeout = '77s'", "begin", "commit", create, "begin", "commit", index, "select 1 / 0"];
        let error = node.run("web", session(&texts), PATIENCE).await.unwrap_err();
        assert_eq!((error.sqlstate(), error.failed_statement()), (Some("22012"), Some(7)));
        assert_eq!(node.query("select v from t").await.unwrap(), "77s");
        node.query("drop table t").await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_server_is_told_to_end_the_transactions_of_a_node_that_has_vanished() {
    let mut server = Postgres::start();
    let keepalive = "select current_setting('tcp_user_timeout') || ' ' || current_setting('tcp_keepalives_idle') v";
    assert_eq!(TestNode::alone(&server.url(), 1).query(keepalive).await.unwrap(), "10000 5");
    let own = format!("{}?options=-c%20tcp_keepalives_idle%3D7", server.url());
    assert_eq!(TestNode::alone(&own, 1).query(keepalive).await.unwrap(), "10000 7");

    let node = TestNode::alone(&server.start_pgbouncer(), 1);
    node.await_recovery().await;
    let mut with_list =
        Statement::plain("select $1::int[] a, current_setting('idle_in_transaction_session_timeout') b");
    with_list.parameters.push(Parameter::List("[1]".to_owned()));
    let result = node.run("web", SqlRequest::transaction(vec![with_list]), PATIENCE).await.unwrap();
    assert_eq!(result["results"][0]["rows"], json!([{ "a": [1], "b": "10s" }]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_schema_that_a_pooler_does_not_pass_on_is_refused_until_it_is_the_default() {
    let mut server = Postgres::start();
    let url = format!("{}?schema=shop&pgbouncer=true", server.start_pgbouncer());
    let schema = "select current_schema()::text v";
    let refusal = TestNode::alone(&url, 1).query(schema).await.unwrap_err();
    assert!(refusal.message.contains("alter role app set search_path = shop"), "{refusal:?}");

    run_psql(&server.url(), "create schema shop; alter role app set search_path = shop, public");
    let url = format!("{}?schema=shop&pgbouncer=true", server.start_pgbouncer());
    assert_eq!(TestNode::alone(&url, 1).query(schema).await.unwrap(), "shop");
}
