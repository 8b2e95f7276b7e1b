//! QR codes.

use image::{Rgba, RgbaImage};
use qrcodegen::{QrCode, QrCodeEcc};

use super::overlay::{self, Position};
use crate::error::{Error, Result};

/// The white border that ISO 18004 requires, in modules.
const QUIET_ZONE: u32 = 4;

/// Smaller modules are hard to read after JPEG compression. They are used only if the code would not fit otherwise.
const READABLE_MODULE_PIXELS: u32 = 3;

const MIN_MODULE_PIXELS: u32 = 2;

/// Draws a code of about a quarter of the shorter side. One that would extend beyond the picture is moved inside.
pub fn draw(pixels: &mut RgbaImage, content: &str, position: Position) -> Result<()> {
    let too_long = |error| Error::BadRequest(format!("invalid content: too long for a QR code ({error})"));
    let code = QrCode::encode_text(content, QrCodeEcc::Medium).map_err(too_long)?;
    let layer = render(&code, pixels.width().min(pixels.height()))?;
    let (x, y) = position.locate(layer.dimensions(), pixels.dimensions())?;
    let inside = Position::Pixel(x.min(pixels.width() - layer.width()), y.min(pixels.height() - layer.height()));
    overlay::draw(pixels, &layer, inside, 1.0)
}

fn render(code: &QrCode, shorter_side: u32) -> Result<RgbaImage> {
    let modules = code.size().unsigned_abs() + 2 * QUIET_ZONE;
    let largest = shorter_side / modules;
    if largest < MIN_MODULE_PIXELS {
        let side = modules * MIN_MODULE_PIXELS;
        return Err(Error::TooSmall(format!("this QR code needs a picture of at least {side} x {side} pixels")));
    }
    let module_pixels = (largest / 4).max(READABLE_MODULE_PIXELS).min(largest);
    let module_at = |pixel: u32| (pixel / module_pixels) as i32 - QUIET_ZONE as i32;
    Ok(RgbaImage::from_fn(modules * module_pixels, modules * module_pixels, |x, y| {
        if code.get_module(module_at(x), module_at(y)) { Rgba([0, 0, 0, 255]) } else { Rgba([255; 4]) }
    }))
}
