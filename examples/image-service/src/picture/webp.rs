//! Writes lossy WebP with libwebp. The encoders in pure Rust blur, or lose the last row of a picture.

use std::{mem::MaybeUninit, slice};

use image::RgbaImage;
use libwebp_sys::{
    WebPConfig, WebPEncode, WebPMemoryWrite, WebPMemoryWriter, WebPMemoryWriterClear, WebPMemoryWriterInit,
    WebPPicture, WebPPictureFree, WebPPictureImportRGBA,
};

use super::{Size, chunks, count_pixels};
use crate::error::{Error, Result};

const QUALITY: f32 = 85.0;

/// Compressing the transparency of a larger picture would take more memory than the function has.
const MAX_COMPRESSED_ALPHA_PIXELS: u64 = 16_000_000;

/// The bits of the chunk `VP8X` that announce other chunks.
const HAS_ALPHA: u8 = 0x10;
const HAS_PROFILE: u8 = 0x20;

/// Encodes pixels with up to 16,383 per side. Transparency stays exact.
pub fn encode_lossy(pixels: RgbaImage, icc: Option<&[u8]>, prefers_speed: bool) -> Result<Vec<u8>> {
    let mut config = WebPConfig::new().map_err(|()| wrong_version())?;
    config.quality = QUALITY;
    if prefers_speed {
        // Faster methods ignore that a file has only 512 KiB for the modes of its blocks, and fail on busy pictures.
        config.method = 2;
    }
    let size = pixels.dimensions();
    config.alpha_compression = (count_pixels(size) <= MAX_COMPRESSED_ALPHA_PIXELS).into();
    let file = run_encoder(pixels, &config)?;
    Ok(match icc {
        Some(icc) => add_profile(&file, size, icc),
        None => file,
    })
}

fn run_encoder(pixels: RgbaImage, config: &WebPConfig) -> Result<Vec<u8>> {
    let mut picture = WebPPicture::new().map_err(|()| wrong_version())?;
    picture.width = pixels.width().try_into().map_err(Error::internal)?;
    picture.height = pixels.height().try_into().map_err(Error::internal)?;
    let mut writer = MaybeUninit::<WebPMemoryWriter>::uninit();
    let writer = writer.as_mut_ptr();
    picture.writer = Some(WebPMemoryWrite);
    picture.custom_ptr = writer.cast();

    // SAFETY: `pixels` has `height` rows of `4 * width` bytes, which the import copies. The writer is initialised
    // before its first use and outlives the encoding; after a success, it owns `size` bytes at `mem`.
    unsafe {
        WebPMemoryWriterInit(writer);
        let is_imported = WebPPictureImportRGBA(&raw mut picture, pixels.as_ptr(), 4 * picture.width) != 0;
        drop(pixels);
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

fn wrong_version() -> Error {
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

fn write_chunk(file: &mut Vec<u8>, kind: &[u8; 4], content: &[u8]) {
    file.extend(kind);
    file.extend((content.len() as u32).to_le_bytes());
    file.extend(content);
    file.resize(file.len().next_multiple_of(2), 0);
}

#[cfg(test)]
mod tests {
    use moxcms::ColorProfile;

    use super::*;
    use crate::picture::{
        Compression, MAX_PIXELS, decode,
        test_files::{assert_shows_pattern, pattern},
    };

    #[test]
    fn pixels_profile_and_transparency_are_kept() {
        let display_p3 = ColorProfile::new_display_p3().encode().unwrap();
        for (icc, alpha, prefers_speed) in
            [(None, 255, false), (None, 200, true), (Some(&display_p3[..]), 255, true), (Some(&display_p3), 200, false)]
        {
            let mut pixels = pattern();
            pixels[(1, 1)][3] = alpha;
            let picture = decode(encode_lossy(pixels, icc, prefers_speed).unwrap(), MAX_PIXELS).unwrap();
            assert_shows_pattern(&picture.pixels, "WebP");
            assert_eq!(picture.compression, Compression::Lossy);
            assert_eq!((picture.profile.icc(), picture.pixels[(1, 1)][3]), (icc, alpha));
        }
    }
}
