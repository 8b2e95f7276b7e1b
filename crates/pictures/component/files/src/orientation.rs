//! Quarter turns and reflections, which lose nothing.

use image::{ImageBuffer, Pixel, metadata::Orientation};

use crate::{Size, Window};

/// Rows that are transposed together, so that reads and writes both stay in the processor's cache.
const BAND_ROWS: usize = 32;

/// An orientation as up to three moves, in this order.
struct Moves {
    transposes: bool,
    flips_across: bool,
    flips_down: bool,
}

impl From<Orientation> for Moves {
    fn from(orientation: Orientation) -> Self {
        let number = orientation.to_exif();
        Self {
            transposes: number >= 5,
            flips_across: matches!(number, 2 | 3 | 6 | 7),
            flips_down: matches!(number, 3 | 4 | 7 | 8),
        }
    }
}

/// Turns pixels as EXIF describes it, that is clockwise.
pub fn apply<P: Pixel<Subpixel = u8>>(pixels: ImageBuffer<P, Vec<u8>>, turn: Orientation) -> ImageBuffer<P, Vec<u8>> {
    let size = pixels.dimensions();
    let samples = match P::CHANNEL_COUNT {
        1 => apply_moves::<1>(pixels.into_raw(), size, &turn.into()),
        _ => apply_moves::<4>(pixels.into_raw(), size, &turn.into()),
    };
    let (width, height) = turn_size(size, turn);
    ImageBuffer::from_raw(width, height, samples).expect("pixels have one or four channels")
}

/// The size of a picture after a turn, or before it.
pub fn turn_size((width, height): Size, turn: Orientation) -> Size {
    if Moves::from(turn).transposes { (height, width) } else { (width, height) }
}

/// Where a window of a turned picture was before the turn.
pub fn window_before(window: Window, turn: Orientation) -> Window {
    let moves = Moves::from(turn);
    let mirror = |[start, end]: [f64; 2]| [1.0 - end, 1.0 - start];
    let across = if moves.flips_across { mirror(window.across) } else { window.across };
    let down = if moves.flips_down { mirror(window.down) } else { window.down };
    if moves.transposes { Window { across: down, down: across } } else { Window { across, down } }
}

fn apply_moves<const N: usize>(mut samples: Vec<u8>, size: Size, moves: &Moves) -> Vec<u8> {
    let (mut width, height) = (size.0 as usize, size.1 as usize);
    if moves.transposes {
        samples = transpose::<N>(samples.as_chunks().0, width, height);
        width = height;
    }
    let pixels = samples.as_chunks_mut::<N>().0;
    // This flips both ways.
    if moves.flips_down {
        pixels.reverse();
    }
    if moves.flips_across != moves.flips_down {
        pixels.chunks_mut(width).for_each(<[_]>::reverse);
    }
    samples
}

fn transpose<const N: usize>(source: &[[u8; N]], width: usize, height: usize) -> Vec<u8> {
    let mut target = vec![[0; N]; width * height];
    for (index, band) in source.chunks(width * BAND_ROWS).enumerate() {
        for (x, column) in target.chunks_exact_mut(height).enumerate() {
            for (pixel, row) in column[index * BAND_ROWS..].iter_mut().zip(band.chunks_exact(width)) {
                *pixel = row[x];
            }
        }
    }
    target.into_flattened()
}

#[cfg(test)]
mod tests {
    use image::{DynamicImage, Rgba, RgbaImage, imageops::crop_imm};

    use super::*;
    use crate::resize;

    #[test]
    fn each_orientation_agrees_with_the_image_crate() {
        let pixels = RgbaImage::from_fn(80, 80, |x, y| Rgba([x as u8, y as u8, 0, 255]));
        let pixels = crop_imm(&pixels, 0, 0, 10, 70).to_image();
        for orientation in (1..=8).filter_map(Orientation::from_exif) {
            let mut expected = DynamicImage::from(pixels.clone());
            expected.apply_orientation(orientation);
            let expected = expected.into_rgba8();
            assert_eq!(apply(pixels.clone(), orientation), expected, "{orientation:?}");

            let window = Window { across: [0.1, 0.4], down: [0.5, 1.0] };
            let size = (expected.width() * 3 / 10, expected.height() / 2);
            let part = resize(&pixels, window_before(window, orientation), turn_size(size, orientation)).unwrap();
            assert_eq!(apply(part, orientation), resize(&expected, window, size).unwrap(), "{orientation:?}");
        }
    }
}
