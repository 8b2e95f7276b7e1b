//! Colour profiles (ICC). A picture keeps its profile where its format allows, so that wide gamuts are not clipped.

use std::sync::Arc;

use moxcms::{
    ColorProfile, DataColorSpace, Layout, ToneReprCurve, TransferCharacteristics, Transform8BitExecutor,
    TransformOptions,
};

use crate::{Error, Result};

/// Larger profiles are ignored. Those for print, which are the largest, have up to 3 MiB.
const MAX_PROFILE_BYTES: usize = 4 << 20;

/// Pixels are converted through a buffer of this size, instead of a second picture.
const CHUNK_BYTES: usize = 64 << 10;

/// For CMYK without a profile: coated paper by CGATS TR 001. From Clinton Ingram's Compact ICC Profiles, CC0.
const DEFAULT_PRESS: &[u8] = include_bytes!("../press.icc");

/// Replaces the date of a generated profile, so that a result always has the same bytes.
const PROFILE_DATE: [u8; 12] = [0x07, 0xD0, 0, 1, 0, 1, 0, 0, 0, 0, 0, 0];

/// An RGB colour space. The default is sRGB.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Profile(Option<Vec<u8>>);

impl Profile {
    /// The profile of a file. One that is invalid or not for RGB counts as sRGB, as in browsers.
    pub fn from_icc(icc: Option<Vec<u8>>) -> Self {
        Self(icc.filter(|icc| parse(icc, DataColorSpace::Rgb).is_some()))
    }

    /// The same for a file whose samples are grey unless it `has_color`. Only then a profile for grey counts.
    pub(crate) fn of_samples(icc: Option<Vec<u8>>, has_color: bool) -> Self {
        let gray = icc.as_deref().filter(|_| !has_color).and_then(|icc| parse(icc, DataColorSpace::Gray)?.gray_trc);
        gray.map_or_else(|| Self::from_icc(icc), |curve| Self::with_curve(ColorProfile::new_srgb(), curve))
    }

    /// The primaries of a profile with another tone curve.
    pub(crate) fn with_curve(mut profile: ColorProfile, curve: ToneReprCurve) -> Self {
        [profile.red_trc, profile.green_trc, profile.blue_trc] = [(); 3].map(|()| Some(curve.clone()));
        (profile.cicp, profile.description) = (None, None);
        let mut icc = profile.encode().ok();
        if let Some(date) = icc.as_mut().and_then(|icc| icc.get_mut(24..36)) {
            date.copy_from_slice(&PROFILE_DATE);
        }
        Self::from_icc(icc)
    }

    /// What a file has to contain.
    pub fn icc(&self) -> Option<&[u8]> {
        self.0.as_deref()
    }

    /// Converts RGBA pixels to another colour space. They stay as they are if the profiles permit no conversion.
    pub fn convert(&self, pixels: &mut [u8], target: &Self) -> Result<()> {
        if self == target {
            return Ok(());
        }
        create_transform(&self.parsed(), &target.parsed()).map_or(Ok(()), |transform| apply(&*transform, pixels))
    }

    fn parsed(&self) -> ColorProfile {
        self.icc().and_then(|icc| parse(icc, DataColorSpace::Rgb)).unwrap_or_else(ColorProfile::new_srgb)
    }
}

/// Converts amounts of four inks to opaque sRGB, by the printer's profile if it is usable.
pub fn convert_cmyk(pixels: &mut [u8], icc: Option<&[u8]>) -> Result<()> {
    let srgb = ColorProfile::new_srgb();
    let mut profiles = icc.into_iter().chain([DEFAULT_PRESS]).filter_map(|icc| parse(icc, DataColorSpace::Cmyk));
    let (to_screen, to_print) = profiles
        .find_map(|profile| Some((create_transform(&profile, &srgb)?, create_transform(&srgb, &profile))))
        .ok_or_else(|| Error::internal("the default profile for CMYK is invalid"))?;
    // Black in the inks that the profile prints it with; all of them if it does not say.
    let mut black = if to_print.is_some() { [0, 0, 0, u8::MAX] } else { [u8::MAX; 4] };
    to_print.iter().chain([&to_screen]).try_for_each(|transform| apply(&**transform, &mut black))?;
    apply(&*to_screen, pixels)?;
    compensate_black_point(pixels, black[1]);
    pixels.iter_mut().skip(3).step_by(4).for_each(|alpha| *alpha = u8::MAX);
    Ok(())
}

