//! `cache`: answers requests from stored replies. Here are its settings; the crate `cache` does the work.

use std::time::Duration;

use bytesize::ByteSize;
use onrush_invoke::CacheOptions;
use serde::Deserialize;

use super::{FieldError, Filter, FilterParameter};
use crate::{
    GatewayCount,
    cache_key::KeyOptions,
    dropped_parts::CookiePolicy,
    parameter_types::{FilterScope, HeaderParameter, OneOrMany, PositiveDuration},
};

#[derive(Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct CacheSettings {
    ttl: Option<PositiveDuration>,
    stale_while_revalidate: Option<PositiveDuration>,
    stale_if_error: Option<PositiveDuration>,
    #[serde(default)]
    obey_request: bool,
    #[serde(default = "default_hit_for_miss")]
    hit_for_miss: PositiveDuration,
    vary: Option<OneOrMany<HeaderParameter>>,
    scope: Option<FilterScope>,
    largest: Option<ByteSize>,
    body: Option<bool>,
    host: Option<bool>,
    cookies: Option<CookiePolicy>,
    drop_query: Option<OneOrMany<String>>,
}

fn default_hit_for_miss() -> PositiveDuration {
    PositiveDuration(Duration::from_secs(10))
}

// The parameters that `cache` and `coalesce` have in common.
pub(crate) const VARY: FilterParameter = FilterParameter {
    name: "vary",
    form: r#"["accept-language"]"#,
    default: Some("[]"),
    meaning: "request headers that are part of the key. Requests with credentials, such as `Authorization`, \
        `Cookie` or `X-Api-Key`, are not shared unless that header is listed here",
};
pub(crate) const SCOPE: FilterParameter = FilterParameter {
    name: "scope",
    form: r#""gateway" or "cluster""#,
    default: Some("gateway"),
    meaning: "whether each gateway shares on its own, or the whole cluster together: then one node owns each key and \
        executes its requests",
};
pub(crate) const LARGEST: FilterParameter = FilterParameter {
    name: "largest",
    form: r#""8MiB""#,
    default: Some("8MiB"),
    meaning: "maximum size of a shared reply, up to 64MiB; larger ones are passed on unshared, and logged",
};
pub(crate) const BODY: FilterParameter = FilterParameter {
    name: "body",
    form: "true",
    default: Some("false"),
    meaning: "whether requests with a body or another method than GET and HEAD are shared too. The body is then part \
        of the key. For idempotent functions, and bodies that the gateway buffers (up to 256KiB)",
};
pub(crate) const HOST: FilterParameter = FilterParameter {
    name: "host",
    form: "false",
    default: Some("true"),
    meaning: "whether the host is part of the key. Set it to false only if replies do not depend on the host, which \
        the function still sees",
};
pub(crate) const COOKIES: FilterParameter = FilterParameter {
    name: "cookies",
    form: r#""keep" or "drop""#,
    default: Some("keep"),
    meaning: "whether cookies are removed from requests whose method can be shared, so that they are identical. Other \
        filters still see the cookies; the function does not",
};
pub(crate) const DROP_QUERY: FilterParameter = FilterParameter {
    name: "drop-query",
    form: r#"["utm_*", "fbclid"]"#,
    default: Some("[]"),
    meaning: "query parameters that are removed from the same requests: up to 64 names, or prefixes that end with `*`",
};

#[derive(Debug)]
pub(crate) struct CacheFilter {
    pub(crate) caching: CacheOptions,
    pub(crate) options: KeyOptions,
}

impl Filter for CacheFilter {
    const NAME: &'static str = "cache";
    const SUMMARY: &'static str = "Stores replies and answers identical requests from them, as a shared cache by RFC \
        9111. Concurrent misses share one execution. For idempotent functions, or routes with only GET and HEAD. A new \
        version of the function starts with an empty cache.";
    const EXAMPLE: &'static str =
        r#"{ use = "cache", ttl = "60s", stale-while-revalidate = "5m", vary = ["accept-language"] }"#;
    const PARAMETERS: &'static [FilterParameter] = &[
        FilterParameter {
            name: "ttl",
            form: r#""60s""#,
            default: Some("(none: such replies are not stored)"),
            meaning: "lifetime of replies that state none themselves; never overrides `no-store`",
        },
        FilterParameter {
            name: "stale-while-revalidate",
            form: r#""5m""#,
            default: Some("(none)"),
            meaning: "how long a stale reply is served while a new one is fetched, unless the reply says otherwise \
                (RFC 5861)",
        },
        FilterParameter {
            name: "stale-if-error",
            form: r#""1h""#,
            default: Some("(none)"),
            meaning: "how long a stale reply is served instead of an error, unless the reply says otherwise (RFC \
                5861)",
        },
        FilterParameter {
            name: "obey-request",
            form: "true",
            default: Some("false"),
            meaning: "whether a request's own `Cache-Control` can demand a new reply. Clients can force a call in \
                any case, with a `Range`, a `Cookie` or another query; `rate-limit` bounds that",
        },
        FilterParameter {
            name: "hit-for-miss",
            form: r#""10s""#,
            default: Some("10s"),
            meaning: "after a reply that could not be shared: how long requests with the same key do not wait for \
                each other",
        },
        VARY,
        SCOPE,
        LARGEST,
        BODY,
        HOST,
        COOKIES,
        DROP_QUERY,
    ];
    type Settings = CacheSettings;

    fn build(settings: CacheSettings, _: &GatewayCount) -> Result<Self, Vec<FieldError>> {
        let CacheSettings { vary, scope, largest, body, host, .. } = settings;
        let options = KeyOptions::build(vary, scope, largest, body, host)?;
        let options = options.with_dropped(settings.cookies, settings.drop_query)?;
        let duration = |time: Option<PositiveDuration>| time.map(|time| time.0);
        let caching = CacheOptions {
            obey_request: settings.obey_request,
            ttl: duration(settings.ttl),
            stale_while_revalidate: duration(settings.stale_while_revalidate),
            stale_if_error: duration(settings.stale_if_error),
            hit_for_miss: settings.hit_for_miss.0,
        };
        Ok(Self { caching, options })
    }
}
