//! Entry points for fuzzing: what the two sides of a WebSocket send. They panic if a guarantee is violated.

use bytes::Bytes;

use super::{
    EVENTS_TYPE, SocketEvent,
    frames::{ClientFrame, CloseReason, FrameReader, is_valid_close},
};
use crate::MAX_MESSAGE_BYTES;

/// Input: a client's bytes. The result does not depend on the packets in which they arrive.
pub fn check_frames(input: &[u8]) {
    let whole = read_frames([input].into_iter());
    for packet_bytes in [1, 7] {
        assert_eq!(read_frames(input.chunks(packet_bytes)), whole);
    }
    for frame in &whole.0 {
        if let ClientFrame::Event(event) = frame {
            assert_is_valid(event);
        }
    }
}

fn read_frames<'p>(packets: impl Iterator<Item = &'p [u8]>) -> (Vec<ClientFrame>, Option<CloseReason>) {
    let mut reader = FrameReader::new(true);
    let mut frames = Vec::new();
    for packet in packets {
        reader.push(packet);
        while let Some(frame) = reader.next_frame().transpose() {
            match frame {
                Ok(frame) => frames.push(frame),
                Err(reason) => return (frames, Some(reason)),
            }
        }
    }
    (frames, None)
}

/// Input: a function's response. A client gets nothing from it that the protocol forbids.
pub fn check_events(input: &[u8]) {
    let events = SocketEvent::from_response(EVENTS_TYPE.as_bytes(), Bytes::copy_from_slice(input));
    events.iter().flatten().for_each(assert_is_valid);
}

fn assert_is_valid(event: &SocketEvent) {
    let is_valid = if let SocketEvent::Text(text) = event {
        text.len() <= MAX_MESSAGE_BYTES && str::from_utf8(text).is_ok()
    } else {
        !matches!(event, SocketEvent::Close(payload) if !is_valid_close(payload))
    };
    assert!(is_valid, "{event:?}");
}

/// Inputs for [`check_frames`]: a message in two frames with a ping between them, a longer one, and a close.
pub fn frame_seeds() -> Vec<Vec<u8>> {
    vec![
        b"\x01\x82\0\0\0\0a\xc3\x89\x81\x01\x02\x03\x04p\x80\x81\0\0\0\0\xa4".to_vec(),
        [&b"\x82\xfe\0\x80\x01\x02\x03\x04"[..], &[7; 128]].concat(),
        b"\x88\x84\0\0\0\0\x03\xe8ok".to_vec(),
    ]
}

/// Inputs for [`check_events`].
pub fn event_seeds() -> Vec<Vec<u8>> {
    vec![b"OPEN\r\nTEXT 3\r\na\xc3\xa4\r\nBINARY 1\r\n\xff\r\nPING\r\nCLOSE 4\r\n\x03\xe8ok\r\n".to_vec()]
}
