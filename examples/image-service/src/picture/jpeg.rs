//! Decodes JPEG. The `image` crate would ignore the profile of a CMYK picture, and fill a truncated one with grey.
mod layout;

use std::hash::{DefaultHasher, Hasher};

use image::{ColorType, RgbaImage};
use jpeg_decoder::PixelFormat;
use zune_jpeg::{
    JpegDecoder,
    zune_core::{bytestream::ZCursor, colorspace::ColorSpace, options::DecoderOptions},
};

use self::layout::{End, Layout};
use super::{
    color::convert_cmyk,
    decode::{Decoded, check_size},
    metadata::find_orientation,
    samples::Samples,
};
use crate::error::{Error, Result};

const END_OF_IMAGE: [u8; 2] = [0xFF, 0xD9];

/// Pixels before they are turned.
struct Frame {
    pixels: RgbaImage,
    icc: Option<Vec<u8>>,
}

pub fn decode(file: &[u8], max_pixels: u64) -> Result<Decoded> {
    let layout = Layout::read(file);
    let Frame { pixels, icc } = match layout.end {
        End::Marker => decode_frame(file, max_pixels)?,
        End::Unmarked { offset, next_restart } => decode_unmarked(&file[..offset], next_restart, max_pixels)?,
        End::Truncated => return Err(truncated()),
    };
    Ok(Decoded { pixels, orientation: find_orientation(layout.metadata), icc })
}

/// Decodes a file without an end marker, such as a panorama of a Samsung phone.
///
/// The decoders invent missing pixels without saying so. But a file is complete exactly if its pixels do not depend on
/// the data that follows it, so this decodes it twice: with arbitrary data appended, and without.
fn decode_unmarked(file: &[u8], next_restart: Option<u8>, max_pixels: u64) -> Result<Frame> {
    let filler: Vec<_> = (1..=1_000_u32).map(|index| (index * 167 % 251) as u8).collect();
    // A decoder that expects a restart marker skips all data before it.
    let next_interval = next_restart.map(|marker| [&[0xFF, marker], &filler[..]].concat()).unwrap_or_default();
    let continued = [file, &filler, &next_interval, &END_OF_IMAGE].concat();
    let hash_if_continued = decode_frame(&continued, max_pixels).map(|frame| hash(&frame.pixels)).ok();

    let frame = decode_frame(&[file, &END_OF_IMAGE].concat(), max_pixels)?;
    if hash_if_continued == Some(hash(&frame.pixels)) { Ok(frame) } else { Err(truncated()) }
}

fn hash(pixels: &RgbaImage) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(pixels);
    hasher.finish()
}

fn truncated() -> Error {
    Error::damaged("the file ends before the last pixel")
}

/// `zune-jpeg` is faster and tolerates more faults, but refuses some sampling factors that the standard allows.
fn decode_frame(file: &[u8], max_pixels: u64) -> Result<Frame> {
    match decode_with_zune(file, max_pixels) {
        Err(Error::Damaged(_)) => decode_with_any_sampling(file, max_pixels),
        other => other,
    }
}

fn decode_with_zune(file: &[u8], max_pixels: u64) -> Result<Frame> {
    // Strict mode refuses harmless faults of cameras, such as padding between segments.
    let options = DecoderOptions::default().set_strict_mode(false).set_max_width(usize::MAX).set_max_height(usize::MAX);
    let mut decoder = JpegDecoder::new_with_options(ZCursor::new(file), options);
    decoder.decode_headers().map_err(Error::damaged)?;
    let size = decoder.info().map_or((0, 0), |info| (info.width.into(), info.height.into()));
    check_size(size, max_pixels)?;

    let (space, color) = match decoder.input_colorspace() {
        Some(space @ (ColorSpace::CMYK | ColorSpace::YCCK))
            if decoder.info().is_some_and(|info| info.components == 4) =>
        {
            (space, ColorType::Rgba8)
        }
        _ => (ColorSpace::RGB, ColorType::Rgb8),
    };
    decoder.set_options(options.jpeg_set_out_colorspace(space));
    let mut samples = Samples::new(size, color);
    decoder.decode_into(samples.as_mut_bytes()).map_err(Error::damaged)?;
    let mut pixels = samples.into_rgba();

    let mut icc = decoder.icc_profile();
    if space != ColorSpace::RGB {
        pixels.pixels_mut().for_each(|pixel| pixel.0 = to_inks(pixel.0, space));
        convert_cmyk(&mut pixels, icc.take().as_deref())?;
    }
    Ok(Frame { pixels, icc })
}

fn decode_with_any_sampling(file: &[u8], max_pixels: u64) -> Result<Frame> {
    // This decoder would miscount the blocks of such a row, and shift all that follow.
    if Layout::read(file).scans.mix_two_and_four_blocks() {
        return Err(Error::Unsupported("progressive JPEG with the sampling factors 2 and 4".to_owned()));
    }
    let mut decoder = jpeg_decoder::Decoder::new(file);
    decoder.read_info()?;
    let info = decoder.info().ok_or_else(truncated)?;
    let size = (info.width.into(), info.height.into());
    check_size(size, max_pixels)?;

    let color = match info.pixel_format {
        PixelFormat::L8 => ColorType::L8,
        PixelFormat::RGB24 => ColorType::Rgb8,
        PixelFormat::CMYK32 => ColorType::Rgba8,
        PixelFormat::L16 => return Err(Error::Unsupported("JPEG with more than 8 bits".to_owned())),
    };
    let mut pixels = Samples::from_bytes(decoder.decode()?, size, color).ok_or_else(truncated)?.into_rgba();

    let mut icc = decoder.icc_profile();
    if info.pixel_format == PixelFormat::CMYK32 {
        convert_cmyk(&mut pixels, icc.take().as_deref())?;
    }
    Ok(Frame { pixels, icc })
}

