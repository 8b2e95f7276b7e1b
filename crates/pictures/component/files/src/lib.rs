//! Reads, resizes and writes pictures. The built-in component and the example `image-service` share this code.
pub mod animation;
mod avif; // reads only its size, and whether it has metadata
mod chunks;
mod color; // colour profiles
mod decode;
mod encode;
mod error;
mod format;
mod header; // what a file tells before it is decoded
mod jpeg; // decodes JPEG, including CMYK
mod metadata; // finds the orientation
pub mod orientation;
mod pixels;
mod resize;
mod samples; // converts decoded samples to RGBA
mod stated_colors; // the colour spaces of PNG and BMP
mod subsampling; // converts RGB to the planes of JPEG
#[cfg(test)]
mod test_files;
mod webp; // encodes lossy WebP

pub use self::{
    avif::Avif,
    chunks::is_bare_png,
    color::Profile,
    decode::{decode, decode_reduced},
    encode::{LOSSLESS, encode, put_on},
    error::{Error, Result},
    format::Format,
    header::{Header, MAX_FRAMES, check_size},
    pixels::{Pixels, Plane, is_opaque},
    resize::{Window, resize},
};

/// Maximum width and height: that of JPEG and GIF.
pub const MAX_SIDE: u32 = 65_535;

/// Width and height in pixels.
pub type Size = (u32, u32);

/// The number of pixels of a picture with this size.
pub fn count_pixels((width, height): Size) -> u64 {
    u64::from(width) * u64::from(height)
}
