//! Decodes a still picture in AV1.

use heic_rs::{ChromaFormat, Nclx, hevc::Frame};
use re_rav1d::{Decoder, Picture, PixelLayout, PlanarImageComponent, Settings, pixel::YUVRange};

use super::{Tile, cicp};
use crate::{
    error::{Error, Result},
    picture::Size,
};

/// `cicp` is the colour space that the container names.
pub fn decode(data: Vec<u8>, cicp: Option<Nclx>, max_pixels: u64) -> Result<Tile> {
    let picture = run_decoder(data, max_pixels).map_err(|_| Error::damaged("invalid AV1 data"))?;
    Ok(Tile { frame: copy_frame(&picture), cicp: cicp.or_else(|| Some(read_cicp(&picture))) })
}

fn run_decoder(data: Vec<u8>, max_pixels: u64) -> Result<Picture, re_rav1d::Error> {
    // The decoder would panic.
    if data.is_empty() {
        return Err(re_rav1d::Error::InvalidArgument);
    }
    let mut settings = Settings::new();
    settings.set_n_threads(1);
    settings.set_max_frame_delay(1);
    // Of a progressive picture, only the final layer.
    settings.set_all_layers(false);
    settings.set_frame_size_limit(max_pixels.try_into().unwrap_or(u32::MAX));

    let mut decoder = Decoder::with_settings(&settings)?;
    match decoder.send_data(data, None, None, None) {
        // `Again` means that there is a picture before the end of the data.
        Ok(()) | Err(re_rav1d::Error::Again) => decoder.get_picture(),
        Err(error) => Err(error),
    }
}

fn copy_frame(picture: &Picture) -> Frame {
    let (width, height) = (picture.width(), picture.height());
    let chroma = match picture.pixel_layout() {
        PixelLayout::I400 => ChromaFormat::Monochrome,
        PixelLayout::I420 => ChromaFormat::Yuv420,
        PixelLayout::I422 => ChromaFormat::Yuv422,
        PixelLayout::I444 => ChromaFormat::Yuv444,
    };
    let chroma_size = chroma.chroma_size(width, height);
    Frame {
        width,
        height,
        bit_depth: picture.bit_depth() as u8,
        chroma,
        y: copy_plane(picture, PlanarImageComponent::Y, (width, height)),
        cb: copy_plane(picture, PlanarImageComponent::U, chroma_size),
        cr: copy_plane(picture, PlanarImageComponent::V, chroma_size),
        y_stride: width,
        c_stride: chroma_size.0,
    }
}

/// A grey picture has planes of colour without a size.
fn copy_plane(picture: &Picture, component: PlanarImageComponent, (width, height): Size) -> Vec<u16> {
    let width = width as usize;
    let mut samples = Vec::with_capacity(width * height as usize);
    if width == 0 {
        return samples;
    }
    for row in picture.plane(component).chunks(picture.stride(component) as usize) {
        if picture.bit_depth() == 8 {
            samples.extend(row[..width].iter().copied().map(u16::from));
        } else {
            samples.extend(row.as_chunks().0[..width].iter().copied().map(u16::from_ne_bytes));
        }
    }
    samples
}

fn read_cicp(picture: &Picture) -> Nclx {
    cicp::from_codes(
        picture.color_primaries() as u8,
        picture.transfer_characteristic() as u8,
        picture.matrix_coefficients() as u8,
        picture.color_range() == YUVRange::Full,
    )
}
