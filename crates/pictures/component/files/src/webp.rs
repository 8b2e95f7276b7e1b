//! Writes lossy WebP with libwebp. The encoders in pure Rust blur, or lose the last row of a picture.

use std::{mem::MaybeUninit, slice};

use libwebp_sys::{
    WebPConfig, WebPEncode, WebPMemoryWrite, WebPMemoryWriter, WebPMemoryWriterClear, WebPMemoryWriterInit,
    WebPPicture, WebPPictureFree, WebPPictureImportRGBA,
};

use crate::{Error, Pixels, Plane, Result, Size, chunks, count_pixels};

/// It takes half the time of the default method, for files that are 4 % larger. Faster methods ignore that a file has
/// only 512 KiB for the modes of its blocks, and fail on busy pictures.
pub const FAST_METHOD: i32 = 2;

/// Its files are as small as the default method's. Up to this number of pixels, that costs little time.
const THOROUGH_METHOD: i32 = 3;
const MAX_THOROUGH_PIXELS: u64 = 1_000_000;

/// Compressing the transparency of a larger picture would take more memory than the function has.
const MAX_COMPRESSED_ALPHA_PIXELS: u64 = 16_000_000;

/// The bits of the chunk `VP8X` that announce other chunks.
pub const HAS_METADATA: u8 = 0x0C;
const HAS_ALPHA: u8 = 0x10;
const HAS_PROFILE: u8 = 0x20;

/// Encodes pixels with up to 16,383 per side. Transparency stays exact.
pub fn encode_lossy(pixels: Pixels, icc: Option<&[u8]>, quality: u8) -> Result<Vec<u8>> {
    let mut config = WebPConfig::new().map_err(|()| wrong_version())?;
    config.quality = quality.into();
    let size = pixels.size();
    config.method = if count_pixels(size) <= MAX_THOROUGH_PIXELS { THOROUGH_METHOD } else { FAST_METHOD };
    config.alpha_compression = (count_pixels(size) <= MAX_COMPRESSED_ALPHA_PIXELS).into();
    let file = run_encoder(pixels, &config)?;
    Ok(match icc {
        Some(icc) => add_profile(&file, size, icc),
        None => file,
    })
}

fn run_encoder(mut pixels: Pixels, config: &WebPConfig) -> Result<Vec<u8>> {
    let mut picture = WebPPicture::new().map_err(|()| wrong_version())?;
    picture.width = pixels.size().0.try_into().map_err(Error::internal)?;
    picture.height = pixels.size().1.try_into().map_err(Error::internal)?;
    let mut writer = MaybeUninit::<WebPMemoryWriter>::uninit();
    let writer = writer.as_mut_ptr();
    picture.writer = Some(WebPMemoryWrite);
    picture.custom_ptr = writer.cast();

    // SAFETY: RGBA has `height` rows of `4 * width` bytes, which the import copies. `lend_planes` checks the sizes of
    // planes, which outlive the encoding. So does the writer, which is initialised before its first use; after a
    // success, it owns `size` bytes at `mem`.
    unsafe {
        WebPMemoryWriterInit(writer);
        let is_imported = match &mut pixels {
            Pixels::Rgba(rgba) => {
                let rgba = std::mem::take(rgba);
                WebPPictureImportRGBA(&raw mut picture, rgba.as_ptr(), 4 * picture.width) != 0
            }
            Pixels::Planes(planes) => lend_planes(planes, &mut picture),
        };
        let file = if is_imported && WebPEncode(config, &raw mut picture) != 0 {
            Ok(slice::from_raw_parts((*writer).mem, (*writer).size).to_vec())
        } else {
            Err(Error::Internal(format!("the WebP encoder failed with {:?}", picture.error_code)))
        };
        WebPPictureFree(&raw mut picture);
        WebPMemoryWriterClear(writer);
        file
    }
}

