//! The frames of a WebSocket (RFC 6455, section 5). An idle reader has no buffer.

use std::time::Duration;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use tokio::time::Instant;

use super::SocketEvent;
use crate::MAX_MESSAGE_BYTES;

const CONTINUATION: u8 = 0;
pub(super) const TEXT: u8 = 1;
pub(super) const BINARY: u8 = 2;
pub(super) const CLOSE: u8 = 8;
pub(super) const PING: u8 = 9;
pub(super) const PONG: u8 = 10;

const FINAL: u8 = 0x80;
const MASKED: u8 = 0x80;
const MAX_CONTROL_BYTES: usize = 125;

/// How long a client may take to complete a message.
const MESSAGE_TIMEOUT: Duration = Duration::from_secs(30);

/// Why the gateway closes a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct CloseReason {
    pub(super) code: u16,
    pub(super) text: &'static str,
}

const MALFORMED: CloseReason = CloseReason { code: 1002, text: "malformed frame" };
const NO_MESSAGES: CloseReason = CloseReason { code: 1003, text: "this channel accepts no messages" };
const NOT_UTF8: CloseReason = CloseReason { code: 1007, text: "the text is not UTF-8" };
const INCOMPLETE: CloseReason = CloseReason { code: 1008, text: "the message was not complete in time" };
const TOO_LARGE: CloseReason = CloseReason { code: 1009, text: "the message is larger than 64 KiB" };

impl CloseReason {
    pub(super) fn to_payload(self) -> Bytes {
        [&self.code.to_be_bytes(), self.text.as_bytes()].concat().into()
    }
}

/// Whether this payload may be sent in a close frame.
pub(super) fn is_valid_close(payload: &[u8]) -> bool {
    let Some((code, reason)) = payload.split_first_chunk() else { return payload.is_empty() };
    let is_valid_code = matches!(u16::from_be_bytes(*code), 1000..=1003 | 1007..=1014 | 3000..=4999);
    is_valid_code && payload.len() <= MAX_CONTROL_BYTES && str::from_utf8(reason).is_ok()
}

/// What precedes the payload of a server's frame.
pub(super) fn encode_header(opcode: u8, length: usize) -> Bytes {
    let mut header = Vec::with_capacity(10);
    header.put_u8(FINAL | opcode);
    match (u8::try_from(length), u16::try_from(length)) {
        (Ok(length @ ..=125), _) => header.put_u8(length),
        (_, Ok(length)) => {
            header.put_u8(126);
            header.put_u16(length);
        }
        _ => {
            header.put_u8(127);
            header.put_u64(length as u64);
        }
    }
    header.into()
}

/// A complete message or a control frame of the client.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum ClientFrame {
    Event(SocketEvent),
    Ping(Bytes),
}

struct FrameHeader {
    is_final: bool,
    opcode: u8,
    mask: [u8; 4],
    header_bytes: usize,
    payload_bytes: usize,
}

/// Turns a client's bytes into messages.
pub(super) struct FrameReader {
    accepts_messages: bool,
    incomplete_since: Option<Instant>,
    buffer: BytesMut,
    /// The opcode and the start of a message in several frames.
    fragmented: Option<(u8, Vec<u8>)>,
}

impl FrameReader {
    pub(super) fn new(accepts_messages: bool) -> Self {
        Self { accepts_messages, incomplete_since: None, buffer: BytesMut::new(), fragmented: None }
    }

    /// Refuses a client that keeps memory with a message that it does not complete.
    pub(super) fn check_progress(&self) -> Result<(), CloseReason> {
        if self.incomplete_since.is_some_and(|since| since.elapsed() > MESSAGE_TIMEOUT) {
            Err(INCOMPLETE)
        } else {
            Ok(())
        }
    }

