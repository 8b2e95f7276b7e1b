//! Writes an animated GIF. A frame covers only the rectangle that changes, and is transparent where nothing does.

use gif::{DisposalMethod, Encoder, Repeat};
use image::{RgbaImage, imageops::crop_imm};

use super::frames::AnimationWriter;
use crate::{Error, Result, Size, encode::to_gif_frame};

/// At least this many pixels share one sample for the palette of a frame.
const MIN_SAMPLE_STEP: u64 = 10;

/// With a smaller share of transparent pixels, the palette may have no entry for them, and a colour would take theirs.
const MIN_TRANSPARENT_SHARE: usize = 8;

pub struct GifWriter {
    encoder: Encoder<Vec<u8>>,
    /// What the written frames leave on the canvas.
    shown: RgbaImage,
    /// The last frame with its milliseconds. The next one decides how it is disposed of.
    pending: Option<(RgbaImage, u32)>,
}

impl GifWriter {
    pub fn new((width, height): Size, plays: u16) -> Result<Self> {
        let mut encoder = Encoder::new(Vec::new(), width as u16, height as u16, &[]).map_err(Error::internal)?;
        encoder.set_repeat(plays.checked_sub(1).map_or(Repeat::Infinite, Repeat::Finite)).map_err(Error::internal)?;
        Ok(Self { encoder, shown: RgbaImage::new(width, height), pending: None })
    }

    /// A frame cannot make a pixel transparent. For that, the one before it covers the canvas and then `clears` it.
    fn write(&mut self, pixels: RgbaImage, milliseconds: u32, clears: bool) -> Result<()> {
        let (width, height) = pixels.dimensions();
        let [left, top, right, bottom] = if clears { [0, 0, width, height] } else { find_change(&self.shown, &pixels) };
        let crop = |whole: &RgbaImage| crop_imm(whole, left, top, right - left, bottom - top).to_image();
        let (before, mut changed) = (crop(&self.shown), crop(&pixels));
        let unchanged = before.pixels().zip(changed.pixels()).filter(|(before, after)| before == after).count();
        if unchanged * MIN_TRANSPARENT_SHARE >= changed.len() / 4 {
            let pairs = before.pixels().zip(changed.pixels_mut());
            pairs.filter(|(before, after)| *before == *after).for_each(|(_, after)| after.0 = [0; 4]);
        }

        let mut frame = to_gif_frame(changed, MIN_SAMPLE_STEP);
        (frame.left, frame.top) = (left as u16, top as u16);
        // Browsers show a frame of one hundredth of a second for ten.
        frame.delay = u16::try_from((milliseconds / 5).div_ceil(2).max(2)).unwrap_or(u16::MAX);
        frame.dispose = if clears { DisposalMethod::Background } else { DisposalMethod::Keep };
        self.shown = if clears { RgbaImage::new(width, height) } else { pixels };
        self.encoder.write_frame(&frame).map_err(Error::internal)
    }
}

impl AnimationWriter for GifWriter {
    fn push(&mut self, mut pixels: RgbaImage, milliseconds: u32) -> Result<()> {
        for pixel in pixels.as_chunks_mut::<4>().0 {
            *pixel = if pixel[3] < 128 { [0; 4] } else { [pixel[0], pixel[1], pixel[2], u8::MAX] };
        }
        if let Some((earlier, milliseconds)) = self.pending.take() {
            let clears = earlier.pixels().zip(pixels.pixels()).any(|(earlier, later)| later[3] < earlier[3]);
            self.write(earlier, milliseconds, clears)?;
        }
        self.pending = Some((pixels, milliseconds));
        Ok(())
    }

    fn finish(mut self: Box<Self>) -> Result<Vec<u8>> {
        let (pixels, milliseconds) = self.pending.take().ok_or_else(Error::truncated)?;
        // The first frame follows it.
        let clears = !crate::is_opaque(&pixels);
        self.write(pixels, milliseconds, clears)?;
        self.encoder.into_inner().map_err(Error::internal)
    }
}

/// The left, top, right and bottom edges of the pixels that differ; one pixel if none does.
fn find_change(before: &RgbaImage, after: &RgbaImage) -> [u32; 4] {
    let changed = before.enumerate_pixels().zip(after.pixels()).filter(|((.., before), after)| before != after);
    let edges = changed.map(|((x, y, _), _)| [x, y, x + 1, y + 1]);
    edges.reduce(|a, b| [a[0].min(b[0]), a[1].min(b[1]), a[2].max(b[2]), a[3].max(b[3])]).unwrap_or([0, 0, 1, 1])
}
