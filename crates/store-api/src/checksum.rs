//! The algorithms of the checksums that clients announce.

use crc_fast::CrcAlgorithm;
use md5::{Digest as _, Md5};
use ring::digest;

/// For error messages.
pub(crate) const SUPPORTED_ALGORITHMS: &str = "sha-256, sha-512, sha-1, md5, crc32, crc32c or crc64nvme";

/// Computes one checksum of a body.
pub(crate) enum Hasher {
    Sha(digest::Context),
    Md5(Md5),
    Crc { state: Box<crc_fast::Digest>, bytes: usize },
}

impl Hasher {
    /// By the name in RFC 9530, RFC 3230 or the API of S3, in lower case.
    pub(crate) fn from_name(name: &str) -> Option<Self> {
        let sha = |algorithm| Self::Sha(digest::Context::new(algorithm));
        let crc = |algorithm, bytes| Self::Crc { state: Box::new(crc_fast::Digest::new(algorithm)), bytes };
        Some(match name {
            "sha-256" | "sha256" => sha(&digest::SHA256),
            "sha-512" | "sha512" => sha(&digest::SHA512),
            "sha" | "sha-1" | "sha1" => sha(&digest::SHA1_FOR_LEGACY_USE_ONLY),
            "md5" => Self::Md5(Md5::new()),
            "crc32" => crc(CrcAlgorithm::Crc32IsoHdlc, 4),
            "crc32c" => crc(CrcAlgorithm::Crc32Iscsi, 4),
            "crc64nvme" => crc(CrcAlgorithm::Crc64Nvme, 8),
            _ => return None,
        })
    }

    /// The length of the checksum in bytes.
    pub(crate) fn output_len(&self) -> usize {
        match self {
            Self::Sha(state) => state.algorithm().output_len(),
            Self::Md5(_) => Md5::output_size(),
            Self::Crc { bytes, .. } => *bytes,
        }
    }

    pub(crate) fn update(&mut self, data: &[u8]) {
        match self {
            Self::Sha(state) => state.update(data),
            Self::Md5(state) => state.update(data),
            Self::Crc { state, .. } => crc_fast::Digest::update(state, data),
        }
    }

    /// The checksum; a CRC is big-endian.
    pub(crate) fn finish(self) -> Vec<u8> {
        match self {
            Self::Sha(state) => state.finish().as_ref().to_vec(),
            Self::Md5(state) => state.finalize().to_vec(),
            Self::Crc { state, bytes } => crc_fast::Digest::finalize(&state).to_be_bytes()[8 - bytes..].to_vec(),
        }
    }
}
