use std::time::Duration;

use onrush_sql::{MAX_BYTES, SqlRequest, Statement};
use onrush_tests::Postgres;
use onrush_types::Code;

use crate::fixture::{PATIENCE, TestNode, await_sessions, single, transaction};

#[tokio::test(flavor = "multi_thread")]
async fn a_bad_statement_gets_a_typed_error_and_the_next_one_works() {
    let server = Postgres::start();
    let node = TestNode::alone(&server.url(), 1);
    node.query("create table t (id int)").await.unwrap();
    let with_value = |value: String| SqlRequest::single(Statement::new("select $1::text", [Some(value)]));
    let cases = [
        (single("selec 1"), Code::BadRequest, Some("42601")),
        (single("select 1; select 2"), Code::BadRequest, Some("42601")),
        (single("select $1"), Code::BadRequest, Some("08P01")),
        (single("select '\0'"), Code::BadRequest, None),
        (with_value("\0".to_owned()), Code::BadRequest, Some("22021")),
        (with_value("x".repeat(MAX_BYTES)), Code::TooLarge, None),
        (single("begin"), Code::BadRequest, None),
        (transaction(&["insert into t values (1)", "commit", "select 1 / 0"]), Code::BadRequest, None),
        (single("copy t from stdin"), Code::BadRequest, None),
        (single("copy t to stdout"), Code::BadRequest, None),
        (single("select repeat('x', 1000), generate_series(1, 1000000)"), Code::TooLarge, None),
        (single("select repeat('x', 20000000)"), Code::TooLarge, None),
        (single("select pg_terminate_backend(pg_backend_pid())"), Code::OutcomeUnknown, Some("57P01")),
    ];
    for (index, (request, code, sqlstate)) in cases.into_iter().enumerate() {
        let error = node.run("web", request, PATIENCE).await.unwrap_err();
        assert_eq!((error.code, error.sqlstate()), (code, sqlstate), "case {index}: {error}");
        assert_eq!(node.query("select count(*)::int v from t").await.unwrap(), 0, "case {index}");
    }
    await_sessions(&server, "true", 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_statement_ends_at_its_deadline_or_when_its_caller_leaves() {
    let server = Postgres::start();
    let node = TestNode::alone(&server.url(), 1);
    node.query("create table t (id int)").await.unwrap();

    let endless = transaction(&["insert into t values (1)", "select pg_sleep(1000)"]);
    let error = node.run("web", endless, Duration::from_secs(4)).await.unwrap_err();
    // A loaded machine may not confirm the cancellation in time.
    let is_confirmed = error.code == Code::DeadlineExceeded && error.sqlstate() == Some("57014");
    assert!(is_confirmed != (error.code == Code::OutcomeUnknown), "{error:?}");
    assert_eq!(node.query("select count(*)::int v from t").await.unwrap(), 0);

    let ignores_cancel =
        "do $$ begin loop begin perform pg_sleep(1000); exception when query_canceled then end; end loop; end $$";
    for text in ["select pg_sleep(1000)", ignores_cancel] {
        let caller = node.spawn("web", text);
        await_sessions(&server, "wait_event = 'PgSleep'", 1).await;
        caller.abort();
        node.query("select 1").await.unwrap();
        await_sessions(&server, "state = 'active'", 0).await;
    }
}
