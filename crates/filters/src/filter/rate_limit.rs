//! `rate-limit`: limits the rate of calls (GCRA).

use std::{
    num::NonZeroU32,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use onrush_invoke::InvokeError;
use onrush_system::{GcraTable, RateQuota};
use onrush_types::{Code, Rate};
use serde::Deserialize;
use tokio::time::Instant;

use super::{FieldError, Filter, FilterParameter};
use crate::{
    FilterRequest, GatewayCount,
    caller_key::{CallerId, CountBy, KeyHasher},
    parameter_types::FilterScope,
};

#[derive(Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct RateLimitSettings {
    rate: Rate,
    burst: Option<NonZeroU32>,
    #[serde(default)]
    per: CountBy,
    #[serde(default)]
    scope: FilterScope,
    #[serde(default = "default_callers")]
    callers: usize,
}

fn default_callers() -> usize {
    65_536
}

const MAX_CALLERS: usize = 1 << 20;

pub(crate) struct RateLimit {
    settings: RateLimitSettings,
    burst: NonZeroU32,
    hasher: KeyHasher,
    gateways: GatewayCount,
    /// The origin of arrival times.
    started: Instant,
    state: LimiterState,
}

/// Theoretical arrival times. They do not depend on the quota, so the used share of a limit outlasts a change of the
/// number of gateways.
enum LimiterState {
    /// One limit for all callers.
    Shared(AtomicU64),
    PerCaller(GcraTable),
}

impl Filter for RateLimit {
    const NAME: &'static str = "rate-limit";
    const SUMMARY: &'static str = "Refuses calls above a rate with 429 and `Retry-After`. With `per = \"ip\"` it \
        comes before `auth`, so that attempts to guess credentials are limited too; otherwise after it.";
    const EXAMPLE: &'static str = r#"{ use = "rate-limit", rate = "100/s", burst = 200, per = "ip" }"#;
    const PARAMETERS: &'static [FilterParameter] = &[
        FilterParameter {
            name: "rate",
            form: r#""100/s""#,
            default: None,
            meaning: "number of calls per period; the period is at most a day",
        },
        FilterParameter {
            name: "burst",
            form: "200",
            default: Some("(the calls of one period, or of one second if the period is shorter)"),
            meaning: "calls that are admitted without a delay after an idle time; 1 spaces all calls evenly",
        },
        FilterParameter {
            name: "per",
            form: r#""ip", "route", "key" or "header:NAME""#,
            default: Some("ip"),
            meaning: "what is counted separately: each client address (IPv6 by its /64), nothing (one limit for the \
                route), each caller authenticated by `auth`, or each value of a header (calls without it by \
                address)",
        },
        FilterParameter {
            name: "scope",
            form: r#""gateway" or "cluster""#,
            default: Some("gateway"),
            meaning: "whether the rate holds for each gateway or for the cluster. For the cluster, each gateway \
                admits its share: the rate divided by the number of gateways that are alive and not cordoned. In its \
                first 3 s, a gateway takes all registered gateways for alive",
        },
        FilterParameter {
            name: "callers",
            form: "65536",
            default: Some("65536"),
            meaning: "callers that each gateway keeps track of, 64 to 1048576; beyond that, those with the lowest \
                usage are evicted",
        },
    ];
    type Settings = RateLimitSettings;

    fn build(settings: RateLimitSettings, gateways: &GatewayCount) -> Result<Self, Vec<FieldError>> {
        if !(64..=MAX_CALLERS).contains(&settings.callers) {
            let reason = format!("must be between 64 and {MAX_CALLERS}, not {}", settings.callers);
            return Err(vec![FieldError::new("callers", reason)]);
        }
        let burst = settings.burst.unwrap_or_else(|| settings.rate.burst());
        if settings.rate.interval().checked_mul(burst.get()).is_none_or(|time| time.as_secs() > 366 * 86_400) {
            let reason = "too large for the rate: a burst must be available again within a year";
            return Err(vec![FieldError::new("burst", reason)]);
        }
        let state = match settings.per {
            CountBy::Route => LimiterState::Shared(AtomicU64::new(0)),
            CountBy::Ip | CountBy::Header(_) | CountBy::Key => {
                LimiterState::PerCaller(GcraTable::new(settings.callers))
            }
        };
        let gateways = gateways.clone();
        Ok(Self { burst, hasher: KeyHasher::default(), gateways, started: Instant::now(), state, settings })
    }
}

impl RateLimit {
    pub(crate) fn has_settings_of(&self, other: &Self) -> bool {
        self.settings == other.settings
    }

