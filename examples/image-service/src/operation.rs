//! The eight operations.
mod corners;
mod overlay; // places and blends a layer
mod qr_code;
mod resize;
mod rotate;
mod slices;
mod text;

use image::RgbaImage;

pub use self::{corners::Radius, overlay::Position, slices::Direction, text::TextStyle};
use crate::{
    error::{Error, Result},
    file_name::FileName,
    picture::{Compression, Format, MAX_PIXELS, Picture, Size, count_pixels, decode, encode},
};

/// An operation with its parameters. Angles are counter-clockwise, from 0 to 360 degrees; opacities are from 0 to 1.
#[derive(Debug)]
pub enum Operation {
    /// Quarter turns swap width and height; other angles keep them.
    Rotate { angle: f64 },
    /// Draws an opaque QR code.
    QrCode { content: String, position: Position },
    /// Makes the corners transparent.
    RoundCorners { radius: Radius },
    /// Shrinks the picture until it fits.
    Thumbnail { bounds: Size },
    /// Draws text.
    TextWatermark { content: String, style: TextStyle, opacity: f64, position: Position },
    /// Draws another picture.
    ImageWatermark { patch: FileName, opacity: f64, position: Position },
    /// Cuts the picture into strips.
    Slices { count: u32, direction: Direction },
    /// Changes the format, which all other operations keep. Without `compression`, WebP is lossy if the source is.
    Convert { format: Format, compression: Option<Compression> },
}

/// An encoded picture.
pub struct OutputFile {
    /// The content of the file.
    pub bytes: Vec<u8>,
    /// Its format.
    pub format: Format,
}

impl Operation {
    /// The second picture that it reads.
    pub fn patch(&self) -> Option<&FileName> {
        if let Self::ImageWatermark { patch, .. } = self { Some(patch) } else { None }
    }

    /// The number of files of its result.
    pub fn file_count(&self) -> usize {
        if let Self::Slices { count, .. } = self { *count as usize } else { 1 }
    }

    /// Applies it to the file `source`. `load` returns the content of a file.
    pub fn run(&self, source: &FileName, load: impl Fn(&FileName) -> Result<Vec<u8>>) -> Result<Vec<OutputFile>> {
        let picture = decode(load(source)?, MAX_PIXELS)?;
        let profile = picture.profile.clone();
        let (format, compression) = match self {
            Self::Convert { format, compression } => (*format, compression.unwrap_or(picture.compression)),
            _ => (picture.format, picture.compression),
        };
        let parts = self.apply(picture, load)?;
        let write = |pixels| Ok(OutputFile { bytes: encode(pixels, &profile, format, compression)?, format });
        parts.into_iter().map(write).collect()
    }

    fn apply(&self, picture: Picture, load: impl Fn(&FileName) -> Result<Vec<u8>>) -> Result<Vec<RgbaImage>> {
        let Picture { mut pixels, profile, .. } = picture;
        let size = pixels.dimensions();
        match self {
            Self::Rotate { angle } => pixels = rotate::rotate(pixels, *angle, size),
            Self::QrCode { content, position } => qr_code::draw(&mut pixels, content, *position)?,
            Self::RoundCorners { radius } => corners::round(&mut pixels, *radius),
            Self::Thumbnail { bounds } => pixels = resize::shrink(pixels, *bounds)?,
            Self::TextWatermark { content, style, opacity, position } => {
                overlay::draw(&mut pixels, &text::render(content, *style, size)?, *position, *opacity)?;
            }
            Self::ImageWatermark { patch, opacity, position } => {
                let patch = decode(load(patch)?, MAX_PIXELS - count_pixels(size));
                let patch = patch.map_err(|cause| Error::Patch(cause.into()))?;
                let mut layer = resize::shrink(patch.pixels, size)?;
                patch.profile.convert(&mut layer, &profile)?;
                overlay::draw(&mut pixels, &layer, *position, *opacity)?;
            }
            Self::Slices { count, direction } => return slices::cut(&pixels, *count, *direction),
            Self::Convert { .. } => {}
        }
        Ok(vec![pixels])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::picture::{
        Compression::{Lossless, Lossy},
        Profile,
        test_files::pattern,
    };

    fn compression_of_result(operation: &Operation, format: Format, compression: Compression) -> Compression {
        let load = |_: &FileName| encode(pattern(), &Profile::default(), format, compression);
        let result = operation.run(&FileName::for_upload(0, "a"), load).unwrap().remove(0);
        assert_eq!(result.format, Format::WebP);
        decode(result.bytes, MAX_PIXELS).unwrap().compression
    }

    #[test]
    fn webp_is_lossy_if_its_source_is() {
        let thumbnail = Operation::Thumbnail { bounds: (20, 20) };
        let convert = Operation::Convert { format: Format::WebP, compression: None };
        assert_eq!(compression_of_result(&thumbnail, Format::WebP, Lossy), Lossy);
        assert_eq!(compression_of_result(&thumbnail, Format::WebP, Lossless), Lossless);
        assert_eq!(compression_of_result(&convert, Format::Jpeg, Lossy), Lossy);
        assert_eq!(compression_of_result(&convert, Format::Png, Lossless), Lossless);
    }

    #[test]
    fn a_conversion_can_choose_the_compression() {
        let convert = |compression| Operation::Convert { format: Format::WebP, compression: Some(compression) };
        assert_eq!(compression_of_result(&convert(Lossless), Format::Jpeg, Lossy), Lossless);
        assert_eq!(compression_of_result(&convert(Lossy), Format::Png, Lossless), Lossy);
    }
}
