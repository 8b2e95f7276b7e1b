//! Migrations of releases and `onrush db`, against PostgreSQL.

mod tools;

use std::{fs, process::Stdio};

use onrush_tests::{Cluster, Postgres, cluster::TIMEOUT, process::Output, wait};
use serde_json::json;

use super::{EXE, up, write_manifest};

const SETTINGS: &str = "[tune.wasm.egress]\nallow-networks = ['127.0.0.0/8']\n";

const MANIFEST: &str = "app = 'shop'\n[database.db]\nsecret = 'url'\nconnections = 4\nmigrations = 'sql'\n\
                        [function.web]\nsource = HELLO\ndatabases = ['db']\n";

struct Project {
    cluster: Cluster,
    server: Postgres,
}

impl Project {
    async fn start() -> Self {
        let server = Postgres::start();
        let cluster = Cluster::start_with(EXE, 1, SETTINGS).await;
        cluster.onrush(0, &["secret", "set", "url", "--value", &server.url()]).await.success();
        fs::create_dir(cluster.root().join("sql")).unwrap();
        Self { cluster, server }
    }

    fn write(&self, name: &str, sql: &str) {
        fs::write(self.cluster.root().join("sql").join(name), sql).unwrap();
    }

    async fn migrate(&self) -> Output {
        self.migrate_with(&[]).await
    }

    async fn migrate_with(&self, flags: &[&str]) -> Output {
        let manifest = self.cluster.root().join("onrush.toml");
        self.cluster.onrush(0, &[&["db", "migrate", "db", "-f", manifest.to_str().unwrap()], flags].concat()).await
    }

    fn select(&self, sql: &str) -> String {
        self.server.psql(sql).trim().to_owned()
    }

    fn tables(&self) -> String {
        self.select("select string_agg(tablename, ' ' order by tablename) from pg_tables where schemaname = 'public'")
    }
}

