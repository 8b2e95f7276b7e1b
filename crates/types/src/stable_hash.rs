//! Hashes that are the same on every node and in every release, so that nodes decide alike without asking each other.
//! They do not protect against chosen collisions.

/// FNV-1a over the bytes, followed by [`mix_bits`]. Nodes of different releases have to compute the same value: do not
/// change it.
pub fn stable_hash(bytes: impl IntoIterator<Item = u8>) -> u64 {
    let fnv = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3);
    mix_bits(bytes.into_iter().fold(0xcbf2_9ce4_8422_2325, fnv))
}

/// The finalizer of SplitMix64: each input bit affects all output bits.
#[inline]
pub const fn mix_bits(hash: u64) -> u64 {
    let mixed = (hash ^ (hash >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn releases_agree_on_the_hash() {
        // The published test values of SplitMix64 with the seed 1234567.
        let numbers = [1_u64, 2, 3].map(|n| mix_bits(n.wrapping_mul(0x9e37_79b9_7f4a_7c15).wrapping_add(1_234_567)));
        assert_eq!(numbers, [6_457_827_717_110_365_317, 3_203_168_211_198_807_973, 9_817_491_932_198_370_423]);
        assert_eq!(stable_hash([]), mix_bits(0xcbf2_9ce4_8422_2325));
        // The published value of FNV-1a for "a".
        assert_eq!(stable_hash(*b"a"), mix_bits(0xaf63_dc4c_8601_ec8c));
    }
}
