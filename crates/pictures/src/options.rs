//! What a result shall look like, in the form that the component reads. Pure.

mod bounds; // the nearest allowed result
mod parse; // options as URLs and the binding write them

use serde::{Deserialize, Serialize};

pub(crate) use self::parse::{Options, accepts};
use crate::error::Refusal;

pub(crate) const SVG_TYPE: &str = "image/svg+xml";

const EMBEDDED_SIDE: u32 = 2_048;
const EMBEDDED_QUALITY: u32 = 90;

/// One result of a source.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Output {
    pub(crate) transforms: Vec<Transform>,
    /// `None` keeps the format of the source.
    pub(crate) format: Option<Format>,
    pub(crate) quality: Option<u32>,
    /// `Some(false)` asks for the first frame of an animation.
    pub(crate) anim: Option<bool>,
    /// If nothing but a size is asked for, an SVG, an AVIF file or an animation may stay as it is.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) keeps_original: bool,
}

impl Output {
    /// For a picture in a document of the binding. Without `transforms`, a phone's photo is not copied at its full
    /// size, and a drawing stays sharp.
    pub(crate) fn embedded(transforms: &str, is_svg: bool) -> Result<Self, Refusal> {
        let side = Some(EMBEDDED_SIDE);
        Ok(Self {
            transforms: match transforms {
                "" => vec![Transform { width: side, height: side, ..Transform::default() }],
                _ => Options::parse(transforms)?.output.transforms,
            },
            format: Some(Format::Auto),
            quality: Some(EMBEDDED_QUALITY),
            anim: Some(false),
            keeps_original: is_svg && transforms.is_empty(),
        })
    }

    /// Whether it leaves the choice between the original and a conversion to the node.
    pub(crate) fn allows_original(&self) -> bool {
        matches!(self.format, None | Some(Format::Auto)) && self.anim.is_none()
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Format {
    /// JPEG, PNG or GIF, whichever keeps transparency and animation.
    Auto,
    Jpeg,
    Png,
    Webp,
    Gif,
}

/// One step from the source to the result.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Transform {
    width: Option<u32>,
    height: Option<u32>,
    /// `None` is `scale-down`.
    fit: Option<Fit>,
    /// The size of a `crop` was rounded, so its box may exceed the source where the one that was asked for does not.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    keeps_shape: bool,
    gravity: Option<Gravity>,
    /// The gravity is the share of what a crop loses that lies before it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    has_remainder_gravity: bool,
    rotate: Option<u32>,
    flip: Option<String>,
    trim: Option<Trim>,
    background: Option<String>,
    blur: Option<u32>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Fit {
    Contain,
    Cover,
    Crop,
    Outside,
    Pad,
    Squeeze,
}

/// The point that a crop keeps central, from 0 to 1.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
struct Gravity {
    x: f64,
    y: f64,
}

/// Pixels that are cut off.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Trim {
    top: u32,
    right: u32,
    bottom: u32,
    left: u32,
    /// What remains at most.
    width: Option<u32>,
    height: Option<u32>,
}

#[cfg(test)]
mod tests;
