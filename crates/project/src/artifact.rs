//! Reads a function's code from disk, and refuses files that cannot run.

mod bundle_split; // where a large bundle is cut

use std::{
    collections::BTreeSet,
    fs::File,
    io::{self, BufReader, Cursor, Read, Seek},
    path::{Path, PathBuf},
    sync::Arc,
};

use bytes::Bytes;
use onrush_js_bundle::{Bundle, BundleOptions, BundleRules, Engine, Handler};
use onrush_types::{ArtifactRef, Code, Digest, PartIndex, ScriptEngine, SecretWords};
use sha2::{Digest as _, Sha256};

use crate::{
    Note, ProjectError, Report,
    package::{inspection, node_modules, package_zip::PackageZip},
};

/// Code up to this size is one artifact.
pub(crate) const MIN_SPLIT_BYTES: u64 = 1 << 20;

/// How much of a file is read at a time.
pub(crate) const CHUNK_BYTES: usize = 64 << 10;

/// Reads the bytes of an artifact.
pub trait ArtifactReader: Read + Seek + Send {}

impl<T: Read + Seek + Send> ArtifactReader for T {}

/// Where the bytes of an artifact are.
#[derive(Debug, Clone)]
pub(crate) enum ArtifactContent {
    Memory(Bytes),
    /// The file may have further bytes at its end.
    File(PathBuf),
    Package(Arc<PackageZip>),
}

/// The code of a function, ready for the upload.
#[derive(Debug, Clone)]
pub struct LocalArtifact {
    pub(crate) content: ArtifactContent,
    /// The digest and size of what is uploaded.
    pub id: ArtifactRef,
    /// If there are any, the artifact is their [`PartIndex`].
    pub parts: Vec<Self>,
    /// The files that a bundle was made from.
    pub sources: Vec<PathBuf>,
    /// What a bundle was made for.
    pub engine: ScriptEngine,
    /// Why that is `v8`, if the project names no engine.
    pub why_v8: Option<String>,
    /// What a bundle exports.
    pub handlers: Vec<Handler>,
    /// What a bundle reads from `env`.
    pub variables: BTreeSet<String>,
    /// Those that it can probably do without.
    pub optional_variables: BTreeSet<String>,
    /// Where a bundle passes its request on to an origin server.
    pub origin_fetch: Option<String>,
}

/// Reads a component, or a module for WASI preview 1.
///
/// # Errors
/// The file does not exist, or is neither of them. The message says what to do.
pub fn read(path: &Path) -> Result<LocalArtifact, ProjectError> {
    let shown = path.display();
    let bytes = read_with_magic(path, WASM).map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => ProjectError::bad_request(format!(
            "{shown} does not exist. Check the path; if the function has a `build` command, `onrush build` runs it"
        )),
        io::ErrorKind::IsADirectory => ProjectError::bad_request(format!(
            "{shown} is a directory; expected a component. Deploy a program with runtime = \"process\" or --process, \
             and JavaScript with runtime = \"js\" or --js"
        )),
        _ => ProjectError::internal(format!("{shown}: {error}")),
    })?;
    if onrush_js_bundle::is_script(path) && !bytes.starts_with(WASM) {
        return Err(ProjectError::bad_request(format!(
            "{shown} is not a component; deploy it with --js or runtime = \"js\""
        )));
    }
    if let Some(why) = find_problem(&bytes) {
        return Err(ProjectError::bad_request(format!("{shown} {why}")));
    }
    LocalArtifact::new(path, bytes)
}

/// How a script is bundled. `directory` is that of its manifest.
pub fn bundle_options(engine: Option<ScriptEngine>, rules: &BundleRules, directory: &Path) -> BundleOptions {
    let engine = engine.map(|engine| match engine {
        ScriptEngine::Snapshot => Engine::Snapshot,
        ScriptEngine::V8 => Engine::V8,
    });
    let directory = directory.canonicalize().unwrap_or_else(|_| directory.to_owned());
    BundleOptions { engine, rules: rules.clone(), directory }
}

