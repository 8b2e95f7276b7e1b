//! The path of a `<textPath>`, measured along its length.

use kurbo::{Affine, BezPath, ParamCurve, ParamCurveArclen, PathSeg, Point};
use resvg::{
    tiny_skia::{self, PathSegment},
    usvg::{self, Group, roxmltree::Node},
};

use super::{Source, markup, style::Style};
use crate::{
    error::{Error, Result},
    svg::{MAX_NODES, convert, parse_xml},
};

/// The attributes that decide where a shape lies.
const GEOMETRY: &str = "cx cy d height points r rx ry transform width x x1 x2 y y1 y2";

/// Each `<textPath>` measures its own.
const MAX_GEOMETRY_BYTES: usize = 64 << 10;

const ACCURACY: f64 = 0.01;

pub struct Curve {
    /// Each with the distance at which it ends.
    segments: Vec<(PathSeg, f64)>,
    /// `startOffset`.
    offset: f64,
}

impl Curve {
    /// `None` if the element has no valid path. Browsers then leave out its text.
    pub fn read(source: &Source<'_>, node: Node<'_, '_>, style: &Style<'_>) -> Result<Option<Self>> {
        for (name, drawn) in [("side", "left"), ("method", "align")] {
            if let Some(value) = node.attribute(name).filter(|value| *value != drawn) {
                return Err(Error::unsupported_value(name, value));
            }
        }
        let target = source.follow(node).filter(|_| !node.has_attribute("path"));
        let attributes: Vec<_> = match target {
            Some(shape) => GEOMETRY.split(' ').filter_map(|name| Some((name, shape.attribute(name)?))).collect(),
            None => node.attribute("path").map(|data| ("d", data)).into_iter().collect(),
        };
        if attributes.iter().map(|(_, value)| value.len()).sum::<usize>() > MAX_GEOMETRY_BYTES {
            return Err(Error::too_large(format!("a <textPath> has more than {} KiB", MAX_GEOMETRY_BYTES >> 10)));
        }
        let name = target.map_or("path", |shape| shape.tag_name().name());
        let Some(path) = convert_shape(name, &attributes, style.viewport) else { return Ok(None) };

        let mut length = 0.0;
        let measure = |segment: PathSeg| {
            length += segment.arclen(ACCURACY);
            (segment, length)
        };
        let segments = path.segments().map(measure).collect();
        let offset = node.attribute("startOffset").unwrap_or("0").trim();
        let stated = target.and_then(|shape| shape.attribute("pathLength")?.parse::<f64>().ok());
        let scale = stated.filter(|stated| *stated > 0.0 && !offset.ends_with('%')).map_or(1.0, |it| length / it);
        let offset = f64::from(style.length(offset, length as f32).unwrap_or_default()) * scale;
        Ok(Some(Self { segments, offset }))
    }

    /// Where a cluster begins that has this distance from the start. `None` if its middle is not on the path.
    pub fn frame(&self, distance: f32, advance: f32) -> Option<Affine> {
        let half = f64::from(advance) / 2.0;
        let middle = Some(self.offset + f64::from(distance) + half).filter(|middle| *middle >= 0.0)?;
        let index = self.segments.partition_point(|(_, end)| *end <= middle);
        let (segment, _) = self.segments.get(index)?;
        let start = index.checked_sub(1).map_or(0.0, |before| self.segments[before].1);
        let at = segment.inv_arclen(middle - start, ACCURACY);
        let direction = segment.eval(at + 1e-4) - segment.eval(at - 1e-4);
        let on_path = Affine::translate(segment.eval(at).to_vec2()) * Affine::rotate(direction.atan2());
        Some(on_path * Affine::translate((-half, 0.0)))
    }
}

/// Lets the renderer read a shape, in a document of its own.
fn convert_shape(name: &str, attributes: &[(&str, &str)], [width, height]: [f32; 2]) -> Option<BezPath> {
    let mut xml = format!(r#"<svg width="{width}" height="{height}"><{name} stroke="black""#);
    attributes.iter().for_each(|(name, value)| markup::attribute(name, value, &mut xml));
    let tree = convert(&parse_xml(&(xml + "/></svg>"), MAX_NODES).ok()?, None, |_| None, |_| None).ok()?;
    let shape = find_path(tree.root())?;

    let point = |point: tiny_skia::Point| Point::new(point.x.into(), point.y.into());
    let mut path = BezPath::new();
    for segment in shape.data().clone().transform(shape.abs_transform())?.segments() {
        match segment {
            PathSegment::MoveTo(to) => path.move_to(point(to)),
            PathSegment::LineTo(to) => path.line_to(point(to)),
            PathSegment::QuadTo(control, to) => path.quad_to(point(control), point(to)),
            PathSegment::CubicTo(first, second, to) => path.curve_to(point(first), point(second), point(to)),
            PathSegment::Close => path.close_path(),
        }
    }
    Some(path)
}

fn find_path(group: &Group) -> Option<&usvg::Path> {
    match group.children().first()? {
        usvg::Node::Group(group) => find_path(group),
        usvg::Node::Path(path) => Some(path),
        _ => None,
    }
}