    pub(super) fn push(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    /// `None` if more bytes are needed.
    pub(super) fn next_frame(&mut self) -> Result<Option<ClientFrame>, CloseReason> {
        while let Some(header) = parse_header(&self.buffer)? {
            if header.opcode <= BINARY && !self.accepts_messages {
                return Err(NO_MESSAGES);
            }
            let Some(masked) = self.buffer[header.header_bytes..].get(..header.payload_bytes) else { break };
            let payload = masked.iter().zip(header.mask.iter().cycle()).map(|(byte, mask)| byte ^ mask).collect();
            self.buffer.advance(header.header_bytes + header.payload_bytes);
            if self.buffer.is_empty() {
                self.buffer = BytesMut::new();
            }
            let frame = self.add_frame(&header, payload)?;
            if self.fragmented.is_none() {
                self.incomplete_since = None;
            }
            if frame.is_some() {
                return Ok(frame);
            }
        }
        if self.fragmented.is_some() || !self.buffer.is_empty() {
            self.incomplete_since.get_or_insert_with(Instant::now);
        }
        Ok(None)
    }

    fn add_frame(&mut self, header: &FrameHeader, payload: Vec<u8>) -> Result<Option<ClientFrame>, CloseReason> {
        let (opcode, message) = match header.opcode {
            PING => return Ok(Some(ClientFrame::Ping(payload.into()))),
            PONG => return Ok(None),
            CLOSE if is_valid_close(&payload) => {
                return Ok(Some(ClientFrame::Event(SocketEvent::Close(payload.into()))));
            }
            TEXT | BINARY if self.fragmented.is_none() => (header.opcode, payload),
            CONTINUATION => {
                let (opcode, mut message) = self.fragmented.take().ok_or(MALFORMED)?;
                message.extend(payload);
                (opcode, message)
            }
            _ => return Err(MALFORMED),
        };
        if message.len() > MAX_MESSAGE_BYTES {
            return Err(TOO_LARGE);
        }
        if !header.is_final {
            self.fragmented = Some((opcode, message));
            return Ok(None);
        }
        let event = if opcode == BINARY {
            SocketEvent::Binary(message.into())
        } else {
            SocketEvent::Text(String::from_utf8(message).map_err(|_| NOT_UTF8)?.into())
        };
        Ok(Some(ClientFrame::Event(event)))
    }
}

/// `None` if the header is incomplete.
fn parse_header(bytes: &[u8]) -> Result<Option<FrameHeader>, CloseReason> {
    let Some((&[first, second], rest)) = bytes.split_first_chunk::<2>() else { return Ok(None) };
    let is_final = first & FINAL != 0;
    // With the reserved bits, which make it unknown.
    let opcode = first & !FINAL;
    let short_length = usize::from(second & !MASKED);
    let is_valid = match opcode {
        CONTINUATION | TEXT | BINARY => true,
        CLOSE | PING | PONG => is_final && short_length <= MAX_CONTROL_BYTES,
        _ => false,
    };
    if !is_valid || second & MASKED == 0 {
        return Err(MALFORMED);
    }

    let length_bytes = match short_length {
        126 => 2,
        127 => 8,
        _ => 0,
    };
    let Some((mut length, rest)) = rest.split_at_checked(length_bytes) else { return Ok(None) };
    let length = if length_bytes == 0 { Ok(short_length) } else { usize::try_from(length.get_uint(length_bytes)) };
    let payload_bytes = length.ok().filter(|length| *length <= MAX_MESSAGE_BYTES).ok_or(TOO_LARGE)?;
    let header_bytes = 2 + length_bytes + 4;
    Ok(rest.first_chunk().map(|mask| FrameHeader { is_final, opcode, mask: *mask, header_bytes, payload_bytes }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::client_frame;

    /// Feeds the bytes in small pieces.
    fn read(frames: &[Vec<u8>]) -> Result<Vec<ClientFrame>, CloseReason> {
        let mut reader = FrameReader::new(true);
        let mut read = Vec::new();
        for piece in frames.concat().chunks(3) {
            reader.push(piece);
            while let Some(frame) = reader.next_frame()? {
                read.push(frame);
            }
        }
        assert_eq!(reader.buffer.capacity(), 0, "an idle reader has no buffer");
        Ok(read)
    }

    #[test]
    fn fragments_are_joined_around_control_frames() {
        let frames = [(0x01, &b"K\xc3"[..]), (0x89, b"ping"), (0x8a, b""), (0x00, b""), (0x80, b"\xb6ln")];
        let read = read(&frames.map(|(first, payload)| client_frame(first, payload))).unwrap();
        assert_eq!(read, [ClientFrame::Ping("ping".into()), ClientFrame::Event(SocketEvent::Text("Köln".into()))]);
    }

    #[test]
    fn every_length_encoding_is_read() {
        for length in [0, 125, 126, 65_535, MAX_MESSAGE_BYTES] {
            let expected = ClientFrame::Event(SocketEvent::Binary(vec![7; length].into()));
            assert_eq!(read(&[client_frame(0x82, &vec![7; length])]).unwrap(), [expected]);
        }
    }

    #[test]
    fn violations_close_the_connection_with_their_code() {
        let half = vec![0; MAX_MESSAGE_BYTES / 2 + 1];
        for (frames, expected) in [
            (vec![vec![0x81, 0x00]], MALFORMED),
            (vec![client_frame(0xc1, b"")], MALFORMED),
            (vec![client_frame(0x83, b"")], MALFORMED),
            (vec![client_frame(0x09, b"")], MALFORMED),
            (vec![client_frame(0x89, &[0; 126])], MALFORMED),
            (vec![client_frame(0x80, b"")], MALFORMED),
            (vec![client_frame(0x01, b"a"), client_frame(0x81, b"b")], MALFORMED),
            (vec![client_frame(0x88, b"\x03")], MALFORMED),
            (vec![client_frame(0x88, &1005_u16.to_be_bytes())], MALFORMED),
            (vec![client_frame(0x81, b"\xff")], NOT_UTF8),
            (vec![vec![0x82, 0xff], vec![0xff; 8]], TOO_LARGE),
            (vec![client_frame(0x02, &half), client_frame(0x00, &half)], TOO_LARGE),
        ] {
            assert_eq!(read(&frames), Err(expected), "{:x?}", &frames[0][..2]);
        }
    }
}