    /// Whether it counts by address, which an unauthenticated client cannot choose freely.
    pub(crate) fn runs_before_auth(&self) -> bool {
        self.settings.per == CountBy::Ip
    }

    /// Whether it counts by authenticated caller, and so needs the filter `auth`.
    pub(crate) fn needs_caller(&self) -> bool {
        self.settings.per == CountBy::Key
    }

    pub(crate) fn check(&self, passing: &FilterRequest<'_>, caller: Option<CallerId>) -> Result<(), InvokeError> {
        let gateways = self.sharing_gateways();
        let burst = self.burst.get().div_ceil(gateways);
        let quota = RateQuota::new(self.settings.rate.interval().saturating_mul(gateways), burst);
        let now = self.started.elapsed();
        let outcome = match &self.state {
            LimiterState::Shared(arrival_time) => {
                let updated = arrival_time.try_update(Relaxed, Relaxed, |time| quota.admit(time, now));
                updated.map(drop).map_err(|time| quota.wait(time, now))
            }
            LimiterState::PerCaller(table) => {
                let key = self.hasher.caller_key(&self.settings.per, passing.client, &passing.parts.headers, caller);
                table.admit(key, quota, now)
            }
        };
        outcome.map_err(|wait| self.refusal(gateways, wait))
    }

    /// Names everything that limits the caller, so that the message is true for one who is below the rate.
    fn refusal(&self, gateways: u32, wait: Duration) -> InvokeError {
        let burst = self.settings.burst.map(|burst| format!(" with burst = {burst}")).unwrap_or_default();
        let share = if gateways > 1 { format!(", divided among {gateways} gateways") } else { String::new() };
        let rate = self.settings.rate;
        let message = format!("more calls than this route's limit of {rate}{burst}{share} (filter rate-limit)");
        InvokeError::refused(Code::RateLimited, message).retry_after(wait)
    }

    /// The number of gateways that divide the rate among them.
    fn sharing_gateways(&self) -> u32 {
        match self.settings.scope {
            FilterScope::Gateway => 1,
            FilterScope::Cluster => self.gateways.count(),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn build(settings: Value, gateways: &GatewayCount) -> RateLimit {
        RateLimit::build(serde_json::from_value(settings).unwrap(), gateways).unwrap()
    }

    fn call(limit: &RateLimit) -> Result<(), InvokeError> {
        let (parts, ()) = http::Request::new(()).into_parts();
        limit.check(&FilterRequest { parts: &parts, client: [192, 0, 2, 1].into(), proxy: None, chance: 0 }, None)
    }

    fn count_admitted(limit: &RateLimit) -> usize {
        (0..2_000).take_while(|_| call(limit).is_ok()).count()
    }

    #[tokio::test(start_paused = true)]
    async fn the_default_burst_is_the_calls_of_a_period() {
        for (rate, burst, per_minute) in [("1000/h", 1_000, 16), ("60/m", 60, 60), ("5/s", 5, 5), ("2/100ms", 20, 20)] {
            for per in ["ip", "route"] {
                let limit = build(json!({ "rate": rate, "per": per }), &GatewayCount::default());
                assert_eq!(count_admitted(&limit), burst, "{rate}");
                tokio::time::advance(Duration::from_secs(60)).await;
                assert_eq!(count_admitted(&limit), per_minute, "{rate}");
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_refusal_names_the_burst_and_the_time_to_wait() {
        let limit = build(json!({ "rate": "60/h", "burst": 2 }), &GatewayCount::default());
        assert_eq!(count_admitted(&limit), 2);
        let error = call(&limit).unwrap_err();
        assert!(error.message().contains("60/h with burst = 2"), "{error}");
        assert_eq!(error.retry_after, Some(Duration::from_secs(60)));
    }

    #[tokio::test(start_paused = true)]
    async fn the_used_share_outlasts_a_change_of_the_gateways() {
        for per in ["ip", "route"] {
            let gateways = GatewayCount::default();
            gateways.set(3);
            let limit = build(json!({ "rate": "60/h", "per": per, "scope": "cluster" }), &gateways);
            assert!((0..10).all(|_| call(&limit).is_ok()), "half of this gateway's 20 calls");
            gateways.set(2);
            assert_eq!(count_admitted(&limit), 15, "half of 30");
            gateways.set(3);
            assert_eq!(count_admitted(&limit), 0);
            assert!(call(&limit).unwrap_err().message().contains("among 3 gateways"));
        }
    }
}
