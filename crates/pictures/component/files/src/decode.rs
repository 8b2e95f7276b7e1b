//! Reads the pixels of files, as they are stored. Of an animation, it is the first frame.

use std::{borrow::Cow, io::Cursor};

use image::{
    ImageDecoder, Limits, RgbaImage,
    codecs::{bmp::BmpDecoder, gif::GifDecoder, png::PngDecoder, webp::WebPDecoder},
};

use crate::{
    Format, Header, Pixels, Profile, Result, jpeg,
    samples::Samples,
    stated_colors::{find_bmp_profile, find_png_profile},
    webp::HAS_METADATA,
};

/// What a decoder may allocate beside its output.
const MAX_DECODER_BYTES: u64 = 256 << 20;

const WEBP_FLAGS_OFFSET: usize = 20;

/// Decodes all pixels, to 8 bits per channel with straight alpha.
pub fn decode(file: &[u8], header: &Header) -> Result<(RgbaImage, Profile)> {
    match header.format {
        Format::Jpeg => jpeg::decode(file, 8, header.has_screen_inks),
        Format::Png => {
            let (pixels, profile) = read(PngDecoder::with_limits(Cursor::new(file), limits())?)?;
            Ok((pixels, find_png_profile(file, profile)))
        }
        Format::WebP => read(open_webp(file)?),
        Format::Gif => read(GifDecoder::new(Cursor::new(file))?),
        Format::Bmp => Ok((read(open_bmp(file)?)?.0, find_bmp_profile(file))),
    }
}

/// Decodes at least `eighths` (1 to 8) of the width and height, in the form that takes the least time.
pub fn decode_reduced(file: &[u8], header: &Header, eighths: u32) -> Result<(Pixels, Profile)> {
    if header.format == Format::Jpeg {
        return jpeg::decode_reduced(file, eighths, header.has_screen_inks);
    }
    decode(file, header).map(|(pixels, profile)| (Pixels::Rgba(pixels), profile))
}

fn read(mut decoder: impl ImageDecoder) -> Result<(RgbaImage, Profile)> {
    decoder.set_limits(limits())?;
    // The pixels are used even if the profile is invalid.
    let icc = decoder.icc_profile().unwrap_or_default();
    let profile = Profile::of_samples(icc, decoder.color_type().has_color());
    let mut samples = Samples::new(decoder.dimensions(), decoder.color_type());
    decoder.read_image(samples.as_mut_bytes())?;
    Ok((samples.into_rgba(), profile))
}

pub(crate) fn open_webp(file: &[u8]) -> Result<WebPDecoder<Cursor<Cow<'_, [u8]>>>> {
    let mut file = Cow::Borrowed(file);
    // The decoder refuses a file that announces EXIF or XMP without having it, as some do after it was removed.
    if let [_, _, _, [b'V', b'P', b'8', b'X'], _, [flags, ..], ..] = file.as_chunks().0
        && flags & HAS_METADATA != 0
    {
        file.to_mut()[WEBP_FLAGS_OFFSET] &= !HAS_METADATA;
    }
    Ok(WebPDecoder::new(Cursor::new(file))?)
}

pub(crate) fn open_bmp(file: &[u8]) -> Result<impl ImageDecoder> {
    Ok(BmpDecoder::new(Cursor::new(file))?)
}

pub(crate) fn limits() -> Limits {
    let mut limits = Limits::default();
    limits.max_alloc = Some(MAX_DECODER_BYTES);
    limits
}

#[cfg(test)]
mod tests {
    use image::Rgba;

    use super::*;
    use crate::{
        Error, check_size,
        test_files::{read, write},
    };

    const FORMATS: [Format; 5] = [Format::Jpeg, Format::Png, Format::WebP, Format::Gif, Format::Bmp];

    fn file(format: Format) -> Vec<u8> {
        write(RgbaImage::from_fn(64, 48, |x, y| Rgba([(x * y) as u8, (x * 37) as u8, (y * y) as u8, 255])), format)
    }

    #[test]
    fn each_format_is_read_back() {
        for format in FORMATS {
            let header = Header::read(&file(format)).unwrap();
            assert_eq!((header.format, header.size(), header.frames), (format, (64, 48), 1));
            assert_eq!(read(&file(format)).unwrap().dimensions(), (64, 48));
        }
    }

    #[test]
    fn half_a_file_is_damaged() {
        for format in FORMATS {
            let whole = file(format);
            let error = read(&whole[..whole.len() / 2]).err();
            assert!(matches!(error, Some(Error::Damaged(_))), "{format:?}: {error:?}");
        }
    }

    #[test]
    fn one_pixel_above_the_limit_is_too_large() {
        assert!(check_size((64, 48), 64 * 48).is_ok());
        assert!(matches!(check_size((64, 48), 64 * 48 - 1), Err(Error::TooLarge(_))));
    }
}
