//! Architecture tests: layers of crates, one owner for each heavy dependency, sizes and names of files.
//!
//! Each rule is a function that returns violations, and is itself tested with a tree that breaks it.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
};

/// The layer of each crate (`docs/internals/architecture.md`). A crate may depend on lower layers only.
const LAYERS: &[(&str, u8)] = &[
    ("onrush-types", 0),
    ("onrush-progress", 0),
    ("onrush-seams", 0),
    ("onrush-system", 0),
    ("onrush-table", 0),
    ("onrush-js-bundle", 0),
    ("onrush-commit", 0),
    ("onrush-catalog", 1),
    ("onrush-channels", 1),
    ("onrush-egress", 1),
    ("onrush-invoke", 1),
    ("onrush-jwt", 1),
    ("onrush-kv", 1),
    ("onrush-lambda", 1),
    ("onrush-sandbox", 1),
    ("onrush-server", 1),
    ("onrush-stats", 1),
    ("onrush-wire-error", 1),
    ("onrush-async-calls", 2),
    ("onrush-cache", 2),
    ("onrush-filters", 2),
    ("onrush-image", 2),
    ("onrush-proto", 2),
    ("onrush-raft", 2),
    ("onrush-runtime", 2),
    ("onrush-sql", 2),
    ("onrush-store-api", 2),
    ("onrush-trust", 2),
    ("onrush-usage", 2),
    ("onrush-process", 3),
    ("onrush-wasm", 3),
    ("onrush-client", 3),
    ("onrush-clock", 3),
    ("onrush-blobs", 3),
    ("onrush-gossip", 3),
    ("onrush-nats", 3),
    ("onrush-acme", 3),
    ("onrush-catalog-raft", 3),
    ("onrush-assets", 3),
    ("onrush-pictures", 3),
    ("onrush-route-table", 3),
    ("onrush-router", 3),
    ("onrush-kv-raft", 3),
    ("onrush-worker", 3),
    ("onrush-workflows", 3),
    ("onrush-api", 4),
    ("onrush-gateway", 4),
    ("onrush-js", 4),
    ("onrush-objects", 4),
    ("onrush-project", 4),
    ("onrush-compat", 5),
    ("onrush-node", 6),
    ("onrush-cli", 7),
    ("onrush", 8),
    ("onrush-balancer-sim", 9),
    ("onrush-dst", 9),
    ("onrush-fuzz", 9),
    ("onrush-bench", 9),
    ("onrush-chaos", 9),
    ("onrush-features", 10),
    // Depends on no product crate, so that every crate's tests may use it.
    ("onrush-tests", 0),
    ("onrush-linearizability", 0),
    ("onrush-reference", 0),
];

/// The prefix of a dependency's name, and the only crate that may depend on it.
const DEPENDENCY_OWNERS: &[(&str, &str)] = &[
    ("openraft", "onrush-raft"),
    ("rocksdb", "onrush-raft"),
    ("chitchat", "onrush-gossip"),
    ("wasmtime", "onrush-wasm"),
    ("landlock", "onrush-sandbox"),
    ("seccompiler", "onrush-sandbox"),
    ("object_store", "onrush-objects"),
    ("oxc", "onrush-js-bundle"),
    ("async-nats", "onrush-nats"),
    ("postgres-protocol", "onrush-sql"),
    ("instant-acme", "onrush-acme"),
    ("webpki-roots", "onrush-egress"),
    ("hyper-rustls", "onrush-egress"),
];

/// Names that do not describe the content of a file.
const VAGUE_NAMES: &[&str] = &["utils", "util", "helpers", "helper", "common", "misc", "manager"];

/// The maximum length of a file, without tests.
const MAX_FILE_LINES: usize = 500;

/// The maximum length of a `lib.rs`, which is a contents page.
const MAX_LIB_LINES: usize = 80;

/// A workspace member with its normal, build and dev dependencies.
struct WorkspaceCrate {
    name: String,
    dependencies: BTreeSet<String>,
}

struct SourceFile {
    path: PathBuf,
    text: String,
}

fn layer(name: &str) -> Option<u8> {
    LAYERS.iter().find(|(known, _)| *known == name).map(|(_, layer)| *layer)
}

