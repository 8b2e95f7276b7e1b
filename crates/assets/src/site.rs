//! The index of an archive, checked and ready for lookups. Pure.

use std::{collections::HashMap, sync::Arc};

use http::{HeaderValue, StatusCode};
use onrush_types::ArtifactRef;
use quick_cache::DefaultHashBuilder;

use crate::{
    IgnoreList, SiteOptions,
    archive::{ArchiveIndex, Extent, IndexedFile, IndexedFiles},
    header_rules::HeaderRules,
    media_type::content_type,
    path_pattern::{ENCODED_SLASH, PathPattern},
    redirect_rules::{Redirect, RedirectRules},
};

/// Maximum number of patterns in `function-first`.
const MAX_FUNCTION_PATTERNS: usize = 100;

/// Estimates of the memory of a compiled rule for each byte of its text, and of a header value of a file.
const MEMORY_PER_RULE_BYTE: usize = 16;
const VALUE_BYTES: usize = 64;

/// An invalid rule or entry of a site, with its location.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{location}: {reason}")]
pub struct RuleError {
    location: String,
    reason: String,
}

impl RuleError {
    pub(crate) fn in_line(file: &str, line: usize, reason: String) -> Self {
        Self { location: format!("{file}, line {line}"), reason }
    }

    fn in_file(path: &str, reason: &str) -> Self {
        Self { location: format!("{path:?}"), reason: reason.to_owned() }
    }
}

/// The lines of a file of rules with their numbers, trimmed, without comments and empty lines.
pub(crate) fn rule_lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let lines = text.lines().flat_map(|line| line.split('\r'));
    (1..).zip(lines.map(str::trim)).filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
}

/// The files of a version, and the rules for serving them.
#[derive(Debug)]
pub(crate) struct Site {
    pub(crate) options: SiteOptions,
    pub(crate) headers: HeaderRules,
    pub(crate) redirects: RedirectRules,
    pub(crate) ignored: IgnoreList,
    function_paths: Vec<PathPattern>,
    function_exceptions: Vec<PathPattern>,
    files: HashMap<String, Arc<SiteFile>, DefaultHashBuilder>,
    /// Other versions share those that have not changed.
    pub(crate) parts: Vec<Arc<ArchiveFiles>>,
    /// An estimate, which includes what is shared.
    pub(crate) memory_bytes: u64,
}

/// The files whose content is in one archive.
#[derive(Debug)]
pub(crate) struct ArchiveFiles {
    pub(crate) archive: ArtifactRef,
    /// Where the archive lists them.
    pub(crate) index: Extent,
    files: Vec<Arc<SiteFile>>,
    memory_bytes: usize,
}

/// A file, with the header values that its responses share.
#[derive(Debug)]
pub(crate) struct SiteFile {
    pub(crate) path: String,
    /// Has its content.
    pub(crate) archive: ArtifactRef,
    pub(crate) content_type: HeaderValue,
    pub(crate) plain: Representation,
    pub(crate) brotli: Option<Representation>,
    pub(crate) gzip: Option<Representation>,
}

/// A file in one encoding.
#[derive(Debug)]
pub(crate) struct Representation {
    pub(crate) extent: Extent,
    pub(crate) etag: HeaderValue,
}

impl Site {
    /// `rules` gives all but the files.
    pub(crate) fn new(
        rules: ArchiveIndex,
        own_files: &ArchiveFiles,
        parts: Vec<Arc<ArchiveFiles>>,
    ) -> Result<Self, RuleError> {
        let archives: Vec<&ArchiveFiles> = parts.iter().map(Arc::as_ref).chain([own_files]).collect();
        let count = archives.iter().map(|archive| archive.files.len()).sum();
        let mut files = HashMap::with_capacity_and_hasher(count, DefaultHashBuilder::default());
        for file in archives.iter().flat_map(|archive| &archive.files) {
            if files.insert(file.path.clone(), Arc::clone(file)).is_some() {
                return Err(RuleError::in_file(&file.path, "more than one part has this path"));
            }
        }
        let file_bytes: usize = archives.iter().map(|archive| archive.memory_bytes).sum();

        let mut site = Self {
            headers: HeaderRules::parse(&rules.headers)?,
            redirects: RedirectRules::parse(&rules.redirects)?,
            ignored: IgnoreList::new(&rules.ignored)
                .map_err(|reason| RuleError { location: "ignored".to_owned(), reason })?,
            function_paths: Vec::new(),
            function_exceptions: Vec::new(),
            files,
            parts,
            memory_bytes: (estimate_memory(&rules, count) + file_bytes) as u64,
            options: rules.options,
        };
        site.compile_function_first().map_err(|reason| RuleError { location: "function-first".to_owned(), reason })?;
        Ok(site)
    }

