//! Writes an animated WebP with libwebp, which stores what changes, and chooses for each frame whether that is lossy.

use std::{mem::MaybeUninit, ptr, ptr::NonNull, slice};

use image::RgbaImage;
use libwebp_sys::{
    WEBP_MUX_ABI_VERSION, WebPAnimEncoder, WebPAnimEncoderAdd, WebPAnimEncoderAssemble, WebPAnimEncoderDelete,
    WebPAnimEncoderNewInternal, WebPAnimEncoderOptionsInitInternal, WebPConfig, WebPData, WebPFree, WebPPicture,
    WebPPictureFree, WebPPictureImportRGBA,
};

use super::frames::AnimationWriter;
use crate::{
    Error, LOSSLESS, Result, Size,
    webp::{FAST_METHOD, wrong_version},
};

/// The longest frame that the format has.
const MAX_MILLISECONDS: u32 = 0xFF_FFFF;

pub struct WebPWriter {
    encoder: NonNull<WebPAnimEncoder>,
    config: WebPConfig,
    /// When the next frame begins.
    milliseconds: i32,
}

impl WebPWriter {
    pub fn new((width, height): Size, plays: u16, quality: u8) -> Result<Self> {
        let mut config = WebPConfig::new().map_err(|()| wrong_version())?;
        // Without loss, the quality is the effort.
        config.quality = if quality < LOSSLESS { quality.into() } else { 50.0 };
        config.lossless = (quality == LOSSLESS).into();
        config.method = FAST_METHOD;

        let version = WEBP_MUX_ABI_VERSION as i32;
        let mut options = MaybeUninit::zeroed();
        // SAFETY: the options are integers, for which zero is valid. The encoder copies them.
        let encoder = unsafe {
            WebPAnimEncoderOptionsInitInternal(options.as_mut_ptr(), version);
            let mut options = options.assume_init();
            options.anim_params.loop_count = plays.into();
            options.anim_params.bgcolor = 0;
            options.allow_mixed = (quality < LOSSLESS).into();
            // No key frames: browsers do not seek.
            options.kmax = 0;
            WebPAnimEncoderNewInternal(width as i32, height as i32, &raw const options, version)
        };
        Ok(Self { encoder: NonNull::new(encoder).ok_or_else(failure)?, config, milliseconds: 0 })
    }
}

impl AnimationWriter for WebPWriter {
    fn push(&mut self, pixels: RgbaImage, milliseconds: u32) -> Result<()> {
        let mut picture = WebPPicture::new().map_err(|()| wrong_version())?;
        (picture.width, picture.height, picture.use_argb) = (pixels.width() as i32, pixels.height() as i32, 1);
        // SAFETY: the pixels have `height` rows of `4 * width` bytes. The import copies them, and so does the encoder.
        let is_added = unsafe {
            let is_added = WebPPictureImportRGBA(&raw mut picture, pixels.as_ptr(), 4 * picture.width) != 0
                && WebPAnimEncoderAdd(self.encoder.as_ptr(), &raw mut picture, self.milliseconds, &self.config) != 0;
            WebPPictureFree(&raw mut picture);
            is_added
        };
        self.milliseconds = self.milliseconds.saturating_add_unsigned(milliseconds.min(MAX_MILLISECONDS));
        is_added.then_some(()).ok_or_else(failure)
    }

    fn finish(self: Box<Self>) -> Result<Vec<u8>> {
        let encoder = self.encoder.as_ptr();
        let mut data = WebPData { bytes: ptr::null(), size: 0 };
        // SAFETY: a call without a frame ends the last one. After a success, `data` owns `size` bytes at `bytes`.
        unsafe {
            if WebPAnimEncoderAdd(encoder, ptr::null_mut(), self.milliseconds, ptr::null()) == 0
                || WebPAnimEncoderAssemble(encoder, &raw mut data) == 0
            {
                return Err(failure());
            }
            let file = slice::from_raw_parts(data.bytes, data.size).to_vec();
            WebPFree(data.bytes.cast_mut().cast());
            Ok(file)
        }
    }
}

impl Drop for WebPWriter {
    fn drop(&mut self) {
        // SAFETY: nothing else has the encoder.
        unsafe { WebPAnimEncoderDelete(self.encoder.as_ptr()) }
    }
}

fn failure() -> Error {
    Error::internal("the encoder of WebP animations has failed")
}
