//! A folder gives the same tables and rows as the tool that owns its format.

use std::{env, fs, path::Path, process::Command};

use onrush_tests::skip;

use super::{MANIFEST, Project, write_manifest};

const CONTENT: &str = "select string_agg(indexdef, ', ' order by indexdef) from pg_indexes where tablename = 'notes' \
                       union all select string_agg(note, ', ' order by id) from notes";

/// Applies the files with the tool and then with Onrush, each on an empty schema.
async fn assert_same_result(project: &Project, files: &[(&str, &str)], tool: &mut Command) {
    for (name, text) in files {
        project.write(name, text);
    }
    let output = tool.current_dir(project.cluster.root()).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let expected = project.select(CONTENT);
    assert!(expected.contains("UNIQUE") && expected.contains("last"), "{expected}");

    project.select("drop schema public cascade; create schema public authorization app");
    write_manifest(&project.cluster, MANIFEST);
    project.migrate().await.success();
    assert_eq!(project.select(CONTENT), expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_folder_of_sql_migrate() {
    let project = Project::start().await;
    let url = project.server.url();
    let settings = format!("development:\n  dialect: postgres\n  dir: sql\n  datasource: {url}?sslmode=disable\n");
    fs::write(project.cluster.root().join("dbconfig.yml"), settings).unwrap();
    let files = [
        (
            "1-a.sql",
            "-- +migrate Down\ndrop table notes;\n-- +migrate Up\ncreate table notes (id serial, note text);\n",
        ),
        (
            "9-b.sql",
            "-- +migrate Up notransaction\nset lock_timeout = '9s';\ncreate unique index concurrently on notes (note);\n\
             -- +migrate Down notransaction\ndrop table notes;\n",
        ),
        (
            "10-c.sql",
            "-- +migrate Up\n-- +migrate StatementBegin\ndo $$ begin\ninsert into notes (note) values ('a\n-- b\nc');\n\
             end $$;\n-- +migrate StatementEnd\n",
        ),
        ("seed.sql", "-- +migrate Up\ninsert into notes (note) values ('last');\n"),
    ];
    assert_same_result(&project, &files, Command::new("sql-migrate").arg("up")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_folder_of_dbmate() {
    let Some(tools) = env::var_os("ONRUSH_PYTHON_TOOLS") else {
        return skip::missing_tool("ONRUSH_PYTHON_TOOLS does not name a folder with dbmate");
    };
    let project = Project::start().await;
    let files = [
        (
            "01_a.sql",
            "-- migrate:up\ncreate table notes (id serial, note text);\n-- migrate:down\ndrop table notes;\n\
             -- migrate:up\ninsert into notes (note) values ('second section');\n-- migrate:down\ndelete from notes;\n",
        ),
        (
            "02_b.sql",
            "-- migrate:up transaction:false\ncreate unique index concurrently on notes (note);\n\
             -- migrate:down transaction:false\ndrop table notes;\n",
        ),
        ("03_c.sql", "-- migrate:up\ninsert into notes (note) values ('last');\n-- migrate:down\n"),
    ];
    let url = format!("{}?sslmode=disable", project.server.url());
    let mut dbmate = Command::new(Path::new(&tools).join("dbmate"));
    dbmate.args(["--url", &url, "--migrations-dir", "sql", "--no-dump-schema", "migrate"]);
    assert_same_result(&project, &files, &mut dbmate).await;
}
