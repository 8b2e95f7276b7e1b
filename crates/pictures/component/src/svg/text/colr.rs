//! Paints a glyph of a COLR table as SVG, in the units of its font. skrifa bounds the depth and number of its layers.

use kurbo::{Affine, BezPath, Rect, Shape};
use skrifa::{
    FontRef, GlyphId, MetadataProvider,
    color::{Brush, Color, ColorGlyph, ColorPainter, ColorStop, CompositeMode, Extend, Transform},
    instance::{LocationRef, Size},
    raw::types::BoundingBox,
};

use super::{glyphs::outline, markup, too_much_text};
use crate::error::{Error, Result};

const MAX_GLYPH_BYTES: usize = 4 << 20;

/// `ids` counts the ids that the document has given out.
pub fn paint(font: &FontRef<'_>, glyph: &ColorGlyph<'_>, location: LocationRef<'_>, ids: &mut usize) -> Result<String> {
    let em = f64::from(font.metrics(Size::unscaled(), location).units_per_em);
    let bounds = glyph.bounding_box(location, Size::unscaled()).map_or(Rect::new(-em, -em, 3.0 * em, 2.0 * em), rect);
    let mut painter = Painter {
        font,
        location,
        palette: font.color_palettes().get(0).map(|palette| palette.colors().to_vec()).unwrap_or_default(),
        bounds,
        transforms: Vec::new(),
        layer: String::new(),
        lower_layers: Vec::new(),
        bytes: 0,
        ids,
        unsupported: None,
    };
    glyph.paint(location, &mut painter).map_err(|error| Error::damaged(format!("a glyph of a COLR font: {error}")))?;
    match painter.unsupported {
        Some(feature) => Err(Error::unsupported_text(&format!("a glyph of a COLR font with {feature}"))),
        None if painter.bytes > MAX_GLYPH_BYTES => Err(too_much_text()),
        None => Ok(painter.layer),
    }
}

struct Painter<'p> {
    font: &'p FontRef<'p>,
    location: LocationRef<'p>,
    palette: Vec<Color>,
    bounds: Rect,
    transforms: Vec<Affine>,
    layer: String,
    lower_layers: Vec<String>,
    /// Of all layers.
    bytes: usize,
    ids: &'p mut usize,
    unsupported: Option<&'static str>,
}

