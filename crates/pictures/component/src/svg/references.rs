//! The renderer skips what it cannot load. A refusal tells the author why a part of the picture would be missing.

use resvg::usvg::roxmltree::{Document, Node};

use super::parts::Parts;
use crate::error::{Error, Result};

pub fn check(document: &Document<'_>, parts: &Parts) -> Result<()> {
    // In a `switch`, the next element takes its place.
    let has_fallback = |node: Node<'_, '_>| node.parent().is_some_and(|parent| parent.has_tag_name("switch"));
    if document.descendants().any(|node| node.has_tag_name("foreignObject") && !has_fallback(node)) {
        return Err(Error::foreign_object());
    }
    match document.descendants().find_map(|node| find_external(node, parts)) {
        Some(target) => Err(Error::external_reference(target)),
        None => Ok(()),
    }
}

fn find_external<'a>(node: Node<'a, '_>, parts: &Parts) -> Option<&'a str> {
    if node.is_text() && node.parent()?.has_tag_name("style") {
        return find_in_css(node.text()?);
    }
    node.attributes().find_map(|attribute| match attribute.name() {
        // A link is only followed by a click.
        "href" if parts.get(attribute.value()).is_some() => None,
        "href" => Some(attribute.value().trim()).filter(|target| !node.has_tag_name("a") && is_external(target)),
        "style" | "fill" | "stroke" | "filter" | "mask" | "clip-path" => find_in_css(attribute.value()),
        _ => None,
    })
}

fn find_in_css(css: &str) -> Option<&str> {
    let urls = css.split("url(").skip(1).filter_map(|rest| rest.split(')').next());
    let imports = css.split("@import").skip(1).filter_map(|rest| rest.split(';').next());
    urls.chain(imports).map(|target| target.trim().trim_matches(['"', '\''])).find(|target| is_external(target))
}

fn is_external(target: &str) -> bool {
    let is_data = target.get(..5).is_some_and(|scheme| scheme.eq_ignore_ascii_case("data:"));
    !(target.is_empty() || target.starts_with('#') || is_data)
}
