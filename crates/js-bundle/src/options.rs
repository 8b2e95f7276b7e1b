//! What a project says about its bundle, and the engine that it is for.

use std::{collections::BTreeMap, path::PathBuf};

use serde::{Deserialize, Serialize};

/// What runs a bundle.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Engine {
    /// QuickJS, with a fresh instance for each call.
    Snapshot,
    /// Deno, with Node's modules and WebAssembly.
    V8,
}

/// How a source is bundled.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BundleOptions {
    /// Without one, it is `Snapshot` unless that engine would refuse the bundle for something that `V8` has. A bundle
    /// that would give wrong results there is refused.
    pub engine: Option<Engine>,
    /// Replacements, and the types of files.
    pub rules: BundleRules,
    /// Where the targets of aliases are looked up.
    pub directory: PathBuf,
}

/// The key `bundle` of a manifest. In a pattern, `*` is any text, and the end of a file's path must match.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct BundleRules {
    /// Globals such as `DEBUG` or `process.env.MODE`, each with the expression that replaces it.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub define: BTreeMap<String, String>,
    /// Specifiers, each with the one that is imported instead.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub alias: BTreeMap<String, String>,
    /// Patterns of files that are imported as a string.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub text: Vec<String>,
    /// Patterns of files that are imported as an `ArrayBuffer`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub data: Vec<String>,
    /// Patterns of files that are imported as a `WebAssembly.Module`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub wasm: Vec<String>,
}

/// One attempt at a bundle.
#[derive(Clone, Copy)]
pub(crate) struct Build<'a> {
    pub(crate) engine: Engine,
    pub(crate) options: &'a BundleOptions,
}
