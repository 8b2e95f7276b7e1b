//! Decodes and encodes animations, one frame at a time. Each frame covers the whole picture.

use std::io::Cursor;

use image::{
    AnimationDecoder, ImageDecoder as _, RgbaImage,
    codecs::{gif::GifDecoder, png::PngDecoder},
    metadata::LoopCount,
};

use crate::{
    Error, Format, Header, Pixels, Profile, Result, Size, chunks,
    decode::{limits, open_webp},
    encode::{encode, to_gif_frame},
    webp::{HAS_ALPHA, IS_ANIMATED, write_chunk},
};

/// Of an encoded animation.
const MAX_BYTES: usize = 32 << 20;

/// At least this many pixels share one sample for the palette of a frame.
const MIN_SAMPLE_STEP: u64 = 10;

/// The flag of a frame in WebP that lets it replace the previous one.
const NO_BLENDING: u8 = 0x02;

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
    let mut writer = Writer::new(format, size, plays)?;
    for frame in frames.take(header.frames) {
        let frame = frame.map_err(Error::from)?;
        let (numerator, denominator) = frame.delay().numer_denom_ms();
        let mut pixels = frame.into_buffer();
        profile.convert(&mut pixels, &Profile::default())?;
        if writer.push(change(pixels)?, numerator / denominator.max(1), quality)? > MAX_BYTES {
            let advice = "ask for a smaller size, or for its first frame with anim=false";
            return Err(Error::TooLarge(format!(
                "the animation would have more than {} MiB: {advice}",
                MAX_BYTES >> 20
            ))
            .into());
        }
    }
    Ok(writer.finish()?)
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
                Ok(Self::new(decoder.apng()?, icc))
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

enum Writer {
    Gif(gif::Encoder<Vec<u8>>),
    /// The content of the chunk `RIFF`.
    WebP(Vec<u8>),
}

impl Writer {
    fn new(format: Format, (width, height): Size, plays: u16) -> Result<Self> {
        if format == Format::WebP {
            let mut content = b"WEBP".to_vec();
            let header = [[IS_ANIMATED | HAS_ALPHA, 0, 0, 0].as_slice(), &to_u24s(&[width - 1, height - 1])].concat();
            write_chunk(&mut content, b"VP8X", &header);
            write_chunk(&mut content, b"ANIM", &[[0_u8; 4].as_slice(), &plays.to_le_bytes()].concat());
            return Ok(Self::WebP(content));
        }
        let mut encoder = gif::Encoder::new(Vec::new(), width as u16, height as u16, &[]).map_err(Error::internal)?;
        encoder
            .set_repeat(plays.checked_sub(1).map_or(gif::Repeat::Infinite, gif::Repeat::Finite))
            .map_err(Error::internal)?;
        Ok(Self::Gif(encoder))
    }

    /// Returns the length of the file so far.
    fn push(&mut self, pixels: RgbaImage, milliseconds: u32, quality: u8) -> Result<usize> {
        match self {
            Self::Gif(encoder) => {
                let mut frame = to_gif_frame(pixels, MIN_SAMPLE_STEP);
                // Browsers show a frame of one hundredth of a second for ten.
                let hundredths = if milliseconds > 10 { (milliseconds / 5).div_ceil(2).max(2) } else { 0 };
                frame.delay = u16::try_from(hundredths).unwrap_or(u16::MAX);
                frame.dispose = gif::DisposalMethod::Background;
                encoder.write_frame(&frame).map_err(Error::internal)?;
                Ok(encoder.get_ref().len())
            }
            Self::WebP(content) => {
                let (width, height) = pixels.dimensions();
                let still = encode(Pixels::Rgba(pixels), &Profile::default(), Format::WebP, quality)?;
                let mut frame = to_u24s(&[0, 0, width - 1, height - 1, milliseconds.min(0xFF_FFFF)]);
                frame.push(NO_BLENDING);
                for chunk in chunks::of_webp(&still).filter(|chunk| chunk.kind != b"VP8X") {
                    write_chunk(&mut frame, chunk.kind, chunk.content);
                }
                write_chunk(content, b"ANMF", &frame);
                Ok(content.len())
            }
        }
    }

    fn finish(self) -> Result<Vec<u8>> {
        match self {
            Self::Gif(encoder) => encoder.into_inner().map_err(Error::internal),
            Self::WebP(content) => {
                let mut file = Vec::new();
                write_chunk(&mut file, b"RIFF", &content);
                Ok(file)
            }
        }
    }
}

/// Three bytes for each number, the least significant first.
fn to_u24s(numbers: &[u32]) -> Vec<u8> {
    numbers.iter().flat_map(|number| number.to_le_bytes().into_iter().take(3)).collect()
}
