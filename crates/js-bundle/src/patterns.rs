//! Includes the files that an import such as ``import(`./words/${name}.ts`)`` can name.

use std::{fs, path::Path};

use crate::{
    BundleRules,
    file_kind::FileKind,
    scan::{Request, Scan},
};

/// Stands for an expression, since no file name contains it.
const WILDCARD: &str = "\0";

/// Replaces each computed request that matches files by a request for each of them.
pub(crate) fn expand_templates(scan: &mut Scan, directory: &Path, rules: &BundleRules) {
    scan.computed_requests.retain(|computed| {
        let specifiers = find_matches(&computed.parts.join(WILDCARD), directory, rules);
        scan.requests
            .extend(specifiers.iter().map(|specifier| Request::new(specifier, computed.offset, computed.kind)));
        specifiers.is_empty()
    });
}

/// A pattern must name a folder and an extension. Any other could take in the whole project, with its tools.
fn find_matches(pattern: &str, directory: &Path, rules: &BundleRules) -> Vec<String> {
    let Some((start, _)) = pattern.split_once(WILDCARD) else { return Vec::new() };
    let Some((folder, _)) = start.rsplit_once('/') else { return Vec::new() };
    let is_relative = folder.starts_with("./") || folder.starts_with("../");
    let has_extension = pattern.rsplit(WILDCARD).next().is_some_and(|end| end.contains('.'));
    if !is_relative || folder.ends_with('.') || !has_extension {
        return Vec::new();
    }

    let mut found = vec![folder.to_owned()];
    for segment in pattern[folder.len() + 1..].split('/') {
        found = found.iter().flat_map(|parent| list_matches(directory, parent, segment)).collect();
    }
    found.retain(|specifier| {
        let file = directory.join(specifier);
        file.is_file() && FileKind::by_rules(&file, rules).is_ok()
    });
    found.sort_unstable();
    found
}

fn list_matches(directory: &Path, parent: &str, segment: &str) -> Vec<String> {
    let entries = fs::read_dir(directory.join(parent)).into_iter().flatten().flatten();
    let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    names
        .filter(|name| !name.starts_with('.') && is_match(segment, name))
        .map(|name| format!("{parent}/{name}"))
        .collect()
}

/// Whether the path ends with the pattern, in which `*` is any text and `**/` any folders.
pub(crate) fn matches_path(pattern: &str, path: &Path) -> bool {
    let pattern = pattern.trim_start_matches("./").trim_start_matches("**/").trim_end_matches("?module");
    is_match(&format!("*/{pattern}").replace("**/", "*").replace('*', WILDCARD), &path.to_string_lossy())
}

fn is_match(segment: &str, name: &str) -> bool {
    let Some((prefix, rest)) = segment.split_once(WILDCARD) else { return segment == name };
    let (middle, suffix) = rest.rsplit_once(WILDCARD).unwrap_or(("", rest));
    let inner = name.strip_prefix(prefix).and_then(|name| name.strip_suffix(suffix));
    inner
        .and_then(|inner| middle.split(WILDCARD).try_fold(inner, |rest, part| Some(rest.split_once(part)?.1)))
        .is_some()
}