    fn compile_function_first(&mut self) -> Result<(), String> {
        if self.options.function_first.len() > MAX_FUNCTION_PATTERNS {
            return Err(format!("at most {MAX_FUNCTION_PATTERNS} patterns"));
        }
        for text in &self.options.function_first {
            let (patterns, path) = match text.strip_prefix('!') {
                Some(path) => (&mut self.function_exceptions, path),
                None => (&mut self.function_paths, text.as_str()),
            };
            if !path.starts_with('/') || path.contains('{') {
                return Err(format!("invalid pattern {text:?}: expected one such as /api/* or !/api/docs/*"));
            }
            patterns.push(PathPattern::with_wildcards(path)?);
        }
        Ok(())
    }

    /// The file with exactly this path.
    pub(crate) fn file(&self, path: &str) -> Option<&SiteFile> {
        self.files.get(path).map(Arc::as_ref)
    }

    pub(crate) fn file_count(&self) -> usize {
        self.files.len()
    }

    /// Refuses a rule with status 200 whose file does not exist, and a redirect into a loop.
    pub(crate) fn check_destinations(&self) -> Result<(), RuleError> {
        for (line, Redirect { url, status }) in self.redirects.fixed_destinations() {
            if status == StatusCode::OK && self.find_rewritten(&url).is_none() {
                return Err(RuleError::in_line("_redirects", line, format!("there is no file {url}")));
            }
            if status != StatusCode::OK && self.redirects_endlessly(&url) {
                let reason = format!("{url} leads into a loop of redirects; to serve it at the source, use status 200");
                return Err(RuleError::in_line("_redirects", line, reason));
            }
        }
        Ok(())
    }

    pub(crate) fn is_function_first(&self, path: &str) -> bool {
        let matches = |patterns: &[PathPattern]| patterns.iter().any(|pattern| pattern.matches(path));
        matches(&self.function_paths) && !matches(&self.function_exceptions)
    }
}

/// Of the rules and of the table of the files.
fn estimate_memory(rules: &ArchiveIndex, file_count: usize) -> usize {
    let table = (file_count * 8 / 7).next_power_of_two() * size_of::<(String, Arc<SiteFile>)>();
    let ignored: usize = rules.ignored.iter().flat_map(|file| &file.rules).map(String::len).sum();
    table + (rules.headers.len() + rules.redirects.len() + ignored) * MEMORY_PER_RULE_BYTE
}

impl ArchiveFiles {
    /// `listed` was read from `index`.
    pub(crate) fn new(archive: ArtifactRef, index: Extent, listed: IndexedFiles) -> Result<Self, RuleError> {
        let mut files = Vec::with_capacity(listed.len());
        let mut memory_bytes = 0;
        for (path, file) in listed {
            let values = 2 + usize::from(file.brotli.is_some()) + usize::from(file.gzip.is_some());
            memory_bytes += size_of::<SiteFile>() + 2 * path.len() + values * (VALUE_BYTES + file.tag.len());

            let checked = SiteFile::new(&path, &file, archive, index.at);
            files.push(Arc::new(checked.ok_or_else(|| RuleError::in_file(&path, "invalid path, tag or position"))?));
        }
        Ok(Self { archive, index, files, memory_bytes })
    }
}

impl SiteFile {
    fn new(path: &str, file: &IndexedFile, archive: ArtifactRef, content_bytes: u64) -> Option<Self> {
        let is_name =
            |name: &str| !matches!(name, "" | "." | "..") && !name.contains('\\') && !name.contains(ENCODED_SLASH);
        let mut extents = [Some(file.plain), file.brotli, file.gzip].into_iter().flatten();
        let is_valid = path.strip_prefix('/')?.split('/').all(is_name)
            && file.tag.bytes().all(|byte| byte.is_ascii_alphanumeric())
            && extents.all(|extent| extent.range().end <= content_bytes);
        if !is_valid {
            return None;
        }

        let represent = |extent, suffix: &str| {
            Some(Representation { extent, etag: format!("\"{}{suffix}\"", file.tag).try_into().ok()? })
        };
        Some(Self {
            path: path.to_owned(),
            archive,
            content_type: content_type(path).try_into().ok()?,
            plain: represent(file.plain, "")?,
            brotli: file.brotli.and_then(|extent| represent(extent, "-br")),
            gzip: file.gzip.and_then(|extent| represent(extent, "-gz")),
        })
    }
}
