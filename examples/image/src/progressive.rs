//! Large progressive JPEG pictures, decoded at half their size.
//!
//! Their decoder keeps all coefficients until the last scan. Together with all pixels, 24 megapixels would not fit into
//! the default memory limit of 128 MiB.

use image::{DynamicImage, GrayImage, RgbImage};
use jpeg_decoder::{CodingProcess, Decoder, PixelFormat};

/// Smaller pictures fit as they are.
const MIN_PIXELS: u64 = 12_000_000;

/// The picture at half its size. `None` if it is another kind of picture, is damaged, or would then have a side below
/// `min_side`.
pub fn decode_halved(jpeg: &[u8], min_side: u32) -> Option<DynamicImage> {
    let mut decoder = Decoder::new(jpeg);
    decoder.read_info().ok()?;
    let info = decoder.info()?;
    let is_large = u64::from(info.width) * u64::from(info.height) >= MIN_PIXELS;
    let is_enough = u32::from(info.width.min(info.height) / 2) >= min_side;
    let is_supported = matches!(info.pixel_format, PixelFormat::RGB24 | PixelFormat::L8);
    if info.coding_process != CodingProcess::DctProgressive || !is_large || !is_enough || !is_supported {
        return None;
    }
    let (width, height) = decoder.scale(info.width / 2, info.height / 2).ok()?;
    let pixels = decoder.decode().ok()?;
    if info.pixel_format == PixelFormat::L8 {
        return GrayImage::from_raw(width.into(), height.into(), pixels).map(DynamicImage::from);
    }
    RgbImage::from_raw(width.into(), height.into(), pixels).map(DynamicImage::from)
}

#[cfg(test)]
mod tests {
    use jpeg_encoder::{ColorType, Encoder};

    use super::*;

    fn gray_jpeg(width: u16, height: u16, is_progressive: bool) -> Vec<u8> {
        let mut jpeg = Vec::new();
        let mut encoder = Encoder::new(&mut jpeg, 90);
        encoder.set_progressive(is_progressive);
        encoder.encode(&vec![200; usize::from(width) * usize::from(height)], width, height, ColorType::Luma).unwrap();
        jpeg
    }

    #[test]
    fn only_large_progressive_pictures_are_halved_and_only_for_small_thumbnails() {
        let large = gray_jpeg(4_000, 3_000, true);
        let halved = decode_halved(&large, 1_500).unwrap().into_luma8();
        assert_eq!(halved.dimensions(), (2_000, 1_500));
        assert!(halved.pixels().all(|pixel| pixel.0[0].abs_diff(200) <= 1));
        assert!(decode_halved(&large, 1_501).is_none());
        assert!(decode_halved(&gray_jpeg(4_000, 3_000, false), 100).is_none());
        assert!(decode_halved(&gray_jpeg(400, 300, true), 100).is_none());
    }
}
