//! Sizes in settings: a number of bytes, or text with a unit such as `"64MiB"`.

use bytesize::ByteSize;
use serde::{Deserialize as _, Deserializer, de::Error as _};

/// Reads a size into an integer, for `#[serde(deserialize_with)]`.
///
/// # Errors
/// The value is not a size, or does not fit into `T`.
pub fn deserialize_size<'de, D: Deserializer<'de>, T: TryFrom<u64>>(deserializer: D) -> Result<T, D::Error> {
    let size = ByteSize::deserialize(deserializer)?;
    T::try_from(size.0).map_err(|_| {
        let limit = ByteSize(2_u64.saturating_pow(u32::try_from(8 * size_of::<T>()).unwrap_or(u32::MAX)));
        D::Error::custom(format_args!("{size} is too large: expected less than {limit}"))
    })
}

/// The same for a setting without a default.
///
/// # Errors
/// The value is not a size.
pub fn deserialize_optional_size<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u64>, D::Error> {
    Ok(Option::<ByteSize>::deserialize(deserializer)?.map(|size| size.0))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn a_size_is_a_number_or_has_a_unit() {
        let read = |value: Value| deserialize_size::<_, u32>(value).map_err(|error| error.to_string());
        for size in [json!(65_536), json!("65536"), json!("64KiB"), json!("64 kib")] {
            assert_eq!(read(size), Ok(65_536));
        }
        assert_eq!(read(json!("4GiB")), Err("4.0 GiB is too large: expected less than 4.0 GiB".to_owned()));
        assert!(read(json!(-1)).is_err() && read(json!("64 pages")).is_err());
        assert_eq!(deserialize_optional_size(json!("1kB")).unwrap(), Some(1_000));
    }
}
