//! The media type of an upload with a signed URL.

use onrush_invoke::Body;
use onrush_kv::StoreError;

use crate::{object_response::DEFAULT_TYPE, peeked_body::peek, signed_url::forbidden};

/// A type, and the bytes that its files have at these positions.
type Signature = (&'static str, &'static [(usize, &'static [u8])]);

/// Common pictures, videos and documents. Text has no signature, so it is never taken for a picture.
const SIGNATURES: &[Signature] = &[
    ("image/jpeg", &[(0, b"\xff\xd8\xff")]),
    ("image/png", &[(0, b"\x89PNG\r\n\x1a\n")]),
    ("image/gif", &[(0, b"GIF87a")]),
    ("image/gif", &[(0, b"GIF89a")]),
    ("image/webp", &[(0, b"RIFF"), (8, b"WEBP")]),
    ("image/avif", &[(4, b"ftypavif")]),
    ("image/avif", &[(4, b"ftypavis")]),
    ("image/heic", &[(4, b"ftypheic")]),
    ("image/heic", &[(4, b"ftypheix")]),
    ("image/heif", &[(4, b"ftypmif1")]),
    ("image/jxl", &[(0, b"\xff\x0a")]),
    ("image/jxl", &[(4, b"JXL \r\n\x87\n")]),
    ("image/tiff", &[(0, b"II*\0")]),
    ("image/tiff", &[(0, b"MM\0*")]),
    // The reserved fields of its header are 0.
    ("image/bmp", &[(0, b"BM"), (6, b"\0\0\0\0")]),
    ("image/vnd.microsoft.icon", &[(0, b"\0\0\x01\0")]),
    ("video/mp4", &[(4, b"ftypisom")]),
    ("video/mp4", &[(4, b"ftypmp42")]),
    ("video/quicktime", &[(4, b"ftypqt  ")]),
    ("video/webm", &[(0, b"\x1a\x45\xdf\xa3")]),
    ("application/pdf", &[(0, b"%PDF-")]),
];

/// The end of the longest signature.
const BEGINNING_BYTES: usize = 12;

/// Chooses the type of an upload, and returns it with the complete body.
///
/// A signed type wins over the client's, and a pattern such as `image/*` must match the latter. Clients that do not
/// know the type send none or `application/octet-stream`; then the first bytes of the file decide.
pub(crate) async fn choose_type(
    signed: Option<&str>,
    sent: Option<&str>,
    body: Body,
) -> Result<(String, Body), StoreError> {
    let Some(signed) = signed else { return Ok((sent.unwrap_or(DEFAULT_TYPE).to_owned(), body)) };
    if !signed.ends_with('*') {
        return Ok((signed.to_owned(), body));
    }
    match sent {
        Some(sent) if is_match(signed, sent) => return Ok((sent.to_owned(), body)),
        Some(sent) if !sent.eq_ignore_ascii_case(DEFAULT_TYPE) => {
            return Err(forbidden(format!("this URL is for uploads with the content-type {signed}, not {sent}")));
        }
        Some(_) | None => {}
    }
    let (beginning, body) =
        peek(body, BEGINNING_BYTES).await.map_err(|error| StoreError::new(error.code, error.message))?;
    let found = recognize(&beginning).unwrap_or(DEFAULT_TYPE);
    if is_match(signed, found) {
        return Ok((found.to_owned(), body));
    }
    let content = if found == DEFAULT_TYPE { "does not begin like one".to_owned() } else { format!("is {found}") };
    Err(forbidden(format!("this URL is for files of the type {signed}, and this one {content}")))
}

/// Finds out the type of an object that has none, by its first bytes. Returns it with the complete body.
///
/// # Errors
/// The body's own error.
pub async fn recognize_type(body: Body) -> Result<(String, Body), StoreError> {
    choose_type(Some("*/*"), None, body).await
}

/// Whether a type matches a pattern that ends with `*`.
fn is_match(pattern: &str, media_type: &str) -> bool {
    let prefix = pattern.trim_end_matches('*');
    let beginning = media_type.get(..prefix.len());
    pattern == "*/*" || beginning.is_some_and(|beginning| beginning.eq_ignore_ascii_case(prefix))
}

/// The type of a file that begins with these bytes, if it is a common one.
fn recognize(beginning: &[u8]) -> Option<&'static str> {
    let has = |(position, expected): &(usize, &[u8])| {
        beginning.get(*position..).is_some_and(|bytes| bytes.starts_with(expected))
    };
    SIGNATURES.iter().find(|(_, parts)| parts.iter().all(has)).map(|(media_type, _)| *media_type)
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn choose(signed: Option<&str>, sent: Option<&str>, content: &[u8]) -> Result<String, String> {
        let body = Body::whole(content.to_vec());
        let (media_type, body) = choose_type(signed, sent, body).await.map_err(|error| error.to_string())?;
        assert_eq!(body.collect(content.len()).await.unwrap(), content, "the content is complete");
        Ok(media_type)
    }

    #[test]
    fn the_longest_signature_is_read() {
        let ends =
            SIGNATURES.iter().flat_map(|(_, parts)| *parts).map(|(position, expected)| position + expected.len());
        assert_eq!(ends.max(), Some(BEGINNING_BYTES));
    }

    #[tokio::test]
    async fn a_signed_type_wins_and_a_pattern_must_match() {
        for (signed, sent, expected) in [
            (None, None, Some(DEFAULT_TYPE)),
            (None, Some("text/plain"), Some("text/plain")),
            (Some("image/png"), None, Some("image/png")),
            (Some("image/*"), Some("IMAGE/png"), Some("IMAGE/png")),
            (Some("image/*"), Some("imagery/png"), None),
            (Some("image/*"), None, None),
            (Some("*/*"), Some("text/plain"), Some("text/plain")),
            (Some("*/*"), None, Some(DEFAULT_TYPE)),
            (Some("application/*"), Some(DEFAULT_TYPE), Some(DEFAULT_TYPE)),
        ] {
            assert_eq!(choose(signed, sent, b"text").await.ok().as_deref(), expected, "{signed:?} {sent:?}");
        }
    }

    #[tokio::test]
    async fn a_picture_without_a_type_is_recognized_by_its_content() {
        let pictures: [(&[u8], &str); 6] = [
            (b"\x89PNG\r\n\x1a\nrest", "image/png"),
            (b"\xff\xd8\xff\xe0\0\x10JFIF", "image/jpeg"),
            (b"GIF89a\x01\0", "image/gif"),
            (b"RIFF\x24\0\0\0WEBPVP8 ", "image/webp"),
            (b"\0\0\0\x18ftypheic\0\0\0\0", "image/heic"),
            (b"BM\x46\0\0\0\0\0\0\0\x36\0", "image/bmp"),
        ];
        for (content, expected) in pictures {
            for sent in [None, Some("application/octet-stream"), Some("Application/Octet-Stream")] {
                assert_eq!(choose(Some("image/*"), sent, content).await.as_deref(), Ok(expected));
            }
        }
        let others: [(&[u8], &str); 3] = [
            (b"BMW and GIF are words", "does not begin like one"),
            (b"", "does not begin like one"),
            (b"%PDF-1.7 and more", "is application/pdf"),
        ];
        for (content, word) in others {
            let refusal = choose(Some("image/*"), None, content).await.unwrap_err();
            assert!(refusal.contains(word) && refusal.contains("image/*"), "{refusal}");
        }
    }
}
