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
