//! `[[schedule]]` and `[[trigger]]` tables.

use std::{
    collections::BTreeMap,
    time::{SystemTime, UNIX_EPOCH},
};

use onrush_async_calls::check_trigger;
use onrush_types::{Label, Qualifier, TriggerSpec};
use toml::{Table, Value};

use super::{ManifestFunction, route::parse_target, toml_error::explain_message};

/// A valid schedule or trigger of the manifest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ManifestTrigger {
    /// The name in the manifest, or that of the function.
    pub name: Label,
    /// The function that it calls.
    pub function: Label,
    /// What the cluster stores.
    pub spec: TriggerSpec,
}

/// The keys of a schedule that all triggers have.
const COMMON_KEYS: [&str; 2] = ["path", "qualifier"];

/// Parses all schedules and triggers of a manifest.
///
/// # Errors
/// All problems, one per line, each with its table and key.
pub(super) fn parse_triggers(
    schedules: Vec<Table>,
    triggers: Vec<Table>,
    functions: &BTreeMap<Label, ManifestFunction>,
) -> Result<Vec<ManifestTrigger>, String> {
    let schedules = (1..).zip(schedules).map(|(number, table)| (format!("[[schedule]] {number}"), nest(table)));
    let triggers = (1..).zip(triggers).map(|(number, table)| (format!("[[trigger]] {number}"), table));
    let mut parsed: Vec<ManifestTrigger> = Vec::new();
    let mut problems = Vec::new();
    for (place, table) in schedules.chain(triggers) {
        match parse_trigger(table, functions) {
            Ok(trigger) if parsed.iter().any(|other| other.name == trigger.name) => problems.push(format!(
                "{place}: another one has the name {} too; give it a name of its own: name = \"...\"",
                trigger.name
            )),
            Ok(trigger) => parsed.push(trigger),
            Err(why) => problems.push(format!("{place}: {why}")),
        }
    }
    if problems.is_empty() { Ok(parsed) } else { Err(problems.join("\n")) }
}

/// Gives a schedule the form of other triggers, whose own keys are in a table with the name of their kind.
fn nest(table: Table) -> Table {
    let is_common = |key: &str| ["name", "function"].contains(&key) || COMMON_KEYS.contains(&key);
    let (mut common, own): (Table, Table) = table.into_iter().partition(|(key, _)| is_common(key));
    common.insert("schedule".to_owned(), Value::Table(own));
    common
}

fn parse_trigger(mut table: Table, functions: &BTreeMap<Label, ManifestFunction>) -> Result<ManifestTrigger, String> {
    let mut take_text = |key: &str| match table.remove(key) {
        None => Ok(None),
        Some(Value::String(text)) => Ok(Some(text)),
        Some(other) => Err(format!("{key}: expected a text, not {}", other.type_str())),
    };
    let function = take_text("function")?.ok_or("function: missing; add the name of a function of this manifest")?;
    let name = take_text("name")?;
    let (function, qualifier) = parse_target(&function, functions).map_err(|why| format!("function: {why}"))?;
    let name = name
        .map_or_else(|| Ok(function.clone()), |name| name.parse::<Label>().map_err(|error| format!("name: {error}")));
    if qualifier != Qualifier::Latest {
        table.insert("qualifier".to_owned(), Value::String(qualifier.to_string()));
    }
    let spec: TriggerSpec = table.try_into().map_err(|error: toml::de::Error| {
        let hint = explain_message(error.message()).map(|hint| format!("; {hint}")).unwrap_or_default();
        format!("{}{hint}", error.message())
    })?;
    let problems = spec.problems();
    if !problems.is_empty() {
        return Err(problems.join("; "));
    }
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    check_trigger(&spec, u64::try_from(now.as_millis()).unwrap_or_default())?;
    Ok(ManifestTrigger { name: name?, function, spec })
}

#[cfg(test)]
mod tests {
    use std::{assert_matches, path::PathBuf};

    use onrush_types::TriggerSource;

    use super::*;
    use crate::manifest::Manifest;

    fn parse(text: &str) -> Result<Vec<ManifestTrigger>, String> {
        let text = format!("[function.report]\nsource = 'a.wasm'\n[function.thumb]\nsource = 'a.wasm'\n{text}");
        Manifest::parse(&text, PathBuf::from(".")).map(|manifest| manifest.triggers)
    }

    #[test]
    fn schedules_and_triggers_are_parsed() {
        let triggers = parse(
            r#"
            [[schedule]]
            function = "report@live"
            cron = "0 7 * * 1-5"
            timezone = "Europe/Berlin"
            path = "/nightly"

            [[schedule]]
            name = "often"
            function = "report"
            every = "10m"
            overlap = "skip"

            [[trigger]]
            function = "thumb"
            objects = { store = "photos", prefix = "in/" }
            "#,
        );
        let triggers = triggers.unwrap();
        let names: Vec<_> = triggers.iter().map(|trigger| (trigger.name.as_str(), trigger.function.as_str())).collect();
        assert_eq!(names, [("report", "report"), ("often", "report"), ("thumb", "thumb")]);
        assert_eq!(
            (triggers[0].spec.path.as_str(), triggers[0].spec.qualifier.to_string()),
            ("/nightly", "live".into())
        );
        assert_eq!(triggers[0].spec.schedule().unwrap().timezone.as_deref(), Some("Europe/Berlin"));
        assert_matches!(triggers[2].spec.source, TriggerSource::Objects(_));
    }

    #[test]
    fn errors_name_the_table_and_the_key() {
        for (text, words) in [
            ("[[schedule]]\ncron = '* * * * *'", "[[schedule]] 1: function: missing"),
            ("[[schedule]]\nfunction = 'other'\ncron = '* * * * *'", "unknown function"),
            ("[[schedule]]\nfunction = 'report'", "either cron"),
            ("[[schedule]]\nfunction = 'report'\ncron = '0 0 30 2 *'", "never fires"),
            ("[[schedule]]\nfunction = 'report'\ncorn = '* * * * *'", "did you mean `cron`?"),
            ("[[trigger]]\nfunction = 'report'", "exactly one of"),
            (
                "[[schedule]]\nfunction = 'report'\nevery = '1m'\n[[schedule]]\nfunction = 'report'\nevery = '2m'",
                "[[schedule]] 2: another one has the name report",
            ),
            ("[schedule]\nfunction = 'report'", "write [[schedule]]"),
        ] {
            let why = parse(text).unwrap_err();
            assert!(why.contains(words), "{text:?}: {why}");
        }
    }
}