fn upward_dependencies(crates: &[WorkspaceCrate]) -> Vec<String> {
    let mut violations = Vec::new();
    for package in crates {
        let Some(own) = layer(&package.name) else {
            violations.push(format!(
                "{} has no layer: add it to tests/tests/layers.rs and docs/internals/architecture.md",
                package.name
            ));
            continue;
        };
        // A crate depends on itself to enable its own test features.
        for dependency in package.dependencies.iter().filter(|name| **name != package.name) {
            if let Some(other) = layer(dependency)
                && other >= own
            {
                violations.push(format!(
                    "{} (layer {own}) depends on {dependency} (layer {other}): only lower layers are allowed. \
                     Crates of the same layer are connected in onrush-node",
                    package.name
                ));
            }
        }
    }
    violations
}

fn misplaced_dependencies(crates: &[WorkspaceCrate]) -> Vec<String> {
    let mut violations = Vec::new();
    for (dependency, owner) in DEPENDENCY_OWNERS {
        let users: Vec<&str> = crates
            .iter()
            .filter(|package| package.dependencies.iter().any(|name| name.starts_with(dependency)))
            .map(|package| package.name.as_str())
            .collect();
        if users != [*owner] {
            violations.push(format!("only {owner} may depend on {dependency}, but {users:?} do"));
        }
    }
    violations
}

/// In a crate's `tests` folder or in a module of tests. `src` folders below the workspace's `tests/` are held to
/// every rule.
fn is_test_code(path: &Path) -> bool {
    let parts: Vec<_> = path.iter().collect();
    let below_src = parts.iter().position(|part| *part == "src").map_or(0, |src| src + 1);
    parts[below_src..].iter().any(|part| *part == "tests" || *part == "tests.rs")
}

/// The number of lines before the inline module of tests. A declaration such as `mod tests;` does not count as one.
fn production_lines(text: &str) -> usize {
    let lines: Vec<&str> = text.lines().collect();
    let opens_tests =
        |i: usize| lines[i] == "#[cfg(test)]" && lines.get(i + 1).is_some_and(|next| !next.ends_with(';'));
    (0..lines.len()).find(|&i| opens_tests(i)).unwrap_or(lines.len())
}

fn long_files(sources: &[SourceFile]) -> Vec<String> {
    let mut violations = Vec::new();
    for SourceFile { path, text } in sources {
        let lines = production_lines(text);
        if !is_test_code(path) && lines > MAX_FILE_LINES {
            violations.push(format!("{}: {lines} lines, the maximum is {MAX_FILE_LINES}", path.display()));
        }
        if path.ends_with("src/lib.rs") && lines > MAX_LIB_LINES {
            violations.push(format!(
                "{}: {lines} lines; a lib.rs is a contents page of at most {MAX_LIB_LINES}",
                path.display()
            ));
        }
    }
    violations
}

fn vague_names(sources: &[SourceFile]) -> Vec<String> {
    let mut violations = Vec::new();
    for path in sources.iter().map(|source| &source.path) {
        if path.file_name().is_some_and(|name| name == "mod.rs") {
            violations.push(format!("{}: write foo.rs beside foo/, not foo/mod.rs", path.display()));
        }
        let vague = path.components().any(|part| {
            let name = part.as_os_str().to_string_lossy();
            VAGUE_NAMES.contains(&name.trim_end_matches(".rs"))
        });
        if vague {
            violations.push(format!("{}: choose a name that describes the content", path.display()));
        }
    }
    violations
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the crate is in a folder of the workspace").to_owned()
}

fn workspace_crates() -> Vec<WorkspaceCrate> {
    let metadata = cargo_metadata::MetadataCommand::new()
        .manifest_path(root().join("Cargo.toml"))
        .no_deps()
        .exec()
        .expect("cargo metadata");
    let members: BTreeMap<_, _> =
        metadata.packages.into_iter().map(|package| (package.name.clone(), package)).collect();
    members
        .into_values()
        .map(|package| WorkspaceCrate {
            name: package.name.to_string(),
            dependencies: package.dependencies.into_iter().map(|dependency| dependency.name).collect(),
        })
        .collect()
}

fn collect_sources(folder: &Path, sources: &mut Vec<SourceFile>) {
    for entry in fs::read_dir(folder).expect("a folder of the workspace") {
        let path = entry.expect("a folder entry").path();
        // Guests and build output are not source code of the platform.
        let is_skipped = path.file_name().is_some_and(|name| name == "target" || name == "guests");
        if path.is_dir() && !is_skipped {
            collect_sources(&path, sources);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let text = fs::read_to_string(&path).expect("a source file");
            sources.push(SourceFile { path: path.strip_prefix(root()).expect("below the root").to_owned(), text });
        }
    }
}

