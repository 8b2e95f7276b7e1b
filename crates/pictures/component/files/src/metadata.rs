//! Finds the orientation of a file: in EXIF, or else in XMP. The decoders know only some of the places.

use std::borrow::Cow;

use image::metadata::Orientation;
use miniz_oxide::inflate::decompress_to_vec_zlib_with_limit;

use crate::{
    Format,
    chunks::{self, Chunk},
    jpeg,
};

/// What precedes EXIF in JPEG. Many programs copy it into the other formats too.
const EXIF_PREFIX: &[u8] = b"Exif\0\0";
const XMP_PREFIX: &[u8] = b"http://ns.adobe.com/xap/1.0/\0";

const ORIENTATION_TAG: u32 = 0x112;

/// How many blocks of a file are read, and how much of a compressed one. A small file can contain gigabytes of text.
const MAX_BLOCKS: usize = 16;
const MAX_INFLATED_BYTES: usize = 1 << 20;

/// One piece of a file's metadata.
pub enum Block<'a> {
    Exif(Cow<'a, [u8]>),
    Xmp(Cow<'a, [u8]>),
}

impl<'a> Block<'a> {
    /// Reads the content of a JPEG segment `APP1`.
    pub fn from_app1(content: &'a [u8]) -> Option<Self> {
        let exif = content.strip_prefix(EXIF_PREFIX).map(|exif| Self::Exif(exif.into()));
        exif.or_else(|| content.strip_prefix(XMP_PREFIX).map(|xmp| Self::Xmp(xmp.into())))
    }
}

/// Invalid metadata is skipped, since the pixels are still of use.
pub fn find_orientation<'a>(blocks: impl IntoIterator<Item = Block<'a>>) -> Orientation {
    let mut from_xmp = None;
    for block in blocks.into_iter().take(MAX_BLOCKS) {
        match block {
            Block::Exif(exif) => {
                if let Some(orientation) = read_exif(&exif) {
                    return orientation;
                }
            }
            Block::Xmp(xmp) => from_xmp = from_xmp.or_else(|| read_xmp(&xmp)),
        }
    }
    from_xmp.unwrap_or(Orientation::NoTransforms)
}

/// Chromium reads only the EXIF of a JPEG file, and the chunk for it before the pixels of a PNG file.
pub fn find_shown_orientation(file: &[u8], format: Format) -> Orientation {
    match format {
        Format::Jpeg => {
            find_orientation(jpeg::list_metadata(file).into_iter().filter(|it| matches!(it, Block::Exif(_))))
        }
        Format::Png => {
            let exif = chunks::before_png_pixels(file, b"eXIf").filter(|exif| !exif.starts_with(EXIF_PREFIX));
            find_orientation(exif.map(|exif| Block::Exif(exif.into())))
        }
        Format::WebP | Format::Gif | Format::Bmp => Orientation::NoTransforms,
    }
}

/// The metadata of a WebP file.
pub fn webp_blocks(file: &[u8]) -> impl Iterator<Item = Block<'_>> {
    chunks::of_webp(file).filter_map(|chunk| match chunk.kind {
        b"EXIF" => Some(Block::Exif(chunk.content.into())),
        b"XMP " => Some(Block::Xmp(chunk.content.into())),
        _ => None,
    })
}

/// The metadata of a PNG file, before and after its pixels. The chunk for EXIF takes precedence over text.
pub fn png_blocks(file: &[u8]) -> impl Iterator<Item = Block<'_>> {
    let exif = chunks::of_png(file).filter(|chunk| chunk.kind == b"eXIf");
    exif.map(|chunk| Block::Exif(chunk.content.into())).chain(chunks::of_png(file).filter_map(read_png_text))
}

fn read_png_text(chunk: Chunk<'_>) -> Option<Block<'_>> {
    if !matches!(chunk.kind, b"tEXt" | b"zTXt" | b"iTXt") {
        return None;
    }
    let (keyword, rest) = split_at_zero(chunk.content)?;
    let text = || unpack_text(chunk.kind, rest).unwrap_or_default();
    Some(match keyword {
        b"exif" => Block::Exif(text()),
        b"Raw profile type exif" | b"Raw profile type APP1" => Block::Exif(read_raw_profile(&text()).into()),
        b"XML:com.adobe.xmp" => Block::Xmp(text()),
        b"Raw profile type xmp" => Block::Xmp(read_raw_profile(&text()).into()),
        _ => return None,
    })
}

/// The text of a PNG chunk, from the bytes after its keyword.
fn unpack_text<'a>(kind: &[u8; 4], rest: &'a [u8]) -> Option<Cow<'a, [u8]>> {
    let (is_compressed, text) = match (kind, rest) {
        (b"zTXt", [_method, text @ ..]) => (true, text),
        (b"iTXt", [flag, _method, rest @ ..]) => {
            let (_language, rest) = split_at_zero(rest)?;
            let (_translated_keyword, text) = split_at_zero(rest)?;
            (*flag != 0, text)
        }
        _ => (false, rest),
    };
    if !is_compressed {
        return Some(text.into());
    }
    // The beginning of a longer text is enough: thumbnails and depth maps follow the orientation.
    Some(decompress_to_vec_zlib_with_limit(text, MAX_INFLATED_BYTES).unwrap_or_else(|error| error.output).into())
}

/// The text form of ImageMagick, GIMP and exiv2: a name, a length, and lines of hexadecimal digits.
fn read_raw_profile(text: &[u8]) -> Vec<u8> {
    let words = text.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
    let digits: Vec<_> = words.skip(2).flatten().map_while(|digit| char::from(*digit).to_digit(16)).collect();
    digits.as_chunks().0.iter().map(|[high, low]| (high << 4 | low) as u8).collect()
}

fn split_at_zero(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let end = bytes.iter().position(|byte| *byte == 0)?;
    Some((&bytes[..end], &bytes[end + 1..]))
}

/// Reads the first directory of a TIFF structure. The value should have 16 bits, but some programs write 32.
fn read_exif(mut tiff: &[u8]) -> Option<Orientation> {
    while let Some(rest) = tiff.strip_prefix(EXIF_PREFIX) {
        tiff = rest;
    }
    let is_little_endian = match tiff {
        [b'I', b'I', 42, 0, ..] => true,
        [b'M', b'M', 0, 42, ..] => false,
        _ => return None,
    };
    let read_number = |offset: usize, length: usize| {
        let bytes = tiff.get(offset..)?.get(..length)?.iter();
        let append = |number, byte: &u8| number << 8 | u32::from(*byte);
        Some(if is_little_endian { bytes.rfold(0, append) } else { bytes.fold(0, append) })
    };

    let directory = read_number(4, 4)? as usize;
    let mut entries = (0..read_number(directory, 2)? as usize).map(|index| directory + 2 + 12 * index);
    let entry = entries.find(|entry| read_number(*entry, 2) == Some(ORIENTATION_TAG))?;
    let length = match read_number(entry + 2, 2)? {
        3 => 2,
        4 => 4,
        _ => return None,
    };
    Orientation::from_exif(read_number(entry + 8, length)?.try_into().ok()?)
}

/// The property is an attribute or an element.
fn read_xmp(xmp: &[u8]) -> Option<Orientation> {
    String::from_utf8_lossy(xmp).split("tiff:Orientation").skip(1).find_map(|rest| {
        let value = rest.trim_start().strip_prefix(['=', '>'])?.trim_start().trim_start_matches(['"', '\'']);
        Orientation::from_exif(value.split(|character: char| !character.is_ascii_digit()).next()?.parse().ok()?)
    })
}

#[cfg(test)]
mod tests;
