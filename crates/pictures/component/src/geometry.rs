//! Turns options into sizes and windows. They depend only on the size of the original, so a master gives the same.

use image::metadata::Orientation;
use onrush_picture_files::{
    Size, Window,
    orientation::{turn_size, window_before},
};

use crate::{
    error::{Error, Result},
    request::{Fit, Flip, Transform, Trim},
};

/// A larger result is scaled down to these limits.
const MAX_SIDE: f64 = 8_192.0;
pub const MAX_PIXELS: u64 = 4_096 * 4_096;

const MAX_BLUR: f32 = 250.0;

/// One transform of a picture with a known size, in the order of the fields.
pub struct Step {
    pub window: Window,
    /// What the window is scaled to.
    pub size: Size,
    pub turn: Orientation,
    pub blur: f32,
    /// The size of the result, which has the picture in its centre.
    pub canvas: Size,
    pub background: Option<[u8; 4]>,
    /// Whether the result shows all of the picture as it was, and nothing else.
    pub only_scales: bool,
}

impl Step {
    /// A drawing has no size of its own to exceed, so each fit enlarges it.
    pub fn new(transform: &Transform, input: Size, is_drawing: bool) -> Result<Self> {
        let blur = transform.blur.unwrap_or_default();
        if !(0.0..=MAX_BLUR).contains(&blur) {
            return Err(Error::invalid_option(format!("invalid blur {blur}: expected 0 to {MAX_BLUR}")));
        }
        let turn = find_turn(transform)?;
        let (trim, trimmed) = apply_trim(transform.trim.unwrap_or_default(), input)?;
        let turned = turn_size(trimmed, turn);
        let Fitted { scaled, visible, canvas } = fit(transform, [turned.0, turned.1].map(f64::from), is_drawing);

        let gravity = transform.gravity.unwrap_or_default();
        let is_of_remainder = transform.has_remainder_gravity == Some(true);
        let crop = Window {
            across: crop(visible[0] / scaled[0], gravity.x, is_of_remainder, turned.0),
            down: crop(visible[1] / scaled[1], gravity.y, is_of_remainder, turned.1),
        };
        let crop = window_before(crop, turn);
        let within = |inner: [f64; 2], [start, end]: [f64; 2]| inner.map(|share| start + share * (end - start));
        let window = Window { across: within(crop.across, trim.across), down: within(crop.down, trim.down) };

        let limit = max_factor(canvas).min(1.0);
        let round = |sides: [f64; 2]| sides.map(|side| (side * limit).round().max(1.0) as u32).into();
        let (size, canvas) = (round(visible), round(canvas));
        let only_scales = window == Window::WHOLE
            && size == canvas
            && turn == Orientation::NoTransforms
            && blur == 0.0
            && transform.fit != Some(Fit::Squeeze);
        let background = parse_color(transform.background.as_deref())?;
        Ok(Self { window, size: turn_size(size, turn), turn, blur, canvas, background, only_scales })
    }

    /// Pixels of the result for each pixel of the input, in the direction that needs more.
    pub fn scale(&self, input: Size) -> f64 {
        let along = |[start, end]: [f64; 2], to: u32, from: u32| f64::from(to) / (end - start) / f64::from(from);
        along(self.window.across, self.size.0, input.0).max(along(self.window.down, self.size.1, input.1))
    }

    /// Gives the result more pixels, as far as the limits allow.
    pub fn magnify(&mut self, factor: f64) {
        let factor = factor.min(max_factor([self.canvas.0, self.canvas.1].map(f64::from))).max(1.0);
        for (width, height) in [&mut self.size, &mut self.canvas] {
            [*width, *height] = [*width, *height].map(|side| (f64::from(side) * factor).round() as u32);
        }
        self.blur *= factor as f32;
    }

    pub fn pads(&self) -> bool {
        turn_size(self.size, self.turn) != self.canvas
    }
}

/// By how much a size can be multiplied within the limits.
fn max_factor([width, height]: [f64; 2]) -> f64 {
    (MAX_SIDE / width.max(height)).min((MAX_PIXELS as f64 / width / height).sqrt())
}

pub fn parse_color(text: Option<&str>) -> Result<Option<[u8; 4]>> {
    let Some(text) = text else { return Ok(None) };
    let invalid = || Error::invalid_option(format!("invalid background {text:?}: expected a CSS colour such as #fff"));
    to_srgb(text).map(Some).ok_or_else(invalid)
}

/// Any colour of CSS that depends on nothing else.
pub fn to_srgb(text: &str) -> Option<[u8; 4]> {
    Some(color::parse_color(text.trim()).ok()?.to_alpha_color::<color::Srgb>().to_rgba8().to_u8_array())
}

