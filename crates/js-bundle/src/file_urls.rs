//! Includes the files that code names as `new URL("./font.ttf", import.meta.url)`. The engine `v8` writes them beside
//! the modules, where `fetch` and `node:fs` find them.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
};

use base64::{Engine as _, engine::general_purpose::STANDARD};

use crate::{
    Engine,
    file_kind::{FileKind, extension},
    graph::Module,
    options::Build,
    paths::{directory_of, normalize},
    problems::{Problems, V8_ADVICE},
    scan::Edit,
};

#[derive(Default)]
pub(crate) struct IncludedFiles {
    /// The name of each file in the artifact, by its canonical path.
    pub(crate) names: BTreeMap<PathBuf, String>,
    /// In Base64, by their names.
    pub(crate) contents: BTreeMap<String, String>,
    /// What further files may have together.
    pub(crate) free_bytes: u64,
}

impl IncludedFiles {
    /// Returns the edits that lead the module's URLs to the files. A URL without a file is no error, because it is often
    /// a default that is never used.
    pub(crate) fn include(&mut self, module: &Module, build: Build<'_>, problems: &mut Problems) -> Vec<Edit> {
        let mut edits = Vec::new();
        for (specifier, span) in &module.compiled.scan.file_urls {
            let path = normalize(&directory_of(&module.path).join(specifier));
            let outcome = match FileKind::by_rules(&path, &build.options.rules) {
                // Also a folder, and a hidden file such as `.env`.
                Ok(FileKind::Script) => continue,
                Err(reason) => Err(format!("it {reason}")),
                Ok(_) if build.engine == Engine::Snapshot => {
                    Err(format!("the snapshot engine has no files; import it, or {V8_ADVICE}"))
                }
                Ok(_) => self.add(&path).map_err(|error| error.to_string()),
            };
            match outcome {
                Ok(name) => edits.push(Edit::new(*span, format!("\"./{name}\""))),
                Err(reason) if module.is_authored() => {
                    let message = format!("{specifier:?} is not part of the deploy: {reason}");
                    problems.add_warning(|| module.file().describe(span.start, &message));
                }
                Err(_) => {}
            }
        }
        edits
    }

    fn add(&mut self, path: &Path) -> io::Result<String> {
        let file = path.canonicalize()?;
        if let Some(name) = self.names.get(&file) {
            return Ok(name.clone());
        }
        let left = self.free_bytes.checked_sub(file.metadata()?.len());
        let left = left.ok_or_else(|| io::Error::other("the function would be too large; put it into `assets`"))?;
        let content = fs::read(&file)?;

        let ending: String = extension(path).chars().filter(char::is_ascii_alphanumeric).collect();
        let name = format!("file{}.{ending}", self.names.len());
        self.free_bytes = left;
        self.contents.insert(name.clone(), STANDARD.encode(content));
        self.names.insert(file, name.clone());
        Ok(name)
    }
}
