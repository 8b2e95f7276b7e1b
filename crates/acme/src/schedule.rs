//! When a host's next order starts. Pure. All times are in milliseconds since the epoch.

use std::time::Duration;

use crate::{
    Config,
    order::RenewalAdvice,
    records::{HostRecord, IssuedCertificate, OrderFailure},
};

/// The longest backoff.
const MAX_BACKOFF_MS: u64 = 6 * 3_600_000;

/// The longest `Retry-After` that is honoured: weekly rate limits need days.
const MAX_RETRY_AFTER_MS: u64 = 7 * 86_400_000;

/// The shortest time between two certificates of a host, unless they are too short-lived for that.
const RENEWAL_FLOOR_MS: u64 = 12 * 3_600_000;

/// How often an authority without `Retry-After` is asked about a renewal, and the limits of that header.
const ADVICE_INTERVAL: Duration = Duration::from_hours(6);
const MIN_ADVICE_INTERVAL: Duration = Duration::from_mins(1);
const MAX_ADVICE_INTERVAL: Duration = Duration::from_hours(24);

/// Longer reasons are truncated, because a record has the size limit of a secret.
const MAX_REASON_CHARS: usize = 600;

/// Whether an order is due. `suggested_ms` is the authority's time for the renewal (RFC 9773); without it, a
/// certificate is renewed after two thirds of its life.
pub(crate) fn is_due(record: &HostRecord, directory: &str, suggested_ms: Option<u64>, now_ms: u64) -> bool {
    if let Some(failure) = record.failure.as_ref().filter(|failure| failure.directory == directory) {
        // A failure in the future was dated by a wrong clock.
        return !(failure.at_ms..failure.retry_ms).contains(&now_ms);
    }
    let Some(issued) = record.issued.as_ref().filter(|issued| issued.directory == directory) else { return true };
    let life_ms = issued.not_after_ms.saturating_sub(issued.not_before_ms);
    let latest_ms = issued.not_after_ms.saturating_sub(life_ms / 10);
    let renew_ms = suggested_ms.map_or(issued.not_after_ms.saturating_sub(life_ms / 3), |at_ms| at_ms.min(latest_ms));
    record.order.is_some() || (renew_ms <= now_ms && !is_too_new(issued, now_ms))
}

/// Ends a backoff that began under other settings, since the operator may have removed its cause.
pub(crate) fn forget_outdated_failure(record: &mut HostRecord, settings: &str) {
    record.failure.take_if(|failure| failure.settings.as_ref().is_some_and(|own| own != settings));
}

/// Keeps an authority whose window is always in the past, or whose clock is wrong, from causing endless renewals.
fn is_too_new(issued: &IssuedCertificate, now_ms: u64) -> bool {
    let Some(obtained_ms) = issued.obtained_ms else { return false };
    let floor_ms = match issued.not_after_ms.saturating_sub(obtained_ms) {
        0 => MAX_BACKOFF_MS,
        left_ms => RENEWAL_FLOOR_MS.min(left_ms / 3),
    };
    (obtained_ms..obtained_ms.saturating_add(floor_ms)).contains(&now_ms)
}

/// When to ask about a renewal again (RFC 9773, 4.3), after this many failed requests in a row.
pub(crate) fn advice_interval(advice: RenewalAdvice, failures: u32) -> Duration {
    match advice {
        RenewalAdvice::At { retry_after, .. } => retry_after.clamp(MIN_ADVICE_INTERVAL, MAX_ADVICE_INTERVAL),
        RenewalAdvice::Unsupported => ADVICE_INTERVAL,
        RenewalAdvice::Unavailable => {
            MIN_ADVICE_INTERVAL.saturating_mul(2_u32.saturating_pow(failures.saturating_sub(1))).min(ADVICE_INTERVAL)
        }
    }
}

