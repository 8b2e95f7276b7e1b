//! Writes the parts of the document that the renderer gets.

use kurbo::{Affine, BezPath, PathEl, Point};
use resvg::usvg::roxmltree::Node;
use simplecss::DeclarationTokenizer;

use super::cascade::Declarations;
use crate::svg::XLINK;

/// An element of the source.
pub struct Tag<'t, 'a> {
    pub node: Node<'a, 'a>,
    pub declarations: &'t Declarations<'a>,
    pub id: Option<&'t str>,
}

impl Tag<'_, '_> {
    /// Writes its start tag under a name, with the declarations of style sheets as its `style`.
    pub fn open(&self, name: &str, href: Option<&str>, xml: &mut String) {
        self.begin(name, &[], xml);
        href.inspect(|href| attribute("href", href, xml));
        xml.push('>');
    }

    /// Leaves the tag open for more attributes. `overrides` are declarations that win.
    pub fn begin(&self, name: &str, overrides: &[(&str, &str)], xml: &mut String) {
        xml.extend(["<", name]);
        for (name, value) in self.declarations.attributes() {
            let is_replaced = name == "d" && self.node.has_tag_name("text");
            if !is_replaced && !matches!(name, "id" | "href" | "style" | "class") {
                attribute(name, value, xml);
            }
        }
        self.id.inspect(|id| attribute("id", id, xml));
        let style = join(self.declarations.of_css().iter().chain(overrides));
        if !style.is_empty() {
            attribute("style", &style, xml);
        }
    }
}

pub fn close(name: &str, xml: &mut String) {
    xml.extend(["</", name, ">"]);
}

pub fn attribute(name: &str, value: &str, xml: &mut String) {
    xml.extend([" ", name, "=\""]);
    // Each search for one character is fast, and most bytes are those of embedded photos.
    if value.contains('&') || value.contains('<') || value.contains('"') {
        *xml += &value.replace('&', "&amp;").replace('<', "&lt;").replace('"', "&quot;");
    } else {
        *xml += value;
    }
    xml.push('"');
}

pub fn href<'a>(node: Node<'a, '_>) -> Option<&'a str> {
    let in_namespace = |namespace| node.attributes().find(|it| it.name() == "href" && it.namespace() == namespace);
    in_namespace(None).or_else(|| in_namespace(Some(XLINK))).map(|attribute| attribute.value())
}

/// The declarations of a span that decide how its glyphs are painted.
pub fn paint_of(declarations: &Declarations<'_>) -> String {
    let is_paint = |name: &str| {
        name.starts_with("fill")
            || name.starts_with("stroke")
            || matches!(name, "color" | "font-size" | "opacity" | "paint-order" | "visibility")
    };
    join(declarations.all().iter().filter(|(name, _)| is_paint(name)))
}

/// The renderer stops at a value that it reads only in part, such as one with nested functions, so that comes last.
fn join<'d>(declarations: impl Iterator<Item = &'d (&'d str, &'d str)>) -> String {
    let (mut whole, mut partial) = (String::new(), None);
    for (name, value) in declarations {
        let text = format!("{name}:{value};");
        let Some(read) = DeclarationTokenizer::from(text.as_str()).next() else { continue };
        partial.take_if(|(earlier, _)| *earlier == name);
        if read.value == value.trim() { whole += &text } else { partial = Some((name, text)) }
    }
    whole + &partial.map(|(_, text)| text).unwrap_or_default()
}

pub fn matrix(transform: Affine) -> String {
    let [a, b, c, d, e, f] = transform.as_coeffs().map(|number| number as f32);
    format!("matrix({a} {b} {c} {d} {e} {f})")
}

/// Appends to the value of a `d`.
pub fn path_data(path: &BezPath, transform: Affine, data: &mut String) {
    let mut add = |command: char, points: &[Point]| {
        data.push(command);
        for point in points.iter().map(|point| transform * *point) {
            *data += &format!("{} {} ", point.x as f32, point.y as f32);
        }
    };
    for element in path.elements() {
        match *element {
            PathEl::MoveTo(to) => add('M', &[to]),
            PathEl::LineTo(to) => add('L', &[to]),
            PathEl::QuadTo(control, to) => add('Q', &[control, to]),
            PathEl::CurveTo(first, second, to) => add('C', &[first, second, to]),
            PathEl::ClosePath => add('Z', &[]),
        }
    }
}
