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
    /// That of text without a `lang`.
    pub language: Option<String>,
    /// The files after the fonts. The SVG shows the first one as `part:0`.
    pub parts: Option<Vec<Part>>,
    /// The length of the last file: the reply to a call that has set the text of this SVG. It replaces the fonts.
    pub typeset: Option<usize>,
    /// Asks only to set the text of the SVG. The instance keeps the fonts under this name, for calls without any.
    pub fonts_name: Option<String>,
    /// Whether the reply should have a master.
    pub master: Option<bool>,
    /// Each is an [`Output`]. An invalid one does not fail the others.
    pub outputs: Option<Vec<serde_json::Value>>,
}

/// A picture that an SVG embeds.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Part {
    pub length: usize,
    /// Its transforms, unless the file is embedded as it is.
    pub output: Option<Output>,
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
    /// If the options only scale the source, the result may be that file without its metadata: an SVG, an AVIF file,
    /// or an animation that is too long or would grow.
    pub keeps_original: Option<bool>,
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
    /// With [`Fit::Crop`], a box that exceeds the picture shrinks as a whole.
    pub keeps_shape: Option<bool>,
    pub gravity: Option<Gravity>,
    /// The gravity is the share of what a crop loses that lies before it.
    pub has_remainder_gravity: Option<bool>,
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
    /// Like `Cover`, but nothing is lost.
    Outside,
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
    /// What remains at most, from the left and the top.
    pub width: Option<u32>,
    pub height: Option<u32>,
}

/// The point that a crop keeps as central as it can, from 0 to 1.
#[derive(Deserialize, Clone, Copy, Default)]
#[serde(deny_unknown_fields)]
pub struct Gravity {
    pub x: Option<f64>,
    pub y: Option<f64>,
}
