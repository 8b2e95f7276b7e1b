//! Splits CSS into rules and declarations, in linear time.
//!
//! The renderer's own parser gives up on the rest of a block at a value such as `40px/1.5`.

use simplecss::{Declaration, Rule, Selector};
use typed_arena::Arena;

use super::values::affects_picture;
use crate::error::{Error, Result};

/// Stands for `:root` in selectors, with the same specificity.
pub const ROOT_ATTRIBUTE: &str = "onrush-root";

const MAX_NESTING: usize = 8;

/// Selectors with these match nothing in a picture.
const INTERACTIONS: [&str; 8] = [":hover", ":active", ":focus", ":visited", ":target", ":host", "::", ":before"];

/// The conditions of `@media` that hold for a still picture on a light screen, and those that do not; without spaces.
const TRUE_MEDIA: [&str; 4] =
    ["all", "screen", "(prefers-color-scheme:light)", "(prefers-reduced-motion:no-preference)"];
const FALSE_MEDIA: [&str; 5] = ["print", "scheme:dark", "prefers-reduced-motion", "forced-colors", "prefers-contrast"];

/// Ordered by specificity. A rule that may change the picture is refused unless it is understood.
pub fn rules<'a>(sheets: &'a [String], texts: &'a Arena<String>) -> Result<Vec<Rule<'a>>> {
    let mut rules = Vec::new();
    sheets.iter().try_for_each(|sheet| read_rules(sheet, texts, &mut rules, 0))?;
    rules.sort_by_cached_key(|rule| rule.selector.specificity());
    Ok(rules)
}

fn read_rules<'a>(mut rest: &'a str, texts: &'a Arena<String>, rules: &mut Vec<Rule<'a>>, depth: usize) -> Result<()> {
    while !rest.is_empty() {
        let (prelude, stop, after) = split(rest, b"{;");
        let (block, _, after) = if stop == Some(b'{') { split(after, b"}") } else { ("", None, after) };
        rest = after;
        let prelude = trim(prelude);
        if prelude.starts_with('@') {
            let mut inner = Vec::new();
            let applies = applies(prelude);
            if applies != Some(false) && depth < MAX_NESTING {
                read_rules(block, texts, &mut inner, depth + 1)?;
            }
            if applies.is_none() && !inner.is_empty() {
                return Err(Error::unsupported_css(prelude));
            }
            rules.append(&mut inner);
            continue;
        }
        if split(block, b"{").1.is_some() {
            return Err(Error::unsupported_css(&format!("a rule within {prelude}")));
        }
        let declarations: Vec<_> = declarations(block).filter(|it| affects_picture(it.name)).collect();
        for text in items(prelude, b',').filter(|_| !declarations.is_empty()) {
            if INTERACTIONS.iter().any(|part| text.contains(part)) {
                continue;
            }
            let known = texts.alloc(text.replace(":root", &format!("[{ROOT_ATTRIBUTE}]")));
            let selector = Selector::parse(known).ok_or_else(|| Error::unsupported_css(text))?;
            rules.push(Rule { selector, declarations: declarations.clone() });
        }
    }
    Ok(())
}

/// Whether the rules within an at-rule apply; `None` if that is not known.
fn applies(prelude: &str) -> Option<bool> {
    let prelude = prelude.to_ascii_lowercase().replace(char::is_whitespace, "");
    match prelude.strip_prefix("@media") {
        Some(condition) if TRUE_MEDIA.contains(&condition) => Some(true),
        Some(condition) if condition.contains(',') || condition.starts_with("not") => None,
        Some(condition) => FALSE_MEDIA.iter().any(|part| condition.contains(part)).then_some(false),
        None if ["@layer", "@supports", "@container", "@scope"].iter().any(|it| prelude.starts_with(it)) => None,
        None => Some(false),
    }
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
pub fn split<'t>(text: &'t str, stops: &[u8]) -> (&'t str, Option<u8>, &'t str) {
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
