//! Makes one output.

use image::{Rgba, RgbaImage, imageops::fast_blur};
use onrush_picture_files::{Format, Header, LOSSLESS, Pixels, Profile, Size, encode, put_on};

use crate::{
    error::{Error, Result},
    geometry::{Step, parse_color},
    request::{Output, OutputFormat, Transform},
    source::Decoded,
    svg::Svg,
};

const MAX_TRANSFORMS: usize = 16;
const DEFAULT_QUALITY: u8 = 80;

/// A result keeps its source's profile, so that wide gamuts are not clipped. A larger one would outweigh a thumbnail,
/// so the pixels are converted to sRGB.
const MAX_PROFILE_BYTES: usize = 4 << 10;

const WHITE: [u8; 4] = [u8::MAX; 4];

/// An output with valid options.
pub struct Plan {
    /// At least one.
    steps: Vec<Step>,
    /// `None`: JPEG or PNG, whichever suits the result.
    format: Option<Format>,
    quality: u8,
    background: Option<[u8; 4]>,
    /// Whether the result is the source's animation, in its own format and size.
    pub keeps_animation: bool,
}

/// An encoded picture.
pub struct File {
    pub bytes: Vec<u8>,
    pub format: Format,
    pub size: Size,
}

impl Plan {
    /// `header` is that of the source, which has this upright `size`.
    pub fn new(output: Output, header: Option<&Header>, mut size: Size) -> Result<Self> {
        let quality = output.quality.unwrap_or(DEFAULT_QUALITY);
        if !(1..=100).contains(&quality) {
            return Err(Error::invalid_option(format!("invalid quality {quality}: expected 1 to 100")));
        }
        let transforms =
            output.transforms.filter(|list| !list.is_empty()).unwrap_or_else(|| vec![Transform::default()]);
        if transforms.len() > MAX_TRANSFORMS {
            return Err(Error::invalid_option(format!("too many transforms: expected at most {MAX_TRANSFORMS}")));
        }
        let mut steps = Vec::new();
        for transform in &transforms {
            let step = Step::new(transform, size)?;
            size = step.canvas;
            steps.push(step);
        }

        let own = header.map(|header| header.format).filter(|format| *format != Format::Bmp);
        let (format, may_animate) = match output.format {
            None => (own.or(Some(Format::Png)), true),
            Some(OutputFormat::Auto) => {
                let is_photo = header.is_none_or(|header| header.is_lossy);
                ((!is_photo).then_some(Format::Png), own != Some(Format::WebP))
            }
            Some(OutputFormat::Jpeg) => (Some(Format::Jpeg), false),
            Some(OutputFormat::Png) => (Some(Format::Png), own == Some(Format::Png)),
            Some(OutputFormat::Gif) => (Some(Format::Gif), own == Some(Format::Gif)),
            Some(OutputFormat::Webp) => (Some(Format::WebP), true),
        };
        // A crop or a blur may hide something, so it goes before the animation.
        let keeps_animation = may_animate
            && output.anim != Some(false)
            && header.is_some_and(|header| header.frames > 1)
            && steps.iter().all(|step| step.only_scales);
        Ok(Self { steps, format, quality, background: parse_color(output.background.as_deref())?, keeps_animation })
    }

    /// How many pixels it needs for each one of a source with this upright size.
    pub fn scale(&self, source: Size) -> f64 {
        self.steps[0].scale(source)
    }

    pub fn render_svg(&self, svg: &Svg) -> Result<File> {
        let Step { window, size, .. } = self.steps[0];
        self.finish(Pixels::Rgba(svg.draw(window, size)?), &Profile::default())
    }

    pub fn render(&self, decoded: &Decoded) -> Result<File> {
        if decoded.max_scale.is_some_and(|max_scale| self.scale(decoded.header.size()) > max_scale) {
            return Err(Error::needs_source());
        }
        let Step { window, size, .. } = self.steps[0];
        if decoded.profile.icc().is_some_and(|icc| icc.len() > MAX_PROFILE_BYTES) {
            let mut pixels = decoded.to_rgba(window, size)?;
            decoded.profile.convert(&mut pixels, &Profile::default())?;
            return self.finish(Pixels::Rgba(pixels), &Profile::default());
        }
        let pixels = match self.can_use_planes() {
            true => decoded.resize(window, size)?,
            false => Pixels::Rgba(decoded.to_rgba(window, size)?),
        };
        self.finish(pixels, &decoded.profile)
    }

    fn can_use_planes(&self) -> bool {
        let is_lossy = match self.format {
            None | Some(Format::Jpeg) => true,
            Some(format) => format == Format::WebP && self.quality < LOSSLESS,
        };
        is_lossy && self.steps.iter().all(|step| !step.pads() && step.blur == 0.0)
    }

    /// `pixels` have the size of the first step.
    fn finish(&self, mut pixels: Pixels, profile: &Profile) -> Result<File> {
        for (index, step) in self.steps.iter().enumerate() {
            if index > 0 {
                pixels = pixels.resize(step.window, step.size)?;
            }
            pixels = pixels.turn(step.turn);
            if let Pixels::Rgba(pixels) = &mut pixels {
                decorate(pixels, step, profile)?;
            }
        }
        if let (Pixels::Rgba(pixels), Some(background)) = (&mut pixels, self.background) {
            put_on(pixels, in_profile(background, profile)?);
        }
        let format = self.format.unwrap_or_else(|| if pixels.is_opaque() { Format::Jpeg } else { Format::Png });
        Ok(File { size: pixels.size(), format, bytes: encode(pixels, profile, format, self.quality)? })
    }
}

fn decorate(pixels: &mut RgbaImage, step: &Step, profile: &Profile) -> Result<()> {
    let background = step.background.map(|color| in_profile(color, profile)).transpose()?;
    if let Some(background) = background {
        put_on(pixels, background);
    }
    // A smaller radius changes nothing.
    if step.blur >= 1.0 {
        *pixels = fast_blur(pixels, step.blur / 2.0);
    }
    if step.pads() {
        let (width, height) = step.canvas;
        let mut canvas = RgbaImage::from_pixel(width, height, Rgba(background.unwrap_or(WHITE)));
        paste(&mut canvas, pixels, ((width - pixels.width()) / 2, (height - pixels.height()) / 2));
        *pixels = canvas;
    }
    Ok(())
}

/// Copies a picture that lies within the canvas.
pub fn paste(canvas: &mut RgbaImage, picture: &RgbaImage, (left, top): Size) {
    let row_bytes = canvas.width() as usize * 4;
    let rows = canvas.chunks_mut(row_bytes).skip(top as usize);
    for (target, source) in rows.zip(picture.chunks(picture.width() as usize * 4)) {
        target[left as usize * 4..][..source.len()].copy_from_slice(source);
    }
}

/// CSS colours are in sRGB.
fn in_profile(mut color: [u8; 4], profile: &Profile) -> Result<[u8; 4]> {
    Profile::default().convert(&mut color, profile)?;
    Ok(color)
}
