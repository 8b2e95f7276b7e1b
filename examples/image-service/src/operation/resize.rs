//! Thumbnails.

use image::RgbaImage;
use onrush_picture_files::{Window, resize};

use crate::{error::Result, picture::Size};

/// Shrinks a picture with a Lanczos filter until it fits. One that fits already is not enlarged.
pub fn shrink(pixels: RgbaImage, bounds: Size) -> Result<RgbaImage> {
    let size = fit(pixels.dimensions(), bounds);
    Ok(if size == pixels.dimensions() { pixels } else { resize(&pixels, Window::WHOLE, size)? })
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
