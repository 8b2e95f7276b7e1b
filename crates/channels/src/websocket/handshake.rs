//! The opening handshake (RFC 6455, section 4.2).

use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use http::{
    HeaderMap, HeaderValue, Response, StatusCode,
    header::{
        CONNECTION, CONTENT_TYPE, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_EXTENSIONS, SEC_WEBSOCKET_KEY,
        SEC_WEBSOCKET_PROTOCOL, SEC_WEBSOCKET_VERSION, UPGRADE,
    },
};
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};

const VERSION: &str = "13";
const KEY_SUFFIX: &[u8] = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11";

/// The subprotocol in which events come as JSON, with their ids.
const ENVELOPE_PROTOCOL: &str = "onrush.events";

/// A client's valid request for a WebSocket.
#[derive(Debug)]
pub struct Handshake {
    accept: HeaderValue,
    offers_envelopes: bool,
}

impl Handshake {
    /// The response to a request for another version of the protocol, which names the supported one.
    pub fn refuse_version(headers: &HeaderMap) -> Option<Response<Bytes>> {
        if headers.get(SEC_WEBSOCKET_VERSION).is_some_and(|version| version == VERSION) {
            return None;
        }
        let mut response = Response::new(Bytes::from_static(b"invalid Sec-WebSocket-Version: expected 13\n"));
        *response.status_mut() = StatusCode::BAD_REQUEST;
        response.headers_mut().insert(SEC_WEBSOCKET_VERSION, HeaderValue::from_static(VERSION));
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain"));
        Some(response)
    }

    /// Reads the headers of a request with `upgrade: websocket` and the supported version.
    ///
    /// # Errors
    /// What is wrong with them.
    pub fn parse(headers: &HeaderMap) -> Result<Self, &'static str> {
        const INVALID_KEY: &str = "invalid Sec-WebSocket-Key: expected 16 bytes in base64";
        let key = headers.get(SEC_WEBSOCKET_KEY).map(HeaderValue::as_bytes);
        let key = key.filter(|key| STANDARD.decode(key).is_ok_and(|nonce| nonce.len() == 16)).ok_or(INVALID_KEY)?;
        let accept = STANDARD.encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, &[key, KEY_SUFFIX].concat()));

        let offers = headers.get_all(SEC_WEBSOCKET_PROTOCOL).iter().filter_map(|value| value.to_str().ok());
        let offers_envelopes = offers.flat_map(|value| value.split(',')).any(|offer| offer.trim() == ENVELOPE_PROTOCOL);
        Ok(Self { accept: accept.try_into().map_err(|_| INVALID_KEY)?, offers_envelopes })
    }

    /// Completes the headers of the function's response, which may have chosen a subprotocol. Returns whether events
    /// are sent in envelopes.
    pub fn accept(self, headers: &mut HeaderMap) -> bool {
        headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
        headers.insert(UPGRADE, HeaderValue::from_static("websocket"));
        headers.insert(SEC_WEBSOCKET_ACCEPT, self.accept);
        headers.remove(SEC_WEBSOCKET_EXTENSIONS);
        self.offers_envelopes
            && *headers.entry(SEC_WEBSOCKET_PROTOCOL).or_insert(HeaderValue::from_static(ENVELOPE_PROTOCOL))
                == ENVELOPE_PROTOCOL
    }
}
