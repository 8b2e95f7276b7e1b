//! The headers of an upload that its downloads repeat.

use std::collections::BTreeMap;

use http::{
    HeaderMap, HeaderName, HeaderValue,
    header::{CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_ENCODING},
};
use onrush_kv::StoreError;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::query::bad_request;

/// Maximum length of each header. The metadata of all objects is in memory.
const MAX_HEADER_BYTES: usize = 1_024;

/// Names and values of the uploader's choice, as a JSON object in ASCII.
pub(crate) const CUSTOM_METADATA: HeaderName = HeaderName::from_static("custom-metadata");
const MAX_CUSTOM_METADATA_BYTES: usize = 2_048;

/// What is encoded in `filename*` (RFC 8187).
const FILENAME_ENCODE_SET: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');

/// The headers that are stored with an object, beside its media type.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ObjectHeaders {
    /// Whether browsers show or save the object, and under which name.
    pub content_disposition: Option<HeaderValue>,
    /// The coding of the stored bytes, such as `gzip`. They are served unchanged.
    pub content_encoding: Option<HeaderValue>,
    /// How downloads may be cached.
    pub cache_control: Option<HeaderValue>,
    /// A JSON object of strings. Signed URLs neither set nor show it.
    pub custom_metadata: Option<HeaderValue>,
}

impl ObjectHeaders {
    /// Takes them from an upload.
    pub(crate) fn from_request(headers: &HeaderMap) -> Result<Self, StoreError> {
        if headers.get_all(CONTENT_DISPOSITION).iter().nth(1).is_some() {
            return Err(bad_request("invalid content-disposition: expected one such header, not several"));
        }
        Ok(Self {
            content_disposition: join_fields(headers, &CONTENT_DISPOSITION)?,
            content_encoding: read_content_encoding(headers)?,
            cache_control: join_fields(headers, &CACHE_CONTROL)?,
            custom_metadata: read_custom_metadata(headers)?,
        })
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// The `cache-control` of a download by a URL that is valid for `seconds` more. No cache may keep it longer.
    pub(crate) fn limit_caching(&self, seconds: u64) -> String {
        let Some(stored) = &self.cache_control else { return format!("public, max-age={seconds}, immutable") };
        let mut is_limited = false;
        let mut limit_directive = |directive: &str| {
            let (name, value) = directive.split_once('=').unwrap_or((directive, ""));
            let name = name.trim().to_ascii_lowercase();
            is_limited |= name == "max-age" || name == "no-store" || directive.eq_ignore_ascii_case("no-cache");
            if name != "max-age" && name != "s-maxage" {
                return directive.to_owned();
            }
            let age = value.trim().trim_matches('"').parse().unwrap_or(0);
            format!("{name}={}", seconds.min(age))
        };

        let stored = String::from_utf8_lossy(stored.as_bytes());
        // `stale-while-revalidate` and `stale-if-error` would add to the age.
        let kept = stored.split(',').map(str::trim).filter(|text| !text.to_ascii_lowercase().starts_with("stale-"));
        let mut directives: Vec<_> = kept.map(&mut limit_directive).collect();
        if !is_limited {
            directives.push(format!("max-age={seconds}"));
        }
        directives.join(", ")
    }
}

/// The codings of a request's body; `identity` is none.
pub(crate) fn read_content_encoding(headers: &HeaderMap) -> Result<Option<HeaderValue>, StoreError> {
    let codings = join_fields(headers, &CONTENT_ENCODING)?;
    Ok(codings.filter(|codings| !codings.as_bytes().eq_ignore_ascii_case(b"identity")))
}

fn read_custom_metadata(headers: &HeaderMap) -> Result<Option<HeaderValue>, StoreError> {
    let Some(value) = headers.get(CUSTOM_METADATA) else { return Ok(None) };
    let is_single = headers.get_all(CUSTOM_METADATA).iter().count() == 1;
    let text = value.to_str().ok().filter(|text| is_single && text.len() <= MAX_CUSTOM_METADATA_BYTES);
    if text.is_none_or(|text| serde_json::from_str::<BTreeMap<String, String>>(text).is_err()) {
        return Err(bad_request(format!(
            "invalid {CUSTOM_METADATA}: expected one JSON object of strings, in up to {MAX_CUSTOM_METADATA_BYTES} \
             bytes of ASCII"
        )));
    }
    Ok(Some(value.clone()))
}

fn join_fields(headers: &HeaderMap, name: &HeaderName) -> Result<Option<HeaderValue>, StoreError> {
    let fields = headers.get_all(name).iter().map(|value| value.as_bytes().trim_ascii());
    let joined = fields.filter(|field| !field.is_empty()).collect::<Vec<_>>().join(&b", "[..]);
    if joined.is_empty() {
        return Ok(None);
    }
    let value = HeaderValue::from_bytes(&joined).ok().filter(|value| value.len() <= MAX_HEADER_BYTES);
    value.map(Some).ok_or_else(|| bad_request(format!("invalid {name}: expected up to {MAX_HEADER_BYTES} bytes")))
}

/// The `content-disposition` that saves a download under this name (RFC 6266). Clients that do not read `filename*`
/// get the name in ASCII.
pub(crate) fn attachment(filename: &str) -> String {
    let is_plain = |letter: char| matches!(letter, ' '..='~') && !matches!(letter, '"' | '\\' | '%');
    let plain = filename.replace(|letter| !is_plain(letter), "_");
    if plain == filename {
        return format!("attachment; filename=\"{plain}\"");
    }
    format!("attachment; filename=\"{plain}\"; filename*=UTF-8''{}", utf8_percent_encode(filename, FILENAME_ENCODE_SET))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_client::headers;

    #[test]
    fn no_cache_keeps_a_download_longer_than_its_url_is_valid() {
        for (stored, expected) in [
            ("", "public, max-age=100, immutable"),
            ("max-age=60", "max-age=60"),
            ("public, Max-Age=31536000, s-maxage=\"900\", immutable", "public, max-age=100, s-maxage=100, immutable"),
            ("private", "private, max-age=100"),
            ("max-age=3600, stale-while-revalidate=86400, Stale-If-Error=86400", "max-age=100"),
            ("no-store", "no-store"),
            ("no-cache", "no-cache"),
            ("max-age=soon", "max-age=0"),
        ] {
            let stored = ObjectHeaders::from_request(&headers(&format!("cache-control: {stored}"))).unwrap();
            assert_eq!(stored.limit_caching(100), expected);
        }
    }

    #[test]
    fn custom_metadata_is_an_object_of_strings() {
        for (value, is_valid) in [(r#"{"a":"\u00fc"}"#, true), (r#"{"a":1}"#, false), ("[]", false), ("a=1", false)] {
            let read = ObjectHeaders::from_request(&headers(&format!("custom-metadata: {value}")));
            assert_eq!(read.is_ok(), is_valid, "{value}");
        }
    }

    #[test]
    fn any_file_name_is_one_parameter() {
        assert_eq!(attachment("a b;c.pdf"), r#"attachment; filename="a b;c.pdf""#);
        assert_eq!(attachment("\"ü%.pdf"), r#"attachment; filename="___.pdf"; filename*=UTF-8''%22%C3%BC%25.pdf"#);
    }
}
