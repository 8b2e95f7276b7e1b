//! Decodes HEIC and AVIF: the container HEIF, with pictures in HEVC or AV1.
mod av1;
mod cicp; // colour spaces that are given by numbers
mod hevc;
#[cfg(target_os = "wasi")]
mod no_threads;

use heic_rs::{
    Brand, Grid, Mirror, Nclx, PixelLayout, Rotation, Transform, context::Context, ftyp::FileType, hevc::Frame,
    meta::iref::RefKind, transform::crop_rect,
};
use image::{Rgba, RgbaImage, imageops::crop_imm, metadata::Orientation};

use super::{Profile, Size, check_size, count_pixels, orientation};
use crate::error::{Error, Result};

/// The brands of image sequences, which may contain a still picture as their cover.
const SEQUENCE_BRANDS: [&[u8; 4]; 4] = [b"avis", b"hevc", b"hevx", b"msf1"];
const STILL_BRANDS: [&[u8; 4]; 7] = [b"avif", b"heic", b"heix", b"heim", b"heis", b"mif1", b"mif2"];

/// A coded picture: a tile of a grid, or a whole picture.
struct Tile {
    frame: Frame,
    /// The colour space. The container takes precedence over the coded data.
    cicp: Option<Nclx>,
}

/// What a picture in the container is decoded to.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Channels {
    Color,
    Alpha,
}

/// The colour space of a picture.
struct ColorSpace<'a> {
    cicp: Option<Nclx>,
    icc: Option<&'a [u8]>,
}

/// Whether a file begins like HEIF. Videos have the same container, with other brands.
pub fn recognize(file: &[u8]) -> bool {
    let [length, [b'f', b't', b'y', b'p'], brands @ ..] = file.as_chunks().0 else { return false };
    let count = (u32::from_be_bytes(*length) as usize / 4).saturating_sub(2);
    brands.iter().take(count).any(|brand| STILL_BRANDS.contains(&brand) || SEQUENCE_BRANDS.contains(&brand))
}

/// Decodes the primary picture, without its thumbnails, depth maps and gain maps.
pub fn decode(file: &[u8], max_pixels: u64) -> Result<(RgbaImage, Profile)> {
    if file.as_chunks().0.get(2).is_some_and(|brand| SEQUENCE_BRANDS.contains(&brand)) {
        return Err(Error::Animation);
    }
    // `Context::open` would refuse the brand of AVIF.
    let ftyp = FileType { major: Brand::Mif1, effective: Brand::Mif1, minor_version: 0, compatible_count: 0 };
    let container = Context { file, ftyp, meta: heic_rs::meta::parse(file)? };
    let primary = container.meta.primary;
    let properties = container.props(primary)?;
    let size = container.coded_size(primary, &properties)?;
    check_size(size, max_pixels)?;

    let mut pixels = RgbaImage::from_pixel(size.0, size.1, Rgba([u8::MAX; 4]));
    let space = draw_item(&container, primary, Channels::Color, &mut pixels, max_pixels)?;
    if let Some(alpha) = container.alpha_item(primary)? {
        draw_item(&container, alpha, Channels::Alpha, &mut pixels, max_pixels)?;
        if container.meta.refs.iter().any(|link| link.from == primary && link.kind == RefKind::Other(*b"prem")) {
            pixels.pixels_mut().for_each(divide_by_alpha);
        }
    }
    let icc = match (space.icc, space.cicp) {
        (None, Some(cicp)) => cicp::convert_to_profile(&mut pixels, cicp),
        (icc, _) => icc.map(<[u8]>::to_vec),
    };

    // An orientation in EXIF only repeats the transforms.
    let pixels = properties.transforms.iter().try_fold(pixels, apply_transform)?;
    Ok((pixels, Profile::from_icc(icc)))
}

