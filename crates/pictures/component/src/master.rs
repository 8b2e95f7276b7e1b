//! A decoded source, which the node stores so that later widths need no decode.
//!
//! It is a signature and an envelope with the profile and the samples. Compressing them would cost more than it saves.

use image::{GrayImage, RgbaImage, metadata::Orientation};
use onrush_picture_files::{Format, Header, Pixels, Plane, Profile, Size, Window, check_size, count_pixels};
use serde::{Deserialize, Serialize};

use crate::{
    error::{Error, Result},
    http::{Body, to_prefixed_json},
    source::{Decoded, MARGIN},
};

/// Masters are stored by the digest of the component, so one never meets another version.
pub const SIGNATURE: &[u8] = b"\x89onrush master\r\n";

/// A master serves results up to this width, if its samples allow.
const SERVED_WIDTH: f64 = 1_200.0;
const MAX_SAMPLES: usize = 8 << 20;

#[derive(Serialize, Deserialize)]
struct Description {
    format: String,
    stored_size: Size,
    orientation: u8,
    is_lossy: bool,
    max_scale: Option<f64>,
    profile_length: usize,
    /// The size and the extent of RGBA, or of three planes.
    layers: Vec<(Size, (f64, f64))>,
}

pub struct Master {
    head: Vec<u8>,
    pixels: Pixels,
}

/// The scale for which a source has to be decoded.
pub fn scale(header: &Header) -> f64 {
    // One more, because a height is rounded.
    (SERVED_WIDTH + 1.0) / f64::from(header.size().0)
}

impl Master {
    pub fn new(Decoded { header, mut pixels, profile, mut max_scale }: Decoded) -> Result<Self> {
        if pixels.buffers().iter().map(|buffer| buffer.len()).sum::<usize>() > MAX_SAMPLES {
            let samples_per_pixel = if matches!(pixels, Pixels::Rgba(_)) { 4.0 } else { 1.5 };
            let (width, height) = pixels.size();
            let factor = (MAX_SAMPLES as f64 / samples_per_pixel / count_pixels((width, height)) as f64).sqrt();
            let shrink = |side: u32| (f64::from(side) * factor.min(1.0)).max(1.0) as u32;
            pixels = pixels.resize(Window::WHOLE, (shrink(width), shrink(height)))?;
            let enough = f64::from(shrink(width)) / f64::from(header.stored_size.0) / MARGIN;
            max_scale = Some(max_scale.map_or(enough, |before| before.min(enough)));
        }
        let icc = profile.icc().unwrap_or_default();
        let description = Description {
            format: header.format.extension().to_owned(),
            stored_size: header.stored_size,
            orientation: header.orientation.to_exif(),
            is_lossy: header.is_lossy,
            max_scale,
            profile_length: icc.len(),
            layers: match &pixels {
                Pixels::Rgba(pixels) => vec![(pixels.dimensions(), (0.0, 0.0))],
                Pixels::Planes(planes) => {
                    planes.iter().map(|plane| (plane.samples.dimensions(), plane.extent)).collect()
                }
            },
        };
        Ok(Self { head: [SIGNATURE, &to_prefixed_json(&description), icc].concat(), pixels })
    }

    pub fn parts(&self) -> Vec<&[u8]> {
        [vec![&self.head[..]], self.pixels.buffers()].concat()
    }
}

/// Reads the `length` bytes after the signature. Anybody can upload them, so nothing is taken on trust.
pub fn read(body: &mut Body, length: usize) -> Result<Decoded> {
    let end = body.position() + length;
    let decoded = read_parts(body).filter(|_| body.position() == end);
    decoded.ok_or_else(|| Error::damaged("it is not a valid master"))
}

fn read_parts(body: &mut Body) -> Option<Decoded> {
    let description: Description = body.read_json().ok()?;
    check_size(description.stored_size, u64::MAX).ok()?;
    let header = Header {
        format: Format::from_extension(&description.format)?,
        stored_size: description.stored_size,
        orientation: Orientation::from_exif(description.orientation)?,
        frames: 1,
        is_lossy: description.is_lossy,
        is_reducible: false,
        has_screen_inks: true,
    };
    let profile = Profile::from_icc(Some(body.read(description.profile_length).ok()?));
    let pixels = match description.layers[..] {
        [(size, _)] => Pixels::Rgba(RgbaImage::from_raw(size.0, size.1, read_samples(body, size, 4)?)?),
        [luma, blue, red] => Pixels::Planes([read_plane(body, luma)?, read_plane(body, blue)?, read_plane(body, red)?]),
        _ => return None,
    };
    Some(Decoded { header, pixels, profile, max_scale: description.max_scale })
}

fn read_plane(body: &mut Body, (size, extent): (Size, (f64, f64))) -> Option<Plane> {
    let samples = GrayImage::from_raw(size.0, size.1, read_samples(body, size, 1)?)?;
    let is_within = |extent: f64, side: u32| extent > 0.0 && extent <= side.into();
    (is_within(extent.0, size.0) && is_within(extent.1, size.1)).then_some(Plane { samples, extent })
}

fn read_samples(body: &mut Body, size: Size, channels: usize) -> Option<Vec<u8>> {
    check_size(size, 2 * MAX_SAMPLES as u64).ok()?;
    body.read(count_pixels(size) as usize * channels).ok()
}
