//! Reads files. Size and frames are checked before any pixel is decoded.

use std::io::Cursor;

use image::{
    ImageDecoder, ImageError, Limits, RgbaImage,
    codecs::{bmp::BmpDecoder, gif::GifDecoder, png::PngDecoder, webp::WebPDecoder},
    metadata::Orientation,
};

use super::{
    Compression, Format, MAX_SIDE, Picture, Profile, Size, chunks, count_pixels, heif, is_opaque, jpeg,
    metadata::{find_orientation, png_blocks, webp_blocks},
    orientation,
    samples::Samples,
};
use crate::error::{Error, Result};

/// What a decoder may allocate beside its output.
const MAX_DECODER_BYTES: u64 = 256 << 20;

const WEBP_METADATA_FLAGS: u8 = 0b1100;

/// Pixels as a file stores them, and what it says about them.
pub(super) struct Decoded {
    pub pixels: RgbaImage,
    pub orientation: Orientation,
    pub icc: Option<Vec<u8>>,
}

/// Decodes a still picture with up to `max_pixels`, and turns it as its camera says.
pub fn decode(file: Vec<u8>, max_pixels: u64) -> Result<Picture> {
    let format = Format::recognize(&file);
    let compression = find_compression(&file, format);
    let decoded = decode_as(format, file, max_pixels)?;
    let pixels = orientation::apply(decoded.pixels, decoded.orientation);
    // HEIC and AVIF are only read.
    let format = format.unwrap_or_else(|| if is_opaque(&pixels) { Format::Jpeg } else { Format::Png });
    Ok(Picture { pixels, profile: Profile::from_icc(decoded.icc), format, compression })
}

fn decode_as(format: Option<Format>, mut file: Vec<u8>, max_pixels: u64) -> Result<Decoded> {
    match format {
        Some(Format::Jpeg) => jpeg::decode(&file, max_pixels),
        Some(Format::Png) => read(open_png(&file, max_pixels)?, find_orientation(png_blocks(&file)), max_pixels),
        Some(Format::WebP) => {
            let orientation = find_orientation(webp_blocks(&file));
            read(open_webp(&mut file)?, orientation, max_pixels)
        }
        Some(Format::Gif) => read(open_gif(&file)?, Orientation::NoTransforms, max_pixels),
        Some(Format::Bmp) => read(BmpDecoder::new(Cursor::new(&file))?, Orientation::NoTransforms, max_pixels),
        None if heif::recognize(&file) => heif::decode(&file, max_pixels),
        None => Err(Error::NotAPicture),
    }
}

fn find_compression(file: &[u8], format: Option<Format>) -> Compression {
    match format {
        Some(Format::WebP) if chunks::of_webp(file).any(|chunk| chunk.kind == b"VP8 ") => Compression::Lossy,
        Some(Format::WebP | Format::Png | Format::Gif | Format::Bmp) => Compression::Lossless,
        Some(Format::Jpeg) | None => Compression::Lossy,
    }
}

pub(super) fn check_size(size: Size, max_pixels: u64) -> Result<()> {
    let (width, height) = size;
    if count_pixels(size) == 0 {
        return Err(Error::damaged("it has no pixels"));
    }
    if count_pixels(size) > max_pixels || width.max(height) > MAX_SIDE {
        let limit = format!("{:.1} megapixels and {MAX_SIDE} pixels per side", max_pixels as f64 / 1e6);
        return Err(Error::TooLarge(format!("the picture has {width} x {height} pixels: expected at most {limit}")));
    }
    Ok(())
}

fn read(mut decoder: impl ImageDecoder, orientation: Orientation, max_pixels: u64) -> Result<Decoded> {
    check_size(decoder.dimensions(), max_pixels)?;
    decoder.set_limits(limits())?;
    // The pixels are used even if the profile is invalid.
    let icc = decoder.icc_profile().unwrap_or_default();
    let mut samples = Samples::new(decoder.dimensions(), decoder.color_type());
    decoder.read_image(samples.as_mut_bytes())?;
    Ok(Decoded { pixels: samples.into_rgba(), orientation, icc })
}

fn open_png(file: &[u8], max_pixels: u64) -> Result<impl ImageDecoder> {
    // The decoder refuses the largest pictures itself, but without telling their size.
    if let [_, _, _, [b'I', b'H', b'D', b'R'], width, height, ..] = file.as_chunks().0 {
        check_size((u32::from_be_bytes(*width), u32::from_be_bytes(*height)), max_pixels)?;
    }
    let decoder = PngDecoder::with_limits(Cursor::new(file), limits())?;
    if decoder.is_apng()? { Err(Error::Animation) } else { Ok(decoder) }
}

fn open_webp(file: &mut [u8]) -> Result<impl ImageDecoder> {
    // The decoder refuses a file that announces EXIF or XMP without having it, as some do after it was removed.
    if let [_, _, _, [b'V', b'P', b'8', b'X'], _, [flags, ..], ..] = file.as_chunks_mut().0 {
        *flags &= !WEBP_METADATA_FLAGS;
    }
    let decoder = WebPDecoder::new(Cursor::new(file))?;
    if decoder.has_animation() { Err(Error::Animation) } else { Ok(decoder) }
}

/// The header of a GIF has no number of frames, so this skips the first one and looks for a second.
fn open_gif(file: &[u8]) -> Result<impl ImageDecoder> {
    let mut options = gif::DecodeOptions::new();
    options.skip_frame_decoding(true);
    let mut frames = options.read_info(file).map_err(Error::damaged)?;
    frames.next_frame_info().map_err(Error::damaged)?;
    if matches!(frames.next_frame_info(), Ok(Some(_))) {
        return Err(Error::Animation);
    }
    Ok(GifDecoder::new(Cursor::new(file))?)
}

fn limits() -> Limits {
    let mut limits = Limits::default();
    limits.max_alloc = Some(MAX_DECODER_BYTES);
    limits
}

impl From<ImageError> for Error {
    fn from(error: ImageError) -> Self {
        match error {
            ImageError::Limits(limit) => Self::TooLarge(format!("the picture is too large to decode: {limit}")),
            ImageError::Unsupported(_) => Self::NotAPicture,
            other => Self::damaged(other),
        }
    }
}

#[cfg(test)]
mod tests {
    use image::Rgba;

    use super::*;
    use crate::picture::{MAX_PIXELS, encode};

    const FORMATS: [Format; 5] = [Format::Jpeg, Format::Png, Format::WebP, Format::Gif, Format::Bmp];

    fn file(format: Format) -> Vec<u8> {
        let pixels = RgbaImage::from_fn(64, 48, |x, y| Rgba([(x * y) as u8, (x * 37) as u8, (y * y) as u8, 255]));
        encode(pixels, &Profile::default(), format, Compression::Lossless).unwrap()
    }

    #[test]
    fn each_format_is_read_back() {
        for format in FORMATS {
            let picture = decode(file(format), MAX_PIXELS).unwrap();
            assert_eq!((picture.format, picture.pixels.dimensions()), (format, (64, 48)));
        }
    }

    #[test]
    fn half_a_file_is_damaged() {
        for format in FORMATS {
            let whole = file(format);
            let error = decode(whole[..whole.len() / 2].to_vec(), MAX_PIXELS).err();
            assert!(matches!(error, Some(Error::Damaged(_))), "{format:?}: {error:?}");
        }
    }

    #[test]
    fn one_pixel_above_the_limit_is_too_large() {
        for format in FORMATS {
            assert!(matches!(decode(file(format), 64 * 48 - 1), Err(Error::TooLarge(_))), "{format:?}");
        }
    }
}
