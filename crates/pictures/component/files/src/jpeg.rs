//! Decodes JPEG. A reduced size saves most of the work that follows the Huffman codes.
mod layout;

use std::borrow::Cow;

use image::{GrayImage, RgbaImage};
use libjpeg_turbo_rs::{
    ColorSpace, DecodeLimits, Decoder, PixelFormat, ScalingFactor, tj3::TjHandle, yuv_plane_height, yuv_plane_width,
};

use self::layout::{End, Layout};
use crate::{
    Error, Format, Header, MAX_SIDE, Pixels, Plane, Profile, Result, Window,
    color::{convert_cmyk, show_cmyk},
    metadata::{Block, find_orientation},
};

const END_OF_IMAGE: [u8; 2] = [0xFF, 0xD9];

/// Each scan visits all blocks, and may take only a few bytes. Encoders write about ten.
const MAX_SCANS: usize = 100;

pub fn read_header(file: &[u8]) -> Result<Header> {
    let complete = complete(file)?;
    let decoder = open(&complete)?;
    let frame = decoder.header();
    Ok(Header {
        format: Format::Jpeg,
        stored_size: (frame.width.into(), frame.height.into()),
        orientation: find_orientation(list_metadata(file)),
        frames: 1,
        is_lossy: true,
        is_reducible: has_usual_planes(&decoder) && !decoder.has_multiple_scans(),
        has_screen_inks: false,
    })
}

pub fn list_metadata(file: &[u8]) -> Vec<Block<'_>> {
    Layout::read(file).metadata
}

pub fn decode(file: &[u8], eighths: u32, has_screen_inks: bool) -> Result<(RgbaImage, Profile)> {
    let file = complete(file)?;
    let mut decoder = open(&file)?;
    if has_finer_color(&decoder) {
        return decode_unusual_planes(decoder);
    }
    let components = decoder.header().components.len();
    let has_inks = components == 4;
    decoder.set_output_format(if has_inks { PixelFormat::Cmyk } else { PixelFormat::Rgba });
    decoder.set_scale(scaling_factor(eighths)?);
    let mut image = decoder.decode_image()?;
    if has_inks {
        // Files follow Adobe, which stores the amounts of ink inverted.
        image.data.iter_mut().for_each(|sample| *sample = !*sample);
        let convert = if has_screen_inks { show_cmyk } else { convert_cmyk };
        convert(&mut image.data, image.icc_profile.take().as_deref())?;
    }
    let pixels = RgbaImage::from_raw(image.width as u32, image.height as u32, image.data);
    Ok((pixels.ok_or_else(Error::truncated)?, Profile::of_samples(image.icc_profile, components > 1)))
}

/// Leaves a usual photo in its planes.
pub fn decode_reduced(file: &[u8], eighths: u32, has_screen_inks: bool) -> Result<(Pixels, Profile)> {
    let file = complete(file)?;
    let decoder = open(&file)?;
    if !has_usual_planes(&decoder) {
        return decode(&file, eighths, has_screen_inks).map(|(pixels, profile)| (Pixels::Rgba(pixels), profile));
    }
    let factor = scaling_factor(eighths)?;
    let mut handle = TjHandle::new();
    handle.set_scaling_factor(factor.num(), factor.denom())?;
    let (mut samples, width, height, subsampling) = handle.decompress_to_yuv_planes(&file)?;

    let frame = decoder.header();
    let mut take_plane = |index: usize| {
        let (across, down) = if index == 0 { (1, 1) } else { subsampling.sampling_factors() };
        let extent = |side: u16, step: u8| f64::from(side) * f64::from(eighths) / 8.0 / f64::from(step);
        let size = (yuv_plane_width(index, width, subsampling), yuv_plane_height(index, height, subsampling));
        let samples = GrayImage::from_raw(size.0 as u32, size.1 as u32, std::mem::take(&mut samples[index]));
        let extent = (extent(frame.width, across), extent(frame.height, down));
        samples.map(|samples| Plane { samples, extent }).ok_or_else(Error::truncated)
    };
    let planes = [take_plane(0)?, take_plane(1)?, take_plane(2)?];
    Ok((Pixels::Planes(planes), Profile::from_icc(decoder.icc_profile().unwrap_or_default())))
}

/// The library does not convert such a file to RGB.
fn has_finer_color(decoder: &Decoder<'_>) -> bool {
    let [luma, others @ ..] = &decoder.header().components[..] else { return false };
    decoder.jpeg_color_space() == ColorSpace::YCbCr
        && others.iter().any(|color| {
            color.horizontal_sampling > luma.horizontal_sampling || color.vertical_sampling > luma.vertical_sampling
        })
}

