//! Splits CSS into rules and declarations, in linear time.
//!
//! The renderer's own parser gives up on the rest of a block at a value such as `40px/1.5`.

use simplecss::{Declaration, Rule, Selector};

/// Ordered by specificity. At-rules are skipped.
pub fn rules(sheets: &[String]) -> Vec<Rule<'_>> {
    let mut rules = Vec::new();
    for mut rest in sheets.iter().map(String::as_str) {
        while !rest.is_empty() {
            let (prelude, stop, after) = split(rest, b"{;");
            let (block, _, after) = if stop == Some(b'{') { split(after, b"}") } else { ("", None, after) };
            rest = after;
            if !trim(prelude).starts_with('@') {
                let selectors = items(prelude, b',').filter_map(Selector::parse);
                let declarations: Vec<_> = declarations(block).collect();
                rules.extend(selectors.map(|selector| Rule { selector, declarations: declarations.clone() }));
            }
        }
    }
    rules.sort_by_cached_key(|rule| rule.selector.specificity());
    rules
}

pub fn declarations(block: &str) -> impl Iterator<Item = Declaration<'_>> {
    items(block, b';').filter_map(|item| {
        let (name, _, value) = split(item, b":");
        let (value, _, priority) = split(value, b"!");
        let important = trim(priority).eq_ignore_ascii_case("important");
        Some(Declaration { name: trim(name), value: trim(value), important }).filter(|it| !it.value.is_empty())
    })
}

fn items(mut rest: &str, separator: u8) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let (item, _, after) = split(Some(rest).filter(|rest| !rest.is_empty())?, &[separator]);
        rest = after;
        Some(trim(item))
    })
}

/// At the first of `stops` outside of strings, comments and brackets: what precedes it, itself, and what follows.
fn split<'t>(text: &'t str, stops: &[u8]) -> (&'t str, Option<u8>, &'t str) {
    let (mut index, mut depth, mut quote) = (0, 0_usize, None);
    while let Some(&byte) = text.as_bytes().get(index) {
        match (byte, quote) {
            (b'\\', _) => index += 1,
            (_, Some(open)) => quote = (byte != open).then_some(open),
            _ if depth == 0 && stops.contains(&byte) => return (&text[..index], Some(byte), &text[index + 1..]),
            (b'"' | b'\'', _) => quote = Some(byte),
            (b'(' | b'[' | b'{', _) => depth += 1,
            (b')' | b']' | b'}', _) => depth = depth.saturating_sub(1),
            (b'/', _) if text[index..].starts_with("/*") => {
                index += text[index + 2..].find("*/").map_or(text.len(), |length| length + 3);
            }
            _ => {}
        }
        index += 1;
    }
    (text, None, "")
}

/// Removes spaces and comments from both ends.
fn trim(mut text: &str) -> &str {
    loop {
        text = text.trim();
        let without_first = || Some(text.strip_prefix("/*")?.split_once("*/")?.1);
        match without_first().or_else(|| Some(text.strip_suffix("*/")?.rsplit_once("/*")?.0)) {
            Some(shorter) => text = shorter,
            None => return text,
        }
    }
}