impl Painter<'_> {
    fn write(&mut self, xml: &str) {
        self.bytes += xml.len();
        if self.bytes <= MAX_GLYPH_BYTES {
            self.layer += xml;
        }
    }

    fn new_id(&mut self) -> String {
        *self.ids += 1;
        format!("onrush-glyph-{}", self.ids)
    }

    fn transform(&self) -> Affine {
        self.transforms.last().copied().unwrap_or_default()
    }

    fn glyph_data(&self, id: GlyphId) -> String {
        let is_full = self.bytes > MAX_GLYPH_BYTES;
        if is_full { String::new() } else { data(&outline(self.font, id, self.location), self.transform()) }
    }

    fn clip(&mut self, data: &str) {
        let id = self.new_id();
        self.write(&format!(r#"<clipPath id="{id}"><path d="{data}"/></clipPath><g clip-path="url(#{id})">"#));
    }

    /// A colour and its opacity. `None` stands for the colour of the text.
    fn color(&self, index: u16, alpha: f32) -> (Option<String>, f32) {
        let Some(Color { red, green, blue, alpha: own }) = self.palette.get(usize::from(index)) else {
            return (None, alpha);
        };
        (Some(format!("#{red:02x}{green:02x}{blue:02x}")), alpha * f32::from(*own) / 255.0)
    }

    fn fill_path(&mut self, data: &str, brush: &Brush<'_>, transform: Affine) {
        let fill = match *brush {
            Brush::Solid { palette_index, alpha } => match self.color(palette_index, alpha) {
                (Some(color), opacity) => format!(r#"fill="{color}" fill-opacity="{opacity}""#),
                (None, opacity) => format!(r#"fill-opacity="{opacity}""#),
            },
            Brush::LinearGradient { p0, p1, color_stops, extend } => {
                let line = format!(r#"x1="{}" y1="{}" x2="{}" y2="{}""#, p0.x, p0.y, p1.x, p1.y);
                self.gradient("linearGradient", &line, color_stops, extend, transform)
            }
            Brush::RadialGradient { c0, r0, c1, r1, color_stops, extend } => {
                let (r0, r1) = (r0.max(0.0), r1.max(0.0));
                let circles = format!(r#"fx="{}" fy="{}" fr="{r0}" cx="{}" cy="{}" r="{r1}""#, c0.x, c0.y, c1.x, c1.y);
                self.gradient("radialGradient", &circles, color_stops, extend, transform)
            }
            Brush::SweepGradient { .. } => return self.unsupported = Some("a sweep gradient"),
        };
        self.write(&format!(r#"<path {fill} d="{data}"/>"#));
    }

    /// Returns the attribute that uses it.
    fn gradient(&mut self, name: &str, shape: &str, stops: &[ColorStop], extend: Extend, transform: Affine) -> String {
        let spread = match extend {
            Extend::Repeat => "repeat",
            Extend::Reflect => "reflect",
            _ => "pad",
        };
        let (id, matrix) = (self.new_id(), markup::matrix(transform));
        let space = format!(r#"gradientUnits="userSpaceOnUse" gradientTransform="{matrix}""#);
        self.write(&format!(r#"<{name} id="{id}" {shape} {space} spreadMethod="{spread}">"#));
        for stop in stops {
            let (color, opacity) = self.color(stop.palette_index, stop.alpha);
            let color = color.as_deref().unwrap_or("currentColor");
            self.write(&format!(r#"<stop offset="{}" stop-color="{color}" stop-opacity="{opacity}"/>"#, stop.offset));
        }
        self.write(&format!("</{name}>"));
        format!(r#"fill="url(#{id})""#)
    }

    /// The part of `content` where `shape` is opaque, or where it is not.
    fn mask(&mut self, content: &str, shape: &str, is_inside: bool) -> String {
        let (id, bounds) = (self.new_id(), self.bounds);
        let (x, y, width, height) = (bounds.x0, bounds.y0, bounds.width(), bounds.height());
        let area = format!(r#"x="{x}" y="{y}" width="{width}" height="{height}""#);
        let (kind, shape) = match is_inside {
            true => ("alpha", shape.to_owned()),
            false => ("luminance", format!(r#"<rect {area} fill="white"/><g filter="brightness(0)">{shape}</g>"#)),
        };
        let mask = format!(r#"<mask id="{id}" maskUnits="userSpaceOnUse" {area} mask-type="{kind}">{shape}</mask>"#);
        format!(r#"{mask}<g mask="url(#{id})">{content}</g>"#)
    }
}

impl ColorPainter for Painter<'_> {
    fn push_transform(&mut self, transform: Transform) {
        self.transforms.push(self.transform() * affine(transform));
    }

    fn pop_transform(&mut self) {
        self.transforms.pop();
    }

    fn push_clip_glyph(&mut self, id: GlyphId) {
        self.clip(&self.glyph_data(id));
    }

    fn push_clip_box(&mut self, clip: BoundingBox<f32>) {
        self.clip(&data(&rect(clip).to_path(0.1), self.transform()));
    }

    fn pop_clip(&mut self) {
        self.write("</g>");
    }

    fn fill(&mut self, brush: Brush<'_>) {
        self.fill_path(&data(&self.bounds.to_path(0.1), Affine::IDENTITY), &brush, self.transform());
    }

    fn fill_glyph(&mut self, id: GlyphId, brush_transform: Option<Transform>, brush: Brush<'_>) {
        self.fill_path(
            &self.glyph_data(id),
            &brush,
            self.transform() * brush_transform.map(affine).unwrap_or_default(),
        );
    }

    fn push_layer(&mut self, _mode: CompositeMode) {
        self.lower_layers.push(std::mem::take(&mut self.layer));
    }

    fn pop_layer_with_mode(&mut self, mode: CompositeMode) {
        let (source, backdrop) = (std::mem::take(&mut self.layer), self.lower_layers.pop().unwrap_or_default());
        self.layer = match mode {
            CompositeMode::Clear => String::new(),
            CompositeMode::Src => source,
            CompositeMode::Dest => backdrop,
            CompositeMode::DestOver => source + &backdrop,
            CompositeMode::SrcIn | CompositeMode::SrcOut => self.mask(&source, &backdrop, mode == CompositeMode::SrcIn),
            CompositeMode::DestIn | CompositeMode::DestOut => {
                self.mask(&backdrop, &source, mode == CompositeMode::DestIn)
            }
            _ => {
                let Some(blend) = blend_mode(mode) else {
                    return self.unsupported = Some("the mode atop, xor or plus");
                };
                backdrop + &format!(r#"<g style="isolation:isolate;mix-blend-mode:{blend}">{source}</g>"#)
            }
        };
    }
}

fn blend_mode(mode: CompositeMode) -> Option<&'static str> {
    Some(match mode {
        CompositeMode::SrcOver => "normal",
        CompositeMode::Screen => "screen",
        CompositeMode::Overlay => "overlay",
        CompositeMode::Darken => "darken",
        CompositeMode::Lighten => "lighten",
        CompositeMode::ColorDodge => "color-dodge",
        CompositeMode::ColorBurn => "color-burn",
        CompositeMode::HardLight => "hard-light",
        CompositeMode::SoftLight => "soft-light",
        CompositeMode::Difference => "difference",
        CompositeMode::Exclusion => "exclusion",
        CompositeMode::Multiply => "multiply",
        CompositeMode::HslHue => "hue",
        CompositeMode::HslSaturation => "saturation",
        CompositeMode::HslColor => "color",
        CompositeMode::HslLuminosity => "luminosity",
        _ => return None,
    })
}

fn data(path: &BezPath, transform: Affine) -> String {
    let mut data = String::new();
    markup::path_data(path, transform, &mut data);
    data
}

fn affine(Transform { xx, yx, xy, yy, dx, dy }: Transform) -> Affine {
    Affine::new([xx, yx, xy, yy, dx, dy].map(f64::from))
}

fn rect(bounds: BoundingBox<f32>) -> Rect {
    Rect::new(bounds.x_min.into(), bounds.y_min.into(), bounds.x_max.into(), bounds.y_max.into())
}