#[track_caller]
fn assert_refused(output: &Output, parts: &[&str]) {
    assert!(output.code == 1 && parts.iter().all(|part| output.stderr.contains(part)), "{output:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_release_applies_new_files_once_and_stays_back_after_a_failure() {
    let project = Project::start().await;
    let cluster = &project.cluster;
    project.write("1_a.sql", "\u{feff}BEGIN;\r\ncreate table a (id int);\r\nCOMMIT;\r\n");
    assert_refused(&up(cluster, &MANIFEST.replace("'url'", "'other'"), &[]).await, &["onrush secret set other"]);
    assert_refused(&up(cluster, &MANIFEST.replace("['db']", "['bd']"), &[]).await, &["[database.bd]"]);
    assert_refused(&up(cluster, &MANIFEST.replace("HELLO", "'onrush.toml'"), &[]).await, &["onrush.toml"]);
    assert!(up(cluster, MANIFEST, &["--dry-run"]).await.success().contains("would apply migration 1_a.sql"));
    assert_eq!(project.tables(), "");
    assert!(up(cluster, MANIFEST, &[]).await.success().contains("applied migration 1_a.sql"));
    assert!(!up(cluster, MANIFEST, &[]).await.success().contains("migration"));

    // As pg_dump begins its scripts.
    project.write("2_b.sql", "select set_config('search_path', '', false); create table public.b (id int)");
    project.write("10_c.sql", "begin; create table c (id int); commit;\nselect * from missing");
    let second = format!("{MANIFEST}timeout = '9s'");
    let expected = ["10_c.sql failed in line 2", "42P01", "were applied, and stay: 2_b.sql"];
    assert_refused(&up(cluster, &second, &[]).await, &expected);
    assert_eq!(project.tables(), "a b onrush_migrations");
    assert_eq!(cluster.onrush(0, &["describe", "web", "-o", "json"]).await.json()["version"], 1);

    project.write("10_c.sql", "create table c (id int)");
    up(cluster, &second, &[]).await.success();
    let rollback = cluster.onrush(0, &["rollback", "--app", "shop"]).await;
    assert!(rollback.code == 0 && rollback.stderr.contains("does not undo migrations"), "{rollback:?}");
    project.write("1_a.sql", "create table a (id bigint)");
    assert_refused(&up(cluster, &second, &[]).await, &["1_a.sql was changed"]);
    assert_eq!(project.tables(), "a b c onrush_migrations");

    let other = "[database.db]\nsecret = 'blog-url'\n[function.blog]\nsource = HELLO\ndatabases = ['db']";
    cluster.onrush(0, &["secret", "set", "blog-url", "--value", &project.server.url()]).await.success();
    assert_refused(&up(cluster, other, &[]).await, &["the function web lists it too"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_pipelines_apply_each_file_once() {
    let project = Project::start().await;
    write_manifest(&project.cluster, MANIFEST);
    // The first pipeline stays in this file until the second one waits for the lock.
    let wait_for_other = "do $$ begin while not exists (select from pg_locks where locktype = 'advisory' and not \
                          granted) loop perform pg_sleep(0.01); end loop; end $$;";
    project.write("1.sql", &format!("create table a (id int); {wait_for_other}"));
    project.write("2.sql", "insert into a values (1)");
    project.write("3.sql", "-- a comment\nCREATE INDEX CONCURRENTLY by_id ON a (id);\n");
    let (first, second) = tokio::join!(project.migrate(), project.migrate());
    let printed = first.success() + &second.success();
    assert_eq!(printed.matches("applied migration").count(), 3, "{printed}");
    assert_eq!(project.select("select count(*) from a"), "1");

    project.write("4.sql", "insert into a values (1) returning id");
    project.write("5.sql", "create unique index concurrently if not exists one_id on a (id)");
    assert_refused(&project.migrate().await, &["5.sql failed", "23505", "stay: 4.sql"]);
    assert_refused(&project.migrate().await, &["the index one_id invalid"]);
    project.select("drop index one_id; delete from a");
    assert!(project.migrate().await.success().contains("applied migration 5.sql"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_history_outside_of_the_search_path_is_not_started_again_unless_the_url_chooses_the_path() {
    let project = Project::start().await;
    write_manifest(&project.cluster, MANIFEST);
    project.write("1.sql", "create table if not exists a (id int); insert into a values (1)");
    project.migrate().await.success();
    project.select("create schema old authorization app; alter table onrush_migrations set schema old");
    assert_refused(&project.migrate().await, &["alter table old.onrush_migrations set schema"]);
    assert_eq!(project.select("select count(*) from a"), "1");

    project.select("create schema tenant authorization app");
    let url = format!("{}?options=-c%20search_path%3Dtenant", project.server.url());
    project.cluster.onrush(0, &["secret", "set", "tenant-url", "--value", &url]).await.success();
    write_manifest(&project.cluster, &MANIFEST.replace("'url'", "'tenant-url'"));
    project.migrate().await.success();
    assert_eq!(project.select("select count(*) from tenant.onrush_migrations"), "1");
}

#[tokio::test(flavor = "multi_thread")]
async fn tables_of_another_tool_or_namespace_are_migrated_only_after_an_adoption() {
    let project = Project::start().await;
    let first = "drop table if exists orders; create table orders (id int)";
    project.select(&format!("set role app; {first}; insert into orders values (1)"));
    project.write("1_orders.sql", first);
    project.write("2_row.sql", "insert into orders values (2)");
    assert_refused(&up(&project.cluster, MANIFEST, &[]).await, &["no history", "db migrate db --adopt FILE"]);
    project.migrate_with(&["--adopt", "1_orders.sql"]).await.success();
    assert_eq!(project.select("select id from orders"), "1");
    up(&project.cluster, MANIFEST, &[]).await.success();

    // A preview with the same URL deploys, until it has a file of its own.
    let secret = ["secret", "set", "url", "--value", &project.server.url(), "-n", "preview"];
    project.cluster.onrush(0, &secret).await.success();
    up(&project.cluster, MANIFEST, &["-n", "preview"]).await.success();
    project.write("3_row.sql", "insert into orders values (3)");
    assert_refused(&project.migrate_with(&["-n", "preview"]).await, &["namespace default migrates it"]);
    project.migrate_with(&["-n", "preview", "--adopt"]).await.success();
    project.migrate_with(&["-n", "preview"]).await.success();
    assert_eq!(project.select("select id from orders order by id"), "1\n2\n3");
    assert_eq!(project.select("select name from onrush_migrations order by name"), "1_orders.sql\n2_row.sql");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_history_of_the_previous_release_counts_as_adopted() {
    let project = Project::start().await;
    write_manifest(&project.cluster, MANIFEST);
    // That release has run this file, which is now refused.
    let applied = "create table a (id int)";
    project.select(&format!(
        "set role app; {applied}; create table onrush_migrations (name text primary key, sha256 text not null, \
         applied_at timestamptz); insert into onrush_migrations values ('1.undo.a.sql', \
         encode(sha256('{applied}'), 'hex'), now())"
    ));
    project.write("1.undo.a.sql", applied);
    project.write("2.do.b.sql", "create table b (id int)");
    project.migrate().await.success();
    project.write("2.undo.b.sql", "drop table b");
    assert_refused(&project.migrate().await, &["migration 2.undo.b.sql: "]);
    assert_eq!(project.tables(), "a b onrush_migrations");
}

#[tokio::test(flavor = "multi_thread")]
async fn no_file_erases_the_history() {
    let project = Project::start().await;
    write_manifest(&project.cluster, MANIFEST);
    project.write("1.sql", "\\restrict key\ncreate table a (id int);\n\\unrestrict key\n");
    project.migrate().await.success();
    for sql in [
        "drop schema public cascade; create schema public",
        "drop table a, onrush_migrations",
        "drop table a; delete from onrush_migrations where name = '1.sql'",
    ] {
        project.write("2.sql", sql);
        assert_refused(&project.migrate().await, &["2.sql was rolled back"]);
        assert_eq!(project.tables(), "a onrush_migrations");
    }

    // Without a transaction, the records are written again.
    project.write("2.sql", "-- no-transaction\ndrop table onrush_migrations; insert into a values (1)");
    project.migrate().await.success();
    assert!(!project.migrate().await.success().contains("applied migration"));
    assert_eq!(project.select("select count(*) from a"), "1");
}

#[tokio::test(flavor = "multi_thread")]
async fn watching_names_a_new_file_without_applying_it() {
    let project = Project::start().await;
    let manifest = write_manifest(&project.cluster, MANIFEST);
    project.write("1.sql", "create table a (id int)");
    let log = tempfile::NamedTempFile::new().unwrap();
    let mut watch = tokio::process::Command::new(EXE);
    watch.args(["up", "--watch", "-f", &manifest, "--api", &project.cluster.members[0].api()]);
    watch.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log.reopen().unwrap()).kill_on_drop(true);
    let _watch = watch.spawn().unwrap();

    let is_released = async || {
        let output = project.cluster.onrush(0, &["describe", "web"]).await;
        if output.code == 0 { Ok(()) } else { Err(output.stderr) }
    };
    wait::until("the release", TIMEOUT, is_released).await;
    let printed = fs::read_to_string(log.path()).unwrap();
    assert!(printed.contains("migration 1.sql is new; `onrush db migrate db"), "{printed}");
    assert_eq!(project.tables(), "");
}

#[tokio::test(flavor = "multi_thread")]
async fn operators_query_a_database_that_survives_a_restart_and_the_audit_log_has_no_values() {
    let mut project = Project::start().await;
    project.write("1.sql", "create table a (name text, note text)");
    up(&project.cluster, MANIFEST, &[]).await.success();
    project.cluster.members[0].kill().await;
    project.cluster.restart(0).await;
    let db = async |words: &[&str]| project.cluster.onrush(0, &[&["db"], words].concat()).await;
    let read_status = async || {
        let status = db(&["status", "db", "-o", "json"]).await.json();
        if status["problem"].is_null() { Ok(status) } else { Err(status.to_string()) }
    };
    let (status, _) = wait::until("a response of the server", TIMEOUT, read_status).await;
    let expected = [json!(4), json!(["web"]), json!({"applied": 1, "last": "1.sql"})];
    assert_eq!(["connections", "functions", "migrations"].map(|key| status[key].clone()), expected);

    assert_eq!(db(&["query", "db", "insert into a values ($1)", "private"]).await.success(), "INSERT 1\n");
    assert_eq!(db(&["query", "db", "select * from a"]).await.success(), "name     note\nprivate  NULL\n");
    let result = db(&["query", "db", "select name from a", "-o", "json"]).await.json();
    assert_eq!(result["rows"], json!([{"name": "private"}]));
    assert_refused(&db(&["query", "db", "selec 1"]).await, &["syntax error", "42601"]);
    assert_refused(&db(&["query", "other", "select 1"]).await, &["there is no database other.default"]);
    assert!(db(&["status"]).await.success().contains("db.default"));

    let log = project.cluster.onrush(0, &["audit", "-o", "json"]).await.success();
    assert!(log.contains("db query") && log.contains("default/db") && !log.contains("private"), "{log}");
}
