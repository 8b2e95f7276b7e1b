//! Entry points for fuzzing: scripts of SQL. They panic if a guarantee is violated.

use super::{
    Migrations,
    script::{MigrationScript, can_be_atomic},
    sections::{find_tool, read_sections},
    statements::{find_comments, split_script},
};

/// Input: a file of a migration. Its statements follow each other without overlap, and each is one statement.
pub fn check_script(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    let mut end = 0;
    for statement in split_script(&text) {
        assert!(statement.range.start >= end, "{statement:?} overlaps the one before");
        end = statement.range.end;
        assert_eq!(split_script(&text[statement.range.clone()]).len(), 1, "{statement:?}");
    }
    assert!(find_comments(&text).into_iter().all(|comment| text.get(comment).is_some()));
    can_be_atomic(&text);

    if let Ok(up) = read_sections(&text, find_tool(&text)) {
        MigrationScript::plan(&up).ok();
    }
    // The first line as the name of a file.
    let (name, content) = text.split_once('\n').unwrap_or(("1_a.sql", &text));
    Migrations::new([name, "2_b.sql"].map(|name| (name.to_owned(), content.to_owned())).into()).ok();
}

/// Inputs to start from.
pub fn script_seeds() -> Vec<Vec<u8>> {
    let seeds = [
        "-- migrate:up transaction:false\nCREATE INDEX CONCURRENTLY i ON t (a);\n-- migrate:down\nDROP INDEX i;",
        "-- +goose Up\n-- +goose StatementBegin\nDO $é$ BEGIN SELECT 'a;''b'; END $é$;\n-- +goose StatementEnd\n",
        "V1_2__a.sql\nBEGIN; /* a /* b */ ; */ SELECT E'\\';', \"a;\"\"\"; COMMIT;\r\nSET ROLE a; -- c\rSELECT 1",
        "001_a/up.sql\nCREATE FUNCTION f() BEGIN ATOMIC SELECT CASE WHEN (a) THEN 1 END; END;\n\\set a 1",
    ];
    seeds.map(|seed| seed.as_bytes().to_vec()).to_vec()
}
