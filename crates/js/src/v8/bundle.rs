//! Reads the artifact of a script. `library/runtime/bundle.js` defines its format.

use std::collections::{BTreeMap, HashMap};

use onrush_types::ScriptEngine;
use serde::Deserialize;
use serde_json::Value;

const BUNDLE_START: &[u8] = br#"{"onrush-bundle":"#;
const FORMAT_VERSION: u32 = 1;
const PLAIN_MODULE_NAME: &str = "index.js";

/// A specifier, and the name of its module.
type Link = (String, String);

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Bundle {
    #[serde(rename = "onrush-bundle")]
    version: u32,
    only_on: Option<EngineNeed>,
    entry: String,
    pub(super) is_service_worker: bool,
    pub(super) modules: Vec<BundledModule>,
    /// In Base64, by the names with which modules read them.
    pub(super) files: BTreeMap<String, String>,
    #[serde(skip)]
    numbers: HashMap<String, usize>,
}

#[derive(Deserialize)]
struct EngineNeed {
    engine: ScriptEngine,
    reason: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct BundledModule {
    pub(super) name: String,
    pub(super) format: String,
    pub(super) code: String,
    imports: Vec<Link>,
    pub(super) dynamic_imports: Vec<Link>,
    pub(super) requires: Vec<Link>,
    pub(super) exports: Vec<String>,
    pub(super) sources: Value,
    pub(super) lines: Value,
}

impl Bundle {
    /// The error says why the artifact can never run on this engine.
    pub(super) fn parse(artifact: Vec<u8>) -> Result<Self, String> {
        let mut bundle = if artifact.starts_with(BUNDLE_START) {
            serde_json::from_slice(&artifact).map_err(|error| format!("the bundle is damaged: {error}"))?
        } else {
            Self::of_module(String::from_utf8(artifact).map_err(|_| "the script is not UTF-8")?)
        };
        if bundle.version != FORMAT_VERSION {
            return Err(
                "the bundle was written by a newer onrush: upgrade the cluster, or deploy with its version".into()
            );
        }
        if let Some(EngineNeed { engine: ScriptEngine::Snapshot, reason }) = &bundle.only_on {
            return Err(format!("{reason}, which the engine v8 lacks: set engine = \"snapshot\""));
        }

        if let Some(name) = bundle.files.keys().find(|name| !is_file_name(name)) {
            return Err(format!("the bundle is damaged: it has a file {name:?}"));
        }

        bundle.numbers = bundle.modules.iter().enumerate().map(|(number, it)| (it.name.clone(), number)).collect();
        if !bundle.numbers.contains_key(&bundle.entry) {
            return Err(format!("the bundle has no module {}", bundle.entry));
        }
        Ok(bundle)
    }

    fn of_module(code: String) -> Self {
        let reason = format!("{PLAIN_MODULE_NAME} uses HTMLRewriter");
        let only_on =
            code.contains("new HTMLRewriter(").then_some(EngineNeed { engine: ScriptEngine::Snapshot, reason });
        let name = PLAIN_MODULE_NAME.to_owned();
        let module = BundledModule { name: name.clone(), format: "esm".to_owned(), code, ..BundledModule::default() };
        Self { version: FORMAT_VERSION, only_on, entry: name, modules: vec![module], ..Self::default() }
    }

    /// The number of the first module.
    pub(super) fn entry(&self) -> usize {
        self.numbers[&self.entry]
    }

    /// Each specifier with the number of its module.
    pub(super) fn resolve<'a>(
        &'a self,
        links: impl IntoIterator<Item = &'a Link>,
    ) -> impl Iterator<Item = (&'a str, usize)> {
        links.into_iter().filter_map(|(specifier, name)| Some((specifier.as_str(), *self.numbers.get(name)?)))
    }
}

impl BundledModule {
    pub(super) fn is_commonjs(&self) -> bool {
        self.format == "cjs"
    }

    /// Static and dynamic.
    pub(super) fn all_imports(&self) -> impl Iterator<Item = &Link> {
        self.imports.iter().chain(&self.dynamic_imports)
    }
}

/// Whether it is like `file0.ttf`, and thus neither a path nor the name of a module's file.
fn is_file_name(name: &str) -> bool {
    name.starts_with("file") && name.chars().all(|it| it.is_ascii_alphanumeric() || it == '.')
}
