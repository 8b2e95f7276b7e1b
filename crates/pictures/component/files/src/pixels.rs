//! Pictures in memory.

use image::{GrayImage, RgbaImage, metadata::Orientation};
use libjpeg_turbo_rs::decode::color::ycbcr_to_rgba_row;

use crate::{
    Result, Size, Window, orientation,
    resize::{resize, resize_plane},
};

/// The pixels of a picture.
#[derive(Clone)]
pub enum Pixels {
    /// 8 bits per channel, with straight alpha.
    Rgba(RgbaImage),
    /// Y, Cb and Cr, as in JPEG. A photo that stays in them needs no conversion, and has 1.5 bytes per pixel, not 4.
    Planes([Plane; 3]),
}

/// One channel of a picture.
#[derive(Clone)]
pub struct Plane {
    /// Begins at the upper left corner of the picture, and may reach beyond its other edges.
    pub samples: GrayImage,
    /// The width and height of the picture, in samples.
    pub extent: (f64, f64),
}

impl Pixels {
    /// The width and height that they cover.
    pub fn size(&self) -> Size {
        match self {
            Self::Rgba(pixels) => pixels.dimensions(),
            Self::Planes([luma, ..]) => (luma.extent.0.ceil() as u32, luma.extent.1.ceil() as u32),
        }
    }

    /// The buffers of all samples.
    pub fn buffers(&self) -> Vec<&[u8]> {
        match self {
            Self::Rgba(pixels) => vec![pixels.as_raw()],
            Self::Planes(planes) => planes.iter().map(|plane| &plane.samples.as_raw()[..]).collect(),
        }
    }

    /// Whether no pixel is transparent.
    pub fn is_opaque(&self) -> bool {
        match self {
            Self::Rgba(pixels) => is_opaque(pixels),
            Self::Planes(_) => true,
        }
    }

    /// Scales a window to a size. Planes stay planes, with half the width and height for colour (4:2:0).
    pub fn resize(&self, window: Window, size: Size) -> Result<Self> {
        let half = (size.0.div_ceil(2), size.1.div_ceil(2));
        Ok(match self {
            Self::Rgba(pixels) => Self::Rgba(resize(pixels, window, size)?),
            Self::Planes([luma, blue, red]) => Self::Planes([
                resize_plane(luma, window, size)?.into(),
                resize_plane(blue, window, half)?.into(),
                resize_plane(red, window, half)?.into(),
            ]),
        })
    }

    /// Scales a window to a size, with a colour for each pixel.
    pub fn to_rgba(&self, window: Window, size: Size) -> Result<RgbaImage> {
        let planes = match self {
            Self::Rgba(pixels) => return resize(pixels, window, size),
            Self::Planes(planes) => planes,
        };
        let [luma, blue, red] = planes.each_ref().map(|plane| resize_plane(plane, window, size));
        let mut pixels = RgbaImage::new(size.0, size.1);
        let (luma, blue, red) = (luma?, blue?, red?);
        ycbcr_to_rgba_row(&luma, &blue, &red, &mut pixels, luma.len());
        Ok(pixels)
    }

    /// Turns the result of [`Self::resize`].
    pub fn turn(self, turn: Orientation) -> Self {
        match self {
            Self::Rgba(pixels) => Self::Rgba(orientation::apply(pixels, turn)),
            Self::Planes(planes) => Self::Planes(planes.map(|plane| orientation::apply(plane.samples, turn).into())),
        }
    }
}

impl From<GrayImage> for Plane {
    fn from(samples: GrayImage) -> Self {
        Self { extent: (samples.width().into(), samples.height().into()), samples }
    }
}

/// Whether no pixel is transparent.
pub fn is_opaque(pixels: &RgbaImage) -> bool {
    // A loop without an exit is vectorised.
    let common_bits = |pixels: &[[u8; 4]]| pixels.iter().fold(u32::MAX, |all, pixel| all & u32::from_le_bytes(*pixel));
    pixels.as_chunks().0.chunks(4_096).all(|chunk| common_bits(chunk) >> 24 == 0xFF)
}
