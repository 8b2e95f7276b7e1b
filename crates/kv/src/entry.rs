//! Keys and values.

use std::{fmt, str::FromStr, sync::Arc};

use bytes::Bytes;

/// Maximum length of a key in bytes.
pub const MAX_KEY_BYTES: usize = 1_024;

/// A key: 1 to 1,024 bytes of text. Keys are ordered by their bytes.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key(Arc<str>);

/// The text is not a key.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("a key has 1 to {MAX_KEY_BYTES} bytes, not {0}")]
pub struct InvalidKey(usize);

impl Key {
    /// The key as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for Key {
    type Err = InvalidKey;

    fn from_str(text: &str) -> Result<Self, InvalidKey> {
        if text.is_empty() || text.len() > MAX_KEY_BYTES {
            return Err(InvalidKey(text.len()));
        }
        Ok(Self(text.into()))
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&*self.0, f)
    }
}

/// A stored value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// The value.
    pub value: Bytes,
    /// The revision that wrote it. Each write has a higher one than all writes before it.
    pub revision: u64,
    /// When it expires, in milliseconds since 1970.
    pub expires_ms: Option<u64>,
    /// The size of the content that it names and that is stored elsewhere; 0 except for objects.
    pub content_bytes: u64,
}

impl Entry {
    /// Whether the entry no longer exists at this time.
    pub fn is_expired(&self, now_ms: u64) -> bool {
        self.expires_ms.is_some_and(|expires| expires <= now_ms)
    }

    /// The value as a counter, which is stored as decimal text.
    pub fn as_counter(&self) -> Option<i64> {
        std::str::from_utf8(&self.value).ok()?.trim().parse().ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_has_a_bounded_length() {
        for good in ["a", "user:7/cart", "ü", &"x".repeat(MAX_KEY_BYTES)] {
            assert_eq!(good.parse::<Key>().unwrap().as_str(), good);
        }
        for bad in ["", &"x".repeat(MAX_KEY_BYTES + 1)] {
            assert!(bad.parse::<Key>().unwrap_err().to_string().contains("1 to 1024 bytes"), "{bad}");
        }
    }
}