/// Returns whether the planes have the sizes that libwebp expects.
fn lend_planes([luma, blue, red]: &mut [Plane; 3], picture: &mut WebPPicture) -> bool {
    let size = (picture.width as u32, picture.height as u32);
    let half = (size.0.div_ceil(2), size.1.div_ceil(2));
    // JPEG uses all values of a byte, and WebP those of television: from 16 to 235, and to 240 for colour.
    narrow(&mut luma.samples, 220, 16 * 256 + 110);
    narrow(&mut blue.samples, 225, 128 * (256 - 225) + 128);
    narrow(&mut red.samples, 225, 128 * (256 - 225) + 128);
    (picture.y, picture.u, picture.v) =
        (luma.samples.as_mut_ptr(), blue.samples.as_mut_ptr(), red.samples.as_mut_ptr());
    (picture.y_stride, picture.uv_stride) = (size.0 as i32, half.0 as i32);
    [luma, blue, red].map(|plane| plane.samples.dimensions()) == [size, half, half]
}

/// `factor` and `offset` are in 256ths.
fn narrow(samples: &mut [u8], factor: u16, offset: u16) {
    for sample in samples {
        *sample = ((u16::from(*sample) * factor + offset) >> 8) as u8;
    }
}

pub fn wrong_version() -> Error {
    Error::internal("libwebp does not match its bindings")
}

/// Rewrites a file in the extended format (RFC 9649, 2.7), with the profile before the pixels.
fn add_profile(file: &[u8], (width, height): Size, icc: &[u8]) -> Vec<u8> {
    let has_alpha = chunks::of_webp(file).any(|chunk| chunk.kind == b"ALPH");
    let flags = HAS_PROFILE | if has_alpha { HAS_ALPHA } else { 0 };
    let header = [&[flags, 0, 0, 0], &(width - 1).to_le_bytes()[..3], &(height - 1).to_le_bytes()[..3]].concat();

    let mut content = b"WEBP".to_vec();
    write_chunk(&mut content, b"VP8X", &header);
    write_chunk(&mut content, b"ICCP", icc);
    for chunk in chunks::of_webp(file).filter(|chunk| chunk.kind != b"VP8X") {
        write_chunk(&mut content, chunk.kind, chunk.content);
    }

    let mut extended = Vec::new();
    write_chunk(&mut extended, b"RIFF", &content);
    extended
}

pub fn write_chunk(file: &mut Vec<u8>, kind: &[u8; 4], content: &[u8]) {
    file.extend(kind);
    file.extend((content.len() as u32).to_le_bytes());
    file.extend(content);
    file.resize(file.len().next_multiple_of(2), 0);
}

#[cfg(test)]
mod tests {
    use moxcms::ColorProfile;

    use super::*;
    use crate::{
        Header, Window, decode, decode_reduced,
        test_files::{assert_shows_pattern, pattern, read, sample},
    };

    #[test]
    fn pixels_profile_and_transparency_are_kept() {
        let display_p3 = ColorProfile::new_display_p3().encode().unwrap();
        for (icc, alpha) in [(None, 255), (None, 200), (Some(&display_p3[..]), 255), (Some(&display_p3), 200)] {
            let mut pixels = pattern();
            pixels[(1, 1)][3] = alpha;
            let file = encode_lossy(Pixels::Rgba(pixels), icc, 85).unwrap();
            let header = Header::read(&file).unwrap();
            let (pixels, profile) = decode(&file, &header).unwrap();
            assert_shows_pattern(&pixels, "WebP");
            assert_eq!((header.is_lossy, profile.icc(), pixels[(1, 1)][3]), (true, icc, alpha));
        }
    }

    #[test]
    fn the_planes_of_a_jpeg_keep_their_colours() {
        let file = sample("baseline.jpg");
        let (planes, _) = decode_reduced(&file, &Header::read(&file).unwrap(), 8).unwrap();
        assert!(matches!(planes, Pixels::Planes(_)));
        let webp = encode_lossy(planes.resize(Window::WHOLE, (75, 67)).unwrap(), None, 95).unwrap();
        assert_shows_pattern(&read(&webp).unwrap(), "WebP");
    }
}
