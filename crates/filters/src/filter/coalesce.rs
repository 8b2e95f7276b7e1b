//! `coalesce`: one execution for identical concurrent requests. Here are its settings; the crate `cache` does the
//! work.

use std::time::Duration;

use bytesize::ByteSize;
use onrush_invoke::CoalesceOptions;
use serde::Deserialize;

use super::{
    FieldError, Filter, FilterParameter,
    cache::{BODY, COOKIES, DROP_QUERY, HOST, LARGEST, SCOPE, VARY},
};
use crate::{
    GatewayCount,
    cache_key::KeyOptions,
    dropped_parts::CookiePolicy,
    parameter_types::{FilterScope, HeaderParameter, OneOrMany, PositiveDuration},
};

#[derive(Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct CoalesceSettings {
    #[serde(default = "default_waiters")]
    waiters: u32,
    #[serde(default)]
    share_errors: bool,
    #[serde(default = "default_lock_age")]
    lock_age: PositiveDuration,
    vary: Option<OneOrMany<HeaderParameter>>,
    scope: Option<FilterScope>,
    largest: Option<ByteSize>,
    body: Option<bool>,
    host: Option<bool>,
    cookies: Option<CookiePolicy>,
    drop_query: Option<OneOrMany<String>>,
}

fn default_waiters() -> u32 {
    10_000
}

fn default_lock_age() -> PositiveDuration {
    PositiveDuration(Duration::from_secs(5))
}

#[derive(Debug)]
pub(crate) struct CoalesceFilter {
    pub(crate) coalescing: CoalesceOptions,
    pub(crate) options: KeyOptions,
}

impl Filter for CoalesceFilter {
    const NAME: &'static str = "coalesce";
    const SUMMARY: &'static str = "Answers identical concurrent requests with one execution (single-flight). For \
        idempotent functions, or routes with only GET and HEAD.";
    const EXAMPLE: &'static str = r#"{ use = "coalesce", scope = "cluster" }"#;
    const PARAMETERS: &'static [FilterParameter] = &[
        FilterParameter {
            name: "waiters",
            form: "10000",
            default: Some("10000"),
            meaning: "requests that can wait for one execution, 1 to 1000000; further ones are executed on their own",
        },
        FilterParameter {
            name: "share-errors",
            form: "true",
            default: Some("false"),
            meaning: "whether all waiting requests get a failure; otherwise one of them is executed next",
        },
        FilterParameter {
            name: "lock-age",
            form: r#""5s""#,
            default: Some("5s"),
            meaning: "after this time, new requests no longer wait for a running execution but start another one",
        },
        VARY,
        SCOPE,
        LARGEST,
        BODY,
        HOST,
        COOKIES,
        DROP_QUERY,
    ];
    type Settings = CoalesceSettings;

    fn build(settings: CoalesceSettings, _: &GatewayCount) -> Result<Self, Vec<FieldError>> {
        let CoalesceSettings { waiters, share_errors, lock_age, vary, scope, largest, body, host, .. } = settings;
        if !(1..=1_000_000).contains(&waiters) {
            return Err(vec![FieldError::new("waiters", format!("must be between 1 and 1000000, not {waiters}"))]);
        }
        let options = KeyOptions::build(vary, scope, largest, body, host)?;
        let options = options.with_dropped(settings.cookies, settings.drop_query)?;
        Ok(Self { coalescing: CoalesceOptions { waiters, share_errors, lock_age: lock_age.0 }, options })
    }
}