/// Bundles a JavaScript or TypeScript file with what it imports.
///
/// # Errors
/// A file is missing or invalid, or the installed packages differ from their lock. The message says where.
pub fn bundle(path: &Path, options: &BundleOptions, report: Report<'_>) -> Result<LocalArtifact, ProjectError> {
    let bundle =
        onrush_js_bundle::bundle(path, options).map_err(|error| ProjectError::bad_request(error.to_string()))?;
    bundle.warnings.iter().for_each(|warning| report(Note::Warning(warning.to_string())));
    inspection::check_imports(path, &bundle.files, report);
    node_modules::check_for_bundle(path, &bundle.files)?;
    let engine = if bundle.engine == Engine::V8 { ScriptEngine::V8 } else { ScriptEngine::Snapshot };
    let Bundle { bytes, why_v8, files, handlers, variables, mut optional_variables, origin_fetch, .. } = bundle;
    optional_variables.retain(|name| !SecretWords::InVariable.occur_in(&name.to_lowercase()));
    Ok(LocalArtifact {
        sources: files,
        engine,
        why_v8,
        handlers,
        variables,
        optional_variables,
        origin_fetch,
        ..LocalArtifact::new(path, bytes)?
    })
}

impl LocalArtifact {
    /// Computes the digest.
    ///
    /// # Errors
    /// The file is larger than any node accepts.
    pub(crate) fn new(path: &Path, bytes: Vec<u8>) -> Result<Self, ProjectError> {
        check_size(path, bytes.len() as u64)?;
        Ok(Self::in_memory(bytes.into()))
    }

    /// The bytes to upload. Blocks: the zip of a package may have to be written first.
    ///
    /// # Errors
    /// A file cannot be read, or has changed since its digest was computed.
    pub fn open(&self) -> Result<Box<dyn ArtifactReader>, ProjectError> {
        Ok(match &self.content {
            ArtifactContent::Memory(bytes) => Box::new(Cursor::new(bytes.clone())),
            ArtifactContent::File(path) => Box::new(BufReader::new(File::open(path)?).take(self.id.size)),
            ArtifactContent::Package(zip) => Box::new(BufReader::new(zip.open()?)),
        })
    }

    /// Whether [`Self::split_bundle`] is of use.
    pub const fn is_large(&self) -> bool {
        self.id.size > MIN_SPLIT_BYTES
    }

    /// The same bundle in parts.
    pub fn split_bundle(self) -> Self {
        let ArtifactContent::Memory(bytes) = &self.content else { return self };
        let parts = bundle_split::split(bytes.clone()).into_iter().map(Self::in_memory).collect();
        let Self { content, id, parts, .. } = Self::of_parts(parts);
        Self { content, id, parts, ..self }
    }

    /// The index of these parts.
    pub(crate) fn of_parts(parts: Vec<Self>) -> Self {
        let index = PartIndex { parts: parts.iter().map(|part| part.id).collect() };
        Self { parts, ..Self::in_memory(index.to_bytes().into()) }
    }

    pub(crate) fn of_zip(zip: PackageZip) -> Self {
        Self::with_content(zip.id, ArtifactContent::Package(Arc::new(zip)))
    }

    fn in_memory(bytes: Bytes) -> Self {
        let id = ArtifactRef { digest: Digest(Sha256::digest(&bytes).into()), size: bytes.len() as u64 };
        Self::with_content(id, ArtifactContent::Memory(bytes))
    }

    pub(crate) fn with_content(id: ArtifactRef, content: ArtifactContent) -> Self {
        Self {
            content,
            id,
            parts: Vec::new(),
            sources: Vec::new(),
            engine: ScriptEngine::default(),
            why_v8: None,
            handlers: Vec::new(),
            variables: BTreeSet::new(),
            optional_variables: BTreeSet::new(),
            origin_fetch: None,
        }
    }
}

/// The digest and size of all that `content` has.
pub(crate) fn identify(mut content: impl Read) -> io::Result<ArtifactRef> {
    let mut hasher = Sha256::new();
    let mut size = 0;
    let mut buffer = vec![0; CHUNK_BYTES];
    while let count @ 1.. = content.read(&mut buffer)? {
        hasher.update(&buffer[..count]);
        size += count as u64;
    }
    Ok(ArtifactRef { digest: Digest(hasher.finalize().into()), size })
}