/// Widths and heights, before they are limited and rounded.
struct Fitted {
    scaled: [f64; 2],
    visible: [f64; 2],
    canvas: [f64; 2],
}

fn fit(transform: &Transform, picture: [f64; 2], is_drawing: bool) -> Fitted {
    let mode = transform.fit.unwrap_or_default();
    let scale_by = |factor: f64| {
        let factor = if matches!(mode, Fit::ScaleDown | Fit::Crop) && !is_drawing { factor.min(1.0) } else { factor };
        picture.map(|side| side * factor)
    };
    let whole = |scaled| Fitted { scaled, visible: scaled, canvas: scaled };
    let frame = match [transform.width, transform.height].map(|side| side.map(|side| f64::from(side.get()))) {
        [None, None] => return whole(picture),
        [Some(width), None] => return whole(scale_by(width / picture[0])),
        [None, Some(height)] => return whole(scale_by(height / picture[1])),
        [Some(width), Some(height)] => [width, height],
    };
    let (across, down) = (frame[0] / picture[0], frame[1] / picture[1]);
    match mode {
        Fit::ScaleDown | Fit::Contain => whole(scale_by(across.min(down))),
        Fit::Pad => Fitted { canvas: frame, ..whole(scale_by(across.min(down))) },
        Fit::Squeeze => whole(frame),
        Fit::Outside => whole(scale_by(across.max(down))),
        Fit::Cover | Fit::Crop => {
            let shrinks = mode == Fit::Crop && transform.keeps_shape == Some(true) && !is_drawing;
            let frame = frame.map(|side| if shrinks { side / across.max(down).max(1.0) } else { side });
            let scaled = scale_by(across.max(down));
            let visible = [scaled[0].min(frame[0]), scaled[1].min(frame[1])];
            Fitted { scaled, visible, canvas: visible }
        }
    }
}

/// The part of a side that remains. It begins at a whole pixel, so that a mere crop does not blur.
fn crop(share: f64, gravity: Option<f64>, is_of_remainder: bool, pixels: u32) -> [f64; 2] {
    let pixels = f64::from(pixels);
    if (1.0 - share) * pixels < 0.01 {
        return [0.0, 1.0];
    }
    let share = share.max(1.0 / pixels);
    let gravity = gravity.unwrap_or(0.5);
    let start = if is_of_remainder { gravity * (1.0 - share) } else { gravity - share / 2.0 }.clamp(0.0, 1.0 - share);
    let start = (start * pixels + 1e-6).floor() / pixels;
    [start, (start + share).min(1.0)]
}

fn apply_trim(trim: Trim, (width, height): Size) -> Result<(Window, Size)> {
    let cut = |before: Option<u32>, after: Option<u32>, most: Option<u32>, side: u32| {
        let start = before.unwrap_or(0);
        let end = side.checked_sub(after.unwrap_or(0))?.min(start.saturating_add(most.unwrap_or(side)));
        (start < end).then(|| ([start, end].map(|edge| f64::from(edge) / f64::from(side)), end - start))
    };
    match (cut(trim.left, trim.right, trim.width, width), cut(trim.top, trim.bottom, trim.height, height)) {
        (Some((across, width)), Some((down, height))) => Ok((Window { across, down }, (width, height))),
        _ => Err(Error::invalid_option(format!("trim leaves nothing of {width} x {height} pixels"))),
    }
}

fn find_turn(transform: &Transform) -> Result<Orientation> {
    use Orientation::{FlipHorizontal, FlipVertical, NoTransforms};
    use Orientation::{Rotate90, Rotate90FlipH, Rotate180, Rotate270, Rotate270FlipH};
    const PLAIN: [Orientation; 4] = [NoTransforms, Rotate90, Rotate180, Rotate270];
    const MIRRORED: [Orientation; 4] = [FlipHorizontal, Rotate270FlipH, FlipVertical, Rotate90FlipH];

    let degrees = transform.rotate.unwrap_or(0);
    if !degrees.is_multiple_of(90) {
        return Err(Error::invalid_option(format!("invalid rotate {degrees}: expected 0, 90, 180 or 270")));
    }
    let (turns, quarters) = match transform.flip {
        None => (PLAIN, 0),
        Some(Flip::H) => (MIRRORED, 0),
        Some(Flip::V) => (MIRRORED, 2),
        Some(Flip::Hv) => (PLAIN, 2),
    };
    Ok(turns[(degrees as usize / 90 + quarters) % 4])
}
