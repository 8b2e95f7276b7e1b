//! The segments of a JPEG file: its metadata, and where its pixels end.
//!
//! Phones append videos and depth maps, and EXIF contains a thumbnail, so neither the end of the file nor the first end
//! marker tells where the picture ends.

use crate::picture::metadata::Block;

const RESTART_0: u8 = 0xD0;
const RESTART_7: u8 = 0xD7;
const END_OF_IMAGE: u8 = 0xD9;
const START_OF_SCAN: u8 = 0xDA;
const RESTART_INTERVAL: u8 = 0xDD;
const APP1: u8 = 0xE1;

/// What follows the pixels.
#[derive(Debug, PartialEq, Eq)]
pub enum End {
    /// The end marker.
    Marker,
    /// No end marker, but the last scan has begun. Only decoding can tell whether it is complete.
    Unmarked {
        /// The offset after the data of the last scan.
        offset: usize,
        /// The restart marker that would be next, if the file uses them.
        next_restart: Option<u8>,
    },
    /// Scans are missing.
    Truncated,
}

/// What the segments say.
pub struct Layout<'a> {
    pub metadata: Vec<Block<'a>>,
    pub end: End,
    pub scans: Scans,
}

/// The scans that were read, and what they have left out.
#[derive(Default)]
pub struct Scans {
    count: usize,
    is_progressive: bool,
    components: Vec<Component>,
}

struct Component {
    id: u8,
    horizontal_sampling: u8,
    /// A bit for each coefficient that does not have its full precision yet.
    missing: u64,
}

impl<'a> Layout<'a> {
    pub fn read(file: &'a [u8]) -> Self {
        let mut metadata = Vec::new();
        let mut scans = Scans::default();
        let end = read_segments(file, &mut metadata, &mut scans).unwrap_or(End::Truncated);
        Self { metadata, end, scans }
    }
}

/// Returns `None` if the file ends before its last scan.
fn read_segments<'a>(file: &'a [u8], metadata: &mut Vec<Block<'a>>, scans: &mut Scans) -> Option<End> {
    let mut has_restarts = false;
    let mut rest = file;
    loop {
        let (marker, content) = match rest {
            [0xFF, END_OF_IMAGE, ..] => return Some(End::Marker),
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
            RESTART_INTERVAL => has_restarts = content != [0, 0],
            0xC0..=0xC3 | 0xC9..=0xCB => *scans = Scans::from_frame_header(marker, content)?,
            START_OF_SCAN => {
                scans.add(content)?;
                let scan = skip_scan(rest);
                rest = scan.rest;
                if scans.are_complete() && !rest.starts_with(&[0xFF, END_OF_IMAGE]) {
                    let next_restart = has_restarts.then_some(RESTART_0 + (scan.restarts % 8) as u8);
                    return Some(End::Unmarked { offset: file.len() - rest.len(), next_restart });
                }
            }
            _ => {}
        }
    }
}

struct SkippedScan<'a> {
    restarts: usize,
    /// Begins with the next marker, or is empty.
    rest: &'a [u8],
}

fn skip_scan(mut rest: &[u8]) -> SkippedScan<'_> {
    let mut restarts = 0;
    loop {
        rest = &rest[rest.iter().position(|byte| *byte == 0xFF).unwrap_or(rest.len())..];
        match rest.get(1) {
            Some(0x00 | 0xFF) => {}
            Some(RESTART_0..=RESTART_7) => restarts += 1,
            _ => return SkippedScan { restarts, rest },
        }
        rest = &rest[1..];
    }
}

impl Scans {
    /// Whether there are several scans, and a component has two blocks side by side where another has four.
    pub fn mix_two_and_four_blocks(&self) -> bool {
        let has = |factor| self.components.iter().any(|component| component.horizontal_sampling == factor);
        self.count > 1 && has(2) && has(4)
    }

    fn from_frame_header(marker: u8, header: &[u8]) -> Option<Self> {
        let components = header.get(6..)?.as_chunks().0.iter().take(u8::MAX.into());
        let read =
            |&[id, sampling, _table]: &[u8; 3]| Component { id, horizontal_sampling: sampling >> 4, missing: u64::MAX };
        Some(Self { count: 0, is_progressive: marker & 3 == 2, components: components.map(read).collect() })
    }

    fn add(&mut self, header: &[u8]) -> Option<()> {
        self.count += 1;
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
