//! Compares a page of the reference with generated text, or rewrites it.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

const BLOCK_START: &str = "<!-- generated: ";
const BLOCK_END: &str = "<!-- end generated -->";

/// Asserts that a page of `docs/reference`, such as `filters.md`, is `generated`. With `ONRUSH_REWRITE=1`, writes it.
#[track_caller]
pub fn assert_page(page: &str, generated: &str) {
    let written = fs::read_to_string(path(page)).unwrap_or_default();
    if written == generated {
        return;
    }
    if std::env::var_os("ONRUSH_REWRITE").is_some_and(|value| value == "1") {
        fs::write(path(page), generated).expect("the manual is writable");
        return;
    }

    let equal_lines = written.lines().zip(generated.lines()).take_while(|(old, new)| old == new).count();
    panic!(
        "docs/reference/{page}:{} differs from the code. Edit the code, not the generated text, and run this test with \
         ONRUSH_REWRITE=1.\npage: {}\ncode: {}",
        equal_lines + 1,
        written.lines().nth(equal_lines).unwrap_or_default(),
        generated.lines().nth(equal_lines).unwrap_or_default(),
    );
}

/// Like [`assert_page`], for a page that is partly written by hand. It must have each of `blocks` once, between the
/// lines `<!-- generated: NAME -->` and `<!-- end generated -->`, and no other block.
#[track_caller]
pub fn assert_blocks(page: &str, blocks: BTreeMap<String, String>) {
    let written = fs::read_to_string(path(page)).map_err(|error| error.to_string());
    match written.and_then(|written| replace_blocks(&written, blocks)) {
        Ok(generated) => assert_page(page, &generated),
        Err(problem) => panic!("docs/reference/{page}: {problem}"),
    }
}

/// The names of the blocks that a page has, for a page that chooses its own content.
#[track_caller]
pub fn block_names(page: &str) -> Vec<String> {
    let written = fs::read_to_string(path(page)).unwrap_or_else(|error| panic!("docs/reference/{page}: {error}"));
    written.split(BLOCK_START).skip(1).filter_map(|part| Some(part.split_once(" -->")?.0.to_owned())).collect()
}

fn path(page: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference").join(page)
}

fn replace_blocks(written: &str, mut blocks: BTreeMap<String, String>) -> Result<String, String> {
    let mut parts = written.split(BLOCK_START);
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (name, rest) = part.split_once(" -->").ok_or("a marker does not end with -->")?;
        let (_, prose) = rest.split_once(BLOCK_END).ok_or_else(|| format!("block {name} lacks {BLOCK_END}"))?;
        let block = blocks.remove(name).ok_or_else(|| format!("block {name} is repeated, or no longer generated"))?;
        text.push_str(&format!("{BLOCK_START}{name} -->\n\n{}\n\n{BLOCK_END}{prose}", block.trim_end()));
    }

    match blocks.keys().next() {
        Some(name) => Err(format!("a block is missing: add the lines {BLOCK_START}{name} --> and {BLOCK_END}")),
        None => Ok(text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BLOCK: &str = "<!-- generated: a -->\nold\n<!-- end generated -->\n";

    fn replace(written: &str) -> Result<String, String> {
        replace_blocks(written, BTreeMap::from([("a".to_owned(), "new\n".to_owned())]))
    }

    #[test]
    fn a_block_is_replaced_and_the_prose_is_kept() {
        let expected = "before\n<!-- generated: a -->\n\nnew\n\n<!-- end generated -->\nafter\n";
        assert_eq!(replace(&format!("before\n{BLOCK}after\n")).unwrap(), expected);
        assert_eq!(replace(expected).unwrap(), expected);
    }

    #[test]
    fn missing_repeated_unknown_and_unclosed_blocks_are_errors() {
        let cases = [
            ("prose\n".to_owned(), "is missing"),
            (BLOCK.repeat(2), "is repeated"),
            (BLOCK.replace(": a", ": b"), "no longer generated"),
            (format!("<!-- generated: a -->\nprose\n{BLOCK}"), "lacks"),
        ];
        for (written, problem) in cases {
            assert!(replace(&written).unwrap_err().contains(problem), "{written}");
        }
    }
}
