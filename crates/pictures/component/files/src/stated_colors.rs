//! The colour spaces that PNG and BMP files state, with the precedence that Chromium gives them.

use moxcms::{
    Chromaticity, CicpProfile, ColorPrimaries, ColorProfile, MatrixCoefficients, ToneReprCurve,
    TransferCharacteristics, XyY,
};

use crate::{Profile, chunks::before_png_pixels};

/// Many programs write about 2.2 when they mean sRGB. Without primaries, a gamma within this share of it is ignored.
const NEUTRAL_GAMMA_TOLERANCE: f32 = 0.05;

/// `embedded` is that of the chunk `iCCP`.
pub fn find_png_profile(file: &[u8], embedded: Profile) -> Profile {
    let chunk = |kind| before_png_pixels(file, kind);
    if let Some(profile) = chunk(b"cICP").and_then(read_code_points) {
        return profile;
    }
    if embedded.icc().is_some() || chunk(b"sRGB").is_some() {
        return embedded;
    }
    chunk(b"gAMA").and_then(|gamma| read_gamma(gamma, chunk(b"cHRM"))).unwrap_or_default()
}

/// `None` also for HDR.
fn read_code_points(chunk: &[u8]) -> Option<Profile> {
    use TransferCharacteristics::{Bt601, Bt709, Bt202010bit, Bt202012bit, Hlg, Smpte2084};

    let &[primaries, transfer, 0, 1] = chunk else { return None };
    let transfer_characteristics = transfer.try_into().ok().filter(|it| !matches!(it, Hlg | Smpte2084))?;
    let profile = ColorProfile::new_from_cicp(CicpProfile {
        color_primaries: primaries.try_into().ok()?,
        transfer_characteristics,
        matrix_coefficients: MatrixCoefficients::Identity,
        full_range: true,
    });
    let stated = profile.red_trc.clone()?;
    // These describe a camera. Its pictures are meant for the screen of ITU-R BT.1886.
    let is_of_television = matches!(transfer_characteristics, Bt709 | Bt601 | Bt202010bit | Bt202012bit);
    Some(Profile::with_curve(profile, if is_of_television { power_curve(2.4) } else { stated }))
}

fn read_gamma(gamma: &[u8], chromaticities: Option<&[u8]>) -> Option<Profile> {
    let read = |chunk: &[u8]| -> Vec<f32> {
        chunk.as_chunks().0.iter().map(|number| u32::from_be_bytes(*number) as f32 / 100_000.0).collect()
    };
    let encoding = read(gamma).first().copied().filter(|gamma| (0.01..100.0).contains(gamma))?;
    let mut profile = ColorProfile::new_srgb();
    match chromaticities.map(read).unwrap_or_default()[..] {
        [x, y, red_x, red_y, green_x, green_y, blue_x, blue_y] if y > 0.0 && green_y > 0.0 => {
            let [red, green, blue] =
                [(red_x, red_y), (green_x, green_y), (blue_x, blue_y)].map(|(x, y)| Chromaticity { x, y });
            profile
                .update_rgb_colorimetry(XyY { x: x.into(), y: y.into(), yb: 1.0 }, ColorPrimaries { red, green, blue });
        }
        _ if (encoding * 2.2 - 1.0).abs() < NEUTRAL_GAMMA_TOLERANCE => return None,
        _ => {}
    }
    Some(Profile::with_curve(profile, power_curve(1.0 / encoding)))
}

fn power_curve(exponent: f32) -> ToneReprCurve {
    ToneReprCurve::Parametric(vec![exponent])
}

/// The profile that a header of version 5 may embed.
pub fn find_bmp_profile(file: &[u8]) -> Profile {
    let read = || {
        let header = file.get(14..)?;
        let fields = header.as_chunks().0.first_chunk::<31>()?;
        let [length, start, size] = [0, 28, 29].map(|field| u32::from_le_bytes(fields[field]) as usize);
        header.get(start..)?.get(..size).filter(|_| length >= 124 && &fields[14] == b"DEBM").map(<[u8]>::to_vec)
    };
    Profile::from_icc(read())
}
