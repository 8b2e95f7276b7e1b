//! The fonts of a function, which are in the archive of its static files.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use moka::sync::Cache;
use onrush_invoke::{Body, InvokeError};
use onrush_types::{ArtifactRef, Code, FunctionSpec, Pictures};
use serde::{Deserialize, Serialize};

use crate::{error::internal, field_hash::hash_fields};

/// For all fonts of a function.
const MAX_FONT_BYTES: usize = 32 << 20;

/// The first bytes of TTF, OTF and TTC files.
const SIGNATURES: [&[u8]; 4] = [b"\0\x01\0\0", b"true", b"OTTO", b"ttcf"];

/// Reads static files.
#[async_trait]
pub trait FontFiles: Send + Sync {
    /// The content of a file of the archive; `None` if it has none at this path, which is not percent-encoded.
    async fn open(&self, archive: ArtifactRef, path: &str) -> Result<Option<Body>, InvokeError>;
}

/// Where the fonts of a version are.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct FontList {
    archive: ArtifactRef,
    paths: Vec<String>,
    #[serde(default)]
    language: Option<String>,
}

impl FontList {
    /// `None` for a version without fonts.
    pub(crate) fn of(spec: &FunctionSpec) -> Option<Self> {
        let pictures = spec.pictures.as_ref().filter(|pictures| !pictures.fonts.is_empty())?;
        let language = pictures.language.as_ref().map(|language| language.replace('_', "-"));
        Some(Self { archive: spec.assets?, paths: pictures.fonts.clone(), language })
    }
}

#[derive(Default)]
pub(crate) struct Fonts {
    /// Of their content and the language, so that cards outlast a change of other files.
    pub(crate) digest: [u8; 32],
    pub(crate) files: Vec<Bytes>,
    pub(crate) language: Option<String>,
}

/// The fonts that were used recently.
pub struct FontLibrary {
    files: Arc<dyn FontFiles>,
    loaded: Cache<FontList, Arc<Fonts>>,
}

impl FontLibrary {
    /// A node has one.
    pub fn new(files: Arc<dyn FontFiles>) -> Arc<Self> {
        let loaded = Cache::builder()
            .max_capacity(2 * MAX_FONT_BYTES as u64)
            .weigher(|_, fonts: &Arc<Fonts>| fonts.files.iter().map(|file| file.len() as u32).sum())
            .time_to_idle(Duration::from_secs(600))
            .build();
        Arc::new(Self { files, loaded })
    }

    /// Checks the fonts of a version for its deploy.
    pub(crate) async fn check(&self, spec: &FunctionSpec) -> Result<(), InvokeError> {
        if spec.assets.is_none() && spec.pictures.as_ref().is_some_and(|pictures| !pictures.fonts.is_empty()) {
            return Err(invalid("these are paths among the function's static files: set `assets`"));
        }
        self.load(FontList::of(spec).as_ref()).await.map(drop)
    }

    pub(crate) async fn load(&self, list: Option<&FontList>) -> Result<Arc<Fonts>, InvokeError> {
        let Some(list) = list else { return Ok(Arc::default()) };
        if let Some(fonts) = self.loaded.get(list) {
            return Ok(fonts);
        }

        let mut files = Vec::new();
        let mut free_bytes = MAX_FONT_BYTES;
        for path in &list.paths {
            let file = self.read(list.archive, path, free_bytes).await?;
            free_bytes -= file.len();
            files.push(file);
        }
        let language = list.language.clone();
        let hash = move || {
            let fields = files.iter().map(Bytes::as_ref).chain(language.as_deref().map(str::as_bytes));
            let digest = hash_fields(&fields.collect::<Vec<_>>()).into();
            Arc::new(Fonts { digest, files, language })
        };
        let fonts = tokio::task::spawn_blocking(hash).await.map_err(internal)?;
        self.loaded.insert(list.clone(), Arc::clone(&fonts));
        Ok(fonts)
    }

    async fn read(&self, archive: ArtifactRef, path: &str, max_bytes: usize) -> Result<Bytes, InvokeError> {
        let body = self.files.open(archive, &Pictures::path_in_archive(path)).await?;
        let body = body.ok_or_else(|| invalid(&format!("{path} is not among the function's static files")))?;
        let file = body.collect(max_bytes).await.map_err(|error| match error.code {
            Code::TooLarge => invalid(&format!("at most {} MiB in all; use subsets", MAX_FONT_BYTES >> 20)),
            _ => error.into(),
        })?;
        if !SIGNATURES.iter().any(|signature| file.starts_with(signature)) {
            return Err(invalid(&format!("{path} is not a TTF, OTF or TTC file; convert WOFF and WOFF2")));
        }
        Ok(file)
    }

    /// Frees what has expired.
    pub(crate) fn sweep(&self) {
        self.loaded.run_pending_tasks();
    }
}

fn invalid(why: &str) -> InvokeError {
    InvokeError::refused(Code::BadRequest, format!("pictures: fonts: {why}"))
}
