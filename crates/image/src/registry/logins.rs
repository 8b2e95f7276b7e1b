//! Finds what `docker login` or `podman login` has stored. `containers-auth.json(5)` describes the files.

use std::{
    collections::BTreeMap,
    ffi::OsString,
    io::ErrorKind,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use base64::{Engine as _, engine::general_purpose::STANDARD_NO_PAD};
use serde::Deserialize;

use super::{
    credential_program::ask_helper,
    credentials::{Credentials, Login},
};
use crate::{ImageReference, config::or_default};

const INLINE_VARIABLE: &str = "DOCKER_AUTH_CONFIG";

/// The places where a user's logins are.
pub(crate) struct LoginStore {
    /// In descending priority.
    sources: Vec<LoginSource>,
    /// Where credential helpers are.
    search_path: Option<OsString>,
}

enum LoginSource {
    Inline(OsString),
    File(PathBuf),
    /// Has only the content of `auths`.
    LegacyFile(PathBuf),
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct LoginFile {
    #[serde(deserialize_with = "or_default")]
    auths: BTreeMap<String, StoredLogin>,
    #[serde(deserialize_with = "or_default")]
    cred_helpers: BTreeMap<String, String>,
    creds_store: Option<String>,
}

#[derive(Deserialize)]
struct StoredLogin {
    auth: Option<String>,
    username: Option<String>,
    password: Option<String>,
    identitytoken: Option<String>,
}

impl LoginStore {
    /// `read` returns a variable of the user's environment.
    pub(crate) fn new(read: impl Fn(&str) -> Option<OsString>) -> Self {
        let variable = |name: &str| read(name).filter(|value| !value.is_empty());
        let path = |name: &str| variable(name).map(PathBuf::from);
        let in_home = |name: &str| path("HOME").map(|home| home.join(name));
        let podman_file = |folder: PathBuf| folder.join("containers/auth.json");
        let docker = path("DOCKER_CONFIG").or_else(|| in_home(".docker"));
        let files = [
            docker.as_ref().map(|folder| folder.join("config.json")),
            path("REGISTRY_AUTH_FILE"),
            path("XDG_RUNTIME_DIR").map(podman_file).or_else(podman_file_without_session),
            path("XDG_CONFIG_HOME").or_else(|| in_home(".config")).map(podman_file),
            docker.map(podman_file),
        ];

        let mut sources = Vec::from_iter(variable(INLINE_VARIABLE).map(LoginSource::Inline));
        sources.extend(files.into_iter().flatten().map(LoginSource::File));
        sources.extend(in_home(".dockercfg").map(LoginSource::LegacyFile));
        Self { sources, search_path: variable("PATH") }
    }

    /// The first login for the image. A broken place does not end the search, because the image may be public.
    pub(super) async fn find(&self, image: &ImageReference) -> Credentials {
        let mut credentials = Credentials::default();
        for source in &self.sources {
            match self.find_in(source, image).await {
                Ok(None) => {}
                Ok(login) => return Credentials { login, ..credentials },
                Err(why) => credentials.problems.push(format!("{}: {why}", source.name().display())),
            }
        }
        credentials
    }

    async fn find_in(&self, source: &LoginSource, image: &ImageReference) -> Result<Option<Login>, String> {
        let file = source.read().await?;
        let search_path = self.search_path.as_deref();
        if let Some((key, helper)) = best_entry(&file.cred_helpers, image).filter(|(_, helper)| !helper.is_empty()) {
            return ask_helper(helper, key, search_path).await;
        }

        let entry = best_entry(&file.auths, image);
        if let Some((_, stored)) = entry
            && let Some(login) = stored.decode()?
        {
            return Ok(Some(login));
        }
        // Docker leaves an empty entry with the key under which the helper has the login.
        let key = entry.map_or(image.credential_key(), |(key, _)| key);
        match file.creds_store.as_deref() {
            None | Some("") => Ok(None),
            Some(helper) => ask_helper(helper, key, search_path).await,
        }
    }
}

/// Where Podman keeps the logins of root, and of services.
fn podman_file_without_session() -> Option<PathBuf> {
    let user = std::fs::metadata("/proc/self").ok()?.uid();
    Some(format!("/run/containers/{user}/auth.json").into())
}

impl LoginSource {
    fn name(&self) -> &Path {
        match self {
            Self::Inline(_) => Path::new(INLINE_VARIABLE),
            Self::File(path) | Self::LegacyFile(path) => path,
        }
    }

    async fn read(&self) -> Result<LoginFile, String> {
        let bytes = match self {
            Self::Inline(text) => text.as_encoded_bytes().to_vec(),
            Self::File(path) | Self::LegacyFile(path) => match tokio::fs::read(path).await {
                Ok(bytes) => bytes,
                Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Vec::new(),
                Err(error) => return Err(error.to_string()),
            },
        };
        let json = bytes.strip_prefix("\u{FEFF}".as_bytes()).unwrap_or(&bytes);
        if json.trim_ascii().is_empty() {
            return Ok(LoginFile::default());
        }

        let parsed = match self {
            Self::LegacyFile(_) => serde_json::from_slice(json).map(|auths| LoginFile { auths, ..Default::default() }),
            Self::Inline(_) | Self::File(_) => serde_json::from_slice(json),
        };
        // The parser's message may quote a password.
        parsed.map_err(|error| format!("invalid at line {}, column {}", error.line(), error.column()))
    }
}

impl StoredLogin {
    fn decode(&self) -> Result<Option<Login>, String> {
        if let Some(token) = self.identitytoken.as_ref().filter(|token| !token.is_empty()) {
            return Ok(Some(Login::IdentityToken(token.clone())));
        }
        let Some(auth) = self.auth.as_deref().filter(|auth| !auth.is_empty()) else {
            let pair = self.username.as_deref().zip(self.password.as_deref());
            return Ok(pair.and_then(|(user, password)| Login::with_password(user, password)));
        };

        let decoded = STANDARD_NO_PAD.decode(auth.replace(['\r', '\n', ' ', '='], "")).unwrap_or_default();
        let decoded = String::from_utf8_lossy(&decoded);
        let (user, password) = decoded.split_once(':').ok_or("its \"auth\" is not USER:PASSWORD in base64")?;
        Ok(Login::with_password(user, password))
    }
}

/// The entry whose key covers most of the image's name. Of equal ones, that which Docker would write.
fn best_entry<'e, T>(entries: &'e BTreeMap<String, T>, image: &ImageReference) -> Option<(&'e str, &'e T)> {
    let name = format!("{}/{}/", image.registry, image.repository);
    let covering = entries.iter().filter(|(key, _)| name.starts_with(&prefix_of(key)));
    let (key, entry) = covering.max_by_key(|(key, _)| (prefix_of(key).len(), *key == image.credential_key()))?;
    Some((key.as_str(), entry))
}

/// What the names that a key covers start with. In a URL, the path is that of the API and not of a repository.
fn prefix_of(key: &str) -> String {
    let key = key.trim().to_ascii_lowercase();
    let name = key.split_once("://").map_or(&*key, |(_, rest)| rest.split('/').next().unwrap_or(rest));
    let (host, path) = name.split_once('/').unwrap_or((name, ""));
    let host = if matches!(host, "index.docker.io" | "registry-1.docker.io") { "docker.io" } else { host };
    format!("{}/", format!("{host}/{path}").trim_end_matches('/'))
}

#[cfg(test)]
pub(super) mod tests;
