//! What a file tells before any pixel is decoded.

use image::{ImageDecoder, metadata::Orientation};

use crate::{
    Error, Format, MAX_SIDE, Result, Size, chunks, count_pixels, decode,
    format::name_other_format,
    jpeg,
    metadata::{find_orientation, find_shown_orientation, png_blocks, webp_blocks},
    orientation,
};

/// Frames are counted up to one more than this.
pub const MAX_FRAMES: usize = 5_000;

/// The properties of a file.
#[derive(Debug, Clone, Copy)]
pub struct Header {
    /// By its content.
    pub format: Format,
    /// The size before it is turned.
    pub stored_size: Size,
    /// How it has to be turned.
    pub orientation: Orientation,
    /// 1 for a still picture.
    pub frames: usize,
    /// Whether it is a JPEG or a lossy WebP.
    pub is_lossy: bool,
    /// Whether it can be decoded at a reduced size without memory for all its pixels.
    pub is_reducible: bool,
    /// Whether CMYK looks as in Chromium. Otherwise it looks as in print, with the darkest ink as black.
    pub has_screen_inks: bool,
}

impl Header {
    /// Reads it. Use [`check_size`] before you decode the file.
    pub fn read(file: &[u8]) -> Result<Self> {
        let unknown = || name_other_format(file).map_or(Error::NotAPicture, |name| Error::Unsupported(name.to_owned()));
        let format = Format::recognize(file).ok_or_else(unknown)?;
        let plain = |stored_size| Self {
            format,
            stored_size,
            orientation: Orientation::NoTransforms,
            frames: 1,
            is_lossy: false,
            is_reducible: false,
            has_screen_inks: false,
        };
        Ok(match format {
            Format::Jpeg => jpeg::read_header(file)?,
            Format::Png => Self {
                orientation: find_orientation(png_blocks(file)),
                frames: count_chunks(chunks::of_png(file), b"fcTL"),
                ..plain(read_png_size(file)?)
            },
            Format::WebP => Self {
                orientation: find_orientation(webp_blocks(file)),
                frames: count_chunks(chunks::of_webp(file), b"ANMF"),
                is_lossy: chunks::of_webp(file).any(|chunk| chunk.kind == b"VP8 "),
                ..plain(decode::open_webp(file)?.dimensions())
            },
            Format::Gif => {
                let (size, frames) = read_gif(file).map_err(Error::damaged)?;
                Self { frames, ..plain(size) }
            }
            Format::Bmp => plain(decode::open_bmp(file)?.dimensions()),
        })
    }

    /// Reads it as Chromium does, which knows fewer places for the orientation than editors.
    pub fn read_as_browsers(file: &[u8]) -> Result<Self> {
        let header = Self::read(file)?;
        Ok(Self { orientation: find_shown_orientation(file, header.format), has_screen_inks: true, ..header })
    }

    /// The size after it is turned.
    pub fn size(&self) -> Size {
        orientation::turn_size(self.stored_size, self.orientation)
    }
}

/// Refuses a picture with more than `max_pixels`, because a small file can claim gigabytes.
pub fn check_size(size: Size, max_pixels: u64) -> Result<()> {
    let (width, height) = size;
    if count_pixels(size) == 0 {
        return Err(Error::damaged("it has no pixels"));
    }
    if count_pixels(size) > max_pixels || width.max(height) > MAX_SIDE {
        let limit = format!("{:.1} megapixels and {MAX_SIDE} pixels per side", max_pixels as f64 / 1e6);
        return Err(Error::TooLarge(format!("the picture has {width} x {height} pixels: expected at most {limit}")));
    }
    Ok(())
}

fn count_chunks<'a>(chunks: impl Iterator<Item = chunks::Chunk<'a>>, kind: &[u8; 4]) -> usize {
    chunks.filter(|chunk| chunk.kind == kind).take(MAX_FRAMES + 1).count().max(1)
}

/// The decoder refuses the largest pictures without telling their size.
fn read_png_size(file: &[u8]) -> Result<Size> {
    match file.as_chunks().0 {
        [_, _, _, [b'I', b'H', b'D', b'R'], width, height, ..] => {
            Ok((u32::from_be_bytes(*width), u32::from_be_bytes(*height)))
        }
        _ => Err(Error::damaged("it has no header")),
    }
}

/// The header of a GIF has no number of frames, so this skips through them.
fn read_gif(file: &[u8]) -> Result<(Size, usize), gif::DecodingError> {
    let mut options = gif::DecodeOptions::new();
    options.skip_frame_decoding(true);
    let mut decoder = options.read_info(file)?;
    decoder.next_frame_info()?;
    let mut frames = 1;
    while frames <= MAX_FRAMES && matches!(decoder.next_frame_info(), Ok(Some(_))) {
        frames += 1;
    }
    Ok(((decoder.width().into(), decoder.height().into()), frames))
}
