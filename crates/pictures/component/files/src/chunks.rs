//! The chunks of PNG and WebP files. An iterator ends at the first incomplete chunk.

use std::iter::from_fn;

/// A chunk without its length, padding and checksum.
#[derive(Clone, Copy)]
pub struct Chunk<'a> {
    pub kind: &'a [u8; 4],
    pub content: &'a [u8],
}

/// What follows `IEND` is not part of the picture.
pub fn of_png(file: &[u8]) -> impl Iterator<Item = Chunk<'_>> {
    let mut rest = file.get(8..);
    from_fn(move || {
        let (length, after) = rest?.split_first_chunk()?;
        let (kind, after) = after.split_first_chunk()?;
        let (content, after) = after.split_at_checked(u32::from_be_bytes(*length) as usize)?;
        rest = after.get(4..).filter(|_| kind != b"IEND");
        Some(Chunk { kind, content })
    })
}

/// The content of the first chunk of a kind, unless it follows the pixels.
pub fn before_png_pixels<'a>(file: &'a [u8], kind: &[u8; 4]) -> Option<&'a [u8]> {
    let mut chunks = of_png(file).take_while(|chunk| chunk.kind != b"IDAT");
    chunks.find(|chunk| chunk.kind == kind).map(|chunk| chunk.content)
}

/// Whether a file is a PNG with nothing but its pixels and how to show them.
pub fn is_bare_png(file: &[u8]) -> bool {
    const NEEDED: [&[u8; 4]; 12] =
        [b"IHDR", b"PLTE", b"IDAT", b"IEND", b"tRNS", b"gAMA", b"cHRM", b"sRGB", b"iCCP", b"sBIT", b"pHYs", b"bKGD"];
    let bytes = of_png(file).filter(|chunk| NEEDED.contains(&chunk.kind)).map(|chunk| chunk.content.len() + 12);
    file.starts_with(b"\x89PNG") && 8 + bytes.sum::<usize>() == file.len()
}

/// Only those of the top level, not those within the frames of an animation.
pub fn of_webp(file: &[u8]) -> impl Iterator<Item = Chunk<'_>> {
    let mut rest = file.get(12..);
    from_fn(move || {
        let (kind, after) = rest?.split_first_chunk()?;
        let (length, after) = after.split_first_chunk()?;
        let (content, after) = after.split_at_checked(u32::from_le_bytes(*length) as usize)?;
        rest = after.get(content.len() % 2..);
        Some(Chunk { kind, content })
    })
}
