//! The bodies of the calls for a WebSocket's messages, and of their responses: GRIP's WebSocket-over-HTTP events.
//! An event is `TYPE\r\n`, or `TYPE HEX-LENGTH\r\nCONTENT\r\n`.

use bytes::Bytes;

use super::frames::is_valid_close;

/// The media type of such bodies.
pub const EVENTS_TYPE: &str = "application/websocket-events";

/// What one side of a WebSocket tells the other.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SocketEvent {
    /// A message in UTF-8.
    Text(Bytes),
    /// A message of any bytes.
    Binary(Bytes),
    /// The payload of a close frame: empty, or a status code in two bytes and a reason.
    Close(Bytes),
    /// The connection has ended without a close frame of the client.
    Disconnect,
}

impl SocketEvent {
    /// The body of the call.
    pub fn encode(&self) -> Bytes {
        let (name, content) = match self {
            Self::Text(content) => ("TEXT", content),
            Self::Binary(content) => ("BINARY", content),
            Self::Close(content) => ("CLOSE", content),
            Self::Disconnect => return Bytes::from_static(b"DISCONNECT\r\n"),
        };
        [format!("{name} {:X}\r\n", content.len()).as_bytes(), content, b"\r\n"].concat().into()
    }

    /// Reads a function's response. A body of another type is one message, and an empty one is none.
    ///
    /// # Errors
    /// What is wrong with the events.
    pub fn from_response(content_type: &[u8], mut body: Bytes) -> Result<Vec<Self>, String> {
        let media_type = content_type.split(|byte| *byte == b';').next().unwrap_or_default().trim_ascii();
        if !media_type.eq_ignore_ascii_case(EVENTS_TYPE.as_bytes()) && !body.is_empty() {
            let is_text = media_type != b"application/octet-stream" && str::from_utf8(&body).is_ok();
            return Ok(vec![if is_text { Self::Text(body) } else { Self::Binary(body) }]);
        }

        let mut events = Vec::new();
        while !body.is_empty() {
            let (name, content) = split_event(&mut body).ok_or("the response's WebSocket events are malformed")?;
            events.push(match name.as_str() {
                "TEXT" if str::from_utf8(&content).is_ok() => Self::Text(content),
                "BINARY" => Self::Binary(content),
                "CLOSE" if is_valid_close(&content) => Self::Close(content),
                "DISCONNECT" => Self::Disconnect,
                // The gateway opens the connection and keeps it alive.
                "OPEN" | "PING" | "PONG" => continue,
                _ => return Err(format!("the response has an invalid WebSocket event {name:.16}")),
            });
        }
        Ok(events)
    }
}

fn split_event(body: &mut Bytes) -> Option<(String, Bytes)> {
    let line_length = body.windows(2).position(|pair| pair == b"\r\n")?;
    let line = body.split_to(line_length + 2);
    let line = str::from_utf8(&line[..line_length]).ok()?;
    let Some((name, length)) = line.split_once(' ') else { return Some((line.to_owned(), Bytes::new())) };
    let length = usize::from_str_radix(length, 16).ok()?;
    if !body.get(length..)?.starts_with(b"\r\n") {
        return None;
    }
    Some((name.to_owned(), body.split_to(length + 2).slice(..length)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_read_back_and_malformed_ones_are_refused() {
        let events = [
            SocketEvent::Text("two\r\nlines of text".into()),
            SocketEvent::Binary(Bytes::new()),
            SocketEvent::Close(Bytes::from_static(b"\x03\xe8bye")),
            SocketEvent::Disconnect,
        ];
        let body = events.iter().map(SocketEvent::encode).collect::<Vec<_>>().concat();
        assert!(body.starts_with(b"TEXT 12\r\ntwo"));
        assert_eq!(SocketEvent::from_response(EVENTS_TYPE.as_bytes(), body.into()).unwrap(), events);

        for body in ["TEXT", "TEXT 5\r\nab\r\n", "TEXT ffffffffffffffff\r\n", "TEXT z\r\n", "CLOSE 1\r\nx\r\n", "X\r\n"]
        {
            assert!(SocketEvent::from_response(EVENTS_TYPE.as_bytes(), body.into()).is_err(), "{body:?}");
        }
    }
}
