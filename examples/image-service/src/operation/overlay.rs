//! Places a layer on a picture and blends the two.

use image::{Rgba, RgbaImage};

use crate::{
    error::{Error, Result},
    picture::Size,
};

/// Where a layer is on a picture.
#[derive(Debug, Clone, Copy)]
pub enum Position {
    /// 1 in requests.
    UpperLeft,
    /// 2 in requests.
    UpperRight,
    /// 3 in requests.
    Centre,
    /// 4 in requests.
    LowerLeft,
    /// 5 in requests.
    LowerRight,
    /// The x and y of the layer's upper left corner.
    Pixel(u32, u32),
}

impl Position {
    /// The pixel of the picture at the layer's upper left corner.
    pub(super) fn locate(self, layer: Size, (width, height): Size) -> Result<(u32, u32)> {
        let right = width.saturating_sub(layer.0);
        let bottom = height.saturating_sub(layer.1);
        match self {
            Self::UpperLeft => Ok((0, 0)),
            Self::UpperRight => Ok((right, 0)),
            Self::Centre => Ok((right / 2, bottom / 2)),
            Self::LowerLeft => Ok((0, bottom)),
            Self::LowerRight => Ok((right, bottom)),
            Self::Pixel(x, y) if x < width && y < height => Ok((x, y)),
            Self::Pixel(x, y) => Err(Error::BadRequest(format!(
                "invalid position [{x}, {y}]: expected a pixel of the picture, which has {width} x {height}"
            ))),
        }
    }
}

/// Draws a layer. What extends beyond the picture is cut off.
pub fn draw(pixels: &mut RgbaImage, layer: &RgbaImage, position: Position, opacity: f64) -> Result<()> {
    let (left, top) = position.locate(layer.dimensions(), pixels.dimensions())?;
    for (row, layer_row) in pixels.rows_mut().skip(top as usize).zip(layer.rows()) {
        for (below, above) in row.skip(left as usize).zip(layer_row) {
            blend(below, *above, opacity as f32);
        }
    }
    Ok(())
}

/// Porter and Duff's "source over", for straight alpha.
pub fn blend(below: &mut Rgba<u8>, above: Rgba<u8>, opacity: f32) {
    let upper = f32::from(above[3]) / 255.0 * opacity;
    if upper <= 0.0 {
        return;
    }
    let lower = f32::from(below[3]) / 255.0 * (1.0 - upper);
    let alpha = upper + lower;
    for channel in 0..3 {
        below[channel] = ((f32::from(above[channel]) * upper + f32::from(below[channel]) * lower) / alpha + 0.5) as u8;
    }
    below[3] = (alpha * 255.0 + 0.5) as u8;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_layer_is_cut_at_the_edge() {
        let mut pixels = RgbaImage::from_pixel(2, 2, Rgba([0, 0, 0, 255]));
        let layer = RgbaImage::from_pixel(2, 2, Rgba([200, 0, 0, 255]));
        draw(&mut pixels, &layer, Position::Pixel(1, 1), 0.5).unwrap();
        assert_eq!(pixels.pixels().map(|pixel| pixel[0]).collect::<Vec<_>>(), [0, 0, 0, 100]);
        assert!(draw(&mut pixels, &layer, Position::Pixel(2, 0), 0.5).is_err());
    }

    #[test]
    fn a_transparent_pixel_adds_no_colour() {
        let mut below = Rgba([0, 255, 0, 0]);
        blend(&mut below, Rgba([200, 0, 0, 255]), 0.5);
        assert_eq!(below, Rgba([200, 0, 0, 128]));
    }
}
