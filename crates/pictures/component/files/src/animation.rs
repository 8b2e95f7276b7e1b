//! Copies animations without their metadata, or converts them frame by frame.
mod frames;
mod gif_writer;
mod webp_writer;

pub use self::frames::convert;
use crate::{
    Error, Format, Header, Result,
    chunks::{self, Chunk},
    webp::{HAS_METADATA, write_chunk},
};

/// The chunks that decide how a file looks.
const PNG_CHUNKS: [&[u8; 4]; 13] = [
    b"IHDR", b"PLTE", b"tRNS", b"iCCP", b"sRGB", b"gAMA", b"cHRM", b"cICP", b"acTL", b"fcTL", b"IDAT", b"fdAT", b"IEND",
];
const WEBP_CHUNKS: [&[u8; 4]; 4] = [b"VP8X", b"ICCP", b"ANIM", b"ANMF"];

/// Returns a file of the same format and size. Its frames are not decoded.
pub fn copy(file: &[u8], header: &Header) -> Result<Vec<u8>> {
    match header.format {
        Format::Gif => copy_gif(file, header.frames),
        Format::Png => copy_png(file),
        Format::WebP => copy_webp(file),
        Format::Jpeg | Format::Bmp => Err(Error::internal("this format has no animations")),
    }
}

fn copy_gif(file: &[u8], frames: usize) -> Result<Vec<u8>> {
    let mut options = gif::DecodeOptions::new();
    options.skip_frame_decoding(true);
    options.check_frame_consistency(true);
    let mut decoder = options.read_info(file).map_err(Error::damaged)?;
    let palette = decoder.global_palette().unwrap_or_default();
    let mut encoder =
        gif::Encoder::new(Vec::new(), decoder.width(), decoder.height(), palette).map_err(Error::damaged)?;
    encoder.set_repeat(decoder.repeat()).map_err(Error::internal)?;
    for _ in 0..frames {
        let frame = decoder.read_next_frame().map_err(Error::damaged)?.ok_or_else(Error::truncated)?;
        encoder.write_lzw_pre_encoded_frame(frame).map_err(Error::damaged)?;
    }
    encoder.into_inner().map_err(Error::internal)
}

fn copy_png(file: &[u8]) -> Result<Vec<u8>> {
    if chunks::of_png(file).last().is_none_or(|chunk| chunk.kind != b"IEND") {
        return Err(Error::truncated());
    }
    let mut copy = file[..8].to_vec();
    for Chunk { kind, content } in chunks::of_png(file).filter(|chunk| PNG_CHUNKS.contains(&chunk.kind)) {
        copy.extend((content.len() as u32).to_be_bytes());
        let start = copy.len();
        copy.extend(kind);
        copy.extend(content);
        copy.extend(crc32fast::hash(&copy[start..]).to_be_bytes());
    }
    Ok(copy)
}

fn copy_webp(file: &[u8]) -> Result<Vec<u8>> {
    let length = u32::from_le_bytes(file.as_chunks().0[1]) as usize;
    let file = file.get(..length.saturating_add(8)).ok_or_else(Error::truncated)?;
    let mut content = b"WEBP".to_vec();
    for chunk in chunks::of_webp(file).filter(|chunk| WEBP_CHUNKS.contains(&chunk.kind)) {
        match (chunk.kind, chunk.content) {
            (b"VP8X", [flags, rest @ ..]) => {
                write_chunk(&mut content, b"VP8X", &[&[flags & !HAS_METADATA], rest].concat())
            }
            _ => write_chunk(&mut content, chunk.kind, chunk.content),
        }
    }
    let mut copy = Vec::new();
    write_chunk(&mut copy, b"RIFF", &content);
    Ok(copy)
}
