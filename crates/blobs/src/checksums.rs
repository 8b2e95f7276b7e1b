//! CRC-32 checksums of the blocks of a blob. The sha256 covers only the whole content; with these, each range is
//! checked as it is read. They are derived from content with the right sha256, which also decides after a mismatch.
//!
//! Those of large blobs are saved as `SHA256.crc32`, little-endian numbers, so that the first range after a restart
//! does not read the whole blob.

use std::sync::Arc;

use onrush_types::{ArtifactRef, Digest};
use ring::digest::{Context, SHA256};

/// The size of a block. Part of the saved format.
pub(crate) const BLOCK_BYTES: usize = 256 << 10;

/// One checksum for each block of a blob. Clones are cheap.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct BlockChecksums(Arc<[u32]>);

impl BlockChecksums {
    /// Whether `bytes` are the right blocks for this offset, which is a multiple of the block size.
    pub(crate) fn matches(&self, offset: u64, bytes: &[u8]) -> bool {
        let first = usize::try_from(offset / BLOCK_BYTES as u64).unwrap_or(usize::MAX);
        let mut expected = self.0.get(first..).unwrap_or_default().iter();
        bytes.chunks(BLOCK_BYTES).all(|block| expected.next() == Some(&crc_fast::crc32_iso_hdlc(block)))
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        self.0.iter().flat_map(|checksum| checksum.to_le_bytes()).collect()
    }

    /// `None` if the number of checksums does not fit a blob of this size.
    pub(crate) fn decode(bytes: &[u8], blob_size: u64) -> Option<Self> {
        let (checksums, rest) = bytes.as_chunks();
        let is_complete = rest.is_empty() && checksums.len() as u64 == blob_size.div_ceil(BLOCK_BYTES as u64);
        is_complete.then(|| Self(checksums.iter().copied().map(u32::from_le_bytes).collect()))
    }
}

/// Computes the digest of a blob. On processors without SHA instructions, `ring` is faster than `sha2`.
pub(crate) struct Sha256(Context);

impl Default for Sha256 {
    fn default() -> Self {
        Self(Context::new(&SHA256))
    }
}

impl Sha256 {
    pub(crate) fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// The digest of the bytes so far.
    pub(crate) fn digest(&self) -> Digest {
        let mut digest = Digest([0; 32]);
        digest.0.copy_from_slice(self.0.clone().finish().as_ref());
        digest
    }
}

/// Computes the digest and the checksums of a blob.
pub(crate) struct BlobHasher {
    sha256: Sha256,
    size: u64,
    complete_blocks: Vec<u32>,
    block: crc_fast::Digest,
    block_bytes: usize,
}

impl Default for BlobHasher {
    fn default() -> Self {
        let block = crc_fast::Digest::new(crc_fast::CrcAlgorithm::Crc32IsoHdlc);
        Self { sha256: Sha256::default(), size: 0, complete_blocks: Vec::new(), block, block_bytes: 0 }
    }
}

impl BlobHasher {
    pub(crate) fn update(&mut self, mut bytes: &[u8]) {
        self.sha256.update(bytes);
        self.size += bytes.len() as u64;
        while !bytes.is_empty() {
            let (part, rest) = bytes.split_at(bytes.len().min(BLOCK_BYTES - self.block_bytes));
            self.block.update(part);
            self.block_bytes += part.len();
            if self.block_bytes == BLOCK_BYTES {
                self.complete_blocks.push(self.block.finalize_reset() as u32);
                self.block_bytes = 0;
            }
            bytes = rest;
        }
    }

    /// Digest and size of the bytes so far.
    pub(crate) fn artifact(&self) -> ArtifactRef {
        ArtifactRef { digest: self.sha256.digest(), size: self.size }
    }

    pub(crate) fn checksums(&self) -> BlockChecksums {
        let last = (self.block_bytes > 0).then(|| self.block.finalize() as u32);
        BlockChecksums(self.complete_blocks.iter().copied().chain(last).collect())
    }
}

#[cfg(test)]
mod tests {
    use sha2::Digest as _;

    use super::*;

    #[test]
    fn checksums_do_not_depend_on_the_chunks_and_find_the_damaged_block() {
        let mut content = vec![7; 2 * BLOCK_BYTES];
        content.extend(b"123456789");
        let mut hasher = BlobHasher::default();
        content.chunks(100_003).for_each(|chunk| hasher.update(chunk));
        assert_eq!(hasher.artifact().digest, Digest(sha2::Sha256::digest(&content).into()));
        let saved = hasher.checksums().encode();
        // The published check value of CRC-32.
        assert_eq!(saved[8..], 0xcbf4_3926_u32.to_le_bytes());
        assert_eq!(BlockChecksums::decode(&saved, 2 * BLOCK_BYTES as u64), None);

        let checksums = BlockChecksums::decode(&saved, content.len() as u64).unwrap();
        assert!(checksums.matches(0, &content));
        content[5] ^= 1;
        assert!(!checksums.matches(0, &content[..BLOCK_BYTES]));
        assert!(checksums.matches(BLOCK_BYTES as u64, &content[BLOCK_BYTES..]));
    }
}
