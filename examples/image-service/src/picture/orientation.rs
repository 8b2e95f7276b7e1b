//! Quarter turns and reflections, which lose nothing.

use image::{
    RgbaImage,
    imageops::{flip_horizontal_in_place, flip_vertical_in_place, rotate180_in_place},
    metadata::Orientation,
};

/// Rows that are transposed together, so that reads and writes both stay in the processor's cache.
const BAND_ROWS: usize = 32;

/// Turns pixels as EXIF describes it, that is clockwise.
pub fn apply(pixels: RgbaImage, orientation: Orientation) -> RgbaImage {
    use Orientation::{FlipHorizontal, FlipVertical, NoTransforms};
    use Orientation::{Rotate90, Rotate90FlipH, Rotate180, Rotate270, Rotate270FlipH};

    let swaps_sides = matches!(orientation, Rotate90 | Rotate270 | Rotate90FlipH | Rotate270FlipH);
    let mut pixels = if swaps_sides { transpose(&pixels) } else { pixels };
    match orientation {
        NoTransforms | Rotate90FlipH => {}
        FlipHorizontal | Rotate90 => flip_horizontal_in_place(&mut pixels),
        FlipVertical | Rotate270 => flip_vertical_in_place(&mut pixels),
        Rotate180 | Rotate270FlipH => rotate180_in_place(&mut pixels),
    }
    pixels
}

fn transpose(pixels: &RgbaImage) -> RgbaImage {
    let (width, height) = (pixels.width() as usize, pixels.height() as usize);
    let mut transposed = RgbaImage::new(pixels.height(), pixels.width());
    let source = pixels.as_chunks::<4>().0;
    let target = transposed.as_chunks_mut::<4>().0;
    for top in (0..height).step_by(BAND_ROWS) {
        for x in 0..width {
            for y in top..height.min(top + BAND_ROWS) {
                target[x * height + y] = source[y * width + x];
            }
        }
    }
    transposed
}

#[cfg(test)]
mod tests {
    use image::{DynamicImage, Rgba};

    use super::*;

    #[test]
    fn each_orientation_agrees_with_the_image_crate() {
        let pixels = RgbaImage::from_fn(5, 70, |x, y| Rgba([x as u8, y as u8, 0, 255]));
        for orientation in (1..=8).filter_map(Orientation::from_exif) {
            let mut expected = DynamicImage::from(pixels.clone());
            expected.apply_orientation(orientation);
            assert_eq!(apply(pixels.clone(), orientation), expected.into_rgba8(), "{orientation:?}");
        }
    }
}
