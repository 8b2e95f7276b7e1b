//! `concurrency-limit`: limits the calls that run at the same time.

use std::{
    num::NonZeroU32,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    time::Duration,
};

use onrush_invoke::InvokeError;
use onrush_types::Code;
use serde::Deserialize;

use super::{FieldError, Filter, FilterParameter};
use crate::GatewayCount;

#[derive(Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ConcurrencyLimitSettings {
    limit: NonZeroU32,
}

#[derive(Debug)]
pub(crate) struct ConcurrencyLimit {
    limit: u32,
    running: Arc<AtomicU32>,
}

/// Counts one call against a concurrency limit until it is dropped, after the reply's last byte.
#[derive(Debug)]
pub struct ConcurrencyPermit {
    running: Arc<AtomicU32>,
    /// The permit of another route's limit, which ends with this one.
    other: Option<Box<Self>>,
}

impl ConcurrencyPermit {
    pub(crate) fn together_with(mut self, other: Option<Self>) -> Self {
        self.other = other.map(Box::new);
        self
    }
}

impl Drop for ConcurrencyPermit {
    fn drop(&mut self) {
        self.running.fetch_sub(1, Relaxed);
    }
}

impl Filter for ConcurrencyLimit {
    const NAME: &'static str = "concurrency-limit";
    const SUMMARY: &'static str = "Limits the concurrent calls through each gateway. A call counts until the last \
        byte of its reply, a WebSocket until it is closed. Further calls get 503 with `Retry-After`.";
    const EXAMPLE: &'static str = r#"{ use = "concurrency-limit", limit = 500 }"#;
    const PARAMETERS: &'static [FilterParameter] =
        &[FilterParameter { name: "limit", form: "500", default: None, meaning: "concurrent calls, at least 1" }];
    type Settings = ConcurrencyLimitSettings;

    fn build(settings: ConcurrencyLimitSettings, _: &GatewayCount) -> Result<Self, Vec<FieldError>> {
        Ok(Self { limit: settings.limit.get(), running: Arc::default() })
    }
}

impl ConcurrencyLimit {
    /// The same limit, counting the calls that `previous` has admitted.
    pub(crate) fn with_calls_of(&self, previous: &Self) -> Self {
        Self { limit: self.limit, running: Arc::clone(&previous.running) }
    }

    pub(crate) fn try_acquire(&self) -> Result<ConcurrencyPermit, InvokeError> {
        let increment = |running| (running < self.limit).then_some(running + 1);
        if self.running.try_update(Relaxed, Relaxed, increment).is_ok() {
            return Ok(ConcurrencyPermit { running: Arc::clone(&self.running), other: None });
        }
        let message =
            format!("the route has reached its limit of {} concurrent calls (filter concurrency-limit)", self.limit);
        Err(InvokeError::refused(Code::Overloaded, message).retry_after(Duration::from_secs(1)))
    }
}
