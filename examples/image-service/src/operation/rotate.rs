//! Rotation by any angle.

use image::{Rgba, RgbaImage, metadata::Orientation};

use crate::picture::{Size, orientation};

/// Positions between pixels are fixed-point numbers, which need no conversion to become indexes.
const FRACTION_BITS: u32 = 32;

/// Turns pixels counter-clockwise. Quarter turns are exact. Other angles are interpolated, onto the centre of a
/// transparent picture with the size `canvas`.
pub fn rotate(pixels: RgbaImage, degrees: f64, canvas: Size) -> RgbaImage {
    match degrees {
        0.0 | 360.0 => pixels,
        90.0 => orientation::apply(pixels, Orientation::Rotate270),
        180.0 => orientation::apply(pixels, Orientation::Rotate180),
        270.0 => orientation::apply(pixels, Orientation::Rotate90),
        _ => interpolate(&pixels, degrees, canvas),
    }
}

/// The width and height that a rectangle takes up after a rotation.
pub fn bounds((width, height): (f32, f32), degrees: f64) -> (f32, f32) {
    let (sin, cos) = degrees.to_radians().sin_cos();
    let (sin, cos) = (sin.abs() as f32, cos.abs() as f32);
    (width * cos + height * sin, width * sin + height * cos)
}

fn interpolate(pixels: &RgbaImage, degrees: f64, canvas: Size) -> RgbaImage {
    let (sin, cos) = degrees.to_radians().sin_cos();
    let middle = |side: u32| f64::from(side - 1) / 2.0;
    let to_fixed = |length: f64| (length * (1_i64 << FRACTION_BITS) as f64) as i64;
    // Where the first pixel of the canvas is in the source.
    let start_x = to_fixed(middle(pixels.width()) - middle(canvas.0) * cos + middle(canvas.1) * sin);
    let start_y = to_fixed(middle(pixels.height()) - middle(canvas.0) * sin - middle(canvas.1) * cos);
    let (sin, cos) = (to_fixed(sin), to_fixed(cos));
    RgbaImage::from_fn(canvas.0, canvas.1, |x, y| {
        let (x, y) = (i64::from(x), i64::from(y));
        sample(pixels, start_x + x * cos - y * sin, start_y + x * sin + y * cos)
    })
}

/// Bilinear interpolation, weighted by alpha so that transparent pixels add no colour. The outside is transparent.
fn sample(pixels: &RgbaImage, x: i64, y: i64) -> Rgba<u8> {
    // Weights have 8 bits per axis, so the sums with alpha and colour fit into 32 bits.
    let split = |position: i64| (position >> FRACTION_BITS, u32::from((position >> (FRACTION_BITS - 8)) as u8));
    let (left, right_weight) = split(x);
    let (top, lower_weight) = split(y);
    let mut sums = [0; 4];
    for (row, row_weight) in [(top, 256 - lower_weight), (top + 1, lower_weight)] {
        for (column, column_weight) in [(left, 256 - right_weight), (left + 1, right_weight)] {
            // Negative coordinates wrap around to ones that no picture has.
            let Some(&Rgba([red, green, blue, alpha])) = pixels.get_pixel_checked(column as u32, row as u32) else {
                continue;
            };
            let weight = row_weight * column_weight * u32::from(alpha);
            for (sum, value) in sums.iter_mut().zip([red, green, blue, 1]) {
                *sum += weight * u32::from(value);
            }
        }
    }
    let [red, green, blue, total] = sums;
    let color = |sum: u32| (sum + total / 2).checked_div(total).unwrap_or(0) as u8;
    Rgba([color(red), color(green), color(blue), ((total + (1 << 15)) >> 16) as u8])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_right_edge_turns_to_the_top() {
        let pixels = RgbaImage::from_fn(9, 9, |x, _| Rgba([if x > 5 { 255 } else { 0 }, 255, 255, 255]));
        for degrees in [90.0, 89.0] {
            let turned = rotate(pixels.clone(), degrees, (9, 9));
            assert_eq!((turned[(4, 1)].0, turned[(4, 7)].0), ([255; 4], [0, 255, 255, 255]), "{degrees}");
        }
    }

    #[test]
    fn uncovered_corners_are_transparent() {
        assert_eq!(rotate(RgbaImage::from_pixel(20, 20, Rgba([255; 4])), 45.0, (20, 20))[(0, 0)][3], 0);
    }
}
