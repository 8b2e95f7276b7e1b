//! Streamed replies: `application/vnd.amazon.eventstream`. A message consists of its length, the length of its
//! headers, a CRC of those two, the headers, the payload and a CRC of everything before.

use bytes::{BufMut, Bytes, BytesMut};
use serde_json::{Map, Value};

/// The type of a header value that is a string.
const STRING_TYPE: u8 = 7;
/// Bytes of a message beside headers and payload.
const FRAME_BYTES: usize = 16;

/// The event for one chunk of the function's reply.
pub fn payload_chunk(payload: &[u8]) -> Bytes {
    event("PayloadChunk", "application/octet-stream", payload)
}

/// The event that ends the stream. `error` has the code and the details of the function's error, `log` the end of its
/// output in base64.
pub fn invoke_complete(error: Option<(&str, &str)>, log: Option<&str>) -> Bytes {
    let mut document = Map::new();
    if let Some((code, details)) = error {
        document.insert("ErrorCode".to_owned(), code.into());
        document.insert("ErrorDetails".to_owned(), details.into());
    }
    if let Some(log) = log {
        document.insert("LogResult".to_owned(), log.into());
    }
    event("InvokeComplete", "application/json", Value::Object(document).to_string().as_bytes())
}

fn event(event_type: &str, content_type: &str, payload: &[u8]) -> Bytes {
    let mut headers = BytesMut::new();
    for (name, value) in [(":event-type", event_type), (":content-type", content_type), (":message-type", "event")] {
        headers.put_u8(name.len().try_into().unwrap_or(u8::MAX));
        headers.put_slice(name.as_bytes());
        headers.put_u8(STRING_TYPE);
        headers.put_u16(value.len().try_into().unwrap_or(u16::MAX));
        headers.put_slice(value.as_bytes());
    }
    let total = FRAME_BYTES + headers.len() + payload.len();
    let mut message = BytesMut::with_capacity(total);
    message.put_u32(total.try_into().unwrap_or(u32::MAX));
    message.put_u32(headers.len().try_into().unwrap_or(u32::MAX));
    message.put_u32(crc_fast::crc32_iso_hdlc(&message));
    message.put_slice(&headers);
    message.put_slice(payload);
    message.put_u32(crc_fast::crc32_iso_hdlc(&message));
    message.freeze()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn word(bytes: &[u8], at: usize) -> u32 {
        u32::from_be_bytes(bytes[at..at + 4].try_into().unwrap())
    }

    #[test]
    fn a_message_has_the_right_lengths_and_checksums() {
        let message = payload_chunk(b"hel");
        assert_eq!(word(&message, 0) as usize, message.len());
        let headers = word(&message, 4) as usize;
        assert_eq!(word(&message, 8), crc_fast::crc32_iso_hdlc(&message[..8]));
        assert_eq!(&message[12 + headers..message.len() - 4], b"hel");
        assert_eq!(word(&message, message.len() - 4), crc_fast::crc32_iso_hdlc(&message[..message.len() - 4]));
        assert_eq!(&message[12..26], b"\x0b:event-type\x07\x00");
    }

    #[test]
    fn the_last_event_contains_error_and_log() {
        let ended = invoke_complete(Some(("Unhandled", "boom")), Some("bG9n"));
        let text = String::from_utf8_lossy(&ended);
        assert!(text.contains(r#"{"ErrorCode":"Unhandled","ErrorDetails":"boom","LogResult":"bG9n"}"#), "{text}");
        assert!(String::from_utf8_lossy(&invoke_complete(None, None)).contains("{}"));
    }
}
