//! Settings of traces: `[tune.traces]`.

use std::{num::NonZeroUsize, time::Duration};

use http::Uri;
use serde::{Deserialize, Serialize};

/// Which calls have a trace, and where it is sent.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct TraceConfig {
    /// An OpenTelemetry collector that accepts OTLP over gRPC, such as `http://127.0.0.1:4317`. There are no traces
    /// without it.
    pub collector: Option<CollectorUrl>,
    /// Calls that take at least this long are traced.
    #[serde(with = "humantime_serde")]
    pub slow: Duration,
    /// One in this many other calls is traced; 0: none. If the caller sends `traceparent`, its flag decides instead.
    pub one_in: u32,
    /// Maximum number of traces that wait to be sent; further ones are dropped.
    pub queue: NonZeroUsize,
}

impl Default for TraceConfig {
    fn default() -> Self {
        Self {
            collector: None,
            slow: Duration::from_secs(1),
            one_in: 1_000,
            queue: NonZeroUsize::new(4_096).unwrap_or(NonZeroUsize::MIN),
        }
    }
}

/// The URL of a collector.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct CollectorUrl(Uri);

impl CollectorUrl {
    pub(super) const fn uri(&self) -> &Uri {
        &self.0
    }
}

impl From<CollectorUrl> for String {
    fn from(url: CollectorUrl) -> Self {
        url.0.to_string()
    }
}

impl TryFrom<String> for CollectorUrl {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let uri = text.parse::<Uri>().ok().filter(|uri| uri.scheme_str() == Some("http") && uri.authority().is_some());
        uri.map(Self).ok_or_else(|| format!("invalid collector {text:?}: expected http://HOST:PORT, without TLS"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_collector_is_a_url_without_tls() {
        let parse = |text: &str| toml::from_str::<TraceConfig>(text);
        let config = parse("collector = 'http://127.0.0.1:4317'\nslow = '250ms'\none-in = 1").unwrap();
        assert_eq!((config.collector.unwrap().uri().port_u16(), config.one_in), (Some(4317), 1));
        for invalid in ["https://a:4317", "a:4317", "127.0.0.1", ""] {
            let error = parse(&format!("collector = '{invalid}'")).unwrap_err().to_string();
            assert!(error.contains("expected http://HOST:PORT"), "{invalid}: {error}");
        }
        assert!(parse("").unwrap().collector.is_none());
    }
}
