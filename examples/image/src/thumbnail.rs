//! Picture in, picture out. No HTTP here.

use std::io::Cursor;

use fast_image_resize::{ResizeOptions, Resizer};
use image::{
    DynamicImage, ExtendedColorType, ImageDecoder, ImageEncoder, ImageError, ImageFormat, ImageReader, Limits, Rgb,
    RgbImage, Rgba,
    codecs::{jpeg::JpegEncoder, png::PngEncoder, webp::WebPEncoder},
    error::LimitErrorKind,
    metadata::Orientation,
};

use crate::{
    Problem,
    progressive::decode_halved,
    query::{Fit, Query},
};

/// Maximum number of pixels of a picture, because a file of a few kilobytes can claim gigabytes. iPhones take pictures
/// with 5712 x 4284 pixels.
pub const MAX_PIXELS: u64 = 25_000_000;
/// The most memory for decoding one picture, in bytes.
const MAX_DECODE: u64 = 80 << 20;

/// A decoded picture, and what its file says about it.
struct Decoded {
    pixels: DynamicImage,
    format: ImageFormat,
    /// Cameras store how they were held instead of turning the picture.
    orientation: Orientation,
    /// The colour profile (ICC). Without it, the colours of most phones look washed out.
    profile: Option<Vec<u8>>,
}

/// Makes a thumbnail; gives back its bytes and their content type.
pub fn thumbnail(picture: &[u8], query: &Query) -> Result<(Vec<u8>, &'static str), Problem> {
    let Decoded { pixels, format, orientation, profile } = decode(picture, query)?;
    // Turning needs a second copy of the pixels, so the thumbnail is turned and not the picture.
    let mut small = resize(pixels, &before_turning(query, orientation))?;
    small.apply_orientation(orientation);
    encode(&small, query.format.unwrap_or(format), query.quality, profile)
}

/// The query for a picture that is turned later: a quarter turn swaps its sides.
fn before_turning(query: &Query, orientation: Orientation) -> Query {
    match orientation {
        Orientation::Rotate90 | Orientation::Rotate270 | Orientation::Rotate90FlipH | Orientation::Rotate270FlipH => {
            Query { width: query.height, height: query.width, ..*query }
        }
        Orientation::NoTransforms
        | Orientation::Rotate180
        | Orientation::FlipHorizontal
        | Orientation::FlipVertical => *query,
    }
}

fn decode(picture: &[u8], query: &Query) -> Result<Decoded, Problem> {
    let reader = ImageReader::new(Cursor::new(picture)).with_guessed_format().map_err(|_| not_a_picture())?;
    let format = reader.format().ok_or_else(not_a_picture)?;
    if !matches!(format, ImageFormat::Jpeg | ImageFormat::Png | ImageFormat::WebP) {
        return Err(not_a_picture());
    }
    let mut decoder = reader.into_decoder().map_err(decode_problem)?;
    let (width, height) = decoder.dimensions();
    let pixels = u64::from(width) * u64::from(height);
    if pixels > MAX_PIXELS || decoder.total_bytes() > MAX_DECODE {
        return Err(Problem::TooLarge(format!(
            "the picture has {width} x {height} pixels; at most {MAX_PIXELS} pixels and {} MiB decoded are taken",
            MAX_DECODE >> 20
        )));
    }
    let mut limits = Limits::default();
    limits.max_alloc = Some(MAX_DECODE);
    decoder.set_limits(limits).map_err(decode_problem)?;
    let orientation = decoder.orientation().unwrap_or(Orientation::NoTransforms);
    let profile = decoder.icc_profile().unwrap_or_default();
    let halved = query.width.max(query.height).and_then(|side| decode_halved(picture, side));
    let pixels = halved.map_or_else(|| DynamicImage::from_decoder(decoder), Ok).map_err(decode_problem)?;
    Ok(Decoded { pixels, format, orientation, profile })
}

fn not_a_picture() -> Problem {
    Problem::NoPicture("the body is not a JPEG, PNG or WebP picture".to_owned())
}

fn decode_problem(error: ImageError) -> Problem {
    match error {
        ImageError::Limits(limit) if !matches!(limit.kind(), LimitErrorKind::Unsupported { .. }) => {
            Problem::TooLarge(format!("the picture is too large: {limit}"))
        }
        other => Problem::NoPicture(format!("the picture cannot be read: {other}")),
    }
}

fn resize(picture: DynamicImage, query: &Query) -> Result<DynamicImage, Problem> {
    let (own_width, own_height) = (picture.width(), picture.height());
    let most = (query.width.unwrap_or(u32::MAX), query.height.unwrap_or(u32::MAX));
    // Lanczos, with the machine's vectors, which WebAssembly has too.
    let whole = ResizeOptions::new();
    let ((width, height), options) = match (query.fit, query.width, query.height) {
        (Fit::Cover, Some(width), Some(height)) => ((width, height), whole.fit_into_destination(None)),
        (Fit::Exact, Some(width), Some(height)) => ((width, height), whole),
        // One side alone says all there is to say about the proportions.
        _ if own_width <= most.0 && own_height <= most.1 => return Ok(picture),
        _ => (inside((own_width, own_height), most), whole),
    };
    let mut small = DynamicImage::new(width, height, picture.color());
    let resized = Resizer::new().resize(&picture, &mut small, &options);
    resized.map_err(|error| Problem::NoPicture(format!("the picture cannot be resized: {error}")))?;
    Ok(small)
}

