//! The result of bundling: the artifact, and what the command line checks against the manifest.

use std::{collections::BTreeSet, path::PathBuf};

use crate::Engine;

/// The artifact of a function.
#[derive(Debug, Clone)]
pub struct Bundle {
    /// What is uploaded.
    pub bytes: Vec<u8>,
    /// What it was bundled for.
    pub engine: Engine,
    /// If the options name no engine and this is `V8`: what the other one lacks, with file and line.
    pub why_v8: Option<String>,
    /// The files that it was made from, with each `package.json`, `tsconfig.json` and source map that was read.
    pub files: Vec<PathBuf>,
    /// What may fail in a call, each with file and line.
    pub warnings: Vec<String>,
    /// The properties of the default export, if it is an object literal.
    pub handlers: Vec<Handler>,
    /// The names in upper case that the project's own code reads from `env`. If it computes names, also `*`, and
    /// patterns such as `LINK_*` for its templates.
    pub variables: BTreeSet<String>,
    /// Those that seem to be switches of libraries: only the output of a build reads them.
    pub optional_variables: BTreeSet<String>,
    /// `file:line` of the first `fetch(request)` that may pass the incoming request on.
    pub origin_fetch: Option<String>,
}

/// A property of the default export, such as `fetch`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Handler {
    /// The property's name.
    pub name: String,
    /// `file:line`.
    pub place: String,
}
