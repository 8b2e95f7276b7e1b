//! `async`: clients may ask for an answer before the call has ended.

use serde::Deserialize;

use super::{FieldError, Filter, FilterParameter};
use crate::GatewayCount;

#[derive(Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct AsyncSettings {
    overflow: Option<Overflow>,
}

#[derive(Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Overflow {
    Queue,
}

#[derive(Debug)]
pub(crate) struct AsyncCalls {
    /// Only calls that would be refused with 503 are queued.
    pub(crate) only_overflow: bool,
}

impl Filter for AsyncCalls {
    const NAME: &'static str = "async";
    const SUMMARY: &'static str = "Stores the call of a client that sends `Prefer: respond-async`, answers 202 with \
        its id, and runs it afterwards, with retries. With `Prefer: respond-async, wait=10`, a reply within 10 seconds \
        is sent as usual. Such calls pass neither `retry` nor `cache` nor `coalesce`. See \
        [asynchronous calls](../guides/async.md).";
    const EXAMPLE: &'static str = r#"{ use = "async" }"#;
    const PARAMETERS: &'static [FilterParameter] = &[FilterParameter {
        name: "overflow",
        form: r#""queue""#,
        default: Some("(none)"),
        meaning: "runs such calls at once, and stores only those that the cluster would refuse with 503",
    }];
    type Settings = AsyncSettings;

    fn build(settings: AsyncSettings, _: &GatewayCount) -> Result<Self, Vec<FieldError>> {
        Ok(Self { only_overflow: settings.overflow == Some(Overflow::Queue) })
    }
}