/// Decodes an item tile by tile, so that a photo of a phone needs little memory beside its pixels.
fn draw_item<'a>(
    container: &Context<'a>,
    item: u32,
    channels: Channels,
    pixels: &mut RgbaImage,
    max_pixels: u64,
) -> Result<ColorSpace<'a>> {
    let (output_width, output_height) = pixels.dimensions();
    let whole = || (Grid { rows: 1, columns: 1, output_width, output_height }, vec![item]);
    let (grid, tile_items) = container.grid(item)?.unwrap_or_else(whole);
    let properties = container.props(item)?;
    let mut space = ColorSpace { cicp: properties.nclx, icc: properties.icc };

    let mut first_size = None;
    for (index, tile_item) in (0..).zip(tile_items) {
        let tile = decode_tile(container, tile_item, space.cicp, max_pixels)?;
        let size = (tile.frame.width, tile.frame.height);
        if size != *first_size.get_or_insert(size) || !covers(&grid, size, pixels.dimensions()) {
            return Err(Error::Unsupported("HEIF whose coded size differs from the size of its picture".to_owned()));
        }
        space = ColorSpace { cicp: tile.cicp, icc: space.icc.or(container.props(tile_item)?.icc) };

        let corner = (index % grid.columns * size.0, index / grid.columns * size.1);
        draw_tile(&tile, channels, corner, pixels)?;
        // Transparency belongs to the whole picture, or to each of its tiles.
        if let Some(alpha) = container.alpha_item(tile_item)?.filter(|_| tile_item != item) {
            draw_tile(&decode_tile(container, alpha, None, count_pixels(size))?, Channels::Alpha, corner, pixels)?;
        }
    }
    Ok(space)
}

/// `cicp` is the colour space of the whole picture, if it is known.
fn decode_tile(container: &Context<'_>, item: u32, cicp: Option<Nclx>, max_pixels: u64) -> Result<Tile> {
    let kind = container.meta.item(item).ok_or(heic_rs::Error::MissingItem(item))?.item_type;
    let properties = container.props(item)?;
    let cicp = cicp.or(properties.nclx);
    match (&kind, &properties.hvcc) {
        (b"hvc1", Some(config)) => hevc::decode(config, &container.item_data(item)?, cicp, max_pixels),
        (b"av01", _) => av1::decode(container.item_data(item)?.into_owned(), cicp, max_pixels),
        _ => Err(Error::Unsupported(format!("HEIF with a picture of type \"{}\"", kind.escape_ascii()))),
    }
}

/// Whether the tiles cover the picture, and none lies outside of it. That also bounds the work.
fn covers(grid: &Grid, tile: Size, picture: Size) -> bool {
    picture.0.div_ceil(tile.0.max(1)) == grid.columns && picture.1.div_ceil(tile.1.max(1)) == grid.rows
}

fn draw_tile(tile: &Tile, channels: Channels, corner: Size, pixels: &mut RgbaImage) -> Result<()> {
    let layout = if channels == Channels::Color { PixelLayout::Rgb8 } else { PixelLayout::Gray8 };
    let samples = heic_rs::color::convert(&tile.frame, None, cicp::choose_matrix(tile.cicp)?, layout, u64::MAX, None)?;
    let target_rows = pixels.rows_mut().skip(corner.1 as usize);
    for (source, target) in samples.data.chunks(samples.row_bytes()).zip(target_rows) {
        let target = target.skip(corner.0 as usize);
        match channels {
            Channels::Color => {
                target.zip(source.as_chunks::<3>().0).for_each(|(pixel, color)| pixel.0[..3].copy_from_slice(color));
            }
            Channels::Alpha => target.zip(source).for_each(|(pixel, alpha)| pixel[3] = *alpha),
        }
    }
    Ok(())
}

fn divide_by_alpha(pixel: &mut Rgba<u8>) {
    let alpha = u32::from(pixel[3].max(1));
    for color in &mut pixel.0[..3] {
        *color = ((u32::from(*color) * 255 + alpha / 2) / alpha).min(255) as u8;
    }
}

fn apply_transform(pixels: RgbaImage, transform: &Transform) -> Result<RgbaImage> {
    let turn = match transform {
        Transform::Crop(aperture) => {
            let (left, top, width, height) = crop_rect(pixels.width(), pixels.height(), *aperture)?;
            return Ok(crop_imm(&pixels, left, top, width, height).to_image());
        }
        Transform::Rotate(Rotation::None) => Orientation::NoTransforms,
        Transform::Rotate(Rotation::Ccw90) => Orientation::Rotate270,
        Transform::Rotate(Rotation::Ccw180) => Orientation::Rotate180,
        Transform::Rotate(Rotation::Ccw270) => Orientation::Rotate90,
        // `heic-rs` names the two values the other way round than libheif and libavif, which write the files.
        Transform::Mirror(Mirror::LeftRight) => Orientation::FlipVertical,
        Transform::Mirror(Mirror::TopBottom) => Orientation::FlipHorizontal,
    };
    Ok(orientation::apply(pixels, turn))
}

impl From<heic_rs::Error> for Error {
    fn from(error: heic_rs::Error) -> Self {
        match error {
            heic_rs::Error::Unsupported(feature) => Self::Unsupported(format!("HEIF: {feature}")),
            other => Self::damaged(other),
        }
    }
}

#[cfg(test)]
mod tests;