pub(crate) fn check_size(path: &Path, size: u64) -> Result<(), ProjectError> {
    if size <= MAX_ARTIFACT_BYTES {
        return Ok(());
    }
    let limit = bytesize::ByteSize(MAX_ARTIFACT_BYTES);
    let why = format!("{} is larger than {limit}, the most that nodes accept", path.display());
    Err(ProjectError::new(Code::TooLarge, why))
}

/// Bounds what is read from disk: the most that a zip without extensions holds. The limit of nodes is a setting.
pub(crate) const MAX_ARTIFACT_BYTES: u64 = (4 << 30) - 1;

/// Reads a file that starts with `magic`. Of other files it reads only the first bytes, because they may be disk
/// images or endless.
fn read_with_magic(path: &Path, magic: &[u8]) -> io::Result<Vec<u8>> {
    let mut file = File::open(path)?;
    let mut bytes = Vec::new();
    file.by_ref().take(magic.len() as u64).read_to_end(&mut bytes)?;
    if bytes.starts_with(magic) {
        file.take(MAX_ARTIFACT_BYTES + 1 - bytes.len() as u64).read_to_end(&mut bytes)?;
    }
    Ok(bytes)
}

const WASM: &[u8] = b"\0asm";
const COMPONENT: &[u8] = b"\0asm\x0d\0\x01\0";
const CORE_MODULE: &[u8] = b"\0asm\x01\0\0\0";

/// Why a file cannot be a function, by its first bytes. Nodes check modules and components in detail.
fn find_problem(bytes: &[u8]) -> Option<&'static str> {
    if bytes.starts_with(COMPONENT) || bytes.starts_with(CORE_MODULE) {
        return None;
    }
    if bytes.starts_with(WASM) {
        return Some("is WebAssembly of an unknown version; expected a component (version 13, layer 1)");
    }
    if bytes.is_empty() {
        return Some("is empty");
    }
    if bytes.starts_with(b"\x7fELF") || bytes.starts_with(b"#!") {
        return Some(
            "is a native program, not a wasm component. Build one with `cargo build --release --target \
             wasm32-wasip2`, or deploy the program with --process",
        );
    }
    if bytes.starts_with(b"(") {
        return Some("is WebAssembly in text format; convert it with `wasm-tools parse`");
    }
    Some("is not a wasm component. Build one with `cargo build --release --target wasm32-wasip2`")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_that_cannot_run_are_refused_with_a_reason() {
        assert_eq!((find_problem(COMPONENT), find_problem(CORE_MODULE)), (None, None));
        for (bytes, word) in [
            (b"\0asm\x02\0\0\0".as_slice(), "unknown version"),
            (b"", "empty"),
            (b"\x7fELF\x02", "native"),
            (b"(component)", "text"),
            (b"PK", "not a wasm"),
        ] {
            assert!(find_problem(bytes).unwrap().contains(word), "{bytes:?}");
        }
    }

    #[test]
    fn an_endless_file_is_refused_by_its_first_bytes() {
        let message = read(Path::new("/dev/zero")).unwrap_err().to_string();
        assert!(message.contains("not a wasm component"), "{message}");
    }

    #[test]
    fn a_component_is_read_completely() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("a.wasm");
        let content = [COMPONENT, &[7; 100_000]].concat();
        std::fs::write(&path, &content).unwrap();
        let artifact = read(&path).unwrap();
        assert_eq!(artifact.id, identify(content.as_slice()).unwrap());
        assert_eq!(artifact.id, identify(artifact.open().unwrap()).unwrap());
        assert_eq!(artifact.id.size, 100_008);
    }

    #[test]
    fn the_error_for_a_missing_file_says_how_to_build_it() {
        let message = read(Path::new("/no/such/file.wasm")).unwrap_err().to_string();
        assert!(message.contains("/no/such/file.wasm") && message.contains("onrush build"), "{message}");
    }
}
