//! Draws single glyphs, with their origin at the start of the baseline, and `y` downwards.

use std::collections::HashMap;

use kurbo::{Affine, BezPath, Diagonal2, Join, Rect, Shape};
use parley::Glyph;
use skrifa::{
    FontRef, GlyphId, MetadataProvider,
    bitmap::{BitmapData, BitmapGlyph, Origin},
    instance::{LocationRef, Size},
    outline::{DrawSettings, OutlinePen},
    raw::TableProvider,
};

use super::{colr, lines::Cluster, markup};
use crate::error::{Error, Result};

/// How far an upright font leans in place of an italic one, as in Chromium.
const SLANT: f64 = 0.25;

const BITMAP_SCHEME: &str = "glyph:";

pub enum Drawing {
    /// It gets the paint of its text.
    Outline(BezPath),
    /// Elements with colours of their own.
    Picture(String),
}

/// The PNG files of glyphs.
#[derive(Default)]
pub struct Bitmaps(pub Vec<Vec<u8>>);

impl Bitmaps {
    pub fn get(&self, href: &str) -> Option<&[u8]> {
        self.0.get(href.strip_prefix(BITMAP_SCHEME)?.parse::<usize>().ok()?).map(Vec::as_slice)
    }
}

#[derive(Default)]
pub struct Glyphs {
    pub bitmaps: Bitmaps,
    /// The index of each bitmap, by its address in its font.
    known: HashMap<*const u8, usize>,
    /// How many ids coloured glyphs have taken.
    ids: usize,
}

impl Glyphs {
    pub fn draw(&mut self, cluster: &Cluster<'_>, glyph: &Glyph) -> Result<Drawing> {
        let size = f64::from(cluster.size);
        if glyph.id == 0 {
            // A font's own mark may be blank.
            let is_space = cluster.first.value.is_whitespace();
            return Ok(Drawing::Outline(if is_space { BezPath::new() } else { empty_box(size, glyph.advance.into()) }));
        }
        let (font, id) = (cluster.face.font(), GlyphId::new(glyph.id));
        let unit = size / font.head().map_or(1_000.0, |head| head.units_per_em().into());
        let location = LocationRef::new(&cluster.variation);
        let slant = Affine::skew(if cluster.needs_slant { -SLANT } else { 0.0 }, 0.0);
        let from_font = slant * Affine::scale_non_uniform(unit, -unit);

        if let Some(colored) = font.color_glyphs().get(id) {
            let layers = colr::paint(&font, &colored, location, &mut self.ids)?;
            let reset = r#"stroke="none" fill-opacity="1" fill-rule="nonzero" clip-rule="nonzero" style="marker:none""#;
            return Ok(Drawing::Picture(format!(
                r#"<g transform="{}" {reset}>{layers}</g>"#,
                markup::matrix(from_font)
            )));
        }
        // The largest, because the result may have more pixels than the document.
        let bitmap = font.bitmap_strikes().glyph_for_size(Size::unscaled(), id);
        if let Some(bitmap @ BitmapGlyph { data: BitmapData::Png(file), .. }) = &bitmap {
            return Ok(Drawing::Picture(self.draw_bitmap(bitmap, file, size, unit, slant)));
        }
        if bitmap.is_some() && font.outline_glyphs().get(id).is_none() {
            return Err(Error::unsupported_text("a font whose glyphs are bitmaps, but not PNG files"));
        }
        let path = from_font * outline(&font, id, location);
        Ok(Drawing::Outline(if cluster.needs_bold && !path.is_empty() { embolden(&path, size) } else { path }))
    }

    fn draw_bitmap(&mut self, bitmap: &BitmapGlyph<'_>, file: &[u8], size: f64, unit: f64, slant: Affine) -> String {
        let index = *self.known.entry(file.as_ptr()).or_insert_with(|| {
            self.bitmaps.0.push(file.to_vec());
            self.bitmaps.0.len() - 1
        });
        let pixel = size / f64::from(bitmap.ppem_y.max(1.0));
        let (width, height) = (f64::from(bitmap.width) * pixel, f64::from(bitmap.height) * pixel);
        let x = f64::from(bitmap.bearing_x) * unit + f64::from(bitmap.inner_bearing_x) * pixel;
        let y = -f64::from(bitmap.bearing_y) * unit - f64::from(bitmap.inner_bearing_y) * pixel;
        let y = if bitmap.placement_origin == Origin::BottomLeft { y - height } else { y };
        let place = format!(r#"x="{x}" y="{y}" width="{width}" height="{height}""#);
        format!(r#"<image href="{BITMAP_SCHEME}{index}" {place} transform="{}"/>"#, markup::matrix(slant))
    }
}

/// In the units of its font, with `y` upwards. A damaged glyph is empty.
pub fn outline(font: &FontRef<'_>, id: GlyphId, location: LocationRef<'_>) -> BezPath {
    let mut pen = Pen(BezPath::new());
    let settings = DrawSettings::unhinted(Size::unscaled(), location);
    let drawn = font.outline_glyphs().get(id).and_then(|glyph| glyph.draw(settings, &mut pen).ok());
    drawn.map(|_| pen.0).unwrap_or_default()
}

/// By as much as Chromium does for large text.
fn embolden(path: &BezPath, size: f64) -> BezPath {
    let growth = size / 64.0;
    kurbo::expand_path(path, Diagonal2::new(growth, growth), Join::Miter, 4.0, size / 1_000.0)
}

fn empty_box(size: f64, advance: f64) -> BezPath {
    let outer = Rect::new(0.1 * size, -0.7 * size, (advance - 0.1 * size).max(0.35 * size), 0.0);
    let mut path = outer.to_path(0.1);
    path.extend(outer.inset(-0.05 * size).to_path(0.1).reverse_subpaths());
    path
}

struct Pen(BezPath);

impl OutlinePen for Pen {
    fn move_to(&mut self, x: f32, y: f32) {
        self.0.move_to((x, y));
    }

    fn line_to(&mut self, x: f32, y: f32) {
        self.0.line_to((x, y));
    }

    fn quad_to(&mut self, cx: f32, cy: f32, x: f32, y: f32) {
        self.0.quad_to((cx, cy), (x, y));
    }

    fn curve_to(&mut self, cx0: f32, cy0: f32, cx1: f32, cy1: f32, x: f32, y: f32) {
        self.0.curve_to((cx0, cy0), (cx1, cy1), (x, y));
    }

    fn close(&mut self) {
        self.0.close_path();
    }
}
