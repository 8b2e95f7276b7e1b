//! Makes one output.

use image::{Rgba, RgbaImage, imageops::fast_blur, metadata::Orientation};
use onrush_picture_files::{
    Avif, Error as FileError, Format, Header, LOSSLESS, Pixels, Profile, Size, Window, animation, count_pixels, encode,
    put_on,
};

use crate::{
    error::{Error, Result},
    geometry::{Step, parse_color},
    request::{Output, OutputFormat, Transform},
    source::Decoded,
    svg::{self, Svg},
};

const MAX_TRANSFORMS: usize = 16;
const DEFAULT_QUALITY: u8 = 80;

/// A result keeps its source's profile, so that wide gamuts are not clipped. A larger one would outweigh a thumbnail,
/// so the pixels are converted to sRGB.
const MAX_PROFILE_BYTES: usize = 4 << 10;

/// Of all frames together, before and after, if each frame must be decoded.
const MAX_CONVERTED_PIXELS: u64 = 50_000_000;

/// An encoder holds several frames.
const MAX_FRAME_PIXELS: u64 = 9_000_000;

const WHITE: [u8; 4] = [u8::MAX; 4];

/// An output with valid options.
pub struct Plan {
    /// At least one.
    steps: Vec<Step>,
    /// `None`: JPEG or PNG, whichever suits the result.
    format: Option<Format>,
    quality: u8,
    background: Option<[u8; 4]>,
    pub motion: Motion,
    /// The source may stand for the result.
    keeps_original: bool,
}

/// What becomes of the frames of a source.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Motion {
    /// The result has only the first.
    Still,
    /// The options change nothing, so the frames are not decoded.
    Copied,
    /// Each frame is transformed, and encoded in this format.
    Converted(Format),
}

/// An encoded picture.
pub struct File {
    pub bytes: Vec<u8>,
    pub media_type: &'static str,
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
        let mut is_drawing = header.is_none();
        for transform in &transforms {
            let step = Step::new(transform, size, is_drawing)?;
            is_drawing &= transform.width.or(transform.height).is_none();
            size = step.canvas;
            steps.push(step);
        }
        // An SVG is drawn with as many pixels as its later steps need.
        for next in (1..steps.len()).rev().filter(|_| header.is_none()) {
            let factor = steps[next].scale(steps[next - 1].canvas);
            steps[next - 1].magnify(factor);
        }