fn sources() -> Vec<SourceFile> {
    let mut sources = Vec::new();
    for folder in ["crates", "bin", "clients/rust", "tests"] {
        collect_sources(&root().join(folder), &mut sources);
    }
    sources
}

fn assert_no_violations(violations: &[String]) {
    assert!(violations.is_empty(), "\n{}", violations.join("\n"));
}

#[test]
fn crates_depend_on_lower_layers_only() {
    assert_no_violations(&upward_dependencies(&workspace_crates()));
}

#[test]
fn heavy_dependencies_belong_to_one_crate_each() {
    assert_no_violations(&misplaced_dependencies(&workspace_crates()));
}

#[test]
fn files_stay_short() {
    assert_no_violations(&long_files(&sources()));
}

#[test]
fn file_names_describe_their_content() {
    assert_no_violations(&vague_names(&sources()));
}

fn package(name: &str, dependencies: &[&str]) -> WorkspaceCrate {
    WorkspaceCrate { name: name.into(), dependencies: dependencies.iter().map(|&name| name.into()).collect() }
}

fn source(path: &str, lines: usize, tests: usize) -> SourceFile {
    let text = format!("{}#[cfg(test)]\nmod tests {{\n{}}}\n", "x\n".repeat(lines), "x\n".repeat(tests));
    SourceFile { path: path.into(), text }
}

#[test]
fn a_dependency_on_a_sibling_or_a_higher_layer_is_found() {
    let broken = [
        package("onrush-router", &["onrush-worker", "onrush-types", "serde"]),
        package("onrush-types", &["onrush-catalog"]),
        package("onrush-surprise", &[]),
    ];
    let violations = upward_dependencies(&broken);
    assert_eq!(violations.len(), 3, "{violations:?}");
    let valid = [package("onrush-node", &["onrush-router", "onrush-worker"]), package("onrush-node", &["onrush-node"])];
    assert_no_violations(&upward_dependencies(&valid));
}

#[test]
fn a_second_or_missing_owner_of_a_dependency_is_found() {
    let mut crates = vec![
        package("onrush-raft", &["openraft", "rocksdb"]),
        package("onrush-gossip", &["chitchat"]),
        package("onrush-wasm", &["wasmtime", "wasmtime-wasi"]),
        package("onrush-objects", &["object_store"]),
        package("onrush-nats", &["async-nats"]),
        package("onrush-egress", &["webpki-roots", "hyper-rustls"]),
        package("onrush-acme", &["instant-acme"]),
        package("onrush-js-bundle", &["oxc_parser"]),
        package("onrush-sql", &["postgres-protocol"]),
        package("onrush-sandbox", &["landlock", "seccompiler"]),
    ];
    assert_no_violations(&misplaced_dependencies(&crates));
    crates.push(package("onrush-api", &["wasmtime-wasi-http"]));
    assert_eq!(misplaced_dependencies(&crates).len(), 1);
    crates.remove(1);
    assert_eq!(misplaced_dependencies(&crates).len(), 2);
}

#[test]
fn a_long_file_is_found_without_counting_its_tests() {
    let long = [
        source("crates/a/src/a.rs", 501, 0),
        source("crates/a/src/lib.rs", 81, 0),
        source("tests/chaos/src/a.rs", 501, 0),
    ];
    assert_eq!(long_files(&long).len(), 3);
    let valid = [
        source("crates/a/src/a.rs", 500, 900),
        source("crates/a/src/lib.rs", 80, 900),
        source("crates/a/src/a/tests.rs", 900, 0),
        source("tests/tests/failover.rs", 900, 0),
    ];
    assert_no_violations(&long_files(&valid));
}

#[test]
fn a_declared_module_of_tests_does_not_end_the_production_code() {
    assert_eq!(production_lines("a\n#[cfg(test)]\nmod tests;\nb\n"), 4);
    assert_eq!(production_lines("a\n#[cfg(test)]\nmod tests {\nb\n}\n"), 1);
}

#[test]
fn a_vague_name_is_found() {
    let vague = [source("crates/a/src/utils.rs", 1, 0), source("crates/a/src/b/mod.rs", 1, 0)];
    assert_eq!(vague_names(&vague).len(), 2);
    assert_no_violations(&vague_names(&[source("crates/a/src/admission.rs", 1, 0)]));
}
