//! The source map of a file that another tool has generated.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use base64::{Engine, engine::general_purpose::STANDARD_NO_PAD};
use oxc_sourcemap::SourceMap;

use crate::{
    lines::LineMap,
    paths::{directory_of, file_name, normalize, relative, with_slashes},
    problems::SourceFile,
    text::{InvalidBytes, read_text},
};

const MAX_MAP_BYTES: u64 = 128 << 20;

/// Reads the map that the last comment names, or else `FILE.map`, and adds it to `files`. A missing or broken map only
/// makes stack traces worse, so it is ignored.
pub(crate) fn find_lines(
    file: SourceFile<'_>,
    path: &Path,
    root: &Path,
    files: &mut BTreeSet<PathBuf>,
) -> Option<LineMap> {
    let url = find_url(file.text);
    let (json, map_path) = match url.and_then(|url| url.strip_prefix("data:")) {
        Some(data) => (decode_inline(data)?, path.to_owned()),
        None => {
            let named = url.map(|url| normalize(&directory_of(path).join(url)));
            let is_usable = |map: &PathBuf| map.metadata().is_ok_and(|it| it.is_file() && it.len() <= MAX_MAP_BYTES);
            let map_path = named.into_iter().chain([path.with_added_extension("map")]).find(is_usable)?;
            files.insert(map_path.clone());
            (read_text(&map_path, file.name, InvalidBytes::Replace).ok()?, map_path)
        }
    };

    let map = SourceMap::from_json_string(&json).ok()?;
    let source_root = Path::new(map.get_source_root().unwrap_or_default());
    let way_to_map = relative(directory_of(path), directory_of(&map_path));
    let map_directory = directory_of(Path::new(file.name)).join(way_to_map);
    let name = |source: Option<&str>| name_source(&source_root.join(source.unwrap_or_default()), &map_directory, root);
    Some(LineMap::new(&map, file.text, map.get_sources().map(name).collect()))
}

fn find_url(text: &str) -> Option<&str> {
    let mut trailing_comments =
        text.lines().rev().map(str::trim).take_while(|it| it.is_empty() || it.starts_with("//"));
    trailing_comments.find_map(|line| line.strip_prefix("//# sourceMappingURL="))
}

fn decode_inline(data: &str) -> Option<String> {
    let (_, encoded) = data.split_once(";base64,")?;
    String::from_utf8(STANDARD_NO_PAD.decode(encoded.trim_end_matches('=')).ok()?).ok()
}

/// Maps may hold absolute paths of the machine that built them, which must not reach the artifact. Like a module
/// name, `map_directory` is relative to `root`.
fn name_source(source: &Path, map_directory: &Path, root: &Path) -> String {
    let text = source.to_string_lossy().replace('\\', "/");
    let text = text.trim_prefix("file://");
    if let Some((_, rest)) = text.split_once("://") {
        // As in `webpack://project/./src/index.ts`.
        return rest.split_once("/./").map_or_else(|| file_name(Path::new(rest)), |(_, path)| path.to_owned());
    }

    let path = Path::new(text);
    if !text.starts_with('/') && !text.contains(":/") {
        return with_slashes(&normalize(&map_directory.join(path)));
    }
    normalize(path).strip_prefix(root).map_or_else(|_| file_name(path), with_slashes)
}
