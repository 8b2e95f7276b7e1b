//! The format of gossip datagrams: magic number, version, cluster id, checksum, payload. Datagrams of other clusters
//! and programs are rejected here, before chitchat parses a byte. Another format, such as an encrypted one, gets a
//! new version.

use onrush_types::ClusterId;

const MAGIC: [u8; 3] = *b"ONG";
const VERSION: u8 = 1;
const HEADER_BYTES: usize = 3 + 1 + 16 + 4;

/// The largest UDP payload over IPv4.
pub(crate) const MAX_DATAGRAM: usize = 65_507;
/// What the network of a private cluster adds to a datagram: nonce, time and tag.
const SEAL_BYTES: usize = 48;
const MAX_FRAME: usize = MAX_DATAGRAM - SEAL_BYTES;

/// Why a datagram is rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum FrameError {
    #[error("it is not gossip of Onrush")]
    NotGossip,
    #[error("it has version {0}, this program reads version 1")]
    Version(u8),
    #[error("it belongs to another cluster: two clusters share an address or a seed")]
    OtherCluster,
    #[error("its checksum is wrong")]
    Checksum,
}

pub(crate) fn encode_frame(cluster: ClusterId, payload: &[u8]) -> Vec<u8> {
    let mut frame = Vec::with_capacity(HEADER_BYTES + payload.len());
    frame.extend(MAGIC);
    frame.push(VERSION);
    frame.extend(cluster.0.as_bytes());
    frame.extend(checksum(cluster, payload).to_le_bytes());
    frame.extend(payload);
    frame
}

/// Why a frame cannot be sent; none if it can.
pub(crate) fn find_size_problem(frame: &[u8]) -> Option<String> {
    let bytes = frame.len();
    (bytes > MAX_FRAME).then(|| format!("{bytes} bytes exceed the {MAX_FRAME} of a datagram: too many nodes"))
}

/// Returns the payload of a datagram of the same cluster.
pub(crate) fn decode_frame(cluster: ClusterId, frame: &[u8]) -> Result<&[u8], FrameError> {
    let (header, payload) = frame.split_at_checked(HEADER_BYTES).ok_or(FrameError::NotGossip)?;
    if header[..3] != MAGIC {
        return Err(FrameError::NotGossip);
    }
    if header[3] != VERSION {
        return Err(FrameError::Version(header[3]));
    }
    if &header[4..20] != cluster.0.as_bytes() {
        return Err(FrameError::OtherCluster);
    }
    if header[20..] != checksum(cluster, payload).to_le_bytes() {
        return Err(FrameError::Checksum);
    }
    Ok(payload)
}

fn checksum(cluster: ClusterId, payload: &[u8]) -> u32 {
    crc_fast::crc32_iscsi(&[cluster.0.as_bytes(), payload].concat())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn other_clusters_other_versions_and_other_programs_are_told_apart() {
        let own = ClusterId::new();
        let mut frame = encode_frame(own, b"hello");
        assert_eq!(decode_frame(own, &frame), Ok(&b"hello"[..]));
        assert_eq!(decode_frame(ClusterId::new(), &frame), Err(FrameError::OtherCluster));
        frame[3] = 9;
        assert_eq!(decode_frame(own, &frame), Err(FrameError::Version(9)));
        assert_eq!(decode_frame(own, b"junk"), Err(FrameError::NotGossip));
    }

    #[test]
    fn an_encrypted_frame_must_fit_into_a_datagram() {
        let frame = vec![0; MAX_DATAGRAM];
        assert_eq!(find_size_problem(&frame[..65_459]), None);
        assert!(find_size_problem(&frame[..65_480]).unwrap().contains("too many nodes"));
    }

    proptest! {
        #[test]
        fn a_flipped_bit_is_detected(payload: Vec<u8>, index: prop::sample::Index, bit in 0..8) {
            let cluster = ClusterId::new();
            let mut frame = encode_frame(cluster, &payload);
            let index = index.index(frame.len());
            frame[index] ^= 1_u8 << bit;
            prop_assert!(decode_frame(cluster, &frame).is_err());
        }

        #[test]
        fn no_datagram_causes_a_panic(bytes: Vec<u8>) {
            prop_assert!(decode_frame(ClusterId::new(), &bytes).is_err());
        }
    }
}
