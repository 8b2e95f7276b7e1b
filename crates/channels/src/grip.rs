//! The headers with which a function hands a client to the gateway. They follow GRIP, the protocol of Pushpin.

use http::{HeaderMap, HeaderName, HeaderValue};
use onrush_types::Label;

use crate::ChannelName;

/// Response header: `stream` holds the client.
pub const HOLD: HeaderName = HeaderName::from_static("grip-hold");
/// Response header: the client's channels.
pub const CHANNEL: HeaderName = HeaderName::from_static("grip-channel");
/// Response header: `call` turns the messages of a WebSocket into calls.
pub const MESSAGES: HeaderName = HeaderName::from_static("grip-messages");
/// Response header, which returns as a request header with each message.
pub const META: HeaderName = HeaderName::from_static("grip-meta");
/// Request header: `websocket` if the client asks for one.
pub const TRANSPORT: HeaderName = HeaderName::from_static("grip-transport");
/// Request header of the calls for messages: identifies the connection. It has the platform's prefix, so that neither a
/// client nor a function that passes on a client's request can set it.
pub const CONNECTION: HeaderName = HeaderName::from_static("x-onrush-connection");

/// Maximum number of channels of one client.
const MAX_CHANNELS: usize = 16;

/// What a function asks of the gateway.
#[derive(Debug, PartialEq, Eq)]
pub struct HoldInstruction {
    /// Empty only if the client's messages become calls.
    pub channels: Vec<ChannelName>,
    /// Whether the messages of a WebSocket become calls.
    pub wants_messages: bool,
    /// The value of [`META`].
    pub meta: Option<HeaderValue>,
}

impl HoldInstruction {
    /// Reads the headers of a function's response; `None` for an ordinary one.
    ///
    /// # Errors
    /// What the function has done wrong.
    pub fn parse(headers: &HeaderMap, namespace: &Label, listed: &[String]) -> Result<Option<Self>, String> {
        if !has_value(headers, &HOLD, "stream")? {
            return if headers.contains_key(CHANNEL) {
                Err("grip-channel needs grip-hold: stream".into())
            } else {
                Ok(None)
            };
        }
        let known = [HOLD, CHANNEL, MESSAGES, META];
        if let Some(name) = headers.keys().find(|name| is_grip_header(name) && !known.contains(name)) {
            return Err(format!(
                "{name} is not supported: expected grip-hold, grip-channel, grip-messages or grip-meta"
            ));
        }

        let channels = parse_channels(headers, namespace, listed)?;
        let wants_messages = has_value(headers, &MESSAGES, "call")?;
        if channels.is_empty() && !wants_messages {
            return Err("grip-hold needs a grip-channel".into());
        }
        Ok(Some(Self { channels, wants_messages, meta: headers.get(META).cloned() }))
    }
}

/// Whether a header is present. It may have only one value.
fn has_value(headers: &HeaderMap, name: &HeaderName, expected: &str) -> Result<bool, String> {
    match headers.get_all(name).iter().find(|value| !value.as_bytes().eq_ignore_ascii_case(expected.as_bytes())) {
        Some(other) => Err(format!("invalid {name} {other:?}: expected {expected}")),
        None => Ok(headers.contains_key(name)),
    }
}

fn parse_channels(headers: &HeaderMap, namespace: &Label, listed: &[String]) -> Result<Vec<ChannelName>, String> {
    let mut channels = Vec::new();
    for value in headers.get_all(CHANNEL) {
        let value = str::from_utf8(value.as_bytes()).map_err(|_| "invalid grip-channel: expected UTF-8")?;
        if value.contains(';') {
            return Err("grip-channel has no parameters: write a semicolon in a name as %3B".into());
        }
        for name in value.split(',').map(str::trim).filter(|name| !name.is_empty()) {
            let channel = ChannelName::from_function(namespace, listed, name).map_err(|error| error.why)?;
            if !channels.contains(&channel) {
                channels.push(channel);
            }
            if channels.len() > MAX_CHANNELS {
                return Err(format!("grip-channel names more than {MAX_CHANNELS} channels"));
            }
        }
    }
    Ok(channels)
}

/// Removes all of these headers, so that clients neither set nor see them.
pub fn remove_headers(headers: &mut HeaderMap) {
    let names: Vec<_> = headers.keys().filter(|name| is_grip_header(name)).cloned().collect();
    for name in names {
        headers.remove(name);
    }
}

/// To servers that turn headers into variables, `grip_meta` is `grip-meta`.
fn is_grip_header(name: &HeaderName) -> bool {
    name.as_str().strip_prefix("grip").is_some_and(|rest| rest.starts_with(['-', '_']))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(lines: &str) -> Result<Option<Vec<String>>, String> {
        let fields = lines.lines().map(|line| line.split_once(": ").unwrap());
        let headers = fields.map(|(name, value)| (name.parse::<HeaderName>().unwrap(), value.parse().unwrap()));
        let hold = HoldInstruction::parse(&headers.collect(), &Label::default_namespace(), &["live".to_owned()])?;
        Ok(hold.map(|hold| hold.channels.iter().map(|channel| channel.path().to_owned()).collect()))
    }

    #[test]
    fn instructions_are_honoured_or_refused() {
        assert_eq!(parse("etag: 1"), Ok(None));
        let two = parse("grip-hold: Stream\ngrip-channel: live/a, live,\ngrip-channel: live/a");
        assert_eq!(two.unwrap().unwrap(), ["live/a", "live"]);
        assert_eq!(parse("grip-hold: stream\ngrip-messages: call"), Ok(Some(Vec::new())));

        let many: String = (0..=MAX_CHANNELS).map(|number| format!("live/{number},")).collect();
        let many = format!("grip-hold: stream\ngrip-channel: {many}");
        for (lines, expected) in [
            ("grip-hold: response\ngrip-channel: live", "expected stream"),
            ("grip-hold: stream", "needs a grip-channel"),
            ("grip-channel: live", "needs grip-hold"),
            ("grip-hold: stream\ngrip-channel: other/a", "add \"other\""),
            ("grip-hold: stream\ngrip-channel: live; prev-id=1", "no parameters"),
            ("grip-hold: stream\ngrip-channel: live\ngrip-timeout: 5", "grip-timeout is not supported"),
            (many.as_str(), "more than 16"),
        ] {
            let error = parse(lines).unwrap_err();
            assert!(error.contains(expected), "{lines}: {error}");
        }
    }
}
