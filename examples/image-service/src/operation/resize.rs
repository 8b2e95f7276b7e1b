//! Thumbnails.

use fast_image_resize::{PixelType, ResizeOptions, Resizer, images::Image};
use image::RgbaImage;

use crate::{
    error::{Error, Result},
    picture::Size,
};

/// Shrinks a picture with a Lanczos filter until it fits. One that fits already is not enlarged.
pub fn shrink(pixels: RgbaImage, bounds: Size) -> Result<RgbaImage> {
    let size = pixels.dimensions();
    let (width, height) = fit(size, bounds);
    if (width, height) == size {
        return Ok(pixels);
    }
    // Weighting by alpha needs a copy of the picture, which an opaque one can do without.
    let options = ResizeOptions::new().use_alpha(pixels.pixels().any(|pixel| pixel[3] < u8::MAX));
    let source = Image::from_vec_u8(size.0, size.1, pixels.into_raw(), PixelType::U8x4).map_err(Error::internal)?;
    let mut small = Image::new(width, height, PixelType::U8x4);
    Resizer::new().resize(&source, &mut small, &options).map_err(Error::internal)?;
    Ok(RgbaImage::from_raw(width, height, small.into_vec()).expect("the buffer has four bytes per pixel"))
}

fn fit((width, height): Size, bounds: Size) -> Size {
    let scale = (f64::from(bounds.0) / f64::from(width)).min(f64::from(bounds.1) / f64::from(height)).min(1.0);
    let shrink = |side: u32| (f64::from(side) * scale).round().max(1.0) as u32;
    (shrink(width), shrink(height))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thumbnail_keeps_its_proportions() {
        assert_eq!(fit((400, 200), (100, 100)), (100, 50));
        assert_eq!(fit((200, 400), (100, 100)), (50, 100));
        assert_eq!(fit((40, 20), (100, 100)), (40, 20));
        assert_eq!(fit((20_000, 1), (100, 100)), (100, 1));
    }
}