/// The amounts of ink of a pixel. Files follow Adobe, which stores them inverted, or the first three as YCbCr.
fn to_inks(samples: [u8; 4], space: ColorSpace) -> [u8; 4] {
    if space == ColorSpace::CMYK {
        return samples.map(|sample| !sample);
    }
    let luma = f32::from(samples[0]) + 0.5;
    let blue = f32::from(samples[1]) - 128.0;
    let red = f32::from(samples[2]) - 128.0;
    let magenta = luma - 0.344_136 * blue - 0.714_136 * red;
    [(luma + 1.402 * red) as u8, magenta as u8, (luma + 1.772 * blue) as u8, !samples[3]]
}

impl From<jpeg_decoder::Error> for Error {
    fn from(error: jpeg_decoder::Error) -> Self {
        match error {
            jpeg_decoder::Error::Unsupported(feature) => Self::Unsupported(format!("JPEG with {feature:?}")),
            other => Self::damaged(other),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::picture::{
        MAX_PIXELS,
        test_files::{assert_shows_pattern, sample},
    };

    /// Each kind of scan, through both decoders.
    const SCANS: [&str; 6] = [
        "baseline.jpg",
        "progressive.jpg",
        "restarts.jpg",
        "three-scans.jpg",
        "sampling-3x1.jpg",
        "sampling-mixed.jpg",
    ];

    #[test]
    fn any_sampling_is_read() {
        for name in ["sampling-fine-chroma.jpg", "sampling-3x1.jpg", "sampling-1x4.jpg", "sampling-mixed.jpg"] {
            assert_shows_pattern(&decode(&sample(name), MAX_PIXELS).unwrap().pixels, name);
        }
    }

    #[test]
    fn a_complete_file_needs_no_end_marker() {
        for name in SCANS {
            let file = sample(name);
            let expected = decode(&file, MAX_PIXELS).unwrap().pixels;
            let unmarked = file.strip_suffix(&END_OF_IMAGE).unwrap();
            for trailer in [&b""[..], b"\xFF", &[0; 100], b"a video\xFF\x12\xFF\xC4\xFF\xD9 SEFT"] {
                let found = decode(&[unmarked, trailer].concat(), MAX_PIXELS).map(|decoded| decoded.pixels);
                assert!(found.is_ok_and(|pixels| pixels == expected), "{name} + {}", trailer.escape_ascii());
            }
        }
    }

    #[test]
    fn a_file_that_lacks_any_of_its_pixels_is_refused() {
        for name in SCANS {
            let file = sample(name);
            let expected = decode(&file, MAX_PIXELS).unwrap().pixels;
            // Scans and restart intervals begin at markers, so all cuts near one are tried.
            let is_near_marker = |length: usize| file[length.saturating_sub(2)..length + 2].contains(&0xFF);
            for length in (0..file.len() - 2).filter(|length| length % 23 == 0 || is_near_marker(*length)) {
                match decode(&file[..length], MAX_PIXELS) {
                    Ok(decoded) => assert!(decoded.pixels == expected, "{name} with {length} bytes"),
                    Err(error) => assert!(matches!(error, Error::Damaged(_)), "{name} with {length} bytes: {error}"),
                }
            }
        }
    }

    #[test]
    fn the_end_of_a_thumbnail_is_not_the_end_of_the_picture() {
        let mut file = sample("baseline.jpg");
        file.splice(2..2, *b"\xFF\xE1\x00\x06\xFF\xDA\xFF\xD9\x00\xFF");
        assert!(decode(&file[..file.len() - 20], MAX_PIXELS).is_err());
        assert_eq!(Layout::read(&[&file[..], b"a video"].concat()).end, End::Marker);
    }

    #[test]
    fn what_no_decoder_reads_is_named() {
        for (name, cause) in [("arithmetic.jpg", "Arithmetic"), ("sampling-2-and-4.jpg", "sampling")] {
            let error = decode(&sample(name), MAX_PIXELS).err().unwrap();
            assert!(matches!(&error, Error::Unsupported(what) if what.contains(cause)), "{error}");
        }
    }

    #[test]
    fn both_encodings_of_inks_give_the_same_colour() {
        for encoding in [jpeg_encoder::ColorType::Cmyk, jpeg_encoder::ColorType::CmykAsYcck] {
            let mut file = Vec::new();
            jpeg_encoder::Encoder::new(&mut file, 100).encode(&[0, 155, 255, 51].repeat(64), 8, 8, encoding).unwrap();
            for decode in [decode_with_zune, decode_with_any_sampling] {
                let pixel = decode(&file, 64).unwrap().pixels[(4, 4)].0;
                let is_close = pixel.iter().zip([204, 80, 0, 255]).all(|(found, right)| found.abs_diff(right) <= 2);
                assert!(is_close, "{encoding:?}: {pixel:?}");
            }
        }
    }
}