        let own = header.map(|header| header.format).filter(|format| *format != Format::Bmp);
        let format = match output.format {
            None => own.or(Some(Format::Png)),
            Some(OutputFormat::Auto) => header.is_some_and(|header| !header.is_lossy).then_some(Format::Png),
            Some(OutputFormat::Jpeg) => Some(Format::Jpeg),
            Some(OutputFormat::Png) => Some(Format::Png),
            Some(OutputFormat::Gif) => Some(Format::Gif),
            Some(OutputFormat::Webp) => Some(Format::WebP),
        };
        let background = parse_color(output.background.as_deref())?;
        let motion = match header {
            Some(header) if header.frames > 1 && output.anim != Some(false) => {
                let keeps = |step: &Step| step.only_scales && step.size == header.size() && step.background.is_none();
                let is_upright = header.orientation == Orientation::NoTransforms;
                choose_motion(header, output.format, is_upright && background.is_none() && steps.iter().all(keeps))
            }
            _ => Motion::Still,
        };
        let only_scales = background.is_none() && steps.iter().all(|it| it.only_scales && it.background.is_none());
        // With `auto`, the client has not asked for WebP.
        let is_shown = header.is_none_or(|header| {
            header.orientation == Orientation::NoTransforms
                && (header.format != Format::WebP || output.format != Some(OutputFormat::Auto))
        });
        Ok(Self {
            steps,
            format,
            quality,
            background,
            motion,
            keeps_original: only_scales && is_shown && output.keeps_original == Some(true),
        })
    }

    /// How many pixels it needs for each one of a source with this upright size.
    pub fn scale(&self, source: Size) -> f64 {
        self.steps[0].scale(source)
    }

    pub fn render_svg(&self, svg: &Svg) -> Result<File> {
        if self.keeps_original
            && let Some(bytes) = svg.original()?
        {
            return Ok(File { bytes, media_type: svg::MEDIA_TYPE, size: svg.size() });
        }
        let Step { window, size, .. } = self.steps[0];
        self.finish(Pixels::Rgba(svg.draw(window, size)?), &Profile::default())
    }

    pub fn render_avif(&self, file: &[u8], avif: &Avif) -> Result<File> {
        match (self.keeps_original, avif.has_metadata) {
            (true, false) => Ok(File { bytes: file.to_vec(), media_type: Avif::MEDIA_TYPE, size: avif.size }),
            (true, true) => Err(FileError::Unsupported("AVIF with metadata".to_owned()).into()),
            (false, _) => Err(FileError::Unsupported("AVIF".to_owned()).into()),
        }
    }

    pub fn render(&self, decoded: &Decoded) -> Result<File> {
        if decoded.max_scale.is_some_and(|max_scale| self.scale(decoded.header.size()) > max_scale) {
            return Err(Error::needs_source());
        }
        let Step { window, size, .. } = self.steps[0];
        if decoded.profile.icc().is_some_and(|icc| icc.len() > MAX_PROFILE_BYTES) {
            return self.encode(Pixels::Rgba(self.render_pixels(decoded)?), &Profile::default());
        }
        let pixels = match self.can_use_planes() {
            true => decoded.resize(window, size)?,
            false => Pixels::Rgba(decoded.to_rgba(window, size)?),
        };
        self.finish(pixels, &decoded.profile)
    }

    /// The result in sRGB, before it is encoded.
    pub fn render_pixels(&self, decoded: &Decoded) -> Result<RgbaImage> {
        let Step { window, size, .. } = self.steps[0];
        let mut pixels = decoded.to_rgba(window, size)?;
        decoded.profile.convert(&mut pixels, &Profile::default())?;
        match self.transform(Pixels::Rgba(pixels), &Profile::default())? {
            Pixels::Rgba(pixels) => Ok(pixels),
            planes @ Pixels::Planes(_) => Ok(planes.to_rgba(Window::WHOLE, planes.size())?),
        }
    }

    pub fn render_animation(&self, file: &[u8], header: Header) -> Result<File> {
        let copy = || -> Result<File> {
            let bytes = animation::copy(file, &header)?;
            Ok(File { bytes, media_type: header.format.media_type(), size: header.size() })
        };
        let Motion::Converted(format) = self.motion else { return copy() };
        match self.convert_animation(file, header, format) {
            Err(error) if self.keeps_original && error.code == "too_large" => copy(),
            Ok(converted) if self.keeps_original => {
                Ok(copy().ok().filter(|copy| copy.bytes.len() < converted.bytes.len()).unwrap_or(converted))
            }
            outcome => outcome,
        }
    }

    fn convert_animation(&self, file: &[u8], header: Header, format: Format) -> Result<File> {
        let sizes = self.steps.iter().map(|step| step.canvas);
        let largest = sizes.map(count_pixels).fold(count_pixels(header.size()), u64::max);
        if header.frames as u64 * largest > MAX_CONVERTED_PIXELS || largest > MAX_FRAME_PIXELS {
            let [all, each] = [MAX_CONVERTED_PIXELS, MAX_FRAME_PIXELS].map(|pixels| pixels / 1_000_000);
            let limit = format!("{all} megapixels in all frames together, or {each} in one");
            let advice = "link to it as it is, or take its first frame with anim=false";
            return Err(Error::too_large(format!("the animation has more than {limit}: {advice}")));
        }

        let size = self.steps[self.steps.len() - 1].canvas;
        let change = |frame: RgbaImage| -> Result<RgbaImage> {
            let profile = Profile::default();
            self.render_pixels(&Decoded { header, pixels: Pixels::Rgba(frame), profile, max_scale: None })
        };
        let bytes = animation::convert((file, &header), (format, self.quality), size, change)?;
        Ok(File { bytes, media_type: format.media_type(), size })
    }

    fn can_use_planes(&self) -> bool {
        let is_lossy = match self.format {
            None | Some(Format::Jpeg) => true,
            Some(format) => format == Format::WebP && self.quality < LOSSLESS,
        };
        is_lossy && self.steps.iter().all(|step| !step.pads() && step.blur == 0.0)
    }

    /// `pixels` have the size of the first step.
    fn finish(&self, pixels: Pixels, profile: &Profile) -> Result<File> {
        self.encode(self.transform(pixels, profile)?, profile)
    }

    fn encode(&self, pixels: Pixels, profile: &Profile) -> Result<File> {
        let format = self.format.unwrap_or_else(|| if pixels.is_opaque() { Format::Jpeg } else { Format::Png });
        Ok(File {
            size: pixels.size(),
            media_type: format.media_type(),
            bytes: encode(pixels, profile, format, self.quality)?,
        })
    }

    fn transform(&self, mut pixels: Pixels, profile: &Profile) -> Result<Pixels> {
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
        Ok(pixels)
    }
}

