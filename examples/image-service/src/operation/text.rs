//! Renders the text of a watermark: white with a black shadow, so that it shows on any background.

use std::collections::BTreeSet;

use ab_glyph::{Font, FontRef, GlyphId, point};
use image::{Rgba, RgbaImage};

use super::{overlay::blend, rotate};
use crate::{
    error::{Error, Result},
    picture::{MAX_PIXELS, Size},
};

const FONT: &[u8] = include_bytes!("../../font/watermark.ttf");

/// The space around the text, in em.
const PADDING: f32 = 0.25;

/// How far the shadow is moved right and down, in em.
const SHADOW: f32 = 0.04;

/// Smaller text is not legible.
const MIN_EM_PIXELS: f32 = 4.0;

/// How many missing characters an error names.
const NAMED_CHARACTERS: usize = 8;

/// How text is drawn.
#[derive(Debug, Clone, Copy)]
pub struct TextStyle {
    /// The font size, as a share of the picture's width.
    pub size_ratio: f64,
    /// Counter-clockwise, in degrees.
    pub angle: f64,
}

/// Glyphs with the x and y of their origins, and the size of the whole with its padding. All lengths are in em.
struct Layout {
    glyphs: Vec<(GlyphId, f32, f32)>,
    size: (f32, f32),
}

/// Renders a layer for a picture of this size. Text that would not fit gets a smaller font.
pub fn render(content: &str, style: TextStyle, picture: Size) -> Result<RgbaImage> {
    let font = FontRef::try_from_slice(FONT).map_err(Error::internal)?;
    check_characters(&font, content)?;
    let layout = lay_out(&font, content);
    let turned = rotate::bounds(layout.size, style.angle);
    let (width, height) = (picture.0 as f32, picture.1 as f32);
    // A quarter of the limit leaves memory for the rasterizer and for the turned copy.
    let affordable = (MAX_PIXELS as f32 / 4.0 / (layout.size.0 * layout.size.1)).sqrt();
    let largest = (width / turned.0).min(height / turned.1).min(affordable);
    if largest < MIN_EM_PIXELS {
        return Err(Error::TooSmall(format!("a picture of {width} x {height} pixels is too small for this text")));
    }
    let em = (style.size_ratio as f32 * width).clamp(MIN_EM_PIXELS, largest);
    let to_pixels = |(width, height): (f32, f32)| ((width * em).round() as u32, (height * em).round() as u32);

    let size = to_pixels(layout.size);
    let mut layer = RgbaImage::new(size.0, size.1);
    draw_glyphs(&mut layer, &font, &layout, em, SHADOW, Rgba([0, 0, 0, 255]));
    draw_glyphs(&mut layer, &font, &layout, em, 0.0, Rgba([255; 4]));
    Ok(rotate::rotate(layer, style.angle, to_pixels(turned)))
}

/// A character that the font lacks would be drawn as a box.
fn check_characters(font: &FontRef, content: &str) -> Result<()> {
    let is_missing = |character: &char| font.glyph_id(*character).0 == 0;
    let missing: BTreeSet<char> = content.lines().flat_map(str::chars).filter(is_missing).collect();
    let describe = |character: &char| format!("{character:?} (U+{:04X})", u32::from(*character));
    let named: Vec<_> = missing.iter().take(NAMED_CHARACTERS).map(describe).collect();
    if named.is_empty() { Ok(()) } else { Err(Error::MissingCharacters(named.join(", "))) }
}

fn lay_out(font: &FontRef, content: &str) -> Layout {
    let line_height = font.height_unscaled() / units_per_em(font);
    let mut layout = Layout { glyphs: Vec::new(), size: (0.0, 2.0 * PADDING) };
    let mut baseline = PADDING + font.ascent_unscaled() / units_per_em(font);
    for line in content.lines() {
        let mut x = PADDING;
        let mut previous = None;
        for glyph in line.chars().map(|character| font.glyph_id(character)) {
            x += previous.map_or(0.0, |previous| font.kern_unscaled(previous, glyph)) / units_per_em(font);
            layout.glyphs.push((glyph, x, baseline));
            x += font.h_advance_unscaled(glyph) / units_per_em(font);
            previous = Some(glyph);
        }
        layout.size = (layout.size.0.max(x + PADDING), layout.size.1 + line_height);
        baseline += line_height;
    }
    layout
}

/// `offset` moves the glyphs right and down, in em.
fn draw_glyphs(layer: &mut RgbaImage, font: &FontRef, layout: &Layout, em: f32, offset: f32, color: Rgba<u8>) {
    // The scale of ab_glyph is the height of a line.
    let scale = em * font.height_unscaled() / units_per_em(font);
    for (glyph, x, y) in &layout.glyphs {
        // A baseline between two rows of pixels would blur horizontal strokes.
        let origin = point((x + offset) * em, ((y + offset) * em).round());
        let Some(outline) = font.outline_glyph(glyph.with_scale_and_position(scale, origin)) else { continue };
        let corner = outline.px_bounds().min;
        outline.draw(|x, y, coverage| {
            let (x, y) = (x.wrapping_add_signed(corner.x as i32), y.wrapping_add_signed(corner.y as i32));
            if let Some(pixel) = layer.get_pixel_mut_checked(x, y) {
                blend(pixel, color, coverage.min(1.0));
            }
        });
    }
}

fn units_per_em(font: &FontRef) -> f32 {
    font.units_per_em().expect("the built-in font is valid")
}

#[cfg(test)]
mod tests {
    use super::*;

    const STYLE: TextStyle = TextStyle { size_ratio: 0.1, angle: 0.0 };

    #[test]
    fn latin_and_both_chinese_scripts_are_drawn() {
        for content in ["Größe © 2026 €", "你好，世界", "臺灣\r\n歡迎"] {
            assert!(render(content, STYLE, (300, 200)).unwrap().pixels().any(|pixel| pixel[3] > 200), "{content}");
        }
    }

    #[test]
    fn missing_characters_are_named_once() {
        let error = render("a😀😀", STYLE, (300, 200)).unwrap_err();
        assert!(matches!(&error, Error::MissingCharacters(named) if named == "'😀' (U+1F600)"), "{error}");
    }

    #[test]
    fn long_text_fits_at_any_angle() {
        for angle in [0.0, 30.0, 90.0, 200.0] {
            let layer = render("a rather long line of text", TextStyle { size_ratio: 0.5, angle }, (300, 200)).unwrap();
            assert!(layer.width() <= 300 && layer.height() <= 200, "{angle}");
        }
    }
}