fn decode_unusual_planes(decoder: Decoder<'_>) -> Result<(RgbaImage, Profile)> {
    let profile = Profile::from_icc(decoder.icc_profile().unwrap_or_default());
    let raw = decoder.decode_raw()?;
    // All planes cover the same whole blocks, and the finest one has a sample for each pixel.
    let share = |side: usize, sides: &[usize]| side as f64 / sides.iter().copied().max().unwrap_or(1) as f64;
    let (across, down) = (share(raw.width, &raw.plane_widths), share(raw.height, &raw.plane_heights));
    let sizes = raw.plane_widths.iter().zip(&raw.plane_heights);
    let planes = raw.planes.into_iter().zip(sizes).filter_map(|(samples, (&width, &height))| {
        let extent = (width as f64 * across, height as f64 * down);
        Some(Plane { samples: GrayImage::from_raw(width as u32, height as u32, samples)?, extent })
    });
    let planes = planes.collect::<Vec<_>>().try_into().map_err(|_| Error::truncated())?;
    Ok((Pixels::Planes(planes).to_rgba(Window::WHOLE, (raw.width as u32, raw.height as u32))?, profile))
}

/// Adds the end marker that some phones leave out. The decoder then notices if the last scan is too short.
fn complete(file: &[u8]) -> Result<Cow<'_, [u8]>> {
    match Layout::read(file).end {
        End::Found => Ok(file.into()),
        End::Unmarked { offset } => Ok([&file[..offset], &END_OF_IMAGE].concat().into()),
        End::Truncated => Err(Error::truncated()),
    }
}

fn open(file: &[u8]) -> Result<Decoder<'_>> {
    let (max_width, max_height) = (MAX_SIDE as usize, MAX_SIDE as usize);
    let limits = DecodeLimits { max_width, max_height, max_scans: MAX_SCANS, ..DecodeLimits::default() };
    Ok(Decoder::new_with_limits(file, limits)?)
}

fn has_usual_planes(decoder: &Decoder<'_>) -> bool {
    let frame = decoder.header();
    let sampling: Vec<_> = frame.components.iter().map(|it| (it.horizontal_sampling, it.vertical_sampling)).collect();
    matches!(sampling[..], [(1 | 2, 1 | 2), (1, 1), (1, 1)])
        && decoder.jpeg_color_space() == ColorSpace::YCbCr
        && frame.precision == 8
        && !frame.is_lossless
}

/// The library knows only fractions in lowest terms.
fn scaling_factor(eighths: u32) -> Result<ScalingFactor> {
    let shift = eighths.trailing_zeros().min(3);
    ScalingFactor::try_new(eighths >> shift, 8 >> shift).map_err(Error::internal)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_files::{assert_shows_pattern, read, sample};

    /// Each kind of scan.
    const SCANS: [&str; 6] = [
        "baseline.jpg",
        "progressive.jpg",
        "restarts.jpg",
        "three-scans.jpg",
        "sampling-3x1.jpg",
        "sampling-mixed.jpg",
    ];

    #[test]
    fn any_sampling_and_coding_is_read() {
        let others = ["sampling-fine-chroma.jpg", "sampling-1x4.jpg", "sampling-2-and-4.jpg", "arithmetic.jpg"];
        for name in SCANS.into_iter().chain(others) {
            assert_shows_pattern(&read(&sample(name)).unwrap(), name);
            let (pixels, _) = decode_reduced(&sample(name), 6, false).unwrap();
            assert_shows_pattern(&pixels.to_rgba(Window::WHOLE, (75, 67)).unwrap(), name);
        }
    }

    #[test]
    fn a_complete_file_needs_no_end_marker() {
        for name in SCANS {
            let file = sample(name);
            let expected = read(&file).unwrap();
            let unmarked = file.strip_suffix(&END_OF_IMAGE).unwrap();
            for trailer in [&b""[..], b"\xFF", &[0; 100], b"a video\xFF\x12\xFF\xC4\xFF\xD9 SEFT"] {
                let found = read(&[unmarked, trailer].concat());
                assert!(found.is_ok_and(|pixels| pixels == expected), "{name} + {}", trailer.escape_ascii());
            }
        }
    }

    #[test]
    fn a_file_that_lacks_any_of_its_pixels_is_refused() {
        for name in SCANS.into_iter().chain(["arithmetic.jpg"]) {
            let file = sample(name);
            let expected = read(&file).unwrap();
            // Scans and restart intervals begin at markers, so all cuts near one are tried.
            let is_near_marker = |length: usize| file[length.saturating_sub(2)..length + 2].contains(&0xFF);
            for length in (3..file.len() - 2).filter(|length| length % 23 == 0 || is_near_marker(*length)) {
                match read(&file[..length]) {
                    Ok(pixels) => assert!(pixels == expected, "{name} with {length} bytes"),
                    Err(error) => {
                        assert!(matches!(error, Error::Damaged(_)), "{name} with {length} bytes: {error}");
                        assert!(decode_reduced(&file[..length], 2, false).is_err(), "{name} with {length} bytes");
                    }
                }
            }
        }
    }

    #[test]
    fn the_end_of_a_thumbnail_is_not_the_end_of_the_picture() {
        let mut file = sample("progressive.jpg");
        file.splice(2..2, *b"\xFF\xE1\x00\x06\xFF\xDA\xFF\xD9\x00\xFF");
        assert!(read(&file[..file.len() - 20]).is_err());
        assert_eq!(Layout::read(&[&file[..], b"a video"].concat()).end, End::Found);
    }
}
