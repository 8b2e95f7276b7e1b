//! The picture of a call, and its limits.

use onrush_picture_files::{
    self as files, Avif, Header, MAX_FRAMES, Pixels, Profile, Size, Window, check_size, count_pixels,
    orientation::{self, turn_size, window_before},
};

use crate::{
    error::{Error, Result},
    http::Body,
    master,
    request::Request,
    svg::{self, Svg},
};

const MAX_FILE_BYTES: usize = 64 << 20;

/// What fits into 512 MiB together with a result: a usual JPEG, any other JPEG, and the other formats.
const MAX_REDUCIBLE_PIXELS: u64 = 110_000_000;
const MAX_JPEG_PIXELS: u64 = 52_000_000;
const MAX_PIXELS: u64 = 34_000_000;

/// Of all frames together. They are decoded by the visitors' browsers.
const MAX_ANIMATION_PIXELS: u64 = 500_000_000;

/// How much wider than a result a reduced picture must be, so that it is as sharp as one from all pixels.
pub const MARGIN: f64 = 1.23;

/// The sizes in eighths at which JPEG is decoded, with their margins. The smallest average their pixels, which blurs
/// more. 4/8 takes longer than 5/8, and 7/8 longer than the full size.
const REDUCTIONS: [(u32, f64); 5] = [(1, 1.6), (2, 1.6), (3, MARGIN), (5, MARGIN), (6, MARGIN)];

pub enum Source {
    File { file: Vec<u8>, header: Header },
    Master(Decoded),
    Svg(Box<Svg>),
    Avif { file: Vec<u8>, avif: Avif },
}

/// The pixels of a file, perhaps reduced, and not yet turned.
pub struct Decoded {
    pub header: Header,
    pub pixels: Pixels,
    pub profile: Profile,
    /// The largest scale that they are enough for, unless they are all there.
    pub max_scale: Option<f64>,
}

impl Source {
    pub fn read(body: &mut Body, request: &mut Request) -> Result<Self> {
        if request.source > MAX_FILE_BYTES {
            let (found, limit) = (request.source >> 20, MAX_FILE_BYTES >> 20);
            return Err(Error::too_large(format!("the file has {found} MiB: expected less than {limit} MiB")));
        }
        let start = body.read(request.source.min(master::SIGNATURE.len()))?;
        let rest = request.source - start.len();
        if start == master::SIGNATURE {
            return master::read(body, rest).map(Self::Master);
        }
        let file = body.append(start, rest)?;
        if svg::recognize(&file) {
            return Svg::read(file, body, request).map(Box::new).map(Self::Svg);
        }
        if let Some(avif) = Avif::read(&file) {
            return Ok(Self::Avif { file, avif });
        }
        Ok(Self::File { header: read_header(&file)?, file })
    }

    /// That of the original. SVG and AVIF have none.
    pub fn header(&self) -> Option<&Header> {
        match self {
            Self::File { header, .. } | Self::Master(Decoded { header, .. }) => Some(header),
            Self::Svg(_) | Self::Avif { .. } => None,
        }
    }

    /// The upright size of the original.
    pub fn size(&self) -> Size {
        match self {
            Self::File { header, .. } | Self::Master(Decoded { header, .. }) => header.size(),
            Self::Svg(svg) => svg.size(),
            Self::Avif { avif, .. } => avif.size,
        }
    }

    pub fn media_type(&self) -> &'static str {
        match self {
            Self::File { header, .. } | Self::Master(Decoded { header, .. }) => header.format.media_type(),
            Self::Svg(_) => svg::MEDIA_TYPE,
            Self::Avif { .. } => Avif::MEDIA_TYPE,
        }
    }
}

/// Refuses what exceeds a limit.
pub fn read_header(file: &[u8]) -> Result<Header> {
    let header = Header::read_as_browsers(file)?;
    let max_pixels = match header.format {
        files::Format::Jpeg if header.is_reducible => MAX_REDUCIBLE_PIXELS,
        files::Format::Jpeg => MAX_JPEG_PIXELS,
        _ => MAX_PIXELS,
    };
    check_size(header.stored_size, max_pixels)?;
    if header.frames > MAX_FRAMES || header.frames as u64 * count_pixels(header.stored_size) > MAX_ANIMATION_PIXELS {
        let megapixels = MAX_ANIMATION_PIXELS / 1_000_000;
        let limit = format!("{MAX_FRAMES} frames, with {megapixels} megapixels together");
        return Err(Error::too_large(format!("the animation is too long: expected at most {limit}")));
    }
    Ok(header)
}

impl Decoded {
    /// Decodes enough for results with up to `scale` pixels for each one of the file.
    pub fn new(file: &[u8], header: Header, scale: f64) -> Result<Self> {
        let mut reductions = REDUCTIONS.iter().map(|(eighths, margin)| (*eighths, f64::from(*eighths) / 8.0 / margin));
        let reduction = reductions.find(|(_, max_scale)| header.format == files::Format::Jpeg && scale <= *max_scale);
        let (pixels, profile) = files::decode_reduced(file, &header, reduction.map_or(8, |(eighths, _)| eighths))?;
        Ok(Self { header, pixels, profile, max_scale: reduction.map(|(_, max_scale)| max_scale) })
    }

    /// Scales a window of the upright picture, and leaves planes as they are.
    pub fn resize(&self, window: Window, size: Size) -> Result<Pixels> {
        let turn = self.header.orientation;
        Ok(self.pixels.resize(window_before(window, turn), turn_size(size, turn))?.turn(turn))
    }

    /// Scales a window of the upright picture.
    pub fn to_rgba(&self, window: Window, size: Size) -> Result<image::RgbaImage> {
        let turn = self.header.orientation;
        Ok(orientation::apply(self.pixels.to_rgba(window_before(window, turn), turn_size(size, turn))?, turn))
    }
}
