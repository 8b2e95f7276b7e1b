//! What a file's extension means. Extensions are compared without regard to case.

use std::path::Path;

use crate::{BundleRules, patterns::matches_path, problems::NODE_ADVICE};

/// In the order in which they are tried for an import without extension.
pub(crate) const SCRIPT_EXTENSIONS: [&str; 8] = ["tsx", "ts", "jsx", "js", "mts", "mjs", "cts", "cjs"];
const TEXT_EXTENSIONS: [&str; 6] = ["txt", "html", "sql", "md", "css", "svg"];
const DATA_EXTENSIONS: [&str; 12] =
    ["bin", "ttf", "otf", "woff", "woff2", "png", "jpg", "jpeg", "gif", "webp", "avif", "ico"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FileKind {
    Script,
    Json,
    Text,
    Data,
    WebAssembly,
}

impl FileKind {
    /// As [`Self::of`], unless a rule of the project matches the file.
    pub(crate) fn by_rules(path: &Path, rules: &BundleRules) -> Result<Self, String> {
        let kinds = [(&rules.text, Self::Text), (&rules.data, Self::Data), (&rules.wasm, Self::WebAssembly)];
        let ruled = kinds.into_iter().find(|(patterns, _)| patterns.iter().any(|pattern| matches_path(pattern, path)));
        ruled.map_or_else(|| Self::of(path), |(_, kind)| Ok(kind))
    }

    /// The error is the reason why such a file cannot be a module.
    pub(crate) fn of(path: &Path) -> Result<Self, String> {
        match extension(path).as_str() {
            _ if is_declaration(path) => Err("only declares types; import it with `import type`".into()),
            "json" => Ok(Self::Json),
            "wasm" => Ok(Self::WebAssembly),
            "node" => Err(format!("is a native addon; {NODE_ADVICE}")),
            other if other.is_empty() || SCRIPT_EXTENSIONS.contains(&other) => Ok(Self::Script),
            other if TEXT_EXTENSIONS.contains(&other) => Ok(Self::Text),
            other if DATA_EXTENSIONS.contains(&other) => Ok(Self::Data),
            other => Err(format!(
                "has no known type; to import its text or bytes, set bundle.text or bundle.data to [\"*.{other}\"]"
            )),
        }
    }
}

/// Whether the file's extension is one of JavaScript or TypeScript. Type declarations (`.d.ts`) are not scripts.
pub fn is_script(path: &Path) -> bool {
    SCRIPT_EXTENSIONS.contains(&extension(path).as_str()) && !is_declaration(path)
}

pub(crate) fn is_typescript(path: &Path) -> bool {
    matches!(extension(path).as_str(), "ts" | "tsx" | "mts" | "cts")
}

pub(crate) fn is_jsx(path: &Path) -> bool {
    matches!(extension(path).as_str(), "tsx" | "jsx")
}

pub(crate) fn is_declaration(path: &Path) -> bool {
    is_typescript(path) && extension(&path.with_extension("")) == "d"
}

/// In lower case, and empty if there is none.
pub(crate) fn extension(path: &Path) -> String {
    path.extension().unwrap_or_default().to_string_lossy().to_ascii_lowercase()
}
