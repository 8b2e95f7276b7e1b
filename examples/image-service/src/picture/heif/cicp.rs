//! Colour spaces by their code points (CICP, ITU-T H.273), which HEIF files have instead of a profile or beside one.

use heic_rs::{MatrixCoefficients, Nclx, Range};
use image::RgbaImage;
use moxcms::{CicpColorPrimaries, CicpProfile, ColorProfile, TransferCharacteristics};

use crate::error::{Error, Result};

const UNSPECIFIED: u8 = 2;

/// The white of paper in HDR, as a share of the 10,000 cd/m² that PQ reaches (ITU-R BT.2408).
const PQ_WHITE: f64 = 203.0 / 10_000.0;

/// Light above this share of white is compressed, so that highlights of HDR are not clipped.
const KNEE: f64 = 0.6;

/// Replaces the date of a generated profile, so that a result always has the same bytes.
const PROFILE_DATE: [u8; 12] = [0x07, 0xD0, 0, 1, 0, 1, 0, 0, 0, 0, 0, 0];

pub fn from_codes(primaries: u8, transfer: u8, matrix: u8, is_full_range: bool) -> Nclx {
    Nclx {
        primaries: primaries.into(),
        transfer: transfer.into(),
        matrix: MatrixCoefficients::from_code(matrix.into()),
        matrix_code: matrix.into(),
        range: if is_full_range { Range::Full } else { Range::Limited },
    }
}

/// How to convert YCbCr to RGB. A file that does not say is read like JPEG, as in libheif and libavif.
pub fn choose_matrix(cicp: Option<Nclx>) -> Result<Nclx> {
    let cicp = cicp.unwrap_or_else(|| from_codes(UNSPECIFIED, UNSPECIFIED, UNSPECIFIED, true));
    match cicp.matrix {
        MatrixCoefficients::Unspecified => Ok(Nclx { matrix: MatrixCoefficients::Bt601, ..cicp }),
        MatrixCoefficients::Other(code) => Err(Error::Unsupported(format!("HEIF with the colour matrix {code}"))),
        _ => Ok(cicp),
    }
}

/// Gives the pixels the tone curve of sRGB, and returns the profile of their primaries unless they are those of sRGB.
pub fn convert_to_profile(pixels: &mut RgbaImage, cicp: Nclx) -> Option<Vec<u8>> {
    if let Some(table) = u8::try_from(cicp.transfer).ok().and_then(|code| tone_table(code.try_into().ok()?)) {
        for pixel in pixels.pixels_mut() {
            pixel.0[..3].iter_mut().for_each(|color| *color = table[usize::from(*color)]);
        }
    }
    create_profile(u8::try_from(cicp.primaries).ok()?.try_into().ok()?)
}

/// `None` for the curves that can be shown like sRGB: those of television, and HLG, which was designed for that.
fn tone_table(transfer: TransferCharacteristics) -> Option<[u8; 256]> {
    use TransferCharacteristics::{Bt470Bg, Linear, Log100, Log100sqrt10, Smpte428, Smpte2084, Srgb};

    matches!(transfer, Bt470Bg | Linear | Log100 | Log100sqrt10 | Smpte428 | Smpte2084).then(|| {
        std::array::from_fn(|sample| {
            let light = transfer.linearize(sample as f64 / 255.0);
            let light = if transfer == Smpte2084 { compress_highlights(light / PQ_WHITE) } else { light };
            (Srgb.gamma(light.min(1.0)) * 255.0).round() as u8
        })
    })
}

/// Reinhard's curve above the knee: it begins with slope 1 and approaches white.
fn compress_highlights(light: f64) -> f64 {
    let excess = (light - KNEE).max(0.0);
    light.min(KNEE) + excess / (1.0 + excess / (1.0 - KNEE))
}

fn create_profile(color_primaries: CicpColorPrimaries) -> Option<Vec<u8>> {
    use CicpColorPrimaries::{Bt709, Reserved, Unspecified};

    if matches!(color_primaries, Bt709 | Reserved | Unspecified) {
        return None;
    }
    let mut profile = ColorProfile::new_from_cicp(CicpProfile {
        color_primaries,
        transfer_characteristics: TransferCharacteristics::Srgb,
        matrix_coefficients: moxcms::MatrixCoefficients::Identity,
        full_range: true,
    });
    profile.media_white_point = Some(profile.white_point);
    let mut icc = profile.encode().ok()?;
    icc.get_mut(24..36)?.copy_from_slice(&PROFILE_DATE);
    Some(icc)
}

#[cfg(test)]
mod tests {
    use image::Rgba;

    use super::*;
    use crate::picture::Profile;

    #[test]
    fn wide_primaries_become_a_profile() {
        let mut pixels = RgbaImage::from_pixel(1, 1, Rgba([200, 60, 40, 77]));
        assert_eq!(convert_to_profile(&mut pixels, from_codes(1, 13, 6, true)), None);
        let display_p3 = Profile::from_icc(convert_to_profile(&mut pixels, from_codes(12, 13, 6, true)));

        let mut expected = pixels.clone();
        let reference = Profile::from_icc(ColorProfile::new_display_p3().encode().ok());
        reference.convert(&mut expected, &Profile::default()).unwrap();
        display_p3.convert(&mut pixels, &Profile::default()).unwrap();
        assert!(pixels.iter().zip(expected.iter()).all(|(found, right)| found.abs_diff(*right) <= 1), "{pixels:?}");
    }

    #[test]
    fn hdr_keeps_its_midtones_and_highlights() {
        // In PQ, 97 is a grey card, 148 the white of paper, and 192 five times as bright.
        let mut pixels = RgbaImage::from_pixel(1, 1, Rgba([97, 148, 192, 97]));
        convert_to_profile(&mut pixels, from_codes(9, 16, 9, true));
        assert!(matches!(pixels[(0, 0)].0, [95..=120, 225..=240, 248..=254, 97]), "{pixels:?}");
    }
}
