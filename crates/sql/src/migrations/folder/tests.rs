use super::super::{
    plan::{Checksums, Migrations},
    script::MigrationScript,
    statements::split_script,
};

/// The statements that would run on an empty database. A file without transaction is in brackets.
fn run(files: &[(&str, &str)]) -> Result<String, String> {
    let files = Migrations::new(files.iter().map(|(name, text)| ((*name).to_owned(), (*text).to_owned())).collect());
    let files = files.map_err(|error| error.why)?;
    let pending = files.pending(&Checksums::new(), false).map_err(|error| error.why)?;
    let texts = pending.iter().map(|file| {
        let statements = split_script(&file.up.sql);
        let words: Vec<_> = statements.iter().map(|statement| statement.words().join("_")).collect();
        match file.script {
            MigrationScript::Transaction { .. } => words.join(" "),
            MigrationScript::Steps(_) => format!("[{}]", words.join(" ")),
        }
    });
    Ok(texts.collect::<Vec<_>>().join(" "))
}

#[track_caller]
fn assert_refused(files: &[(&str, &str)], expected: &str) {
    let outcome = run(files);
    assert!(outcome.as_ref().is_err_and(|why| why.contains(expected)), "{files:?}: {outcome:?}");
}

#[test]
fn only_up_sections_run_with_any_line_end() {
    for (text, expected) in [
        ("-- a comment\na;", "a"),
        ("-- +goose Up\na;\n--  +goose   down\nx;", "a"),
        ("a;\n-- +goose Down\nx;", "a"),
        ("-- +goose NO TRANSACTION\n-- +goose Up\n-- +goose StatementBegin\na\n-- +goose StatementEnd\nb;", "[a b]"),
        ("-- +goose Up\n-- +goose ENVSUB ON\na;\n-- +goose ENVSUB OFF\nb $1;", "a b_1"),
        ("-- +migrate Up notransaction\na;\n-- +migrate Down notransaction\nx;", "[a]"),
        ("-- +migrate Down notransaction\nx;\n-- +migrate Up\na;", "a"),
        ("-- migrate:up transaction:false\na\n-- migrate:down transaction:false\nx", "[a]"),
        ("-- migrate:up transaction:false\na; b", "a b"),
        ("-- migrate:up transaction:false\na; vacuum", "[a vacuum]"),
        ("-- migrate:up\na\n-- migrate:down\nx\n--migrate:up\nb\n-- migrate:down\ny", "commit begin a commit begin b"),
        ("-- Up Migration\na;\n---- DOWN migration (removes all)\nx;", "a"),
        ("-- Down Migration\nx;\n-- Up Migration\na;", "a"),
        ("-- no-transaction\na; b", "[a b]"),
        ("a--> statement-breakpoint\nb '--> statement-breakpoint'", "a b"),
        ("-- Rollback:\n-- x\na;\n-- scale down\nb (\n-- down\n);\n-- Down\n-- x;", "a b"),
    ] {
        for line_end in ["\n", "\r\n", "\r"] {
            assert_eq!(run(&[("1_a.sql", &text.replace('\n', line_end))]).as_deref(), Ok(expected), "{text}");
        }
    }
}

#[test]
fn markers_that_their_tool_would_not_understand_are_refused() {
    for (text, expected) in [
        ("-- +goose Up\na;\n  -- +goose Down\nx;", "line 3: `-- +goose Down` is not a marker of goose"),
        ("-- +goose Up\na;\n-- +goose Down\nx;\n-- +goose Up\nb;", "line 5: goose does not expect"),
        ("-- +goose Up\n-- +goose StatementBegin\na;", "lacks its StatementEnd"),
        ("-- +goose Up\n-- +goose ENVSUB ON\na '${B}';", "line 3: ENVSUB"),
        ("x;\n-- +goose Up\na;", "precedes the first marker"),
        ("-- +goose Up\na;\n-- migrate:down\nx;", "a marker of dbmate in a file of goose"),
        ("-- +migrate Up\na;\n--+migrate down\nx;", "not a marker of sql-migrate"),
        ("-- migrate:up transaction:no\na;", "not a marker of dbmate"),
        ("a;\n-- Down Migration\nx;", "add `-- Up Migration`"),
    ] {
        assert_refused(&[("1_a.sql", text)], expected);
    }
}

