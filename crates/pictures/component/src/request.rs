//! What a call asks for. The options are those of Cloudflare Images.

use std::num::NonZeroU32;

use serde::Deserialize;

/// The JSON text of a request.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Request {
    /// The length of the first file: a picture, an SVG, or a master.
    pub source: usize,
    /// The lengths of the following files. The first is the default font of an SVG.
    pub fonts: Option<Vec<usize>>,
    /// Whether the reply should have a master.
    pub master: Option<bool>,
    /// Each is an [`Output`]. An invalid one does not fail the others.
    pub outputs: Option<Vec<serde_json::Value>>,
}

/// One file to make.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Output {
    pub transforms: Option<Vec<Transform>>,
    /// By default that of the source.
    pub format: Option<OutputFormat>,
    pub quality: Option<u8>,
    /// A CSS colour beneath transparent pixels.
    pub background: Option<String>,
    /// `false` takes the first frame of an animation.
    pub anim: Option<bool>,
    /// An SVG stays one if the options only scale it, and if its metadata can be removed.
    pub keeps_svg: Option<bool>,
}

/// Applied in the order of its fields.
#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct Transform {
    pub trim: Option<Trim>,
    pub flip: Option<Flip>,
    /// Clockwise, in degrees.
    pub rotate: Option<u32>,
    pub width: Option<NonZeroU32>,
    pub height: Option<NonZeroU32>,
    pub fit: Option<Fit>,
    pub gravity: Option<Gravity>,
    /// A radius in pixels.
    pub blur: Option<f32>,
    /// A CSS colour for padding, and beneath transparent pixels.
    pub background: Option<String>,
}

#[derive(Deserialize, Clone, Copy, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub enum OutputFormat {
    /// One that every client reads.
    Auto,
    Jpeg,
    Png,
    Webp,
    Gif,
}

/// How a picture meets a box with other proportions.
#[derive(Deserialize, Clone, Copy, PartialEq, Eq, Default)]
#[serde(rename_all = "kebab-case")]
pub enum Fit {
    /// Like `Contain`, but never enlarged.
    #[default]
    ScaleDown,
    /// As large as possible within the box.
    Contain,
    /// Fills the box, and loses what is outside.
    Cover,
    /// Like `Cover`, but never enlarged.
    Crop,
    /// Like `Contain`, and the background fills the rest of the box.
    Pad,
    /// Fills the box, and loses its proportions.
    Squeeze,
}

#[derive(Deserialize, Clone, Copy)]
#[serde(rename_all = "lowercase")]
pub enum Flip {
    H,
    V,
    Hv,
}

/// Pixels to cut from each edge.
#[derive(Deserialize, Clone, Copy, Default)]
#[serde(deny_unknown_fields)]
pub struct Trim {
    pub top: Option<u32>,
    pub right: Option<u32>,
    pub bottom: Option<u32>,
    pub left: Option<u32>,
}

/// The point that a crop keeps as central as it can, from 0 to 1.
#[derive(Deserialize, Clone, Copy, Default)]
#[serde(deny_unknown_fields)]
pub struct Gravity {
    pub x: Option<f64>,
    pub y: Option<f64>,
}
