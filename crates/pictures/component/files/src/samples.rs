//! Converts decoded samples to RGBA with 8 bits. This happens in place, because a copy would double the memory.

use image::{ColorType, RgbaImage};

use super::{Size, count_pixels};

/// Receives the output of a decoder.
pub struct Samples {
    buffer: Vec<u8>,
    size: Size,
    color: ColorType,
}

impl Samples {
    /// `color` has 8 or 16 bits per channel.
    pub fn new(size: Size, color: ColorType) -> Self {
        let bytes = count_pixels(size) as usize * usize::from(color.bytes_per_pixel().max(4));
        Self { buffer: vec![0; bytes], size, color }
    }

    /// Where the decoder writes.
    pub fn as_mut_bytes(&mut self) -> &mut [u8] {
        &mut self.buffer[..count_pixels(self.size) as usize * usize::from(self.color.bytes_per_pixel())]
    }

    pub fn into_rgba(mut self) -> RgbaImage {
        let pixels = count_pixels(self.size) as usize;
        let channels = self.color.channel_count();
        if self.color.bytes_per_pixel() > channels {
            narrow(self.as_mut_bytes());
        }
        self.buffer.truncate(pixels * 4);
        self.buffer.shrink_to_fit();
        match channels {
            1 => widen(&mut self.buffer, |[gray]| [gray, gray, gray, u8::MAX]),
            2 => widen(&mut self.buffer, |[gray, alpha]| [gray, gray, gray, alpha]),
            3 => widen(&mut self.buffer, |[red, green, blue]| [red, green, blue, u8::MAX]),
            _ => {}
        }
        RgbaImage::from_raw(self.size.0, self.size.1, self.buffer).expect("the buffer has four bytes per pixel")
    }
}

/// Rounds samples of 16 bits to 8, which then fill the first half of the buffer.
fn narrow(buffer: &mut [u8]) {
    for index in 0..buffer.len() / 2 {
        let sample = u16::from_ne_bytes([buffer[2 * index], buffer[2 * index + 1]]);
        buffer[index] = ((u32::from(sample) + 128) / 257) as u8;
    }
}

/// Spreads pixels of `N` bytes over the buffer. It begins with the last, so that none is overwritten before it is read.
fn widen<const N: usize>(buffer: &mut [u8], to_rgba: impl Fn([u8; N]) -> [u8; 4]) {
    for index in (0..buffer.len() / 4).rev() {
        let pixel = to_rgba(buffer.as_chunks().0[index]);
        buffer.as_chunks_mut().0[index] = pixel;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_layouts_become_rgba() {
        let wide = |samples: &[u16]| samples.iter().flat_map(|sample| (sample * 257).to_ne_bytes()).collect();
        for (color, bytes, expected) in [
            (ColorType::L8, vec![1, 2], [1, 1, 1, 255, 2, 2, 2, 255]),
            (ColorType::La16, wide(&[1, 2, 3, 255]), [1, 1, 1, 2, 3, 3, 3, 255]),
            (ColorType::Rgb8, vec![1, 2, 3, 4, 5, 6], [1, 2, 3, 255, 4, 5, 6, 255]),
            (ColorType::Rgb16, wide(&[1, 2, 3, 4, 5, 6]), [1, 2, 3, 255, 4, 5, 6, 255]),
        ] {
            let mut samples = Samples::new((2, 1), color);
            samples.as_mut_bytes().copy_from_slice(&bytes);
            assert_eq!(samples.into_rgba().into_raw(), expected, "{color:?}");
        }
    }
}
