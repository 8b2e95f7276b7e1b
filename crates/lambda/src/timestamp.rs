//! Timestamps in Lambda's formats.

use jiff::Timestamp;

/// Formats milliseconds since the epoch as `2026-11-23T03:34:06.123+0000`.
pub fn format_timestamp(ms: u64) -> String {
    format(ms, "%Y-%m-%dT%H:%M:%S%.3f+0000")
}

/// Formats milliseconds since the epoch as `17/Dec/2026:05:53:36 +0000`, the form of HTTP events.
pub fn format_request_time(ms: u64) -> String {
    format(ms, "%d/%b/%Y:%H:%M:%S +0000")
}

/// Formats milliseconds since the epoch as `20261123T033406Z`, the form of signatures.
pub(crate) fn format_amz_date(ms: u64) -> String {
    format(ms, "%Y%m%dT%H%M%SZ")
}

fn format(ms: u64, pattern: &str) -> String {
    let time = i64::try_from(ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok());
    time.unwrap_or(Timestamp::MAX).strftime(pattern).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_have_milliseconds_and_an_offset() {
        assert_eq!(format_timestamp(1_795_404_846_123), "2026-11-23T03:34:06.123+0000");
        assert_eq!(format_timestamp(0), "1970-01-01T00:00:00.000+0000");
        assert_eq!(format_amz_date(1_795_404_846_123), "20261123T033406Z");
        assert_eq!(format_request_time(1_795_404_846_123), "23/Nov/2026:03:34:06 +0000");
    }
}