/// The same as Chromium does it: only by the file's own profile, and else as if the inks were ideal.
pub fn show_cmyk(pixels: &mut [u8], icc: Option<&[u8]>) -> Result<()> {
    let profile = icc.and_then(|icc| parse(icc, DataColorSpace::Cmyk));
    let to_screen = profile.and_then(|profile| create_transform(&profile, &ColorProfile::new_srgb()));
    to_screen.iter().try_for_each(|transform| apply(&**transform, pixels))?;
    for [colors @ .., last] in pixels.as_chunks_mut::<4>().0 {
        if to_screen.is_none() {
            *colors = colors.map(|ink| ((u16::from(!ink) * u16::from(!*last) + 127) / 255) as u8);
        }
        *last = u8::MAX;
    }
    Ok(())
}

/// The darkest colour of a print is a grey. Stretches linear light so that it becomes the black of a screen.
fn compensate_black_point(samples: &mut [u8], darkest: u8) {
    let to_linear = |sample: u8| TransferCharacteristics::Srgb.linearize(f64::from(sample) / 255.0);
    // A limit for profiles whose inks are not dark at all.
    let black = to_linear(darkest.min(128));
    let table: [u8; 256] = std::array::from_fn(|sample| {
        let stretched = (to_linear(sample as u8) - black).max(0.0) / (1.0 - black);
        (TransferCharacteristics::Srgb.gamma(stretched) * 255.0).round() as u8
    });
    samples.iter_mut().for_each(|sample| *sample = table[usize::from(*sample)]);
}

fn parse(icc: &[u8], space: DataColorSpace) -> Option<ColorProfile> {
    if icc.len() > MAX_PROFILE_BYTES {
        return None;
    }
    ColorProfile::new_from_slice(icc).ok().filter(|profile| profile.color_space == space)
}

/// A transform of pixels with four channels: RGBA or CMYK.
fn create_transform(source: &ColorProfile, target: &ColorProfile) -> Option<Arc<Transform8BitExecutor>> {
    source.create_transform_8bit(Layout::Rgba, target, Layout::Rgba, TransformOptions::default()).ok()
}

fn apply(transform: &Transform8BitExecutor, pixels: &mut [u8]) -> Result<()> {
    let mut buffer = vec![0; CHUNK_BYTES];
    for chunk in pixels.chunks_mut(CHUNK_BYTES) {
        let source = &mut buffer[..chunk.len()];
        source.copy_from_slice(chunk);
        transform.transform(source, chunk).map_err(Error::internal)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn display_p3_is_more_saturated_in_srgb() {
        let display_p3 = Profile::from_icc(ColorProfile::new_display_p3().encode().ok());
        let mut pixel = [200, 60, 40, 77];
        display_p3.convert(&mut pixel, &Profile::default()).unwrap();
        assert!(pixel[0] > 210 && pixel[1] < 50 && pixel[2] < 30 && pixel[3] == 77, "{pixel:?}");
    }

    #[test]
    fn the_darkest_ink_becomes_black_and_paper_stays_white() {
        let mut samples = [30, 40, 255];
        compensate_black_point(&mut samples, 40);
        assert_eq!(samples, [0, 0, 255]);
    }

    #[test]
    fn an_invalid_profile_is_srgb() {
        assert_eq!(Profile::from_icc(Some(vec![7; 200])), Profile::default());
    }
}