#[test]
fn the_comments_of_other_tools_are_refused() {
    let undo = "---- create above / drop below ----|-- //@UNDO|--//@UNDO|-- !Downs|-- Down|/* DOWN */|-- ==== DOWN ====|\
                -- +micrate Down|-- rambler down|-- migrate down|-- Rollback script|-- Down: removes it";
    for marker in undo.split('|') {
        assert_refused(&[("1_a.sql", &format!("a;\n{marker}\nx;"))], "1_a.sql, line 2: the statements after");
    }
    for (comment, tool) in [
        ("--liquibase formatted sql", "Liquibase"),
        ("-- depends: 0001", "yoyo"),
        ("-- atlas:checkpoint", "Atlas"),
        ("---- tern: disable-tx ----", "tern"),
    ] {
        assert_refused(&[("1_a.sql", &format!("{comment}\na;"))], tool);
    }
}

#[test]
fn files_run_in_the_order_of_their_tool() {
    let journal = r#"{"entries": [{"tag": "1_z"}, {"tag": "1_a"}, {"tag": "0_m"}]}"#;
    let up = |sql: &str| format!("-- Up Migration\n{sql}");
    let folders: &[&[(&str, &str)]] = &[
        &[("1_a.sql", "a"), ("9_b.SQL", "b"), ("10_scale_down.sql", "c"), ("README.md", ""), ("embed.go", "")],
        &[("1_a.sql", "a"), ("2_b.sql", "b; c"), ("2_test.go", "")],
        &[("20251231120000_a.sql", "a"), ("20260101_b.sql", "b"), ("20260102_c.sql", "c"), ("todo.sql", "-- soon")],
        &[("1_a_up.sql", "a"), ("1_a_down.sql", "x"), ("2_b.sql", "b"), ("2_b.down.sql", "x"), ("3", "c")],
        &[("1_a.up.sql", "a"), ("1_a.down.sql", "x"), ("2_b.up.sql", "-- Up migration\nb"), ("10_c.up.sql", "c")],
        &[("V1__a.sql", "a"), ("V1.2__b.sql", "b"), ("V1_10__c.sql", "c")],
        &[("1_z.sql", "a"), ("1_a.sql", "b"), ("0_m.sql", "c"), ("meta/_journal.json", journal), ("meta/0.json", "")],
        &[
            ("0_a/migration.sql", "a"),
            ("1_b/migration.sql", "b; c"),
            ("1_b/down.sql", "x"),
            ("migration_lock.toml", ""),
        ],
        &[("20170101000000_a/up.sql", "a"), ("2018-01-01-000000_b/up.sql", "b"), ("20190101000000_c/up.sql", "c")],
        &[("1500000000000_a.sql", &up("a")), ("20200101000000000_b.sql", "b"), ("1700000000000_c.sql", "c")],
    ];
    for files in folders {
        assert_eq!(run(files).as_deref(), Ok("a b c"), "{files:?}");
    }
    for (metadata, expected) in [("run_in_transaction = false", "[a]"), ("", "[a]"), ("run_in_transaction = true", "a")]
    {
        assert_eq!(run(&[("1_a/up.sql", "a"), ("1_a/metadata.toml", metadata)]).unwrap(), expected);
    }
}

