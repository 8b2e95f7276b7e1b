//! The renderer skips what it cannot load. A refusal tells the author why a part of the picture would be missing.

use resvg::usvg::roxmltree::{Document, Node};

use super::parts::Parts;
use crate::error::{Error, Result};

pub fn check(document: &Document<'_>, parts: &Parts) -> Result<()> {
    if document.descendants().any(|node| node.has_tag_name("foreignObject") && !has_fallback(node)) {
        return Err(Error::foreign_object());
    }
    match document.descendants().find_map(|node| find_external(node, parts)) {
        Some(target) => Err(Error::external_reference(target)),
        None => Ok(()),
    }
}

/// In a `switch`, the next element takes the place of HTML. Some editors put only the start of a text there.
fn has_fallback(html: Node<'_, '_>) -> bool {
    let letters = |node: Node<'_, '_>| -> String {
        let texts = node.descendants().filter(Node::is_text).filter_map(|it| it.text());
        texts.flat_map(str::split_whitespace).collect()
    };
    let is_complete = letters(html).is_empty() || html.next_sibling_element().map(letters) == Some(letters(html));
    html.parent().is_some_and(|parent| parent.has_tag_name("switch")) && is_complete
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
