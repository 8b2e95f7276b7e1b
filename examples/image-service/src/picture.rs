//! Pictures in memory, and their files. Except for HEIC and AVIF, it shares this with Onrush's own `pictures`.
mod heif; // decodes HEIC and AVIF
#[cfg(test)]
pub(crate) mod test_files;

use image::RgbaImage;
use onrush_picture_files::{self as files, Header, LOSSLESS, Pixels, is_opaque};
pub use onrush_picture_files::{Format, MAX_SIDE, Profile, Size, check_size, count_pixels, orientation};

use crate::error::{Error, Result};

/// Maximum number of pixels of a request's pictures together, because a small file can claim gigabytes. The cameras of
/// phones have up to 50.3 million in their usual modes.
pub const MAX_PIXELS: u64 = 52_000_000;

const JPEG_QUALITY: u8 = 90;
const WEBP_QUALITY: u8 = 85;

/// An upright picture.
pub struct Picture {
    /// 8 bits per channel, with straight alpha.
    pub pixels: RgbaImage,
    /// The colour space of the pixels.
    pub profile: Profile,
    /// The format of its results: that of its file, if it can be written.
    pub format: Format,
    /// How its file was compressed.
    pub compression: Compression,
}

/// Whether a file keeps its pixels exactly. Only WebP has the choice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Compression {
    /// Small files of photos.
    Lossy,
    /// Exact pixels.
    Lossless,
}

/// Decodes a still picture with up to `max_pixels`, and turns it as its camera says.
pub fn decode(file: Vec<u8>, max_pixels: u64) -> Result<Picture> {
    if heif::recognize(&file) {
        let (pixels, profile) = heif::decode(&file, max_pixels)?;
        let format = if is_opaque(&pixels) { Format::Jpeg } else { Format::Png };
        return Ok(Picture { pixels, profile, format, compression: Compression::Lossy });
    }
    let header = Header::read(&file)?;
    check_size(header.stored_size, max_pixels)?;
    if header.frames > 1 {
        return Err(Error::Animation);
    }
    let (pixels, profile) = files::decode(&file, &header)?;
    let compression = if header.is_lossy { Compression::Lossy } else { Compression::Lossless };
    Ok(Picture { pixels: orientation::apply(pixels, header.orientation), profile, format: header.format, compression })
}

/// The file has no metadata except for the colour profile, so a shared picture does not tell its location.
pub fn encode(pixels: RgbaImage, profile: &Profile, format: Format, compression: Compression) -> Result<Vec<u8>> {
    let quality = match (format, compression) {
        (Format::WebP, Compression::Lossless) => LOSSLESS,
        (Format::WebP, Compression::Lossy) => WEBP_QUALITY,
        _ => JPEG_QUALITY,
    };
    Ok(files::encode(Pixels::Rgba(pixels), profile, format, quality)?)
}
