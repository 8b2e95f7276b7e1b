//! Decodes a still picture in HEVC.

use heic_rs::{ChromaFormat, Nclx, hevc, props::hvcc::HevcConfig};
use scuffle_h265::SpsNALUnit;

use super::{Tile, cicp};
use crate::{
    error::{Error, Result},
    picture::check_size,
};

/// `cicp` is the colour space that the container names.
pub fn decode(config: &HevcConfig<'_>, data: &[u8], cicp: Option<Nclx>, max_pixels: u64) -> Result<Tile> {
    let parameter_sets = config.parameter_sets();
    let info = hevc::probe(&parameter_sets)?;
    check_size((info.width, info.height), max_pixels)?;
    // The decoder accepts these, but misreads them. Some cameras write them, phones do not.
    if matches!(info.chroma, ChromaFormat::Yuv422 | ChromaFormat::Yuv444) {
        return Err(Error::Unsupported("HEIC with the chroma sampling 4:2:2 or 4:4:4".to_owned()));
    }
    let frame = hevc::decode_still(&parameter_sets, &config.split_nals(data)?)?;
    Ok(Tile { frame, cicp: cicp.or_else(|| parameter_sets.into_iter().find_map(read_cicp)) })
}

/// Photos of iPhones name their range and matrix only in the sequence parameter set, where `heic-rs` skips them.
fn read_cicp(parameter_set: &[u8]) -> Option<Nclx> {
    let signal = SpsNALUnit::parse(parameter_set).ok()?.rbsp.vui_parameters?.video_signal_type;
    Some(cicp::from_codes(
        signal.colour_primaries,
        signal.transfer_characteristics,
        signal.matrix_coeffs,
        signal.video_full_range_flag,
    ))
}