#[test]
fn a_file_that_would_inherit_a_search_path_is_refused() {
    let set = "SET search_path TO app, public";
    for first in [set, "set session search_path='app'", "select pg_catalog.set_config('search_path', 'app', false)"] {
        let files = [("1.sql", first), ("2.sql", "set local search_path = b"), ("3.sql", "a")];
        assert_refused(&files, "migration 3.sql: the search_path that 1.sql sets");
    }
    for (first, second) in [
        (set, set),
        (set, "reset search_path; a"),
        ("set search_path = app; set search_path = default", "a"),
        ("set local search_path = app", "a"),
        ("set search_path = public, pg_catalog", "a"),
        ("select pg_catalog.set_config('search_path', '', false)", "a"),
        ("alter function f set search_path = app", "a"),
    ] {
        assert!(run(&[("1.sql", first), ("2.sql", second)]).is_ok(), "{first}; {second}");
    }
}

#[test]
fn a_file_that_would_inherit_a_role_or_a_notation_of_times_is_refused() {
    for (name, first) in [
        ("role", "SET ROLE owner"),
        ("role", "set session role 'owner'; reset all"),
        ("session authorization", "set session authorization owner"),
        ("timezone", "SET TIME ZONE 'Asia/Tokyo'"),
        ("timezone", "set timezone to -7"),
        ("datestyle", "select set_config('DateStyle', 'DMY', false)"),
    ] {
        assert_refused(&[("1.sql", first), ("2.sql", "a")], &format!("migration 2.sql: the {name} that 1.sql sets"));
        assert!(run(&[("1.sql", first), ("2.sql", &format!("reset {name}; a"))]).is_ok(), "{first}");
    }
    for first in ["set local role a", "set role a; set role none", "set time zone local", "update a set role = b"] {
        assert!(run(&[("1.sql", first), ("2.sql", "a")]).is_ok(), "{first}");
    }
}

#[test]
fn an_extension_that_the_tool_would_not_read_is_refused() {
    assert_refused(&[("1_a.sql", "-- migrate:up\na"), ("2_b.SQL", "-- migrate:up\nb")], "end with .sql, in lower case");
}

#[test]
fn whatever_is_left_over_is_refused_by_name() {
    let goose = "-- +goose Up\na;";
    let journal = r#"{"entries": [{"tag": "1_a"}]}"#;
    for (first, name) in [
        (("001.do.a.sql", "a"), "001.undo.a.sql"),
        (("1.a.sql", "a"), "1.a.rollback.sql"),
        (("1_a.sql", "a"), "1_a_rollback.sql"),
        (("V1__a.sql", "a"), "U1__a.sql"),
        (("V1__a.sql", "a"), "R__views.sql"),
        (("V1__a.sql", "a"), "afterMigrate.sql"),
        (("1_a.postgres.up.sql", "a"), "1_a.mysql.up.sql"),
        (("1_a.up.sql", "a"), "2_seed.sql"),
        (("1_a.sql", "a"), "schema.sql"),
        (("1_a.sql", "a"), "seeds/users.sql"),
        (("1_a.sql", "a"), "tern.conf"),
        (("1_a.sql", goose), "2_b.go"),
        (("1_a.sql", goose), "2_b.sql"),
        (("1_a/migration.sql", "a"), "2_b.sql"),
        (("1_a/up.sql", "a"), "2_b/up.yaml"),
        (("README.md", ""), "default/1_a/up.sql"),
        (("README.md", ""), "versions/ab12_users.py"),
        (("meta/_journal.json", journal), "2_b.sql"),
    ] {
        assert_refused(&[first, (name, "x")], &format!("migration {name}: "));
    }
    assert_refused(&[("meta/_journal.json", journal)], "1_a.sql: meta/_journal.json lists it");
    assert_refused(&[("V1__a.sql", "a '${b}'")], "placeholders");
    assert_refused(&[("1_a.sql", goose), ("1_b.sql", goose)], "has the same number");
    assert_refused(&[("9_a/migration.sql", "a"), ("10_b/migration.sql", "b")], "Prisma would apply it after 10_b");
}
