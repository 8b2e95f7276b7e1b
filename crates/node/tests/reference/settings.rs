//! The tables of `[tune.*]`: keys and meanings from the fields of the settings structs, and defaults from serializing
//! [`ComponentSettings::default`].
//!
//! The meaning is the first paragraph of a field's doc comment. For an optional key, or one of [`VARYING_DEFAULTS`],
//! that paragraph can end with `Default: TEXT.`, which becomes the default in the table.
//!
//! Each marker of `settings.md` names a table and the keys that it shows. `onrush settings` prints all keys.

use std::{collections::BTreeMap, fmt::Write as _};

use onrush_node::settings::ComponentSettings;
use onrush_reference::{assert_blocks, assert_page, block_names, table};
use syn::{Attribute, Expr, Field, GenericArgument, Item, ItemStruct, PathArguments, Token, Type};
use toml::{Table, Value};

use crate::sources::{SourceFile, first_paragraph, parse_sources, string_literal};

/// Keys whose default depends on the machine.
const VARYING_DEFAULTS: [&str; 4] =
    ["tune.process.starts", "tune.worker.max-running", "tune.worker.slots", "tune.worker.spare-slots"];

/// The required keys of optional tables, without which those tables have no defaults.
const REQUIRED_KEYS: &str = "objects.s3 = { bucket = '', credentials = '' }";

/// The reference stays short enough to read. Above this number, a new key replaces one that operators need less.
const MAX_LISTED_KEYS: usize = 125;

const HEADER: [&str; 3] = ["key", "default", "meaning"];

/// The rows of each table of the settings file, by its path.
type TableRows = BTreeMap<String, Vec<[String; 3]>>;

#[test]
fn the_page_has_every_key_with_its_default() {
    let settings: ComponentSettings = toml::from_str(REQUIRED_KEYS).unwrap();
    let defaults = Table::try_from(&settings).unwrap();
    // A size is serialized with one decimal.
    let parsed: ComponentSettings = defaults.clone().try_into().unwrap();
    assert_eq!(format!("{parsed:?}"), format!("{settings:?}"), "a default is rounded when it is serialized");

    let sources = parse_sources(&["deny_unknown_fields"]);
    let root = find_struct(&sources, "node", &["ComponentSettings".to_owned()]).unwrap();
    let mut tables = TableRows::new();
    add_tables(&sources, &root, "tune", defaults, &mut tables);
    assert_page("../../crates/cli/src/commands/settings.txt", &list_keys(&tables));
    assert_blocks("settings.md", take_listed_keys(&mut tables));
}

/// The blocks of `settings.md`. Their rows are removed from `tables`.
fn take_listed_keys(tables: &mut TableRows) -> BTreeMap<String, String> {
    let mut blocks = BTreeMap::new();
    let mut count = 0;
    for marker in block_names("settings.md") {
        let mut words = marker.split_whitespace();
        let path = words.next().unwrap_or_default();
        let rows = tables.get_mut(path).unwrap_or_else(|| panic!("settings.md: there is no table [{path}]"));
        let mut listed = Vec::new();
        for key in words {
            let Some(index) = rows.iter().position(|[name, ..]| name.trim_matches('`') == key) else {
                panic!("settings.md: [{path}] has no key {key}, or it is listed twice: remove it from the marker");
            };
            listed.push(rows.remove(index).map(|cell| cell.replace("](settings.md#", "](#")));
        }
        assert!(!listed.is_empty(), "settings.md: name the keys for operators in the marker, after {path}");
        count += listed.len();
        blocks.insert(marker, table(HEADER, listed));
    }
    assert!(count <= MAX_LISTED_KEYS, "settings.md lists {count} keys: remove some from its markers");
    blocks
}

/// One line for each key, so that `grep` finds it together with its table.
fn list_keys(tables: &TableRows) -> String {
    let mut text = String::new();
    for (path, rows) in tables {
        for [key, default, meaning] in rows {
            let key = key.trim_matches('`');
            let line = format!("[{path}] {key} (default: {}): {meaning}", default.replace('`', ""));
            writeln!(text, "{}", without_links(&line)).unwrap();
        }
    }
    text
}

/// Replaces each Markdown link by its text.
fn without_links(mut markdown: &str) -> String {
    let mut text = String::new();
    while let Some((before, target)) = markdown.split_once("](") {
        let (start, label) = before.rsplit_once('[').unwrap();
        text.extend([start, label]);
        markdown = target.split_once(')').unwrap().1;
    }
    text + markdown
}

/// A struct that is a table of the settings file.
struct SettingsStruct<'a> {
    module: &'a [String],
    definition: &'a ItemStruct,
}

/// Adds the rows of the table `path`, and the rows of the tables inside it.
fn add_tables(
    sources: &[SourceFile],
    settings: &SettingsStruct<'_>,
    path: &str,
    mut defaults: Table,
    tables: &mut TableRows,
) {
    let has_defaults = serde_options(&settings.definition.attrs).contains_key("default");
    let mut rows = Vec::new();
    for field in &settings.definition.fields {
        let setting = Setting::new(path, field);
        if setting.options.contains_key("skip") {
            continue;
        }

        let default = defaults.remove(&setting.key);
        match (find_struct(sources, &settings.module[0], &setting.type_path), default) {
            (Some(inner), Some(Value::Table(defaults))) => add_tables(sources, &inner, &setting.path, defaults, tables),
            (Some(_), _) => panic!("{} is an optional table: add it to REQUIRED_KEYS", setting.path),
            // An empty one is a map.
            (None, Some(Value::Table(keys))) if !keys.is_empty() => {
                panic!("{}: expected a struct with deny_unknown_fields", setting.path)
            }
            (None, default) => rows.push(setting.row(default, has_defaults)),
        }
    }
    assert!(defaults.is_empty(), "[{path}] has keys without a field: {defaults:?}");

    tables.insert(path.to_owned(), rows);
}

