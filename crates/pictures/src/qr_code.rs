//! QR codes as SVG, which a card draws sharp at any size. Pure.

use qrcodegen::{QrCode, QrCodeEcc};

use crate::error::Refusal;

/// What the largest code holds with medium error correction.
pub(crate) const MAX_TEXT_BYTES: usize = 2_331;

/// Scanners need this many light modules around a code.
const QUIET_ZONE: i32 = 4;

/// The width of a module unless another size is asked for.
const MODULE_PIXELS: i32 = 8;

pub(crate) fn draw_qr_code(text: &[u8]) -> Result<String, Refusal> {
    let code = QrCode::encode_binary(text, QrCodeEcc::Medium).ok().filter(|_| !text.is_empty());
    let code = code.ok_or_else(invalid_length)?;
    let modules = (0..code.size()).flat_map(|y| (0..code.size()).map(move |x| (x, y)));
    // One rectangle for each run in a row.
    let starts = modules.filter(|(x, y)| code.get_module(*x, *y) && !code.get_module(x - 1, *y));
    let runs = starts.map(|(x, y)| {
        let length = (x..code.size()).take_while(|x| code.get_module(*x, y)).count();
        format!("M{} {}h{length}v1h-{length}z", x + QUIET_ZONE, y + QUIET_ZONE)
    });
    let (path, side) = (runs.collect::<String>(), code.size() + 2 * QUIET_ZONE);
    let pixels = side * MODULE_PIXELS;
    Ok(format!(
        "<svg xmlns='http://www.w3.org/2000/svg' width='{pixels}' height='{pixels}' viewBox='0 0 {side} {side}'>\
         <path d='M0 0h{side}v{side}H0z' fill='#fff'/><path d='{path}'/></svg>"
    ))
}

pub(crate) fn invalid_length() -> Refusal {
    Refusal::invalid_option(format!("the text of a QR code must have 1 to {MAX_TEXT_BYTES} bytes"))
}
