//! The key `assets` of a function: a folder, or a table with the folder and how it is served.

use std::{
    fmt,
    path::{Path, PathBuf},
};

use onrush_assets::{HtmlHandling, NotFound, SiteOptions};
use serde::{
    Deserialize, Deserializer, Serialize,
    de::{self, MapAccess, Visitor, value::MapAccessDeserializer},
};

/// A function's static files.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AssetFolder {
    /// The folder that is published.
    pub directory: PathBuf,
    /// How it is served.
    pub options: SiteOptions,
    /// The folder of the manifest, or the current one.
    pub project: PathBuf,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
struct AssetTable {
    directory: PathBuf,
    not_found: Option<NotFound>,
    #[serde(default)]
    html_handling: HtmlHandling,
    function_first: Option<FunctionFirst>,
    #[serde(default)]
    function_gets_navigations: bool,
}

#[derive(Clone, Deserialize, Serialize)]
#[serde(untagged, expecting = "expected true, or a list of patterns such as [\"/api/*\"]")]
pub(super) enum FunctionFirst {
    Always(bool),
    Paths(Vec<String>),
}

impl AssetFolder {
    /// With the default options.
    pub fn new(directory: PathBuf) -> Self {
        Self { directory, options: SiteOptions::default(), project: PathBuf::from(".") }
    }

    /// The same folder, for a manifest in `base`.
    pub fn below(&self, base: &Path) -> Self {
        Self { directory: base.join(&self.directory), options: self.options.clone(), project: base.join(".") }
    }
}

impl<'de> Deserialize<'de> for AssetFolder {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(FolderVisitor)
    }
}

/// Unlike an untagged enum, it reports what is wrong within the table.
struct FolderVisitor;

impl<'de> Visitor<'de> for FolderVisitor {
    type Value = AssetFolder;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a folder such as \"dist\", or a table with `directory`")
    }

    fn visit_str<E: de::Error>(self, directory: &str) -> Result<AssetFolder, E> {
        if directory.trim().is_empty() {
            return Err(E::invalid_value(de::Unexpected::Str(directory), &self));
        }
        Ok(AssetFolder::new(directory.into()))
    }

    fn visit_map<M: MapAccess<'de>>(self, map: M) -> Result<AssetFolder, M::Error> {
        let table = AssetTable::deserialize(MapAccessDeserializer::new(map))?;
        let function_first = match table.function_first {
            Some(FunctionFirst::Paths(patterns)) => patterns,
            Some(FunctionFirst::Always(true)) => vec!["/*".to_owned()],
            Some(FunctionFirst::Always(false)) | None => Vec::new(),
        };
        let options = SiteOptions {
            not_found: table.not_found,
            html_handling: table.html_handling,
            function_first,
            function_gets_navigations: table.function_gets_navigations,
        };
        Ok(AssetFolder { options, ..self.visit_str::<M::Error>(&table.directory.to_string_lossy())? })
    }
}
