//! Finds the messages that the client library cannot receive.
//!
//! A server passes on any bytes as headers, but `async-nats` closes its connection if they are not UTF-8 or a name has
//! a space in it. Such a message would be redelivered forever, and take the others of its batch with it. JetStream's
//! API returns stored messages in base64, so it can be fetched there.

use async_nats::{
    HeaderMap, HeaderName, Message,
    jetstream::{self, Context, ErrorCode, consumer::Info, response::Response, stream::RawMessage},
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde::{Deserialize, Serialize};

#[derive(Serialize)]
struct NextMessageRequest<'a> {
    seq: u64,
    next_by_subj: &'a str,
}

#[derive(Deserialize)]
struct NextMessageResponse {
    message: RawMessage,
}

/// Searches the messages that a consumer has delivered and that may still be unacknowledged.
pub(crate) struct UnreadableMessages<'a> {
    broker: &'a Context,
    consumer: &'a Info,
    next_sequence: u64,
}

impl<'a> UnreadableMessages<'a> {
    pub(crate) const fn new(broker: &'a Context, consumer: &'a Info) -> Self {
        Self { broker, consumer, next_sequence: consumer.ack_floor.stream_sequence + 1 }
    }

    /// The next such message, without its unreadable headers. It can be acknowledged like a delivered one.
    pub(crate) async fn next(&mut self) -> Result<Option<jetstream::Message>, String> {
        while let Some(stored) = self.fetch_next().await? {
            let decode = |text: &str| STANDARD.decode(text).map_err(|error| error.to_string());
            let ParsedHeaders { headers, is_readable } =
                parse_headers(&decode(stored.headers.as_deref().unwrap_or(""))?);
            if is_readable {
                continue;
            }

            let payload = decode(&stored.payload)?;
            let message = Message {
                reply: Some(self.ack_subject(&stored).into()),
                subject: stored.subject.into(),
                length: payload.len(),
                payload: payload.into(),
                headers: Some(headers),
                status: None,
                description: None,
            };
            return Ok(Some(jetstream::Message { message, context: self.broker.clone() }));
        }
        Ok(None)
    }

    async fn fetch_next(&mut self) -> Result<Option<RawMessage>, String> {
        let Info { stream_name, config, delivered, num_ack_pending, .. } = self.consumer;
        if *num_ack_pending == 0 || self.next_sequence > delivered.stream_sequence {
            return Ok(None);
        }

        let filter = if config.filter_subject.is_empty() { ">" } else { &config.filter_subject };
        let request = NextMessageRequest { seq: self.next_sequence, next_by_subj: filter };
        let response = self.broker.request(format!("STREAM.MSG.GET.{stream_name}"), &request).await;
        match response.map_err(|error| error.to_string())? {
            Response::Ok(NextMessageResponse { message }) => {
                self.next_sequence = message.sequence + 1;
                Ok((message.sequence <= delivered.stream_sequence).then_some(message))
            }
            Response::Err { error } if error.error_code() == ErrorCode::NO_MESSAGE_FOUND => Ok(None),
            Response::Err { error } => Err(error.to_string()),
        }
    }

    /// The reply subject of a redelivery. The server finds the pending message by its sequence number in the stream.
    fn ack_subject(&self, stored: &RawMessage) -> String {
        let Info { stream_name, name, delivered, .. } = self.consumer;
        let published = stored.time.unix_timestamp_nanos();
        format!("$JS.ACK.{stream_name}.{name}.2.{}.{}.{published}.0", stored.sequence, delivered.consumer_sequence)
    }
}

struct ParsedHeaders {
    /// Those that are valid.
    headers: HeaderMap,
    /// Whether `async-nats` would have accepted all of them.
    is_readable: bool,
}

fn parse_headers(block: &[u8]) -> ParsedHeaders {
    let mut lines = block.split(|byte| *byte == b'\n').map(|line| str::from_utf8(line).map(str::trim_end));
    let has_version = lines.next().is_some_and(|line| line.is_ok_and(|line| line.starts_with("NATS/1.0")));
    let mut parsed = ParsedHeaders { headers: HeaderMap::new(), is_readable: has_version || block.is_empty() };

    // A line that starts with white space continues a value.
    for line in lines.filter(|line| !line.is_ok_and(|line| line.is_empty() || line.starts_with(char::is_whitespace))) {
        let field = line.ok().and_then(|line| line.split_once(':'));
        match field.and_then(|(name, value)| Some((name.parse::<HeaderName>().ok()?, value))) {
            Some((name, value)) => parsed.headers.append(name, value.trim().to_owned()),
            None => parsed.is_readable = false,
        }
    }
    parsed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn valid_headers_are_kept_beside_unreadable_ones() {
        for (line, is_readable) in [
            (&b"a/b: caf\xc3\xa9"[..], true),
            (b" continued", true),
            (b"Order Id: 1", false),
            (b"Gr\xc3\xb6\xc3\x9fe: 1", false),
            (b"Name: caf\xe9", false),
            (b"no colon", false),
        ] {
            let parsed = parse_headers(&[b"NATS/1.0\r\nTag: a\r\n", line, b"\r\n\r\n"].concat());
            assert_eq!(parsed.is_readable, is_readable, "{}", line.escape_ascii());
            assert_eq!(parsed.headers.get("Tag").unwrap().as_str(), "a");
        }
        assert!(parse_headers(b"").is_readable && !parse_headers(b"Tag: a\r\n").is_readable);
    }
}
