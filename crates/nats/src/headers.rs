//! Headers of messages as headers of requests.

use async_nats::Message;
use http::{
    HeaderMap, HeaderName, HeaderValue,
    header::{CONTENT_LENGTH, HOST, TRAILER},
};
use onrush_invoke::headers::{depth::header_depth, keep_client_headers};

/// The subject of the message.
const SUBJECT: HeaderName = HeaderName::from_static("nats-subject");

/// What the headers of a message say.
pub(crate) struct MessageHeaders {
    /// For the function.
    pub(crate) headers: HeaderMap,
    /// How many calls have led to the message.
    pub(crate) depth: u32,
}

/// Leaves out the headers that HTTP does not allow, those that frame or address a request, and those that only the
/// platform may set.
pub(crate) fn convert_headers(message: &Message) -> MessageHeaders {
    let mut headers = HeaderMap::new();
    for (name, values) in message.headers.iter().flat_map(|headers| headers.iter()) {
        let Ok(name) = HeaderName::from_bytes(name.to_string().as_bytes()) else { continue };
        for value in values.iter().filter_map(|value| HeaderValue::from_bytes(value.as_str().as_bytes()).ok()) {
            headers.append(name.clone(), value);
        }
    }
    let depth = header_depth(&headers);

    keep_client_headers(&mut headers, None);
    for name in [CONTENT_LENGTH, HOST, TRAILER] {
        headers.remove(name);
    }
    if let Ok(subject) = HeaderValue::from_bytes(message.subject.as_str().as_bytes()) {
        headers.insert(SUBJECT, subject);
    }
    MessageHeaders { headers, depth }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_valid_headers_of_the_sender_are_passed_on() {
        let mut sent = async_nats::HeaderMap::new();
        sent.insert("Content-Type", "application/json");
        for name in ["X-Onrush-Depth", "Content-Length", "Transfer-Encoding", "Host", "Expect", "X-Forwarded-For"] {
            sent.insert(name, "3");
        }
        sent.append("Tag", "a");
        sent.append("Tag", "b");
        let message = Message {
            subject: "orders.new".into(),
            reply: None,
            payload: "{}".into(),
            headers: Some(sent),
            status: None,
            description: None,
            length: 0,
        };
        let MessageHeaders { headers, depth } = convert_headers(&message);
        assert_eq!(headers["content-type"], "application/json");
        assert_eq!(headers["nats-subject"], "orders.new");
        assert_eq!(headers.get_all("tag").iter().count(), 2);
        assert_eq!((headers.keys_len(), depth), (3, 3), "{headers:?}");
    }
}
