//! Round corners.

use image::RgbaImage;

/// The radius of the corners. More than half of the shorter side counts as half.
#[derive(Debug, Clone, Copy)]
pub enum Radius {
    /// A share of the shorter side.
    Ratio(f64),
    /// A length.
    Pixels(f64),
}

/// Makes what is outside of the four arcs transparent, with smooth edges.
pub fn round(pixels: &mut RgbaImage, radius: Radius) {
    let (width, height) = pixels.dimensions();
    let shorter = f64::from(width.min(height));
    let radius = match radius {
        Radius::Ratio(ratio) => ratio * shorter,
        Radius::Pixels(length) => length,
    };
    let radius = radius.min(shorter / 2.0);
    for y in 0..height {
        let Some(down) = beyond_centre(y, height, radius) else { continue };
        for x in 0..width {
            let Some(across) = beyond_centre(x, width, radius) else { continue };
            let coverage = (radius + 0.5 - (across * across + down * down).sqrt()).clamp(0.0, 1.0);
            let pixel = &mut pixels[(x, y)];
            pixel[3] = (f64::from(pixel[3]) * coverage).round() as u8;
        }
    }
}

/// How much closer to an edge a pixel is than the centre of the nearest arc; `None` between the corners.
fn beyond_centre(position: u32, length: u32, radius: f64) -> Option<f64> {
    let from_edge = f64::from(position.min(length - 1 - position)) + 0.5;
    (from_edge < radius).then_some(radius - from_edge)
}

#[cfg(test)]
mod tests {
    use image::Rgba;

    use super::*;

    #[test]
    fn the_largest_radius_makes_a_circle_of_a_square() {
        let mut pixels = RgbaImage::from_pixel(101, 101, Rgba([255; 4]));
        round(&mut pixels, Radius::Pixels(1_000.0));
        let area: f64 = pixels.pixels().map(|pixel| f64::from(pixel[3]) / 255.0).sum();
        assert!((area - std::f64::consts::PI * 50.5 * 50.5).abs() < 3.0, "{area}");
    }
}