/// Resolves a type such as `onrush_wasm::Config` or `StorageConfig` to a struct of settings.
///
/// Imports and re-exports are not followed: of the structs with that name in the named modules, one of the current
/// crate is preferred, then the outermost. A wrong match fails the test, because its keys differ from the defaults.
fn find_struct<'a>(sources: &'a [SourceFile], current_crate: &str, type_path: &[String]) -> Option<SettingsStruct<'a>> {
    let (name, qualifiers) = type_path.split_last()?;
    let is_in_module = |file: &&SourceFile| {
        qualifiers.iter().all(|qualifier| match qualifier.strip_prefix("onrush_") {
            Some(directory) => file.module[0] == directory.replace('_', "-"),
            None => qualifier == "crate" || file.module.contains(qualifier),
        })
    };
    let structs = sources.iter().filter(is_in_module).flat_map(|file| {
        file.syntax.items.iter().filter_map(move |item| match item {
            Item::Struct(definition) => Some(SettingsStruct { module: &file.module, definition }),
            _ => None,
        })
    });
    structs
        .filter(|found| found.definition.ident == name)
        .filter(|found| serde_options(&found.definition.attrs).contains_key("deny_unknown_fields"))
        .min_by_key(|found| (found.module[0] != current_crate, found.module.len()))
}

/// A field of a settings struct.
struct Setting {
    key: String,
    /// The key with its table: `tune.stores.timeout`.
    path: String,
    text: String,
    /// The segments of the field's type, or of the type in its `Option`.
    type_path: Vec<String>,
    is_optional: bool,
    options: BTreeMap<String, String>,
}

impl Setting {
    fn new(table: &str, field: &Field) -> Self {
        let options = serde_options(&field.attrs);
        let name = field.ident.as_ref().unwrap().to_string();
        let key = options.get("rename").cloned().unwrap_or_else(|| name.replace('_', "-"));
        let optional = option_content(&field.ty);
        let type_path = match optional.unwrap_or(&field.ty) {
            Type::Path(named) => named.path.segments.iter().map(|segment| segment.ident.to_string()).collect(),
            _ => Vec::new(),
        };
        let path = format!("{table}.{key}");
        let text = first_paragraph(&field.attrs);
        Self { key, path, text, type_path, is_optional: optional.is_some(), options }
    }

    fn row(&self, default: Option<Value>, table_has_defaults: bool) -> [String; 3] {
        let path = &self.path;
        let (meaning, described) = match self.text.split_once("Default: ") {
            Some((meaning, described)) => (meaning.trim_end(), Some(described.trim_end_matches('.'))),
            None => (self.text.as_str(), None),
        };
        assert!(!meaning.is_empty(), "{path} has no doc comment");

        let is_required = !table_has_defaults && !self.is_optional && !self.options.contains_key("default");
        let is_varying = VARYING_DEFAULTS.contains(&path.as_str());
        let default = match (default, described) {
            _ if is_required => "required".to_owned(),
            (Some(_), None) if is_varying => panic!("{path}: end the first paragraph with `Default: TEXT.`"),
            (Some(_), Some(_)) if !is_varying => panic!("{path}: remove the default from the doc comment"),
            (_, Some(described)) => described.to_owned(),
            (Some(value), None) => self.format_value(value),
            (None, None) if self.is_optional => "none".to_owned(),
            (None, None) => panic!("{path}: the default is not serialized"),
        };
        [format!("`{}`", self.key), default, meaning.to_owned()]
    }

    fn format_value(&self, value: Value) -> String {
        let has_type = |name: &str| self.type_path.last().is_some_and(|last| last == name);
        if has_type("ByteSize") || self.options.get("deserialize_with").is_some_and(|with| with.ends_with("_size")) {
            return format_size(onrush_types::deserialize_size(value).unwrap());
        }
        match value {
            Value::String(duration) if has_type("Duration") => duration,
            Value::String(_) | Value::Array(_) => format!("`{value}`"),
            _ => value.to_string(),
        }
    }
}

/// A size in the largest unit that needs no fraction.
fn format_size(bytes: u64) -> String {
    let units = [("TiB", 1 << 40), ("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)];
    let unit = units.into_iter().find(|&(_, size)| bytes >= size && bytes.is_multiple_of(size));
    unit.map_or_else(|| bytes.to_string(), |(name, size)| format!("{}{name}", bytes / size))
}

/// The `T` of an `Option<T>`.
fn option_content(field_type: &Type) -> Option<&Type> {
    let Type::Path(named) = field_type else { return None };
    let option = named.path.segments.last().filter(|segment| segment.ident == "Option")?;
    let PathArguments::AngleBracketed(generics) = &option.arguments else { return None };
    match generics.args.first()? {
        GenericArgument::Type(content) => Some(content),
        _ => None,
    }
}

/// The options in `#[serde(...)]` with their values, which are empty for flags such as `skip`.
fn serde_options(attributes: &[Attribute]) -> BTreeMap<String, String> {
    let mut options = BTreeMap::new();
    for attribute in attributes.iter().filter(|attribute| attribute.path().is_ident("serde")) {
        let parsed = attribute.parse_nested_meta(|option| {
            let has_value = option.input.peek(Token![=]);
            let value = if has_value { string_literal(&option.value()?.parse::<Expr>()?) } else { None };
            options.insert(option.path.require_ident()?.to_string(), value.unwrap_or_default());
            Ok(())
        });
        parsed.unwrap();
    }
    options
}
