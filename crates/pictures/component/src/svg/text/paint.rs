//! Writes placed clusters as shapes, in groups that have the paint of their spans.

use kurbo::{Affine, Rect, Shape};

use super::{
    content::{Content, Span},
    glyphs::{Drawing, Glyphs},
    markup::{self, Tag},
    placing::Placed,
    too_much_text,
};
use crate::error::Result;

/// What shapes inherit, but text ignores.
const AS_TEXT: &str = "fill-rule:nonzero;marker:none;";

pub fn write(
    tag: &Tag<'_, '_>,
    content: &Content<'_>,
    clusters: &[Placed<'_>],
    glyphs: &mut Glyphs,
    xml: &mut String,
    max_bytes: usize,
) -> Result<()> {
    let Some(bounds) = clusters.iter().map(|placed| cell(content, placed)).reduce(|all, next| all.union(next)) else {
        tag.open("g", None, xml);
        markup::close("g", xml);
        return Ok(());
    };
    let painter = Painter { content, bounds };
    let mut by_span = vec![Vec::new(); content.spans.len()];
    clusters.iter().for_each(|placed| by_span[placed.cluster.first.span].push(placed));

    // A `<clipPath>` has no groups, and no paint.
    let clips = content.spans[0].style.clips;
    tag.begin(if clips { "path" } else { "g" }, if clips { &[("clip-rule", "nonzero")] } else { &[] }, xml);
    *xml += if clips { " d=\"" } else { ">" };
    for (span, clusters) in by_span.iter().enumerate().filter(|(_, clusters)| !clusters.is_empty()) {
        let (mut outlines, mut pictures) = (String::new(), String::new());
        // A coloured glyph may ask for the colour of its text.
        let fill = content.spans[span].style.get("fill");
        let mut color = String::new();
        if fill.parse::<svgtypes::Color>().is_ok() {
            markup::attribute("color", fill, &mut color);
        }
        for Placed { cluster, frame } in clusters {
            for glyph in &cluster.glyphs {
                let frame = *frame * Affine::translate((f64::from(glyph.x), f64::from(glyph.y)));
                match glyphs.draw(cluster, glyph)? {
                    Drawing::Outline(path) => markup::path_data(&path, frame, &mut outlines),
                    Drawing::Picture(picture) => {
                        pictures += &format!(r#"<g transform="{}"{color}>{picture}</g>"#, markup::matrix(frame));
                    }
                }
                if xml.len() + outlines.len() + pictures.len() > max_bytes {
                    return Err(too_much_text());
                }
            }
        }
        if clips {
            *xml += &outlines;
            continue;
        }
        painter.write_decoration(span, 0, clusters, xml);
        painter.write_decoration(span, 1, clusters, xml);
        painter.write_in_span(span, &outlines, &pictures, xml);
        painter.write_decoration(span, 2, clusters, xml);
    }
    *xml += if clips { "\"/>" } else { "</g>" };
    Ok(())
}

struct Painter<'p> {
    content: &'p Content<'p>,
    /// Of the whole text. Gradients, masks and filters refer to them, not to the outlines.
    bounds: Rect,
}

impl Painter<'_> {
    /// It has the paint of the span that asks for it.
    fn write_decoration(&self, span: usize, kind: usize, clusters: &[&Placed<'_>], xml: &mut String) {
        let has_it = |span: &usize| self.content.spans[*span].style.decorations[kind];
        let Some(owner) = self.content.ancestry(span).into_iter().find(has_it) else { return };
        let metrics = &self.content.spans[span].metrics;
        let adjoins = |last: &&Placed<'_>, next: &&Placed<'_>| {
            let end = last.frame * Affine::translate((f64::from(last.cluster.advance), 0.0));
            end.as_coeffs().iter().zip(next.frame.as_coeffs()).all(|(one, other)| (one - other).abs() < 1e-3)
        };
        let mut data = String::new();
        for run in clusters.chunk_by(adjoins) {
            let (size, width) = (run[0].cluster.size, run.iter().map(|it| f64::from(it.cluster.advance)).sum());
            let [top, bottom] = [-0.5, 0.5].map(|side| (side * metrics.thickness - metrics.decorations[kind]) * size);
            markup::path_data(&Rect::new(0.0, top.into(), width, bottom.into()).to_path(0.1), run[0].frame, &mut data);
        }
        self.write_in_span(owner, &data, "", xml);
    }

    fn write_in_span(&self, span: usize, outlines: &str, pictures: &str, xml: &mut String) {
        let groups = &self.content.ancestry(span)[1..];
        for group in groups {
            *xml += "<g";
            markup::attribute("style", &self.content.spans[*group].paint, xml);
            *xml += ">";
        }
        let style = &self.content.spans[span].style;
        let edges = if style.get("text-rendering") == "optimizeSpeed" { "crispEdges" } else { "geometricPrecision" };
        // Two points stretch the path to the bounds. Caps would make them visible, but dashes need their caps.
        let Rect { x0, y0, x1, y1 } = self.bounds;
        let (caps, corners) = match style.get("stroke-dasharray") {
            "" | "none" => ("stroke-linecap:butt", format!("M{x0} {y0}ZM{x1} {y1}Z")),
            _ => ("", String::new()),
        };
        *xml += &format!(r#"<path style="{AS_TEXT}shape-rendering:{edges};{caps}" d="{corners}"#);
        xml.extend([outlines, "\"/>", pictures]);
        xml.extend(groups.iter().map(|_| "</g>"));
    }
}

/// The room that a cluster takes in its line.
fn cell(content: &Content<'_>, Placed { cluster, frame }: &Placed<'_>) -> Rect {
    let Span { metrics, .. } = &content.spans[cluster.first.span];
    let [top, bottom] = [metrics.ascent, metrics.descent].map(|height| f64::from(-height * cluster.size));
    frame.transform_rect_bbox(Rect::new(0.0, top, cluster.advance.into(), bottom))
}
