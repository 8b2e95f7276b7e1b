//! Bundles projects in temporary directories.

mod commonjs;
mod engines;
mod errors;
mod missing;
mod output;
mod resolution;
mod rules;
mod tsconfig;

use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::{Bundle, BundleError, BundleOptions, Engine, bundle_with_node_path};

/// Paths and their content. The first is the entry.
type Files<'a> = &'a [(&'a str, &'a str)];

struct Project {
    directory: tempfile::TempDir,
    entry: String,
    options: BundleOptions,
}

impl Project {
    fn new(files: Files<'_>) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path().canonicalize().unwrap();
        let options = BundleOptions { engine: Some(Engine::Snapshot), directory: root, ..BundleOptions::default() };
        let project = Self { directory, entry: files[0].0.to_owned(), options };
        files.iter().for_each(|(name, text)| project.write(name, text));
        project
    }

    fn on(mut self, engine: Option<Engine>) -> Self {
        self.options.engine = engine;
        self
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().canonicalize().unwrap().join(name)
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        std::fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
        std::fs::write(self.path(name), content).unwrap();
    }

    fn link(&self, name: &str, target: impl AsRef<Path>) {
        std::fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
        std::os::unix::fs::symlink(target, self.path(name)).unwrap();
    }

    /// The directory `global` is the `NODE_PATH`.
    fn bundle_from(&self, source: &str) -> Result<Bundle, BundleError> {
        bundle_with_node_path(&self.path(source), &self.options, vec![self.path("global")])
    }

    fn bundle(&self) -> Bundle {
        self.bundle_from(&self.entry).unwrap_or_else(|error| panic!("{error}"))
    }

    fn error(&self) -> String {
        self.bundle_from(&self.entry).map(drop).unwrap_err().to_string()
    }

    fn artifact(&self) -> Value {
        serde_json::from_slice(&self.bundle().bytes).unwrap()
    }

    fn module(&self, name: &str) -> Value {
        let artifact = self.artifact();
        let found = artifact["modules"].as_array().unwrap().iter().find(|module| module["name"] == name);
        found.unwrap_or_else(|| panic!("no module {name} in {artifact}")).clone()
    }

    fn code(&self, name: &str) -> String {
        self.module(name)["code"].as_str().unwrap().to_owned()
    }

    /// Of all modules but the entry, in the order in which they were found.
    fn names(&self) -> Vec<String> {
        let artifact = self.artifact();
        let modules = artifact["modules"].as_array().unwrap().iter().skip(1);
        modules.map(|module| module["name"].as_str().unwrap().to_owned()).collect()
    }
}

/// An entry that imports each specifier for its effects, one on each line.
fn importing(specifiers: &[&str]) -> String {
    specifiers.iter().map(|specifier| format!("import {specifier:?};\n")).collect::<String>() + "export default {};"
}

#[track_caller]
fn assert_contains(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "expected {part:?} in:\n{text}");
    }
}