/// The failure after one more order has failed.
pub(crate) fn next_failure(
    record: &HostRecord,
    config: &Config,
    why: &str,
    retry_after: Duration,
    now_ms: u64,
) -> OrderFailure {
    let to_millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    let count = record.failure.as_ref().map_or(0, |failure| failure.count).saturating_add(1);
    let doubled_ms = to_millis(config.backoff).saturating_mul(2_u64.saturating_pow(count - 1)).min(MAX_BACKOFF_MS);
    // A certificate that is about to expire gets several more tries. They must not lengthen the waits after its expiry.
    let longest_ms = record.issued.as_ref().map_or(u64::MAX, |issued| match issued.not_after_ms.checked_sub(now_ms) {
        Some(left_ms) => (left_ms / 4).max(1_000),
        None => (now_ms - issued.not_after_ms).max(to_millis(config.backoff)),
    });
    let backoff_ms = doubled_ms.min(longest_ms);

    let wait_ms = backoff_ms.max(to_millis(retry_after).min(MAX_RETRY_AFTER_MS));
    let why = why.chars().filter(|letter| !letter.is_control()).take(MAX_REASON_CHARS).collect();
    OrderFailure {
        directory: config.directory.clone(),
        settings: None,
        why,
        count,
        at_ms: now_ms,
        retry_ms: now_ms.saturating_add(wait_ms),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DIRECTORY: &str = "https://ca.example/directory";

    fn config() -> Config {
        Config { directory: DIRECTORY.to_owned(), backoff: Duration::from_secs(60), ..Config::default() }
    }

    fn valid_from_1000_to_91000() -> HostRecord {
        let issued = IssuedCertificate {
            directory: DIRECTORY.to_owned(),
            chain: String::new(),
            key: String::new(),
            not_before_ms: 1_000,
            not_after_ms: 91_000,
            obtained_ms: None,
        };
        HostRecord { issued: Some(issued), ..HostRecord::default() }
    }

    #[test]
    fn renewal_follows_the_authority_or_two_thirds_of_the_life() {
        let record = valid_from_1000_to_91000();
        let first_due = |suggested_ms| (0..100_000).find(|now_ms| is_due(&record, DIRECTORY, suggested_ms, *now_ms));
        assert_eq!([None, Some(5_000), Some(500_000)].map(first_due), [Some(61_000), Some(5_000), Some(82_000)]);
        assert!(is_due(&record, "https://other.example", None, 0));
        assert!(is_due(&HostRecord::default(), DIRECTORY, None, 0));
    }

    #[test]
    fn a_window_in_the_past_does_not_renew_a_new_certificate() {
        for (obtained_ms, not_after_ms, expected_ms) in [
            (31_000, 91_000, 51_000),
            (5_000, 1 << 40, 5_000 + RENEWAL_FLOOR_MS),
            (95_000, 91_000, 95_000 + MAX_BACKOFF_MS),
        ] {
            let mut record = valid_from_1000_to_91000();
            record.issued = record.issued.map(|issued| IssuedCertificate {
                obtained_ms: Some(obtained_ms),
                not_after_ms,
                ..issued
            });
            let due =
                [obtained_ms, expected_ms - 1, expected_ms].map(|now_ms| is_due(&record, DIRECTORY, Some(0), now_ms));
            assert_eq!(due, [false, false, true], "{obtained_ms}");
        }
    }

    #[test]
    fn the_authority_is_asked_when_it_says_and_soon_after_a_failure() {
        let told = |seconds| RenewalAdvice::At { renew_ms: 0, retry_after: Duration::from_secs(seconds) };
        assert_eq!([1, 600, 999_999].map(|it| advice_interval(told(it), 0).as_secs()), [60, 600, 86_400]);
        assert_eq!([1, 2, 99].map(|it| advice_interval(RenewalAdvice::Unavailable, it).as_secs()), [60, 120, 21_600]);
    }

    #[test]
    fn failures_back_off_and_honour_retry_after() {
        let mut record = HostRecord::default();
        let waits = [0, 0, 3_600, 0].map(|retry_after| {
            let failure = next_failure(&record, &config(), "no", Duration::from_secs(retry_after), 10);
            record.failure.insert(failure).retry_ms - 10
        });
        assert_eq!(waits, [60_000, 120_000, 3_600_000, 480_000]);
        assert_eq!(
            [5, 10, 480_009, 480_010].map(|now_ms| is_due(&record, DIRECTORY, None, now_ms)),
            [true, false, false, true]
        );
        assert!(is_due(&record, "https://other.example", None, 10));

        let expiring = next_failure(&valid_from_1000_to_91000(), &config(), "no", Duration::ZERO, 71_000);
        assert_eq!(expiring.retry_ms, 76_000);
    }

    #[test]
    fn only_changed_settings_end_a_backoff() {
        for (settings, expected) in [(Some("old"), true), (Some("new"), false), (None, false)] {
            let mut record = HostRecord::default();
            let failure = next_failure(&record, &config(), "no", Duration::ZERO, 10);
            record.failure = Some(OrderFailure { settings: settings.map(str::to_owned), ..failure });
            forget_outdated_failure(&mut record, "new");
            assert_eq!(is_due(&record, DIRECTORY, None, 20), expected, "{settings:?}");
        }
    }

    #[test]
    fn after_the_expiry_the_backoff_starts_again() {
        let mut record = valid_from_1000_to_91000();
        let mut now_ms = 61_000;
        let mut waits = Vec::new();
        while waits.len() < 4 {
            let failure = next_failure(&record, &config(), "no", Duration::ZERO, now_ms);
            waits.extend((now_ms > 91_000).then_some((failure.retry_ms - now_ms) / 60_000));
            now_ms = record.failure.insert(failure).retry_ms;
        }
        assert_eq!(waits, [1, 1, 2, 4], "in minutes");
    }
}
