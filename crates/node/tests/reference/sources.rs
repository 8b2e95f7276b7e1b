//! The parsed sources of the product's crates, without files of tests.

use std::{fs, path::Path};

use syn::{Attribute, Expr, ExprLit, Lit, Meta};

pub(crate) struct SourceFile {
    /// The directory of the crate, then the path of the module: `["kv-raft", "config"]`.
    pub(crate) module: Vec<String>,
    pub(crate) syntax: syn::File,
}

/// Parses the files that contain one of `words`, in the order of their paths.
pub(crate) fn parse_sources(words: &[&str]) -> Vec<SourceFile> {
    let mut sources = Vec::new();
    for entry in fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("..")).unwrap() {
        let directory = entry.unwrap().path();
        if directory.join("src").is_dir() {
            collect(&directory.join("src"), &[file_stem(&directory)], words, &mut sources);
        }
    }
    sources.sort_by(|one, other| one.module.cmp(&other.module));
    sources
}

fn collect(directory: &Path, parent: &[String], words: &[&str], sources: &mut Vec<SourceFile>) {
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        let name = file_stem(&path);
        if name == "tests" {
            continue;
        }

        let module = [parent, &[name]].concat();
        if path.is_dir() {
            collect(&path, &module, words, sources);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let text = fs::read_to_string(&path).unwrap();
            if words.iter().any(|word| text.contains(word)) {
                let syntax = syn::parse_file(&text).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
                sources.push(SourceFile { module, syntax });
            }
        }
    }
}

fn file_stem(path: &Path) -> String {
    path.file_stem().unwrap().to_string_lossy().into_owned()
}

pub(crate) fn string_literal(expression: &Expr) -> Option<String> {
    match expression {
        Expr::Lit(ExprLit { lit: Lit::Str(text), .. }) => Some(text.value()),
        _ => None,
    }
}

/// The first paragraph of a doc comment, in one line. Later paragraphs are for developers.
///
/// Links in the comment start at the root of the repository, and are made relative to `docs/reference`.
pub(crate) fn first_paragraph(attributes: &[Attribute]) -> String {
    let lines = attributes.iter().filter_map(|attribute| match &attribute.meta {
        Meta::NameValue(doc) if doc.path.is_ident("doc") => string_literal(&doc.value),
        _ => None,
    });
    let lines: Vec<_> = lines.map(|line| line.trim().to_owned()).take_while(|line| !line.is_empty()).collect();
    lines.join(" ").replace("](docs/reference/", "](").replace("](docs/", "](../")
}
