//! Names the caller of a request, so that its idempotency keys are its own. The name must differ between clients, and
//! stay the same in a client's retries.

use http::{
    HeaderMap, HeaderName,
    header::{AUTHORIZATION, COOKIE},
};
use onrush_async_calls::CallOptions;
use onrush_invoke::{
    InvokeError,
    headers::{is_credential_header, split_cookies},
};
use onrush_types::Code;

use crate::{async_function::to_refusal, authorization::CheckedToken, call::RouteContext, gateway::ClusterContext};

/// How the cookies of analytics, bot checks and load balancers start. They say nothing about a session.
const UNRELATED_COOKIES: [&str; 8] = ["_ga=", "_ga_", "_gat=", "_gid=", "_fbp=", "__utm", "__cf_bm=", "AWSALB"];

/// The options of an asynchronous call, with its caller. The headers are the client's, without the checked `token`.
pub(crate) fn read_call_options(
    cluster: &ClusterContext,
    token: Option<&CheckedToken>,
    route: Option<&RouteContext<'_>>,
    headers: &HeaderMap,
) -> Result<CallOptions, InvokeError> {
    let options = CallOptions::from_headers(headers).map_err(to_refusal)?;
    if options.idempotency_key.is_none() {
        return Ok(options);
    }

    let mut verified = Vec::new();
    if let Some((token, authenticator)) = token.zip(cluster.authenticator.as_ref()) {
        let principal = authenticator.authenticate(&cluster.catalog.borrow(), token.text(), cluster.clock.latest_ms());
        verified.push(principal.map_err(|error| InvokeError::refused(error.code, error.why))?.to_string());
    }
    let mut unverified = headers.clone();
    for (_, filters) in route.iter().flat_map(|route| route.filters.routes_with_auth(&route.entry.name)) {
        // The token may have expired since it was admitted.
        let expired = || InvokeError::refused(Code::Unauthenticated, "the token has expired (filter auth)");
        verified.push(filters.identify_caller(headers).ok_or_else(expired)?.name);
        for name in filters.select_credentials(headers).keys() {
            unverified.remove(name);
        }
    }
    // A credential that the gateway has not checked may be that of a whole application.
    let cookies = if verified.is_empty() { list_cookies(&unverified).join("\n") } else { String::new() };
    Ok(CallOptions { caller: Some(name_caller(verified, &unverified)), cookies, ..options })
}

/// The cookies that may name a session, sorted. Over HTTP/2, each may have a field of its own.
fn list_cookies(headers: &HeaderMap) -> Vec<String> {
    let is_related = |item: &&[u8]| !UNRELATED_COOKIES.iter().any(|start| item.starts_with(start.as_bytes()));
    let mut cookies: Vec<_> = split_cookies(headers).filter(is_related).map(|item| describe(&COOKIE, item)).collect();
    cookies.sort_unstable();
    cookies
}

/// Adds the credentials that the function may check itself. Signatures and cookies can change between retries, so
/// they count only if there is nothing else.
fn name_caller(mut parts: Vec<String>, unverified: &HeaderMap) -> String {
    let is_verified = !parts.is_empty();
    let is_signature = |name: &HeaderName| name.as_str().contains("signature") || name.as_str().contains("hmac");
    let is_stable =
        |name: &HeaderName| name != COOKIE && !is_signature(name) && !(is_verified && name == AUTHORIZATION);

    let credentials = || unverified.iter().filter(|(name, _)| is_credential_header(name));
    parts.extend(
        credentials().filter(|(name, _)| is_stable(name)).map(|(name, value)| describe(name, value.as_bytes())),
    );
    if parts.is_empty() {
        parts = list_cookies(unverified);
        let signatures = credentials().filter(|(name, _)| is_signature(name));
        parts.extend(signatures.map(|(name, value)| describe(name, value.as_bytes())));
    }
    parts.sort_unstable();
    parts.join("\n")
}

fn describe(name: &HeaderName, value: &[u8]) -> String {
    format!("{name}={}", value.trim_ascii().escape_ascii())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(verified: &[&str], headers: &[(&'static str, &str)]) -> String {
        let headers = headers.iter().map(|(name, value)| (HeaderName::from_static(name), value.parse().unwrap()));
        name_caller(verified.iter().map(|name| (*name).to_owned()).collect(), &headers.collect())
    }

    #[test]
    fn each_credential_separates_callers() {
        for header in ["authorization", "cookie", "x-api-key", "x-signature"] {
            assert_ne!(name(&[], &[(header, "a")]), name(&[], &[(header, "b")]), "{header}");
            assert_ne!(name(&[], &[(header, "a")]), name(&[], &[]), "{header}");
        }
        assert_ne!(name(&["token:proxy"], &[("x-api-key", "a")]), name(&["token:proxy"], &[("x-api-key", "b")]));
    }

    #[test]
    fn what_changes_between_retries_does_not() {
        assert_eq!(name(&["token:ci"], &[("cookie", "a=1"), ("x-request-id", "1")]), "token:ci");
        assert_eq!(name(&[], &[("x-api-key", "a"), ("x-signature", "1")]), name(&[], &[("x-api-key", "a")]));
        assert_eq!(name(&[], &[("cookie", "a=1; _ga=1")]), name(&[], &[("cookie", "a=1; _ga=2")]));
        assert_eq!(name(&[], &[("cookie", "a=1; b=2")]), name(&[], &[("cookie", "b=2"), ("cookie", "a=1")]));
    }
}
