//! `[workflow.NAME]` tables.

use std::collections::BTreeMap;

use onrush_types::{Label, WorkflowSpec};

use super::ManifestFunction;

/// Checks the workflows of a manifest, before anything is built or uploaded.
///
/// # Errors
/// All problems, one per line, each with its table.
pub(super) fn parse_workflows(
    tables: BTreeMap<String, WorkflowSpec>,
    functions: &BTreeMap<Label, ManifestFunction>,
) -> Result<BTreeMap<Label, WorkflowSpec>, String> {
    let mut workflows = BTreeMap::new();
    let mut problems = Vec::new();
    for (name, spec) in tables {
        let mut found = spec.problems();
        found.extend(find_unknown_functions(&spec, functions));
        match name.parse::<Label>() {
            Ok(label) => drop(workflows.insert(label, spec)),
            Err(error) => found.push(error.to_string()),
        }
        problems.extend(found.into_iter().map(|why| format!("[workflow.{name}]: {why}")));
    }
    if problems.is_empty() { Ok(workflows) } else { Err(problems.join("\n")) }
}

fn find_unknown_functions(spec: &WorkflowSpec, functions: &BTreeMap<Label, ManifestFunction>) -> Vec<String> {
    let known: Vec<_> = functions.keys().map(Label::as_str).collect();
    let known = known.join(", ");
    let calls = spec.steps.iter().enumerate();
    let calls = calls.flat_map(|(at, step)| step.functions().iter().map(move |function| (at, &function.name)));
    let unknown = calls.filter(|(_, name)| !functions.contains_key(*name));
    unknown.map(|(at, name)| format!("steps[{at}]: unknown function {name:?}; the manifest has {known}")).collect()
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use crate::manifest::Manifest;

    fn parse(workflows: &str) -> Result<Manifest, String> {
        let functions = "[function.a]\nsource = 'a.wasm'\n[function.b]\nsource = 'b.wasm'\n";
        Manifest::parse(&format!("{functions}{workflows}"), PathBuf::from("."))
    }

    #[test]
    fn steps_are_names_or_tables() {
        let manifest = parse("[workflow.order]\nsteps = ['a', { each = 'b', retries = 5 }, { wait = '10m' }]").unwrap();
        let (name, spec) = manifest.workflows.first_key_value().unwrap();
        let steps: Vec<_> = spec.steps.iter().map(ToString::to_string).collect();
        assert_eq!((name.as_str(), steps.join(", ")), ("order", "a, each b, wait 10m".to_owned()));
    }

    #[test]
    fn errors_name_the_table_and_the_step() {
        for (text, words) in [
            ("[workflow.order]\nsteps = ['a', 'c']", ["[workflow.order]: steps[1]: ", "the manifest has a, b"]),
            ("[workflow.Order]\nsteps = ['a']", ["[workflow.Order]: ", "is not a valid name"]),
            ("[workflow.order]\nsteps = []", ["[workflow.order]: ", "expected 1 to 100 steps"]),
            ("[workflow.order]\nsteps = 'a'", ["line 6", "a list: [\"a\"]"]),
            ("[workflow.order]\nsteps = [{ eahc = 'a' }]", ["line 6", "did you mean `each`?"]),
            ("[workflow.order]\nstep = ['a']", ["line 6", "did you mean `steps`?"]),
        ] {
            let why = parse(text).unwrap_err();
            assert!(words.iter().all(|word| why.contains(word)), "{text}: {why}");
        }
    }
}
