//! Checks for fuzzing: a message from another node is refused, or reads back after it was decoded and encoded again. A
//! check panics if this does not hold. `tests/fuzz` calls them.

use bytes::Bytes;
use onrush_invoke::Body;
use prost::Message as _;

use super::wire::{
    decode_body_error, decode_call, decode_error, decode_load, decode_response, encode_call, encode_reply_head,
    split_call,
};
use crate::internal as pb;

/// Checks a `CallHead`.
pub fn check_call(bytes: &[u8]) {
    let Ok(head) = pb::CallHead::decode(bytes) else { return };
    let Ok(call) = decode_call(Some(head), Body::empty()) else { return };
    let (meta, parts, _) = split_call(call);
    let Ok(encoded) = encode_call(&meta, &parts) else { return };
    let decoded = decode_call(Some(encoded), Body::empty()).expect("an encoded call can be decoded");
    let (second, second_parts, _) = split_call(decoded);
    assert_eq!((meta.id, meta.target, meta.attempt), (second.id, second.target, second.attempt));
    assert_eq!((parts.method, parts.headers), (second_parts.method, second_parts.headers));
}

/// Checks a `ReplyFrame`.
pub fn check_reply(bytes: &[u8]) {
    let Ok(frame) = pb::ReplyFrame::decode(bytes) else { return };
    match frame.part {
        Some(pb::reply_frame::Part::Head(head)) => {
            let Ok(response) = decode_response(head.status, head.headers) else { return };
            let load = head.load.map(decode_load).unwrap_or_default();
            let (parts, ()) = response.into_parts();
            encode_reply_head(&parts, &head.node, load).ok();
        }
        Some(pb::reply_frame::Part::Error(error)) => {
            decode_body_error(error.clone());
            decode_error(error);
        }
        Some(pb::reply_frame::Part::Data(_) | pb::reply_frame::Part::Trailers(_)) | None => {}
    }
}

/// Seeds for [`check_call`]: a call, and one with a repeated header (see `repeat_field`).
pub fn call_seeds() -> Vec<Vec<u8>> {
    let header = |name: &'static str| pb::Header { name: Bytes::from(name), value: Bytes::from_static(b"x") };
    let head = pb::CallHead {
        invocation: vec![7; 16].into(),
        function: Some(pb::FunctionName { namespace: "default".to_owned(), name: "f".to_owned() }),
        version: 1,
        revision: 2,
        remaining_us: 1_000_000,
        attempt: 1,
        method: "GET".to_owned(),
        uri: "http://example.com/a?b".to_owned(),
        headers: vec![header("accept"), header("connection")],
        sharing: Some(pb::SharingOptions { key: vec![7; 32].into(), ..Default::default() }),
        ..Default::default()
    };
    vec![
        head.encode_to_vec(),
        repeat_field(head.encode_to_vec(), &pb::CallHead { headers: vec![header("a")], ..Default::default() }),
    ]
}

/// Seeds for [`check_reply`]: a reply's head and an error.
pub fn reply_seeds() -> Vec<Vec<u8>> {
    let header = pb::Header { name: Bytes::from_static(b"a"), value: Bytes::new() };
    let head = pb::ReplyHead { status: 200, node: "n".to_owned(), headers: vec![header], ..Default::default() };
    let frame = |part| pb::ReplyFrame { part: Some(part) }.encode_to_vec();
    let error = pb::CallError { code: "overloaded".to_owned(), retry_after_ms: Some(1_000), ..Default::default() };
    vec![frame(pb::reply_frame::Part::Head(head)), frame(pb::reply_frame::Part::Error(error))]
}

/// A message and the fields of another one, which `tests/fuzz/src/repeat.rs` expands to 32,768 copies.
fn repeat_field(message: Vec<u8>, field: &impl prost::Message) -> Vec<u8> {
    let field = field.encode_to_vec();
    let length = u8::try_from(field.len()).expect("a short field");
    let doublings = 15;
    [message, field, vec![0xff, length, doublings]].concat()
}
