//! Writes and reads single HTTP/2 frames, which client libraries do not allow.

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use crate::test_server::{TestServer, with_timeout};

pub(crate) const DATA: u8 = 0;
pub(crate) const HEADERS: u8 = 1;
pub(crate) const RST_STREAM: u8 = 3;
pub(crate) const SETTINGS: u8 = 4;
pub(crate) const PING: u8 = 6;
pub(crate) const GOAWAY: u8 = 7;
pub(crate) const WINDOW_UPDATE: u8 = 8;
pub(crate) const CONTINUATION: u8 = 9;
pub(crate) const END_STREAM: u8 = 1;
pub(crate) const END_HEADERS: u8 = 4;

pub(crate) fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// The header block of a `GET` of `path`.
pub(crate) fn get(path: &str) -> Vec<u8> {
    let path = [&[0x04, u8::try_from(path.len()).unwrap()], path.as_bytes()].concat();
    [&[0x82, 0x86][..], &path, &[0x41, 0x01, b'h']].concat()
}

pub(crate) fn request(stream: u32, path: &str) -> Vec<u8> {
    frame(HEADERS, END_STREAM | END_HEADERS, stream, &get(path))
}

/// Resets a stream with the code CANCEL.
pub(crate) fn reset(stream: u32) -> Vec<u8> {
    frame(RST_STREAM, 0, stream, &8_u32.to_be_bytes())
}

/// Opens a connection on which each request has a receive window of `window` bytes.
pub(crate) async fn open(server: &TestServer, window: u32) -> TcpStream {
    let mut stream = server.connect().await;
    stream.set_nodelay(true).unwrap();
    let settings = [&4_u16.to_be_bytes()[..], &window.to_be_bytes()].concat();
    let opening = [b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", &frame(SETTINGS, 0, 0, &settings)[..]].concat();
    stream.write_all(&opening).await.unwrap();
    stream
}

/// Waits for the answer to a ping. By then the server has processed everything that was sent before.
pub(crate) async fn wait_for_pong(stream: &mut TcpStream) {
    let payload = b"a marker";
    stream.write_all(&frame(PING, 0, 0, payload)).await.unwrap();
    let answer = Some((PING, payload.to_vec()));
    with_timeout("the answer to a ping", async { while read_frame(stream).await != answer {} }).await;
}

/// The type and payload of the next frame; `None` at the end of the connection.
pub(crate) async fn read_frame(stream: &mut TcpStream) -> Option<(u8, Vec<u8>)> {
    let mut head = [0; 9];
    stream.read_exact(&mut head).await.ok()?;
    let length = u32::from_be_bytes([0, head[0], head[1], head[2]]);
    let mut payload = vec![0; usize::try_from(length).unwrap()];
    stream.read_exact(&mut payload).await.ok()?;
    Some((head[3], payload))
}

/// The error code of the GOAWAY frame with which the server ends the connection, if it sends one.
pub(crate) async fn read_goaway_code(stream: &mut TcpStream) -> Option<u8> {
    let mut code = None;
    with_timeout("the end of the connection", async {
        while let Some((kind, payload)) = read_frame(stream).await {
            if kind == GOAWAY {
                code = payload.get(7).copied();
            }
        }
    })
    .await;
    code
}
