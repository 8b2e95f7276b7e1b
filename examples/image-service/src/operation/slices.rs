//! Slices.

use image::{RgbaImage, imageops::crop_imm};

use crate::error::{Error, Result};

/// The direction of the cuts.
#[derive(Debug, Clone, Copy)]
pub enum Direction {
    /// Gives rows, from top to bottom.
    Horizontal,
    /// Gives columns, from left to right.
    Vertical,
}

/// Cuts a picture into strips that differ by at most a pixel.
pub fn cut(pixels: &RgbaImage, count: u32, direction: Direction) -> Result<Vec<RgbaImage>> {
    let (width, height) = pixels.dimensions();
    let length = match direction {
        Direction::Horizontal => height,
        Direction::Vertical => width,
    };
    if count > length {
        return Err(Error::TooSmall(format!("a picture of {width} x {height} pixels is too small for {count} slices")));
    }
    let slice = |index: u32| {
        let start = length * index / count;
        let thickness = length * (index + 1) / count - start;
        match direction {
            Direction::Horizontal => crop_imm(pixels, 0, start, width, thickness).to_image(),
            Direction::Vertical => crop_imm(pixels, start, 0, thickness, height).to_image(),
        }
    };
    Ok((0..count).map(slice).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slices_cover_the_picture() {
        let pixels = RgbaImage::new(10, 2);
        let columns = cut(&pixels, 3, Direction::Vertical).unwrap();
        assert_eq!(columns.iter().map(RgbaImage::dimensions).collect::<Vec<_>>(), [(3, 2), (3, 2), (4, 2)]);
        assert!(matches!(cut(&pixels, 3, Direction::Horizontal), Err(Error::TooSmall(_))));
    }
}