/// The largest size with the proportions of `own` that is not larger than `most`.
fn inside(own: (u32, u32), most: (u32, u32)) -> (u32, u32) {
    let scale = |own: u32, most: u32| f64::from(most.min(own)) / f64::from(own);
    let scale = scale(own.0, most.0).min(scale(own.1, most.1));
    let side = |own: u32| (f64::from(own) * scale).round().max(1.0) as u32;
    (side(own.0), side(own.1))
}

fn encode(
    picture: &DynamicImage,
    format: ImageFormat,
    quality: u8,
    profile: Option<Vec<u8>>,
) -> Result<(Vec<u8>, &'static str), Problem> {
    let mut bytes = Vec::new();
    let (width, height) = (picture.width(), picture.height());
    let written = match format {
        ImageFormat::Jpeg => {
            let encoder = with_profile(JpegEncoder::new_with_quality(&mut bytes, quality), profile, RGB);
            encoder.write_image(&on_white(picture), width, height, ExtendedColorType::Rgb8)
        }
        ImageFormat::WebP => {
            let encoder = with_profile(WebPEncoder::new_lossless(&mut bytes), profile, RGB);
            encoder.write_image(&picture.to_rgba8(), width, height, ExtendedColorType::Rgba8)
        }
        _ => {
            let space = if picture.color().has_color() { RGB } else { GRAY };
            let encoder = with_profile(PngEncoder::new(&mut bytes), profile, space);
            encoder.write_image(picture.as_bytes(), width, height, picture.color().into())
        }
    };
    written.map_err(|error| Problem::NoPicture(format!("the thumbnail cannot be written: {error}")))?;
    let content_type = match format {
        ImageFormat::Jpeg => "image/jpeg",
        ImageFormat::WebP => "image/webp",
        _ => "image/png",
    };
    Ok((bytes, content_type))
}

/// Colour spaces, as profiles name them at [`SPACE`].
const RGB: &[u8] = b"RGB ";
const GRAY: &[u8] = b"GRAY";
const SPACE: std::ops::Range<usize> = 16..20;

/// Adds a profile, if it is for the colour space of the thumbnail. That of a picture for print, for example, is not:
/// the decoder has converted its four colours.
fn with_profile<E: ImageEncoder>(mut encoder: E, profile: Option<Vec<u8>>, space: &[u8]) -> E {
    if let Some(profile) = profile.filter(|profile| profile.get(SPACE) == Some(space)) {
        // All three formats have profiles.
        let _ = encoder.set_icc_profile(profile);
    }
    encoder
}

/// The pixels for a format without transparency.
fn on_white(picture: &DynamicImage) -> RgbImage {
    if !picture.color().has_alpha() {
        return picture.to_rgb8();
    }
    let pixels = picture.to_rgba8();
    RgbImage::from_fn(picture.width(), picture.height(), |x, y| {
        let Rgba([red, green, blue, alpha]) = *pixels.get_pixel(x, y);
        let alpha = u32::from(alpha);
        let blend = |color: u8| ((u32::from(color) * alpha + 255 * (255 - alpha) + 127) / 255) as u8;
        Rgb([blend(red), blend(green), blend(blue)])
    })
}

#[cfg(test)]
mod tests {
    use image::{GenericImageView, RgbaImage};

    use super::*;

    fn picture(width: u32, height: u32, format: ImageFormat) -> Vec<u8> {
        let pixels = RgbaImage::from_fn(width, height, |x, y| Rgba([x as u8, y as u8, 100, 255]));
        encode(&DynamicImage::from(pixels), format, 90, None).unwrap().0
    }

    fn size_of(query: &str, picture: &[u8]) -> (u32, u32) {
        let (bytes, _) = thumbnail(picture, &Query::parse(query, None).unwrap()).unwrap();
        image::load_from_memory(&bytes).unwrap().dimensions()
    }

    #[test]
    fn every_fit_gives_the_promised_size() {
        let wide = picture(400, 200, ImageFormat::Png);
        assert_eq!(size_of("w=100&h=100", &wide), (100, 50));
        assert_eq!(size_of("w=100&h=100&fit=cover", &wide), (100, 100));
        assert_eq!(size_of("w=100&h=100&fit=exact", &wide), (100, 100));
        assert_eq!(size_of("h=100", &wide), (200, 100));
        assert_eq!(size_of("w=1000", &wide), (400, 200), "inside never enlarges");
    }