/// `is_unchanged` tells whether the result has the pixels of the source.
fn choose_motion(header: &Header, wanted: Option<OutputFormat>, is_unchanged: bool) -> Motion {
    let (format, may_copy) = match wanted {
        Some(OutputFormat::Jpeg | OutputFormat::Png) => return Motion::Still,
        None if header.format == Format::Gif => (Format::Gif, true),
        None => (Format::WebP, true),
        Some(OutputFormat::Auto) => (Format::Gif, header.format != Format::WebP),
        Some(OutputFormat::Gif) => (Format::Gif, header.format == Format::Gif),
        Some(OutputFormat::Webp) => (Format::WebP, header.format == Format::WebP),
    };
    if is_unchanged && may_copy { Motion::Copied } else { Motion::Converted(format) }
}

fn decorate(pixels: &mut RgbaImage, step: &Step, profile: &Profile) -> Result<()> {
    let background = step.background.map(|color| in_profile(color, profile)).transpose()?;
    if let Some(background) = background {
        put_on(pixels, background);
    }
    // A smaller radius changes nothing.
    if step.blur >= 1.0 {
        blur(pixels, step.blur / 2.0);
    }
    if step.pads() {
        let (width, height) = step.canvas;
        let mut canvas = RgbaImage::from_pixel(width, height, Rgba(background.unwrap_or(WHITE)));
        paste(&mut canvas, pixels, ((width - pixels.width()) / 2, (height - pixels.height()) / 2));
        *pixels = canvas;
    }
    Ok(())
}

/// Weights colours by their opacity, so that those of transparent pixels do not show.
fn blur(pixels: &mut RgbaImage, deviation: f32) {
    for [colors @ .., alpha] in pixels.as_chunks_mut::<4>().0.iter_mut().filter(|pixel| pixel[3] < u8::MAX) {
        *colors = colors.map(|color| ((u16::from(color) * u16::from(*alpha) + 127) / 255) as u8);
    }
    *pixels = fast_blur(pixels, deviation);
    divide_by_alpha(pixels);
}

/// Undoes the weighting of colours by their opacity.
pub fn divide_by_alpha(pixels: &mut RgbaImage) {
    for [colors @ .., alpha] in pixels.as_chunks_mut::<4>().0.iter_mut().filter(|it| (1..u8::MAX).contains(&it[3])) {
        let alpha = u32::from(*alpha);
        *colors = colors.map(|color| ((u32::from(color) * 255 + alpha / 2) / alpha).min(255) as u8);
    }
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
