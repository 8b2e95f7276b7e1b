//! `concurrency-limit`: limits the requests that a gateway serves at the same time. Only a worker knows when a call
//! ends, so the function's `concurrency` is the limit of calls (P20).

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

/// Counts one request against a concurrency limit until it is dropped: after the reply's last byte, or with its client.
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
    const SUMMARY: &'static str = "Limits the concurrent requests through each gateway. A request counts until the \
        last byte of its reply or until its client leaves, and a WebSocket until it is closed. Further requests get \
        503 with `Retry-After`. A call may outlast its request, so limit calls with the function's `concurrency`.";
    const EXAMPLE: &'static str = r#"{ use = "concurrency-limit", limit = 500 }"#;
    const PARAMETERS: &'static [FilterParameter] =
        &[FilterParameter { name: "limit", form: "500", default: None, meaning: "concurrent requests, at least 1" }];
    type Settings = ConcurrencyLimitSettings;

    fn build(settings: ConcurrencyLimitSettings, _: &GatewayCount) -> Result<Self, Vec<FieldError>> {
        Ok(Self { limit: settings.limit.get(), running: Arc::default() })
    }
}

impl ConcurrencyLimit {
    /// The same limit, counting the requests that `previous` has admitted.
    pub(crate) fn with_calls_of(&self, previous: &Self) -> Self {
        Self { limit: self.limit, running: Arc::clone(&previous.running) }
    }

    pub(crate) fn try_acquire(&self) -> Result<ConcurrencyPermit, InvokeError> {
        let increment = |running| (running < self.limit).then_some(running + 1);
        if self.running.try_update(Relaxed, Relaxed, increment).is_ok() {
            return Ok(ConcurrencyPermit { running: Arc::clone(&self.running), other: None });
        }
        let limit = self.limit;
        let message =
            format!("the route has reached its limit of {limit} concurrent requests (filter concurrency-limit)");
        Err(InvokeError::refused(Code::Overloaded, message).retry_after(Duration::from_secs(1)))
    }
}
