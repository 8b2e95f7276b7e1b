use super::*;

const TWO_SECTIONS: &str = "-- migrate:up\na;\n-- migrate:down\nx;\n-- migrate:up\nb;\n-- migrate:down\ny;";

fn migrations(files: &[(&str, &str)]) -> Migrations {
    Migrations::new(files.iter().map(|(name, sql)| ((*name).to_owned(), (*sql).to_owned())).collect()).unwrap()
}

/// `applied` has the texts of the recorded checksums.
fn pending(files: &[(&str, &str)], applied: &[(&str, &str)], is_former: bool) -> Result<String, String> {
    let applied = applied.iter().map(|(name, text)| ((*name).to_owned(), hash(text))).collect();
    let files = migrations(files);
    let pending = files.pending(&applied, is_former).map_err(|error| error.why)?;
    Ok(pending.iter().map(|file| file.migration.name.as_str()).collect::<Vec<_>>().join(" "))
}

#[test]
fn line_ends_empty_files_removed_files_and_down_sections_do_not_change_the_history() {
    let applied = [("1", "select 1"), ("2", "select\n2;\n"), ("3", "-- +goose Up\na;")];
    let changed_down = "-- +goose Up\na;\n-- +goose Down\nx;";
    let files = [("0", "-- to do"), ("2", "\u{feff}select\r\n2;"), ("3", changed_down), ("4", "-- +goose Up\nb")];
    assert_eq!(pending(&files, &applied, false).unwrap(), "4");
}

#[test]
fn files_that_contradict_the_history_are_refused() {
    for (file, expected) in [
        (("2", "select 3"), "2 was changed"),
        (("3", "select 2"), "3 was applied as 2"),
        (("1", "select 1"), "1 is new, but sorts before 2"),
    ] {
        let why = pending(&[file], &[("2", "select 2")], false).unwrap_err();
        assert!(why.contains(expected), "{why}");
    }
    let why = pending(&[("1.sql", TWO_SECTIONS)], &[("1.sql", "-- migrate:up\na;")], false).unwrap_err();
    assert!(why.contains("1.sql was changed"), "{why}");
}

#[test]
fn files_that_an_earlier_version_has_applied_are_never_refused() {
    let with_option = "-- +migrate Up\na;\n-- +migrate Down notransaction\nx;";
    let tern = "a;\n---- create above / drop below ----\nx;";
    let new = ("5_new.sql", "-- migrate:up\nc;");
    let old = [("1.sql", with_option), ("2.undo.a.sql", "x"), ("3.sql", tern), ("seed.sql", "s")];
    let files = [&old[..], &[("4.sql", TWO_SECTIONS), new]].concat();
    let applied = [&old[..], &[("4.sql", "-- migrate:up\na;")]].concat();
    assert_eq!(pending(&files, &applied, true).unwrap(), "5_new.sql");
}

#[test]
fn adoption_takes_a_name_or_a_path_and_includes_files_that_cannot_run() {
    let files = migrations(&[("1_a/up.sql", "a"), ("2_b/up.rb", ""), ("3_c/up.sql", "c"), ("4_d/up.sql", "d")]);
    for path in ["3_c/up.sql", "3_c", "./db/3_c/", "db/3_c/up.sql"] {
        assert_eq!(files.through(path).unwrap().count(), 3, "{path}");
    }
    assert!(files.through("c").is_err());
}