    #[test]
    fn formats_go_in_and_out() {
        for from in [ImageFormat::Jpeg, ImageFormat::Png, ImageFormat::WebP] {
            for (to, content_type) in [("jpeg", "image/jpeg"), ("png", "image/png"), ("webp", "image/webp")] {
                let query = Query::parse(&format!("w=20&format={to}"), None).unwrap();
                let (bytes, said) = thumbnail(&picture(50, 50, from), &query).unwrap();
                assert_eq!(said, content_type);
                assert_eq!(image::guess_format(&bytes).unwrap().to_mime_type(), content_type);
            }
        }
    }

    #[test]
    fn no_picture_and_a_picture_bomb_are_refused() {
        let query = Query::parse("", None).unwrap();
        assert!(matches!(thumbnail(b"hello", &query), Err(Problem::NoPicture(_))));
        let cut = &picture(50, 50, ImageFormat::Png)[..60];
        assert!(matches!(thumbnail(cut, &query), Err(Problem::NoPicture(_))));
        let bomb = claim_size(picture(50, 50, ImageFormat::Png), 60_000, 60_000);
        assert!(matches!(thumbnail(&bomb, &query), Err(Problem::TooLarge(_))));
    }

    #[test]
    fn the_pictures_of_iphones_are_not_too_large() {
        let small = encode(&DynamicImage::from(RgbImage::new(50, 50)), ImageFormat::Png, 90, None).unwrap().0;
        let outcome = thumbnail(&claim_size(small, 5712, 4284), &Query::parse("", None).unwrap());
        // Its pixels are missing, but it was decoded.
        assert!(matches!(outcome, Err(Problem::NoPicture(_))), "{outcome:?}");
    }

    #[test]
    fn transparent_pixels_are_white_in_a_jpeg() {
        let pixels = RgbaImage::from_pixel(50, 50, Rgba([0, 0, 0, 0]));
        let transparent = encode(&DynamicImage::from(pixels), ImageFormat::Png, 90, None).unwrap().0;
        let (bytes, _) = thumbnail(&transparent, &Query::parse("w=20&format=jpeg", None).unwrap()).unwrap();
        assert_eq!(image::load_from_memory(&bytes).unwrap().get_pixel(10, 10), Rgba([255; 4]));
    }

    #[test]
    fn the_colour_profile_is_kept_if_it_fits() {
        let profile = |space: &[u8]| [&[7_u8; 16][..], space, &[7; 108]].concat();
        let picture = DynamicImage::from(RgbImage::new(50, 50));
        for (space, is_kept) in [(RGB, true), (&b"CMYK"[..], false), (GRAY, false)] {
            let mut png = Vec::new();
            let mut encoder = PngEncoder::new(&mut png);
            encoder.set_icc_profile(profile(space)).unwrap();
            encoder.write_image(picture.as_bytes(), 50, 50, ExtendedColorType::Rgb8).unwrap();
            for format in ["jpeg", "png", "webp"] {
                let query = Query::parse(&format!("w=20&format={format}"), None).unwrap();
                let (bytes, _) = thumbnail(&png, &query).unwrap();
                let reader = ImageReader::new(Cursor::new(bytes)).with_guessed_format().unwrap();
                let found = reader.into_decoder().unwrap().icc_profile().unwrap();
                assert_eq!(found, is_kept.then(|| profile(space)), "{format}");
            }
        }
    }

    #[test]
    fn a_picture_is_turned_as_its_camera_says() {
        // Little-endian, with one entry: the orientation (0x0112) is 6, a quarter turn.
        let exif = b"II*\0\x08\0\0\0\x01\0\x12\x01\x03\0\x01\0\0\0\x06\0\0\0\0\0\0\0";
        let mut jpeg = Vec::new();
        let mut encoder = JpegEncoder::new_with_quality(&mut jpeg, 90);
        encoder.set_exif_metadata(exif.to_vec()).unwrap();
        encoder.write_image(&RgbImage::new(400, 200), 400, 200, ExtendedColorType::Rgb8).unwrap();
        assert_eq!(size_of("w=100&h=100", &jpeg), (50, 100));
        assert_eq!(size_of("w=20&h=100&fit=exact", &jpeg), (20, 100));
        assert_eq!(size_of("w=1000", &jpeg), (200, 400));
    }

    /// Changes the size in the head of a PNG, but not its pixels.
    fn claim_size(mut png: Vec<u8>, width: u32, height: u32) -> Vec<u8> {
        png[16..20].copy_from_slice(&width.to_be_bytes());
        png[20..24].copy_from_slice(&height.to_be_bytes());
        let crc = crc32(&png[12..29]);
        png[29..33].copy_from_slice(&crc.to_be_bytes());
        png
    }

    fn crc32(bytes: &[u8]) -> u32 {
        !bytes.iter().fold(u32::MAX, |crc, byte| {
            (0..8).fold(crc ^ u32::from(*byte), |crc, _| (crc >> 1) ^ (0xEDB8_8320 & (crc & 1).wrapping_neg()))
        })
    }
}
