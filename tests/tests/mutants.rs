//! Checks in every test run that the mutants still apply and that their tests exist. `./x mutants`, which runs them,
//! takes minutes.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the crate is in a folder of the workspace").to_owned()
}

/// The value of a header, such as `test: `.
fn header<'t>(patch: &'t str, name: &str) -> &'t str {
    patch.lines().find_map(|line| line.strip_prefix(name)).unwrap_or_else(|| panic!("no header {name:?}:\n{patch}"))
}

/// The folder of each workspace member, by package name.
fn package_folders() -> BTreeMap<String, PathBuf> {
    let metadata = cargo_metadata::MetadataCommand::new().manifest_path(root().join("Cargo.toml")).no_deps().exec();
    let packages = metadata.expect("cargo metadata").packages;
    let folder = |manifest: &Path| manifest.parent().expect("a manifest is in a folder").to_owned();
    packages
        .into_iter()
        .map(|package| (package.name.to_string(), folder(package.manifest_path.as_std_path())))
        .collect()
}

fn has_test(folder: &Path, name: &str) -> bool {
    fs::read_dir(folder).into_iter().flatten().any(|entry| {
        let path = entry.expect("a folder entry").path();
        let is_source = path.extension().is_some_and(|extension| extension == "rs");
        has_test(&path, name)
            || is_source && fs::read_to_string(&path).expect("a source file").contains(&format!("fn {name}("))
    })
}

#[test]
fn each_mutant_applies_and_names_an_existing_test() {
    let root = root();
    let folders = package_folders();
    let files =
        fs::read_dir(root.join("tests/mutants")).expect("the mutants").map(|entry| entry.expect("a file").path());
    let mut count = 0;
    for path in files.filter(|path| path.extension().is_some_and(|extension| extension == "patch")) {
        let name = path.display();
        let patch = fs::read_to_string(&path).expect("a patch");
        assert!(!header(&patch, "says: ").is_empty(), "{name}: no failure message");
        let arguments: Vec<_> = header(&patch, "test: ").split(' ').collect();
        let package = arguments.iter().skip_while(|argument| **argument != "-p").nth(1).expect("-p PACKAGE");
        let folder = folders.get(*package).unwrap_or_else(|| panic!("{name}: unknown package {package}"));
        let test = arguments.last().and_then(|path| path.rsplit("::").next()).expect("a test");
        // The tests of the binary with real processes are outside its folder.
        let is_process_test = *package == "onrush" && has_test(&root.join("tests/processes"), test);
        assert!(is_process_test || has_test(folder, test), "{name}: {package} has no test {test}");
        let check = Command::new("git").args(["apply", "--check"]).arg(&path).current_dir(&root).output().expect("git");
        let error = String::from_utf8_lossy(&check.stderr);
        assert!(check.status.success(), "{name}: the patch does not apply, update it: {error}");
        count += 1;
    }
    assert!(count >= 10, "only {count} mutants");
}
