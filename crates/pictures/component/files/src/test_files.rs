//! The files in `samples`, which other encoders have made from one pattern.

use std::{fs, path::Path};

use image::{Rgba, RgbaImage};

use crate::{Format, Header, Pixels, Profile, Result, decode, encode, orientation};

/// What `examples/image-service/samples/make.py` draws. Its sides are odd, and each turn of it is another picture.
pub fn pattern() -> RgbaImage {
    RgbaImage::from_fn(75, 67, |x, y| Rgba([(20 + 3 * x) as u8, (230 - 3 * y) as u8, (40 + x + y) as u8, 255]))
}

pub fn sample(name: &str) -> Vec<u8> {
    fs::read(Path::new(env!("CARGO_MANIFEST_DIR")).join("samples").join(name)).unwrap()
}

/// The upright pixels of a file.
pub fn read(file: &[u8]) -> Result<RgbaImage> {
    let header = Header::read(file)?;
    Ok(orientation::apply(decode(file, &header)?.0, header.orientation))
}

pub fn write(pixels: RgbaImage, format: Format) -> Vec<u8> {
    encode(Pixels::Rgba(pixels), &Profile::default(), format, 90).unwrap()
}

/// Compares the colours, with what a lossy format changes but not what a wrong matrix or range would.
pub fn assert_shows_pattern(pixels: &RgbaImage, name: &str) {
    let pattern = pattern();
    assert_eq!(pixels.dimensions(), pattern.dimensions(), "{name}");
    let colors = pixels.iter().zip(pattern.iter()).enumerate().filter(|(index, _)| index % 4 != 3);
    let errors: Vec<_> = colors.map(|(_, (found, expected))| usize::from(found.abs_diff(*expected))).collect();
    let mean = errors.iter().sum::<usize>() as f64 / errors.len() as f64;
    let max = errors.into_iter().max().unwrap();
    assert!(mean < 2.5 && max < 20, "{name}: the mean error is {mean:.1}, the largest {max}");
}
