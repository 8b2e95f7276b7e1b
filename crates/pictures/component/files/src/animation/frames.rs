//! Decodes and encodes animations, one frame at a time.

use std::io::Cursor;

use image::{
    AnimationDecoder, ImageDecoder as _, RgbaImage,
    codecs::{gif::GifDecoder, png::PngDecoder},
    metadata::LoopCount,
};

use super::{gif_writer::GifWriter, webp_writer::WebPWriter};
use crate::{
    Error, Format, Header, Profile, Result, Size,
    decode::{limits, open_webp},
    stated_colors::find_png_profile,
};

/// Of an encoded animation.
const MAX_BYTES: usize = 32 << 20;

/// Browsers show a frame of up to 10 ms for this long.
const DEFAULT_MILLISECONDS: u32 = 100;

/// Stores what each frame changes.
pub(super) trait AnimationWriter {
    fn push(&mut self, pixels: RgbaImage, milliseconds: u32) -> Result<()>;

    fn finish(self: Box<Self>) -> Result<Vec<u8>>;
}

/// Decodes each frame to sRGB, passes it through `change`, and encodes the result as WebP or else as GIF.
///
/// `change` must return pixels of this `size`.
pub fn convert<E: From<Error>>(
    (file, header): (&[u8], &Header),
    (format, quality): (Format, u8),
    size: Size,
    change: impl Fn(RgbaImage) -> Result<RgbaImage, E>,
) -> Result<Vec<u8>, E> {
    let Animation { frames, profile, plays } = Animation::open(file, header.format)?;
    let mut writer: Box<dyn AnimationWriter> = match format {
        Format::WebP => Box::new(WebPWriter::new(size, plays, quality)?),
        _ => Box::new(GifWriter::new(size, plays)?),
    };
    for frame in frames.take(header.frames) {
        let frame = frame.map_err(Error::from)?;
        let (numerator, denominator) = frame.delay().numer_denom_ms();
        let milliseconds = Some(numerator / denominator.max(1)).filter(|milliseconds| *milliseconds > 10);
        let mut pixels = frame.into_buffer();
        profile.convert(&mut pixels, &Profile::default())?;
        writer.push(change(pixels)?, milliseconds.unwrap_or(DEFAULT_MILLISECONDS))?;
    }
    let file = writer.finish()?;
    if file.len() > MAX_BYTES {
        let advice = "ask for a smaller size, or for its first frame with anim=false";
        let why = format!("the animation would have more than {} MiB: {advice}", MAX_BYTES >> 20);
        return Err(Error::TooLarge(why).into());
    }
    Ok(file)
}

struct Animation<'f> {
    frames: image::Frames<'f>,
    profile: Profile,
    /// 0 is forever.
    plays: u16,
}

impl<'f> Animation<'f> {
    fn open(file: &'f [u8], format: Format) -> Result<Self> {
        match format {
            Format::Gif => {
                // GIF counts the repetitions after the first play.
                let plays = match gif::DecodeOptions::new().read_info(file).map_err(Error::damaged)?.repeat() {
                    gif::Repeat::Infinite => 0,
                    gif::Repeat::Finite(repetitions) => repetitions.saturating_add(1),
                };
                Ok(Self { plays, ..Self::new(GifDecoder::new(Cursor::new(file))?, None) })
            }
            Format::Png => {
                let mut decoder = PngDecoder::with_limits(Cursor::new(file), limits())?;
                let icc = decoder.icc_profile().unwrap_or_default();
                let animation = Self::new(decoder.apng()?, icc);
                Ok(Self { profile: find_png_profile(file, animation.profile), ..animation })
            }
            Format::WebP => {
                let mut decoder = open_webp(file)?;
                let icc = decoder.icc_profile().unwrap_or_default();
                Ok(Self::new(decoder, icc))
            }
            Format::Jpeg | Format::Bmp => Err(Error::internal("this format has no animations")),
        }
    }

    fn new(decoder: impl AnimationDecoder<'f>, icc: Option<Vec<u8>>) -> Self {
        let plays = match decoder.loop_count() {
            LoopCount::Infinite => 0,
            LoopCount::Finite(plays) => u16::try_from(plays.get()).unwrap_or(u16::MAX),
        };
        Self { frames: decoder.into_frames(), profile: Profile::from_icc(icc), plays }
    }
}
