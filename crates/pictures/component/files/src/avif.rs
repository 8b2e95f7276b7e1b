//! AVIF is not decoded here. Its boxes tell enough to decide whether it can be served as it is.

use std::iter::from_fn;

use crate::{Size, format::name_other_format};

/// The types of items and boxes that hold EXIF, XMP, descriptions or other data of a user.
const METADATA: [&[u8; 4]; 8] = [b"Exif", b"mime", b"uri ", b"udes", b"udta", b"xml ", b"uuid", b"bxml"];

/// The properties of an AVIF file.
pub struct Avif {
    /// After it is turned.
    pub size: Size,
    /// Whether it may have more than its pixels and how to show them.
    pub has_metadata: bool,
}

impl Avif {
    /// Its `content-type`.
    pub const MEDIA_TYPE: &str = "image/avif";

    /// `None` for any other file.
    pub fn read(file: &[u8]) -> Option<Self> {
        name_other_format(file).filter(|name| *name == "AVIF")?;
        let properties = find_box(find_box(find_box(file, b"meta")?.get(4..)?, b"iprp")?, b"ipco")?;
        let sizes = list_boxes(properties).filter_map(|(kind, content)| match (kind, content.as_chunks().0) {
            (b"ispe", [_, width, height]) => Some((u32::from_be_bytes(*width), u32::from_be_bytes(*height))),
            _ => None,
        });
        // The others are those of tiles and thumbnails.
        let (width, height) = sizes.max().filter(|(width, height)| *width > 0 && *height > 0)?;
        let is_turned = find_box(properties, b"irot").and_then(<[u8]>::first).is_some_and(|quarters| quarters % 2 == 1);

        let is_bare = |(kind, content): (&[u8; 4], &[u8])| match kind {
            b"meta" | b"moov" => !content.array_windows().any(|word| METADATA.contains(&word)),
            b"free" => content.iter().all(|byte| *byte == 0),
            _ => matches!(kind, b"ftyp" | b"mdat"),
        };
        let length: usize = list_boxes(file).map(|(_, content)| content.len() + 8).sum();
        let has_metadata = length != file.len() || !list_boxes(file).all(is_bare);
        Some(Self { size: if is_turned { (height, width) } else { (width, height) }, has_metadata })
    }
}

fn find_box<'a>(parent: &'a [u8], wanted: &[u8; 4]) -> Option<&'a [u8]> {
    list_boxes(parent).find(|(kind, _)| *kind == wanted).map(|(_, content)| content)
}

/// The types and contents, up to the first box that is incomplete.
fn list_boxes(mut rest: &[u8]) -> impl Iterator<Item = (&[u8; 4], &[u8])> {
    from_fn(move || {
        let (length, after) = rest.split_first_chunk()?;
        let (kind, after) = after.split_first_chunk()?;
        let length = match u32::from_be_bytes(*length) {
            0 => rest.len(),
            1 => usize::try_from(u64::from_be_bytes(*after.first_chunk()?)).ok()?,
            length => length as usize,
        };
        let (content, after) = after.split_at_checked(length.checked_sub(8)?)?;
        rest = after;
        Some((kind, content))
    })
}
