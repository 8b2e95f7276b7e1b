//! What a result shall look like, in the form that the component reads. Pure.

mod bounds; // the nearest allowed result
mod parse; // options as URLs and the binding write them

use serde::{Deserialize, Serialize};

pub(crate) use self::parse::{Options, accepts_webp};

/// One result of a source.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Output {
    pub(crate) transforms: Vec<Transform>,
    /// `None` keeps the format of the source.
    pub(crate) format: Option<Format>,
    pub(crate) quality: Option<u32>,
    /// `Some(false)` asks for the first frame of an animation.
    pub(crate) anim: Option<bool>,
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
    gravity: Option<Gravity>,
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
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Trim {
    top: u32,
    right: u32,
    bottom: u32,
    left: u32,
}

#[cfg(test)]
mod tests;
