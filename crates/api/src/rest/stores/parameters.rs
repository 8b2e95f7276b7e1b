//! Parameters and headers of requests for keys and objects, for the OpenAPI document.

#![expect(dead_code, reason = "`onrush-store-api` reads the values")]

use utoipa::{IntoParams, ToSchema};

#[derive(ToSchema)]
#[schema(rename_all = "lowercase")]
enum Consistency {
    Fresh,
    Local,
}

#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct Page {
    /// Only keys that start with this text.
    prefix: Option<String>,
    /// The last key of the previous page.
    after: Option<String>,
    /// Maximum entries of the page.
    limit: Option<usize>,
}

#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct Values {
    /// Whether the page has the values too.
    values: Option<bool>,
    /// In place of a page: a key to read with its value. Up to 100 times.
    key: Option<Vec<String>>,
}

#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct ReadConsistency {
    /// `fresh`, the default, includes all acknowledged writes. `local` reads the node's own replica, if it has one.
    #[param(inline)]
    consistency: Option<Consistency>,
}

#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct CacheTtl {
    /// For a read of keys by their names: how old a value may be, such as `30s`.
    cache_ttl: Option<String>,
}

#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct Ttl {
    /// The time after which the key or object expires, such as `10m`.
    ttl: Option<String>,
}

#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct Grant {
    /// `GET` or `PUT`: what the URL permits.
    sign: Option<String>,
    /// How long the URL is valid, such as `1h`.
    r#for: Option<String>,
    /// For downloads: the name under which browsers save the file.
    filename: Option<String>,
    /// For uploads: the maximum size, such as `10MiB`.
    max: Option<String>,
    /// For uploads: the permitted media type, such as `image/*`.
    r#type: Option<String>,
    /// For uploads: the URL permits only one.
    once: Option<bool>,
}

#[derive(IntoParams)]
#[into_params(parameter_in = Header, rename_all = "kebab-case")]
pub(super) struct EtagConditions {
    /// Etags of earlier responses, or `*`: 412 unless one is current.
    if_match: Option<String>,
    /// Etags, or `*` for any: if one is current, reads get 304 and writes get 412.
    if_none_match: Option<String>,
}

#[derive(IntoParams)]
#[into_params(parameter_in = Header, rename_all = "kebab-case")]
pub(super) struct IfUnmodifiedSince {
    /// 412 if the object was stored after this date.
    if_unmodified_since: Option<String>,
}

#[derive(IntoParams)]
#[into_params(parameter_in = Header, rename_all = "kebab-case")]
pub(super) struct IfModifiedSince {
    /// 304 unless the object was stored after this date.
    if_modified_since: Option<String>,
}

#[derive(IntoParams)]
#[into_params(parameter_in = Header, rename_all = "kebab-case")]
pub(super) struct Range {
    /// One range, such as `bytes=0-1023`: 206, or 416 if it starts after the end.
    range: Option<String>,
    /// An etag: the range applies only if it is current.
    if_range: Option<String>,
}

#[derive(IntoParams)]
#[into_params(parameter_in = Header, rename_all = "kebab-case")]
pub(super) struct Checksum {
    /// Such as `sha-256=:BASE64:`: 400 unless the body matches.
    content_digest: Option<String>,
}

#[derive(IntoParams)]
#[into_params(parameter_in = Header, rename_all = "kebab-case")]
pub(super) struct StoredHeaders {
    /// Stored for downloads.
    content_disposition: Option<String>,
    /// Stored for downloads; the bytes stay as they are.
    content_encoding: Option<String>,
    /// Stored for downloads.
    cache_control: Option<String>,
    /// A JSON object of strings, in ASCII. Returned with the object, except by signed URLs.
    custom_metadata: Option<String>,
}
