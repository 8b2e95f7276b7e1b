//! Scales pictures with a Lanczos filter.

use fast_image_resize::{
    PixelTrait, ResizeOptions, Resizer,
    images::{TypedImage, TypedImageRef},
    pixels::{U8, U8x4},
};
use image::{GrayImage, RgbaImage};

use crate::{Error, Plane, Result, Size, is_opaque};

/// A rectangle in a picture, as shares of its width and height.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Window {
    /// From the left edge, to the right.
    pub across: [f64; 2],
    /// From the upper edge, downwards.
    pub down: [f64; 2],
}

impl Window {
    /// The whole picture.
    pub const WHOLE: Self = Self { across: [0.0, 1.0], down: [0.0, 1.0] };

    fn to_options(self, extent: (f64, f64)) -> ResizeOptions {
        // Binary fractions have exact sums, so the rectangle stays within the picture, and whole pixels stay whole.
        let place = |shares: [f64; 2], side: f64| shares.map(|share| (share * side * 4096.0).round() / 4096.0);
        let ([left, right], [top, bottom]) = (place(self.across, extent.0), place(self.down, extent.1));
        ResizeOptions::new().crop(left, top, right - left, bottom - top)
    }
}

/// Scales a window to a size.
pub fn resize(pixels: &RgbaImage, window: Window, size: Size) -> Result<RgbaImage> {
    // Weighting by alpha needs a copy of the picture, which an opaque one can do without.
    let options = window.to_options((pixels.width().into(), pixels.height().into())).use_alpha(!is_opaque(pixels));
    let mut resized = RgbaImage::new(size.0, size.1);
    run::<U8x4>((pixels, pixels.dimensions()), (&mut resized, size), &options)?;
    Ok(resized)
}

pub(crate) fn resize_plane(plane: &Plane, window: Window, size: Size) -> Result<GrayImage> {
    let mut resized = GrayImage::new(size.0, size.1);
    let options = window.to_options(plane.extent).use_alpha(false);
    run::<U8>((&plane.samples, plane.samples.dimensions()), (&mut resized, size), &options)?;
    Ok(resized)
}

fn run<P: PixelTrait>(source: (&[u8], Size), target: (&mut [u8], Size), options: &ResizeOptions) -> Result<()> {
    let ((source, from), (target, to)) = (source, target);
    let source = TypedImageRef::<P>::from_buffer(from.0, from.1, source).map_err(Error::internal)?;
    let mut target = TypedImage::<P>::from_buffer(to.0, to.1, target).map_err(Error::internal)?;
    Resizer::new().resize_typed(&source, &mut target, options).map_err(Error::internal)
}
