//! The encodings in which a file is stored beside its plain content.

use std::{
    io::{self, Write as _},
    ops::RangeInclusive,
};

use brotli::enc::BrotliEncoderParams;
use flate2::{Compression, write::GzEncoder};

use crate::media_type::is_compressible;

/// Smaller files gain less than their further headers cost. Larger ones would slow the deploy down.
const COMPRESSED_SIZES: RangeInclusive<u64> = 256..=32 << 20;

/// The two highest qualities take about ten times as long.
const BROTLI_QUALITY: i32 = 9;

/// At [`BROTLI_QUALITY`], an encoder first clears a table of 32 MiB, which takes longer than a small file does. At this
/// quality the table has 2 MiB.
const SMALL_FILE_BROTLI_QUALITY: i32 = 6;
const SMALL_FILE_BYTES: usize = 64 << 10;

/// With a smaller window, the encoder takes the large table at every quality.
const BROTLI_WINDOW_BITS: RangeInclusive<u32> = 17..=22;

/// The encodings that save at least a tenth of a file.
pub(crate) struct Encodings {
    pub(crate) brotli: Option<Vec<u8>>,
    pub(crate) gzip: Option<Vec<u8>>,
}

impl Encodings {
    pub(crate) fn are_tried(path: &str, size: u64) -> bool {
        COMPRESSED_SIZES.contains(&size) && is_compressible(path)
    }

    pub(crate) fn new(plain: &[u8]) -> Self {
        let is_worthwhile = |compressed: &Vec<u8>| compressed.len() < plain.len() / 10 * 9;
        let gzip = compress_gzip(plain).ok().filter(is_worthwhile);
        let brotli = gzip.as_ref().and_then(|_| compress_brotli(plain).ok()).filter(is_worthwhile);
        Self { brotli, gzip }
    }
}

fn compress_gzip(plain: &[u8]) -> io::Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
    encoder.write_all(plain)?;
    encoder.finish()
}

/// For content that is compressed once and sent often.
///
/// # Errors
/// The encoder fails.
pub fn compress_brotli(mut plain: &[u8]) -> io::Result<Vec<u8>> {
    let window_bits = (plain.len().max(1).ilog2() + 1).clamp(*BROTLI_WINDOW_BITS.start(), *BROTLI_WINDOW_BITS.end());
    let parameters = BrotliEncoderParams {
        quality: if plain.len() < SMALL_FILE_BYTES { SMALL_FILE_BROTLI_QUALITY } else { BROTLI_QUALITY },
        lgwin: window_bits.cast_signed(),
        size_hint: plain.len(),
        ..BrotliEncoderParams::default()
    };
    let mut compressed = Vec::new();
    brotli::BrotliCompress(&mut plain, &mut compressed, &parameters)?;
    Ok(compressed)
}
