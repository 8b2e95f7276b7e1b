//! Pictures in memory, and their files.
mod chunks;
mod color; // colour profiles
mod decode;
mod encode;
mod format;
mod heif; // decodes HEIC and AVIF
mod jpeg; // decodes JPEG, including CMYK
mod metadata; // finds the orientation
pub mod orientation;
mod samples; // converts decoded samples to RGBA
#[cfg(test)]
pub(crate) mod test_files;
mod webp; // encodes lossy WebP

use image::RgbaImage;

pub use self::{
    color::Profile,
    decode::decode,
    encode::encode,
    format::{Compression, Format},
};

/// Maximum number of pixels of a request's pictures together, because a small file can claim gigabytes. The cameras of
/// phones have up to 50.3 million in their usual modes.
pub const MAX_PIXELS: u64 = 52_000_000;

/// Maximum width and height: that of JPEG and GIF.
pub const MAX_SIDE: u32 = 65_535;

/// Width and height in pixels.
pub type Size = (u32, u32);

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

fn is_opaque(pixels: &RgbaImage) -> bool {
    pixels.pixels().all(|pixel| pixel[3] == u8::MAX)
}

/// The number of pixels of a picture with this size.
pub fn count_pixels((width, height): Size) -> u64 {
    u64::from(width) * u64::from(height)
}
