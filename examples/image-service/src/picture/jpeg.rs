//! Decodes JPEG. The `image` crate would ignore the profile of a CMYK picture, and fill a truncated one with grey.

use image::{ColorType, metadata::Orientation};
use zune_jpeg::{
    JpegDecoder,
    zune_core::{bytestream::ZCursor, colorspace::ColorSpace, options::DecoderOptions},
};

use super::{
    color::convert_cmyk,
    decode::{Decoded, check_size},
    samples::Samples,
};
use crate::error::{Error, Result};

const START_OF_SCAN: u8 = 0xDA;
const END_OF_IMAGE: [u8; 2] = [0xFF, 0xD9];

pub fn decode(file: &[u8], max_pixels: u64) -> Result<Decoded> {
    // Strict mode refuses harmless faults of cameras, such as padding between segments.
    let options = DecoderOptions::default().set_strict_mode(false).set_max_width(usize::MAX).set_max_height(usize::MAX);
    let mut decoder = JpegDecoder::new_with_options(ZCursor::new(file), options);
    decoder.decode_headers().map_err(Error::damaged)?;
    let size = decoder.info().map_or((0, 0), |info| (info.width.into(), info.height.into()));
    check_size(size, max_pixels)?;
    if !is_complete(file) {
        return Err(Error::damaged("the file ends before the last pixel"));
    }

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
    let orientation = decoder.exif().and_then(|exif| Orientation::from_exif_chunk(exif));
    Ok(Decoded { pixels, orientation: orientation.unwrap_or(Orientation::NoTransforms), icc })
}

/// Whether the pixels are followed by an end marker. The segments before them are skipped, because an EXIF thumbnail
/// has an end marker of its own. Phones append videos and depth maps, so it need not be at the end of the file.
fn is_complete(file: &[u8]) -> bool {
    let mut rest = file.get(2..).unwrap_or_default();
    loop {
        rest = match rest {
            [0xFF, START_OF_SCAN, scans @ ..] => return scans.windows(2).any(|pair| pair == END_OF_IMAGE),
            [0xFF, 0xC0..=0xFE, high, low, ..] => {
                rest.get(2 + usize::from(u16::from_be_bytes([*high, *low]))..).unwrap_or_default()
            }
            [_padding, after @ ..] => after,
            [] => return false,
        };
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_a_thumbnail_is_not_the_end_of_the_picture() {
        let head = b"\xFF\xD8\xFF\xE1\x00\x06\xFF\xDA\xFF\xD9\x00\xFF\xFF\xDApixels";
        assert!(!is_complete(head));
        assert!(is_complete(&[&head[..], &END_OF_IMAGE, b"a video"].concat()));
    }

    #[test]
    fn both_encodings_of_inks_give_the_same_colour() {
        for encoding in [jpeg_encoder::ColorType::Cmyk, jpeg_encoder::ColorType::CmykAsYcck] {
            let mut file = Vec::new();
            jpeg_encoder::Encoder::new(&mut file, 100).encode(&[0, 155, 255, 51].repeat(64), 8, 8, encoding).unwrap();
            let pixel = decode(&file, 64).unwrap().pixels[(4, 4)].0;
            let is_close = pixel.iter().zip([204, 80, 0, 255]).all(|(found, expected)| found.abs_diff(expected) <= 2);
            assert!(is_close, "{encoding:?}: {pixel:?}");
        }
    }
}
