//! The segments of a JPEG file: its metadata, and where its pixels end.
//!
//! Phones append videos and depth maps, and EXIF contains a thumbnail, so neither the end of the file nor the first end
//! marker tells where the picture ends.

use crate::metadata::Block;

const RESTART_0: u8 = 0xD0;
const RESTART_7: u8 = 0xD7;
const END_OF_IMAGE: u8 = 0xD9;
const START_OF_SCAN: u8 = 0xDA;
const APP1: u8 = 0xE1;

/// What follows the pixels.
#[derive(Debug, PartialEq, Eq)]
pub enum End {
    /// The end marker, or a single scan, whose end the decoder finds.
    Found,
    /// No end marker, but the last scan has begun. Only decoding can tell whether it is complete.
    Unmarked {
        /// The offset after the data of the last scan.
        offset: usize,
    },
    /// Scans are missing.
    Truncated,
}

/// What the segments say.
pub struct Layout<'a> {
    pub metadata: Vec<Block<'a>>,
    pub end: End,
}

/// The scans that were read, and what they have left out.
#[derive(Default)]
struct Scans {
    is_arithmetic: bool,
    is_progressive: bool,
    components: Vec<Component>,
}

struct Component {
    id: u8,
    /// A bit for each coefficient that does not have its full precision yet.
    missing: u64,
}

impl<'a> Layout<'a> {
    pub fn read(file: &'a [u8]) -> Self {
        let mut metadata = Vec::new();
        let end = read_segments(file, &mut metadata).unwrap_or(End::Truncated);
        Self { metadata, end }
    }
}

/// Returns `None` if the file ends before its last scan.
fn read_segments<'a>(file: &'a [u8], metadata: &mut Vec<Block<'a>>) -> Option<End> {
    let mut scans = Scans::default();
    let mut is_first_scan = true;
    let mut rest = file;
    loop {
        let (marker, content) = match rest {
            [0xFF, END_OF_IMAGE, ..] => return Some(End::Found),
            [0xFF, marker @ (0xC0..=0xCF | 0xDA..=0xFE), high, low, after @ ..] => {
                let length = u16::from_be_bytes([*high, *low]).saturating_sub(2);
                let (content, after) = after.split_at_checked(length.into())?;
                rest = after;
                (*marker, content)
            }
            _ => {
                // The start marker, or padding.
                rest = rest.get(1..)?;
                continue;
            }
        };

        match marker {
            APP1 => metadata.extend(Block::from_app1(content)),
            0xC0..=0xC3 | 0xC9..=0xCB => scans = Scans::from_frame_header(marker, content)?,
            START_OF_SCAN => {
                scans.add(content)?;
                // Arithmetic codes may leave out their last bytes, so only a marker tells that they are complete.
                let may_end = scans.are_complete() && !scans.is_arithmetic;
                if may_end && is_first_scan && !scans.is_progressive {
                    return Some(End::Found);
                }
                is_first_scan = false;
                rest = skip_scan(rest);
                if may_end && !rest.starts_with(&[0xFF, END_OF_IMAGE]) {
                    return Some(End::Unmarked { offset: file.len() - rest.len() });
                }
            }
            _ => {}
        }
    }
}

/// Returns what begins with the next marker, or nothing.
fn skip_scan(mut rest: &[u8]) -> &[u8] {
    loop {
        rest = &rest[rest.iter().position(|byte| *byte == 0xFF).unwrap_or(rest.len())..];
        if !matches!(rest.get(1), Some(0x00 | 0xFF | RESTART_0..=RESTART_7)) {
            return rest;
        }
        rest = &rest[1..];
    }
}

impl Scans {
    fn from_frame_header(marker: u8, header: &[u8]) -> Option<Self> {
        let components = header.get(6..)?.as_chunks().0.iter().take(u8::MAX.into());
        let components = components.map(|&[id, _sampling, _table]| Component { id, missing: u64::MAX }).collect();
        Some(Self { is_arithmetic: marker & 8 != 0, is_progressive: marker & 3 == 2, components })
    }

    fn add(&mut self, header: &[u8]) -> Option<()> {
        let [_count, selectors @ .., first, last, approximation] = header else { return None };
        let finished = match (self.is_progressive, approximation & 0x0F) {
            // Samsung's phones write invalid ranges into sequential scans.
            (false, _) => u64::MAX,
            (true, 0) => (*first..=*last.min(&63)).fold(0, |bits, coefficient| bits | 1 << coefficient),
            (true, _) => 0,
        };
        // Some cameras number the components of a scan differently from those of the frame.
        let has_all = selectors.len() == 2 * self.components.len();
        for component in &mut self.components {
            if has_all || selectors.iter().step_by(2).take(4).any(|id| *id == component.id) {
                component.missing &= !finished;
            }
        }
        Some(())
    }

    fn are_complete(&self) -> bool {
        self.components.iter().all(|component| component.missing == 0)
    }
}
