//! The modules of the API, the largest crate, depend on each other in one direction only.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
};

type Dependencies = BTreeMap<String, BTreeSet<String>>;

/// The paths in the statements that start with `prefix`, each as its first and its last name.
fn list_imports(text: &str, prefix: &str) -> Vec<(String, String)> {
    let mut imports = Vec::new();
    for statement in text.split(prefix).skip(1) {
        let tree = statement.split(';').next().unwrap_or_default();
        let root_depth = usize::from(tree.starts_with('{'));
        let (mut depth, mut first) = (0, "");
        for token in tree.split_inclusive(['{', '}', ',']) {
            let path = token.trim_end_matches(['{', '}', ',']).trim();
            if depth == root_depth && !path.is_empty() {
                first = path.split("::").next().unwrap_or_default();
            }
            let last = path.rsplit("::").next().filter(|last| !last.is_empty());
            imports.extend(last.map(|last| (first.to_owned(), last.to_owned())));
            depth = depth + usize::from(token.ends_with('{')) - usize::from(token.ends_with('}'));
        }
    }
    imports
}

/// The text of a module and of those inside it, without tests.
fn read_module(path: &Path) -> String {
    let text = fs::read_to_string(path).expect("a source file");
    let mut text = text.split("#[cfg(test)]\nmod tests").next().unwrap_or_default().to_owned();
    for entry in fs::read_dir(path.with_extension("")).into_iter().flatten().flatten() {
        if entry.path().is_file() && entry.file_name() != "tests.rs" {
            text += &read_module(&entry.path());
        }
    }
    text
}

fn read_dependencies(sources: &Path) -> Dependencies {
    let root = fs::read_to_string(sources.join("lib.rs")).expect("the crate's root");
    let exported: BTreeMap<_, _> = list_imports(&root, "use self::").into_iter().map(|(by, name)| (name, by)).collect();
    let files = fs::read_dir(sources).expect("the crate's sources").flatten().map(|entry| entry.path());
    let modules = files.filter(|path| path.is_file()).map(|path| {
        let name = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
        let imports = list_imports(&read_module(&path), "use crate::").into_iter();
        let used = imports.map(|(first, _)| exported.get(&first).cloned().unwrap_or(first));
        let used = used.filter(|used| *used != name).collect();
        (name, used)
    });
    modules.collect()
}

/// The modules in a circle, and those that depend on one.
fn find_circles(mut modules: Dependencies) -> Vec<String> {
    while let Some((leaf, _)) = modules.iter().find(|(_, used)| !used.iter().any(|name| modules.contains_key(name))) {
        modules.remove(&leaf.clone());
    }
    modules.into_keys().collect()
}

#[test]
fn the_modules_of_the_api_form_no_circle() {
    let mut modules = read_dependencies(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../crates/api/src"));
    assert_eq!(find_circles(modules.clone()), [""; 0]);

    modules.entry("api".to_owned()).or_default().insert("operations".to_owned());
    assert!(find_circles(modules).contains(&"operations".to_owned()), "the test finds a circle");
}
