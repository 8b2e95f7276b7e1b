//! A document as browsers get it: as it was written, but without metadata.

use std::ops::Range;

use data_url::DataUrl;
use onrush_picture_files::is_bare_png;
use resvg::usvg::roxmltree::{Document, NS_XML_URI, Node};

use super::{SVG, XLINK};

/// Those whose elements browsers show.
const SHOWN: [&str; 3] = [SVG, "http://www.w3.org/1999/xhtml", "http://www.w3.org/1998/Math/MathML"];

/// How WOFF, TTF and OTF files begin in base64, in lower case.
const FONT_STARTS: [&str; 3] = ["d09g", "aaeaaa", "t1rutw"];

/// `None` if browsers would not show it, or if it embeds a file that may have metadata of its own.
pub fn without_metadata(document: &Document<'_>) -> Option<Vec<u8>> {
    if document.root_element().tag_name().namespace() != Some(SVG) {
        return None;
    }
    let mut cuts: Vec<Range<usize>> = Vec::new();
    let mut pending = vec![document.root()];
    while let Some(node) = pending.pop() {
        if is_metadata(node) {
            cuts.push(node.range());
            continue;
        }
        for attribute in node.attributes() {
            // Editors note the paths of files in attributes of their own.
            if !matches!(attribute.namespace(), None | Some(XLINK | NS_XML_URI)) {
                cuts.push(attribute.range());
            } else if embeds_metadata(attribute.value()) {
                return None;
            }
        }
        if node.is_text() && embeds_metadata(node.text()?) {
            return None;
        }
        pending.extend(node.children());
    }

    cuts.sort_by_key(|cut| cut.start);
    let source = document.input_text().as_bytes();
    let (mut kept, mut position) = (Vec::new(), 0);
    for cut in cuts {
        // The nodes of an entity have the same range at each use.
        kept.extend_from_slice(source.get(position..cut.start).unwrap_or_default());
        position = cut.end.max(position);
    }
    kept.extend_from_slice(&source[position..]);
    Some(kept)
}

fn is_metadata(node: Node<'_, '_>) -> bool {
    let name = node.tag_name();
    let is_shown = name.namespace().is_some_and(|namespace| SHOWN.contains(&namespace));
    let describes = matches!(name.name(), "metadata" | "title" | "desc");
    node.is_comment() || node.is_pi() || (node.is_element() && (describes || !is_shown))
}

/// Whether an attribute or a style sheet has a `data:` URL that is neither a font nor a PNG file without metadata.
fn embeds_metadata(text: &str) -> bool {
    if let Ok(url) = DataUrl::process(text) {
        return !url.decode_to_vec().is_ok_and(|(file, _)| is_bare_png(&file));
    }
    let is_font = |url: &str| {
        url.split_once(',')
            .is_some_and(|(kind, file)| kind.contains("font") || FONT_STARTS.iter().any(|it| file.starts_with(it)))
    };
    let starts_url = |before: &str| before.trim_end_matches(['"', '\'', ' ', '\t', '\r', '\n']).ends_with(['(', ';']);
    let text = text.to_ascii_lowercase();
    let parts: Vec<_> = text.split("data:").collect();
    parts.array_windows().any(|[before, url]| starts_url(before) && !is_font(url))
}
