//! Writes files. They have no metadata except for the colour profile, so a shared picture does not tell its location.

use image::{
    ExtendedColorType, ImageEncoder, RgbaImage,
    codecs::{
        bmp::BmpEncoder,
        png::{CompressionType, FilterType, PngEncoder},
        webp::WebPEncoder,
    },
};
use libjpeg_turbo_rs::{PixelFormat, Subsampling, compress, compress_raw, encode::pipeline::inject_metadata};

use crate::{
    Error, Format, Pixels, Profile, Result, Size, Window, count_pixels, is_opaque, subsampling::to_planes, webp,
};

/// The quality at which WebP keeps its pixels exactly.
pub const LOSSLESS: u8 = 100;

/// From this quality on, JPEG has a colour for each pixel, if it gets one.
const FULL_COLOR_QUALITY: u8 = 90;

const WHITE: [u8; 4] = [u8::MAX; 4];

/// Above this number of pixels, encoders prefer speed.
const MANY_PIXELS: u64 = 4_000_000;

/// How many pixels choose the palette of a GIF, if it has as many.
const PALETTE_SAMPLES: u64 = 100_000;

const MAX_WEBP_SIDE: u32 = 16_383;

/// Encodes pixels that are in the colour space of `profile`. Without transparency in the format, they stand on white.
///
/// Planes must come from [`Pixels::resize`]. `quality` is from 1 to 100, and matters for JPEG and WebP.
pub fn encode(pixels: Pixels, profile: &Profile, format: Format, quality: u8) -> Result<Vec<u8>> {
    let size = pixels.size();
    if format == Format::WebP && size.0.max(size.1) > MAX_WEBP_SIDE {
        return Err(Error::TooLarge(format!(
            "WebP has at most {MAX_WEBP_SIDE} pixels per side: choose another format"
        )));
    }
    let mut file = Vec::new();
    match format {
        Format::Jpeg => file = encode_jpeg(pixels, profile.icc(), quality).map_err(Error::internal)?,
        Format::WebP if quality < LOSSLESS => file = webp::encode_lossy(pixels, profile.icc(), quality)?,
        Format::WebP => write(WebPEncoder::new_lossless(&mut file), into_rgba(pixels)?, profile.icc())?,
        Format::Png => write_png(&mut file, into_rgba(pixels)?, profile.icc())?,
        Format::Gif => write_gif(&mut file, into_srgb(pixels, profile)?).map_err(Error::internal)?,
        Format::Bmp => {
            let mut pixels = into_srgb(pixels, profile)?;
            put_on(&mut pixels, WHITE);
            write(BmpEncoder::new(&mut file), pixels, None)?;
        }
    }
    Ok(file)
}

/// Lets a colour show through transparent pixels.
pub fn put_on(pixels: &mut RgbaImage, background: [u8; 4]) {
    if is_opaque(pixels) {
        return;
    }
    for pixel in pixels.as_chunks_mut::<4>().0.iter_mut().filter(|pixel| pixel[3] < u8::MAX) {
        let above = u32::from(pixel[3]) * 255;
        let below = u32::from(!pixel[3]) * u32::from(background[3]);
        let both = (above + below).max(1);
        for (color, beneath) in pixel.iter_mut().zip(background) {
            *color = ((u32::from(*color) * above + u32::from(beneath) * below + both / 2) / both) as u8;
        }
        pixel[3] = ((both + 127) / 255) as u8;
    }
}

fn into_rgba(pixels: Pixels) -> Result<RgbaImage> {
    match pixels {
        Pixels::Rgba(pixels) => Ok(pixels),
        planes => planes.to_rgba(Window::WHOLE, planes.size()),
    }
}

fn into_srgb(pixels: Pixels, profile: &Profile) -> Result<RgbaImage> {
    let mut pixels = into_rgba(pixels)?;
    profile.convert(&mut pixels, &Profile::default())?;
    Ok(pixels)
}

fn encode_jpeg(pixels: Pixels, icc: Option<&[u8]>, quality: u8) -> libjpeg_turbo_rs::Result<Vec<u8>> {
    let size = pixels.size();
    let (width, height) = (size.0 as usize, size.1 as usize);
    let planes = match pixels {
        Pixels::Rgba(mut pixels) => {
            put_on(&mut pixels, WHITE);
            if quality >= FULL_COLOR_QUALITY && !is_large(size) {
                let file = compress(&pixels, width, height, PixelFormat::Rgba, quality, Subsampling::S444)?;
                return inject_metadata(&file, icc, None);
            }
            to_planes(&pixels)
        }
        Pixels::Planes(planes) => planes,
    };
    let widths = planes.each_ref().map(|plane| plane.samples.width() as usize);
    let heights = planes.each_ref().map(|plane| plane.samples.height() as usize);
    let samples = planes.each_ref().map(|plane| &plane.samples.as_raw()[..]);
    let file = compress_raw(&samples, &widths, &heights, width, height, quality, Subsampling::S420)?;
    inject_metadata(&file, icc, None)
}

fn write_png(file: &mut Vec<u8>, pixels: RgbaImage, icc: Option<&[u8]>) -> Result<()> {
    let compression = if is_large(pixels.dimensions()) { CompressionType::Fast } else { CompressionType::Default };
    write(PngEncoder::new_with_quality(file, compression, FilterType::Adaptive), pixels, icc)
}

fn write_gif(file: &mut Vec<u8>, pixels: RgbaImage) -> Result<(), gif::EncodingError> {
    let frame = to_gif_frame(pixels, 1);
    let mut encoder = gif::Encoder::new(file, frame.width, frame.height, &[])?;
    encoder.write_frame(&frame)?;
    encoder.into_inner().map(drop)
}

/// At most every `min_sample_step`th pixel, up to 30, chooses the palette.
pub(crate) fn to_gif_frame(mut pixels: RgbaImage, min_sample_step: u64) -> gif::Frame<'static> {
    let (width, height) = (pixels.width() as u16, pixels.height() as u16);
    pixels.pixels_mut().filter(|pixel| pixel[3] < 128).for_each(|pixel| pixel.0 = [0; 4]);
    let sample_step = (count_pixels(pixels.dimensions()) / PALETTE_SAMPLES).clamp(min_sample_step, 30);
    gif::Frame::from_rgba_speed(width, height, &mut pixels, sample_step as i32)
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

fn is_large(size: Size) -> bool {
    count_pixels(size) > MANY_PIXELS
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
