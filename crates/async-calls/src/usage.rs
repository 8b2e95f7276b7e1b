//! Limits the unfinished calls per function and per namespace. The write of each new call returns the current totals,
//! so a node needs no extra read.

use std::{collections::BTreeMap, time::Duration};

use onrush_types::{Code, CodedError, FunctionName};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::Config;

/// How long a total is trusted. After that, the next call is let through and refreshes it.
const MAX_AGE: Duration = Duration::from_secs(1);

/// Maximum number of totals that are kept.
const MAX_TOTALS: usize = 10_000;

/// Caches the totals that the writes of new calls return.
pub(crate) struct UsageLimits {
    max_calls: i64,
    max_bytes: i64,
    /// Whether `max_bytes` is only the minimum. The leader enforces the real limit.
    follows_disk: bool,
    /// By the name of a function, or of a namespace.
    totals: Mutex<BTreeMap<String, (i64, Instant)>>,
}

impl UsageLimits {
    pub(crate) fn new(config: &Config) -> Self {
        Self {
            max_calls: config.waiting.map_or(i64::MAX, i64::from),
            max_bytes: i64::try_from(config.limits().namespace_bytes).unwrap_or(i64::MAX),
            follows_disk: config.limits().namespace_share > 0,
            totals: Mutex::default(),
        }
    }

    /// Refuses a call if its function or its namespace has too many.
    pub(crate) fn check(&self, function: &FunctionName) -> Result<(), CodedError> {
        let refused = |why| Err(CodedError { code: Code::RateLimited, why });
        let totals = self.totals.lock();
        let total = |name: &str| {
            let (total, at) = totals.get(name)?;
            (at.elapsed() < MAX_AGE).then_some(*total)
        };

        if let Some(calls) = total(&function.to_string()).filter(|calls| *calls >= self.max_calls) {
            return refused(format!(
                "function {function} has {calls} calls that have not ended, and {} are allowed ([tune.calls] waiting)",
                self.max_calls
            ));
        }
        let is_full = |bytes: &i64| *bytes >= self.max_bytes && !self.follows_disk;
        if let Some(bytes) = total(function.namespace.as_str()).filter(is_full) {
            return refused(format!(
                "the calls of namespace {} that have not ended take {bytes} bytes, and {} are allowed ([tune.calls] \
                 namespace-bytes)",
                function.namespace, self.max_bytes
            ));
        }
        Ok(())
    }

    /// Remembers the counters that [`accept_writes`](crate::changes::accept_writes) has returned.
    pub(crate) fn record(&self, function: &FunctionName, counters: &[i64]) {
        let [calls, bytes, ..] = counters else { return };
        let now = Instant::now();
        let mut totals = self.totals.lock();
        if totals.len() > MAX_TOTALS {
            totals.clear();
        }
        totals.insert(function.to_string(), (*calls, now));
        totals.insert(function.namespace.to_string(), (*bytes, now));
    }
}

#[cfg(test)]
mod tests {
    use bytesize::ByteSize;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_full_function_or_namespace_is_refused_until_its_total_is_outdated() {
        let config = Config { waiting: Some(10), namespace_bytes: Some(ByteSize::b(100)), ..Config::default() };
        let limits = UsageLimits::new(&config);
        let name = |text: &str| FunctionName::new("shop".parse().unwrap(), text.parse().unwrap());
        assert_eq!(limits.check(&name("mail")), Ok(()));
        limits.record(&name("mail"), &[10, 99]);
        assert!(limits.check(&name("mail")).unwrap_err().why.contains("waiting"));
        assert_eq!(limits.check(&name("other")), Ok(()));
        limits.record(&name("other"), &[1, 100]);
        assert!(limits.check(&name("third")).unwrap_err().why.contains("namespace-bytes"));
        tokio::time::advance(MAX_AGE).await;
        assert_eq!(limits.check(&name("mail")), Ok(()));
    }
}
