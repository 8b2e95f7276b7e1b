//! The clusters that `onrush login` has saved, in a file that only its owner can read.

use std::{
    collections::BTreeMap,
    fs::{self, DirBuilder},
    io::{self, Write as _},
    os::unix::fs::{DirBuilderExt as _, PermissionsExt as _},
    path::PathBuf,
};

use onrush_project::find_user_folder;
use serde::{Deserialize, Serialize};

use crate::{args::DEFAULT_API, error::CliError, temporary_file};

/// The context that always exists: the cluster of `onrush dev`.
pub(crate) const LOCAL: &str = "local";

/// One cluster. Not `Debug`, because it has a token.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct SavedContext {
    pub(crate) api: String,
    pub(crate) token: Option<String>,
    /// An absolute path.
    pub(crate) ca: Option<PathBuf>,
    /// The default of `--namespace`.
    pub(crate) namespace: Option<String>,
    /// The id of the cluster, which a node in `nodes` must report.
    pub(crate) cluster: Option<String>,
    /// The API addresses of the nodes, for when `api` does not answer.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) nodes: Vec<String>,
}

/// The content of the file.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Contexts {
    /// None stands for [`LOCAL`].
    pub(crate) current: Option<String>,
    #[serde(rename = "context")]
    pub(crate) saved: BTreeMap<String, SavedContext>,
}

impl Contexts {
    /// None without a home directory.
    fn path() -> Option<PathBuf> {
        Some(find_user_folder("XDG_CONFIG_HOME", ".config")?.join("onrush/contexts.toml"))
    }

    /// Empty if there is no file. Refuses tokens that are open to other users.
    pub(crate) fn read() -> Result<Self, CliError> {
        let Some(path) = Self::path() else { return Ok(Self::default()) };
        let shown = path.display();
        let text = match fs::read(&path).and_then(onrush_types::decode_text) {
            Ok(text) => text,
            // A service account may have a home that it cannot enter.
            Err(error)
                if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory)
                    || !path.is_file() =>
            {
                return Ok(Self::default());
            }
            Err(error) => return Err(CliError::internal(format!("{shown}: {error}"))),
        };
        // Only the message: the parser's own display quotes the line, which may have a token.
        let damaged = |error: toml::de::Error| {
            CliError::bad_request(format!(
                "{shown}: {}; repair the file, or delete it and log in again",
                error.message()
            ))
        };
        let contexts: Self = toml::from_str(&text).map_err(damaged)?;

        let has_tokens = contexts.saved.values().any(|context| context.token.is_some());
        if has_tokens && fs::metadata(&path)?.permissions().mode() & 0o077 != 0 {
            return Err(CliError::bad_request(format!(
                "other users have access to your tokens; run: chmod 600 {shown}"
            )));
        }
        Ok(contexts)
    }

    pub(crate) fn write(&self) -> Result<(), CliError> {
        let path = Self::path().ok_or_else(|| CliError::internal("cannot save contexts: HOME is not set"))?;
        let text = toml::to_string(self).map_err(|error| CliError::internal(error.to_string()))?;
        let write = || {
            DirBuilder::new().recursive(true).mode(0o700).create(path.parent().unwrap_or(&path))?;
            let mut file = temporary_file::create_beside(&path, 0o600)?;
            file.write_all(text.as_bytes())?;
            file.as_file().sync_all()?;
            file.persist(&path).map(drop).map_err(io::Error::from)
        };
        write().map_err(|error| CliError::internal(format!("{}: {error}", path.display())))
    }

    pub(crate) fn current_name(&self) -> &str {
        self.current.as_deref().unwrap_or(LOCAL)
    }

    /// All contexts by name, with [`LOCAL`].
    pub(crate) fn all(&self) -> BTreeMap<String, SavedContext> {
        let local = SavedContext { api: DEFAULT_API.to_owned(), ..SavedContext::default() };
        [(LOCAL.to_owned(), local)].into_iter().chain(self.saved.clone()).collect()
    }

    pub(crate) fn find(&self, name: &str) -> Result<SavedContext, CliError> {
        let mut all = self.all();
        all.remove(name).ok_or_else(|| {
            let known = all.into_keys().collect::<Vec<_>>().join(", ");
            CliError::new(onrush_types::Code::NotFound, format!("unknown context {name:?}; there are: {known}"))
        })
    }
}
