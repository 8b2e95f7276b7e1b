//! Cuts a large bundle at places that its content decides (a gear hash, as in FastCDC), so that an edit moves no cut
//! that is far from it. Pure.

use bytes::Bytes;
use onrush_types::mix_bits;

/// The least length of a part, other than the last one. On average, parts are twice as long.
const MIN_PART_BYTES: usize = 64 << 10;

/// Larger bundles have longer parts, so that there are at most this many.
const MAX_PARTS: usize = 64;

/// Parts whose concatenation is `bundle`.
pub(super) fn split(mut bundle: Bytes) -> Vec<Bytes> {
    let min_length = (bundle.len().next_power_of_two() / MAX_PARTS).max(MIN_PART_BYTES);
    let mut parts = Vec::new();
    while !bundle.is_empty() {
        let length = find_cut(&bundle, min_length);
        parts.push(bundle.split_to(length));
    }
    parts
}

/// `min_length` is a power of two.
fn find_cut(bytes: &[u8], min_length: usize) -> usize {
    let mut hash = 0_u64;
    for (position, byte) in bytes.iter().enumerate().skip(min_length) {
        // The high bits depend on the last 64 bytes.
        hash = (hash << 1).wrapping_add(mix_bits(u64::from(*byte) + 1));
        if hash.leading_zeros() >= min_length.ilog2() {
            return position;
        }
    }
    bytes.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_insertion_changes_few_parts() {
        let text: String =
            (0..100_000).map(|number| format!("function f{number}() {{ return {number}; }}\n")).collect();
        let before = split(text.clone().into());
        assert_eq!(before.concat(), text.as_bytes());
        assert!((8..=MAX_PARTS).contains(&before.len()), "{}", before.len());

        let after = split(text.replace("function f500(", "// A new line.\nfunction f500(").into());
        assert!((1..=2).contains(&after.iter().filter(|part| !before.contains(part)).count()));
    }
}
