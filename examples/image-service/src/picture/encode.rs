//! Writes files. They have no metadata except for the colour profile, so a shared picture does not tell its location.

use image::{
    ExtendedColorType, ImageEncoder, RgbaImage,
    codecs::{
        bmp::BmpEncoder,
        png::{CompressionType, FilterType, PngEncoder},
        webp::WebPEncoder,
    },
};
use jpeg_encoder::SamplingFactor;

use super::{Compression, Format, Profile, count_pixels, is_opaque, webp};
use crate::error::{Error, Result};

const JPEG_QUALITY: u8 = 90;

/// Above this number of pixels, encoders prefer speed.
const MANY_PIXELS: u64 = 4_000_000;

/// How many pixels choose the palette of a GIF, if it has as many.
const PALETTE_SAMPLES: u64 = 100_000;

const MAX_WEBP_SIDE: u32 = 16_383;

/// Encodes pixels that are in the colour space of `profile`. Without transparency in the format, they stand on white.
pub fn encode(mut pixels: RgbaImage, profile: &Profile, format: Format, compression: Compression) -> Result<Vec<u8>> {
    if matches!(format, Format::Gif | Format::Bmp) {
        profile.convert(&mut pixels, &Profile::default())?;
    }
    if matches!(format, Format::Jpeg | Format::Bmp) {
        put_on_white(&mut pixels);
    }
    let mut file = Vec::new();
    match format {
        Format::Jpeg => write_jpeg(&mut file, &pixels, profile.icc()).map_err(Error::internal),
        Format::Png => write_png(&mut file, pixels, profile.icc()),
        Format::WebP => write_webp(&mut file, pixels, profile.icc(), compression),
        Format::Gif => write_gif(&mut file, pixels).map_err(Error::internal),
        Format::Bmp => write(BmpEncoder::new(&mut file), pixels, None),
    }?;
    Ok(file)
}

fn write_jpeg(file: &mut Vec<u8>, pixels: &RgbaImage, icc: Option<&[u8]>) -> Result<(), jpeg_encoder::EncodingError> {
    let mut encoder = jpeg_encoder::Encoder::new(file, JPEG_QUALITY);
    encoder.set_sampling_factor(if is_large(pixels) { SamplingFactor::R_4_2_0 } else { SamplingFactor::R_4_4_4 });
    if let Some(icc) = icc {
        encoder.add_icc_profile(icc)?;
    }
    encoder.encode(pixels, pixels.width() as u16, pixels.height() as u16, jpeg_encoder::ColorType::Rgba)
}

fn write_png(file: &mut Vec<u8>, pixels: RgbaImage, icc: Option<&[u8]>) -> Result<()> {
    let compression = if is_large(&pixels) { CompressionType::Fast } else { CompressionType::Default };
    write(PngEncoder::new_with_quality(file, compression, FilterType::Adaptive), pixels, icc)
}

fn write_webp(file: &mut Vec<u8>, pixels: RgbaImage, icc: Option<&[u8]>, compression: Compression) -> Result<()> {
    if pixels.width().max(pixels.height()) > MAX_WEBP_SIDE {
        return Err(Error::TooLarge(format!(
            "WebP has at most {MAX_WEBP_SIDE} pixels per side: choose another format"
        )));
    }
    if compression == Compression::Lossless {
        return write(WebPEncoder::new_lossless(file), pixels, icc);
    }
    let prefers_speed = is_large(&pixels);
    *file = webp::encode_lossy(pixels, icc, prefers_speed)?;
    Ok(())
}

fn write_gif(file: &mut Vec<u8>, mut pixels: RgbaImage) -> Result<(), gif::EncodingError> {
    let (width, height) = (pixels.width() as u16, pixels.height() as u16);
    pixels.pixels_mut().filter(|pixel| pixel[3] < 128).for_each(|pixel| pixel.0 = [0; 4]);
    let sample_step = (count_pixels(pixels.dimensions()) / PALETTE_SAMPLES).clamp(1, 30);
    let frame = gif::Frame::from_rgba_speed(width, height, &mut pixels, sample_step as i32);
    let mut encoder = gif::Encoder::new(file, width, height, &[])?;
    encoder.write_frame(&frame)?;
    encoder.into_inner().map(drop)
}

fn write(mut encoder: impl ImageEncoder, pixels: RgbaImage, icc: Option<&[u8]>) -> Result<()> {
    if let Some(icc) = icc {
        encoder.set_icc_profile(icc.to_vec()).map_err(Error::internal)?;
    }
    let (width, height) = pixels.dimensions();
    let (samples, color) = if is_opaque(&pixels) {
        (remove_alpha(pixels.into_raw()), ExtendedColorType::Rgb8)
    } else {
        (pixels.into_raw(), ExtendedColorType::Rgba8)
    };
    encoder.write_image(&samples, width, height, color).map_err(Error::internal)
}

fn is_large(pixels: &RgbaImage) -> bool {
    count_pixels(pixels.dimensions()) > MANY_PIXELS
}

fn put_on_white(pixels: &mut RgbaImage) {
    for pixel in pixels.pixels_mut().filter(|pixel| pixel[3] < u8::MAX) {
        let alpha = u32::from(pixel[3]);
        pixel.0 = pixel.0.map(|color| !(((u32::from(!color) * alpha + 127) / 255) as u8));
        pixel[3] = u8::MAX;
    }
}

fn remove_alpha(mut samples: Vec<u8>) -> Vec<u8> {
    let pixels = samples.len() / 4;
    for index in 0..pixels {
        samples.copy_within(index * 4..index * 4 + 3, index * 3);
    }
    samples.truncate(pixels * 3);
    samples.shrink_to_fit();
    samples
}
