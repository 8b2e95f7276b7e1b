//! `docs/reference/settings.md` names each setting of stores, objects and workflows, with its default.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::{Debug, Write as _},
};

use serde::{Serialize, de::DeserializeOwned};

/// The keys and defaults of the table that follows the name of a table of the settings file.
fn documented_settings(table: &str) -> BTreeMap<String, String> {
    let document =
        std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/settings.md")).unwrap();
    let (_, section) = document.split_once(&format!("`[{table}]`")).unwrap();
    let rows = section.lines().skip_while(|line| !line.starts_with('|')).take_while(|line| line.starts_with('|'));
    let mut settings = BTreeMap::new();
    for row in rows.filter(|row| row.starts_with("| `")) {
        let cells: Vec<_> = row.split('|').map(str::trim).collect();
        // A row may have two keys, with their defaults in the same order.
        let keys = cells[1].split(", ").map(|key| key.trim_matches('`').to_owned());
        settings.extend(keys.zip(cells[2].split(", ").map(str::to_owned)));
    }
    settings
}

/// Checks that the tables have all keys of `C`, and that the documented values are the defaults. `nested` are tables
/// inside of it.
fn check_defaults<C: Default + Debug + PartialEq + Serialize + DeserializeOwned>(table: &str, nested: &[&str]) {
    let defaults = toml::Table::try_from(C::default()).unwrap();
    let mut text = String::new();
    for name in std::iter::once(None).chain(nested.iter().copied().map(Some)) {
        let (path, values) = match name {
            None => (table.to_owned(), &defaults),
            Some(name) => (format!("{table}.{name}"), defaults[name].as_table().unwrap()),
        };
        let documented = documented_settings(&path);
        let keys: BTreeSet<&String> =
            values.iter().filter(|(_, value)| !value.is_table()).map(|(key, _)| key).collect();
        assert_eq!(documented.keys().collect::<BTreeSet<_>>(), keys, "docs/reference/settings.md, [{path}]");
        text.extend(name.map(|name| format!("[{name}]\n")));
        for (key, value) in &documented {
            let is_number = value.parse::<u64>().is_ok();
            let value = if is_number { value.clone() } else { format!("{value:?}") };
            writeln!(text, "{key} = {value}").unwrap();
        }
    }
    assert_eq!(toml::from_str::<C>(&text).unwrap(), C::default(), "docs/reference/settings.md, [{table}]");
}

#[test]
fn every_setting_of_stores_is_documented_with_its_default() {
    check_defaults::<onrush_kv_raft::Config>("tune.stores", &["storage"]);
}

#[test]
fn every_setting_of_objects_is_documented_with_its_default() {
    check_defaults::<onrush_objects::Config>("tune.objects", &[]);
}

#[test]
fn every_setting_of_workflows_is_documented_with_its_default() {
    check_defaults::<onrush_workflows::Config>("tune.workflows", &[]);
}
