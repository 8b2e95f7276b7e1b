//! A call that has ended, as a line of text or JSON.

use std::{
    fmt::Write as _,
    net::IpAddr,
    time::{Duration, UNIX_EPOCH},
};

use http::{Method, StatusCode};
use onrush_invoke::{CallPhases, TraceContext};
use onrush_types::{CallOutcome, FunctionName, InvocationId, VersionNumber};
use serde::Serialize;

/// Identifies access log lines in JSON. The node's other log lines have the same field.
const TARGET: &str = "onrush::access";

/// The end of the year 9999, after which RFC 3339 has no notation.
const MAX_TIMESTAMP_MS: u64 = 253_402_300_799_999;

/// Receives each call of a gateway after the last byte of its reply.
pub trait CallSink: Send + Sync {
    /// Runs in the task of the client's connection, so it must not block.
    fn record(&self, call: &CallRecord<'_>);
}

/// A call that has ended.
#[derive(Debug, Clone, Copy)]
pub struct CallRecord<'a> {
    /// When the call started, in milliseconds since the Unix epoch.
    pub started_ms: u64,
    /// The client's address, as far as trusted proxies report it.
    pub client: IpAddr,
    /// Whether the connection to the gateway is encrypted.
    pub uses_tls: bool,
    /// The request's method.
    pub method: &'a Method,
    /// The start of the request's path, without its query and without what may be a credential.
    pub path: &'a str,
    /// The status of the response; `None` if the client disconnected before.
    pub status: Option<StatusCode>,
    /// The function, if the request has one.
    pub function: Option<&'a FunctionName>,
    /// The version that was called.
    pub version: Option<VersionNumber>,
    /// The node that ran the call, or may have.
    pub node: Option<&'a str>,
    /// Time until the last byte of the reply.
    pub duration: Duration,
    /// Time until the head of the response was ready; `None` if the client disconnected before.
    pub time_to_head: Option<Duration>,
    /// How long the phases until then took.
    pub phases: CallPhases,
    /// The trace of the call, if it has one.
    pub trace: Option<&'a TraceContext>,
    /// Bytes of the reply's body.
    pub response_bytes: u64,
    /// The id of the call.
    pub invocation: InvocationId,
    /// The error code, or `cancelled` if the connection was closed before the reply was complete. `None` for a
    /// complete reply of the function, whatever its status.
    pub code: Option<&'static str>,
    /// How the call ended, for statistics.
    pub outcome: CallOutcome,
}

#[derive(Serialize)]
struct JsonRecord<'a> {
    timestamp: String,
    target: &'static str,
    client: IpAddr,
    method: &'a str,
    path: &'a str,
    status: Option<u16>,
    function: Option<String>,
    version: Option<VersionNumber>,
    node: Option<&'a str>,
    duration_ms: f64,
    response_bytes: u64,
    invocation: InvocationId,
    code: Option<&'static str>,
}

impl CallRecord<'_> {
    /// A line for people, without a line break: time, client, method, path, status, function with version, node,
    /// duration, bytes, invocation, code. `-` stands for a missing value.
    pub fn to_text(&self) -> String {
        let function = match (self.function, self.version) {
            (Some(function), Some(version)) => format!("{function}@{version}"),
            (function, _) => or_dash(function),
        };
        let columns = [
            self.timestamp(),
            self.client.to_string(),
            self.method.to_string(),
            format!("{:?}", self.path),
            or_dash(self.status.map(|status| status.as_u16())),
            function,
            or_dash(self.node),
            format!("{}ms", self.duration_ms()),
            format!("{}B", self.response_bytes),
            self.invocation.to_string(),
            or_dash(self.code),
        ];
        escape_unprintable(&columns.join(" "))
    }

    /// A JSON object, without a line break.
    pub fn to_json(&self) -> String {
        let record = JsonRecord {
            timestamp: self.timestamp(),
            target: TARGET,
            client: self.client,
            method: self.method.as_str(),
            path: self.path,
            status: self.status.map(|status| status.as_u16()),
            function: self.function.map(ToString::to_string),
            version: self.version,
            node: self.node,
            duration_ms: self.duration_ms(),
            response_bytes: self.response_bytes,
            invocation: self.invocation,
            code: self.code,
        };
        escape_unprintable(&serde_json::to_string(&record).unwrap_or_default())
    }

    fn timestamp(&self) -> String {
        let since_epoch = Duration::from_millis(self.started_ms.min(MAX_TIMESTAMP_MS));
        humantime::format_rfc3339_millis(UNIX_EPOCH + since_epoch).to_string()
    }

    /// In milliseconds with a precision of microseconds.
    fn duration_ms(&self) -> f64 {
        self.duration.as_micros() as f64 / 1_000.0
    }
}

fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

/// Escapes everything but printable ASCII in the notation of JSON strings. This way, no text of a client can start a
/// new line or control a terminal.
fn escape_unprintable(line: &str) -> String {
    let mut escaped = String::with_capacity(line.len());
    for character in line.chars() {
        if matches!(character, ' '..='~') {
            escaped.push(character);
            continue;
        }
        for unit in character.encode_utf16(&mut [0; 2]) {
            // Writing to a string cannot fail.
            write!(escaped, "\\u{unit:04x}").ok();
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    static GET: Method = Method::GET;

    fn record<'a>(path: &'a str, function: &'a FunctionName) -> CallRecord<'a> {
        CallRecord {
            started_ms: 1_700_000_000_123,
            client: IpAddr::from([192, 0, 2, 7]),
            uses_tls: false,
            method: &GET,
            path,
            status: Some(StatusCode::OK),
            function: Some(function),
            version: Some(VersionNumber(3)),
            node: Some("node-2"),
            duration: Duration::from_micros(12_345),
            time_to_head: Some(Duration::from_micros(12_000)),
            phases: CallPhases::default(),
            trace: None,
            response_bytes: 5,
            invocation: InvocationId(uuid::Uuid::nil()),
            code: None,
            outcome: CallOutcome::Replied,
        }
    }

    fn hello() -> FunctionName {
        FunctionName::new("default".parse().unwrap(), "hello".parse().unwrap())
    }

    #[test]
    fn a_record_is_one_line_of_text_or_json() {
        let function = hello();
        let record = record("/function/hello/x", &function);
        assert_eq!(
            record.to_text(),
            "2023-11-14T22:13:20.123Z 192.0.2.7 GET \"/function/hello/x\" 200 hello.default@3 node-2 12.345ms 5B \
             00000000-0000-0000-0000-000000000000 -"
        );
        let expected = json!({
            "timestamp": "2023-11-14T22:13:20.123Z",
            "target": "onrush::access",
            "client": "192.0.2.7",
            "method": "GET",
            "path": "/function/hello/x",
            "status": 200,
            "function": "hello.default",
            "version": 3,
            "node": "node-2",
            "duration_ms": 12.345,
            "response_bytes": 5,
            "invocation": "00000000-0000-0000-0000-000000000000",
            "code": null,
        });
        assert_eq!(serde_json::from_str::<Value>(&record.to_json()).unwrap(), expected);
    }

    #[test]
    fn a_missing_value_is_a_dash() {
        let function = hello();
        let cancelled = CallRecord {
            status: None,
            function: None,
            version: None,
            node: None,
            code: Some("cancelled"),
            ..record("/", &function)
        };
        let expected = "GET \"/\" - - - 12.345ms 5B 00000000-0000-0000-0000-000000000000 cancelled";
        assert!(cancelled.to_text().ends_with(expected), "{}", cancelled.to_text());
    }

    #[test]
    fn a_path_cannot_forge_a_line_or_control_a_terminal() {
        let function = hello();
        let path = "/a\" 200 \n\r\u{1b}[2J\u{7f}\u{85}\u{9b}\u{2028}ä😀\\";
        let record = record(path, &function);
        for line in [record.to_text(), record.to_json()] {
            assert!(line.bytes().all(|byte| matches!(byte, b' '..=b'~')), "{line}");
        }
        assert!(record.to_text().contains(r#""/a\" 200 \n\r"#));
        let json: Value = serde_json::from_str(&record.to_json()).unwrap();
        assert_eq!(json["path"], path, "JSON preserves the path");
    }
}
