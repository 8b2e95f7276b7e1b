//! Converts RGB to Y, Cb and Cr, with half the width and height for colour (4:2:0). The JPEG library does that without
//! SIMD in WebAssembly, which takes an eighth of a card's time. These loops are vectorised.

use image::{GrayImage, RgbaImage};

use crate::Plane;

/// The shares of red, green and blue, in 65,536ths (ITU-T T.871).
type Weights = [i32; 3];

const LUMA: Weights = [19_595, 38_470, 7_471];
const BLUE: Weights = [-11_059, -21_709, 32_768];
const RED: Weights = [32_768, -27_439, -5_329];

/// Ignores alpha.
pub(crate) fn to_planes(pixels: &RgbaImage) -> [Plane; 3] {
    let (width, height) = pixels.dimensions();
    let pixels = pixels.as_chunks::<4>().0;
    let luma = pixels.iter().map(|pixel| (weigh(spread(*pixel), LUMA) + (1 << 15)) >> 16).map(|luma| luma as u8);

    let half = (width.div_ceil(2), height.div_ceil(2));
    let [mut blue, mut red] = [(); 2].map(|()| Vec::with_capacity(half.0 as usize * half.1 as usize));
    let row_length = width as usize;
    let mut sums = Vec::new();
    for rows in pixels.chunks(2 * row_length) {
        // The last row or column counts twice, if it has no neighbour.
        let (upper, lower) = (&rows[..row_length], &rows[rows.len() - row_length..]);
        sums.clear();
        sums.extend(upper.iter().zip(lower).map(|(upper, lower)| spread(*upper) + spread(*lower)));
        sums.extend_from_within(row_length - row_length % 2..);
        for (plane, weights) in [(&mut blue, BLUE), (&mut red, RED)] {
            plane.extend(sums.as_chunks().0.iter().map(|[left, right]| to_color_sample(weigh(left + right, weights))));
        }
    }
    [((width, height), luma.collect()), (half, blue), (half, red)]
        .map(|(size, samples)| GrayImage::from_raw(size.0, size.1, samples).expect("one sample for each place").into())
}

/// Gives each channel ten bits, so that four pixels can be added.
fn spread(pixel: [u8; 4]) -> u32 {
    let pixel = u32::from_le_bytes(pixel);
    (pixel & 0xFF) | ((pixel & 0xFF00) << 2) | ((pixel & 0xFF_0000) << 4)
}

fn weigh(channels: u32, [red, green, blue]: Weights) -> i32 {
    let channel = |index: u32| ((channels >> (10 * index)) & 0x3FF) as i32;
    red * channel(0) + green * channel(1) + blue * channel(2)
}

/// From the weighed sum of four pixels. A half is rounded down, or pure blue would be 256.
fn to_color_sample(sum: i32) -> u8 {
    ((sum + (128 << 18) + (1 << 17) - 1) >> 18) as u8
}

#[cfg(test)]
mod tests {
    use image::Rgba;

    use super::*;

    #[test]
    fn colours_are_averaged_also_at_odd_edges() {
        let [red, blue, white] = [[255, 0, 0, 255], [0, 0, 255, 255], [255; 4]];
        let rows = [[red, red, blue], [white, white, blue], [red, red, white]];
        let planes = to_planes(&RgbaImage::from_fn(3, 3, |x, y| Rgba(rows[y as usize][x as usize])));
        let [luma, blue, red] = planes.map(|plane| plane.samples.into_raw());
        assert_eq!(luma, [76, 76, 29, 255, 255, 29, 76, 76, 255]);
        assert_eq!(blue, [106, 255, 85, 128]);
        assert_eq!(red, [192, 107, 255, 128]);
    }
}
