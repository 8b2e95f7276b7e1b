//! A frame that exceeds one IP packet is sent in pieces, because many VPNs and firewalls drop IP fragments. Pure.
//!
//! A piece has a magic number, the number of its frame, its index, the number of pieces, and its part of the frame. The
//! frame's own checksum covers the reassembly.

use std::{collections::VecDeque, net::SocketAddr};

const MAGIC: [u8; 3] = *b"ONP";

/// With all headers and the encryption of a private cluster, a piece fits into the 1,280 bytes that IPv6 guarantees.
const MAX_PART_BYTES: usize = 1_160;

/// Enough for the largest frame.
const MAX_PIECES: u8 = 64;

/// Number of incomplete frames that are kept; the oldest is dropped first.
const MAX_INCOMPLETE: usize = 64;

/// The datagrams for a frame of at most 64 KiB. A small frame is sent as it is.
pub(crate) fn split(frame: Vec<u8>, number: u8) -> Vec<Vec<u8>> {
    if frame.len() <= MAX_PART_BYTES {
        return vec![frame];
    }
    let parts = frame.chunks(MAX_PART_BYTES);
    let count = u8::try_from(parts.len()).unwrap_or(u8::MAX);
    parts.zip(0..count).map(|(part, index)| [&MAGIC[..], &[number, index, count], part].concat()).collect()
}

struct IncompleteFrame {
    from: SocketAddr,
    number: u8,
    parts: Vec<Option<Vec<u8>>>,
}

#[derive(Default)]
pub(crate) struct Reassembly(VecDeque<IncompleteFrame>);

impl Reassembly {
    /// Returns the frame that this datagram completes. A datagram that is not a valid piece counts as a whole frame.
    pub(crate) fn add(&mut self, from: SocketAddr, datagram: &[u8]) -> Option<Vec<u8>> {
        let (number, index, count, part) = match datagram.strip_prefix(&MAGIC) {
            Some(&[number, index, count @ ..=MAX_PIECES, ref part @ ..])
                if index < count && part.len() <= MAX_PART_BYTES =>
            {
                (number, usize::from(index), usize::from(count), part)
            }
            _ => return Some(datagram.to_vec()),
        };

        let is_same = |frame: &IncompleteFrame| (frame.from, frame.number, frame.parts.len()) == (from, number, count);
        let known = self.0.iter().position(is_same).and_then(|position| self.0.remove(position));
        // If the piece is there already, the sender has reused the number of a frame that was never completed.
        let known = known.filter(|frame| frame.parts[index].is_none());
        let mut frame = known.unwrap_or_else(|| IncompleteFrame { from, number, parts: vec![None; count] });
        frame.parts[index] = Some(part.to_vec());
        if frame.parts.iter().all(Option::is_some) {
            return Some(frame.parts.into_iter().flatten().flatten().collect());
        }

        if self.0.len() == MAX_INCOMPLETE {
            self.0.pop_front();
        }
        self.0.push_back(frame);
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sender(port: u16) -> SocketAddr {
        ([10, 0, 0, 1], port).into()
    }

    #[test]
    fn interleaved_frames_of_any_size_are_reassembled_in_any_order() {
        for length in [0, MAX_PART_BYTES, MAX_PART_BYTES + 1, 2 * MAX_PART_BYTES, 65_459] {
            let one: Vec<u8> = (0..=250).cycle().take(length).collect();
            let other = vec![7; length];
            let mut reassembly = Reassembly::default();
            let mut frames = Vec::new();
            for (first, second) in split(one.clone(), 0).iter().rev().zip(&split(other.clone(), 0)) {
                // IPv6, UDP, encryption.
                assert!(first.len().max(second.len()) + 40 + 8 + 48 <= 1_280);
                frames.extend(reassembly.add(sender(1), first));
                frames.extend(reassembly.add(sender(2), second));
            }
            assert!(frames == [one, other], "{length} bytes");
        }
    }

    #[test]
    fn lost_pieces_cost_bounded_memory_and_no_later_frame() {
        let mut reassembly = Reassembly::default();
        for port in 0..1_000 {
            assert_eq!(reassembly.add(sender(port), &split(vec![1; 2_000], 0)[0]), None);
        }
        assert_eq!(reassembly.0.len(), MAX_INCOMPLETE);

        let later = split(vec![2; 2_000], 0);
        assert_eq!(reassembly.add(sender(999), &later[0]), None);
        assert_eq!(reassembly.add(sender(999), &later[1]), Some(vec![2; 2_000]));
        assert_eq!(reassembly.add(sender(1), b"ONP\0\x02\x02"), Some(b"ONP\0\x02\x02".to_vec()));
    }
}
