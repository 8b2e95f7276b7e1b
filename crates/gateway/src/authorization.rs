//! Checks the tokens of calls in a private cluster, and whether a function may be called by its name.

use http::{
    HeaderMap, HeaderName, HeaderValue,
    header::{AUTHORIZATION, WWW_AUTHENTICATE},
};
use onrush_filters::FilterStack;
use onrush_invoke::InvokeError;
use onrush_trust::{AuthError, Principal, Token, extract_token};
use onrush_types::{Code, FunctionName, Label, Permission};

use crate::{Config, gateway::ClusterContext};

const BEARER: HeaderValue = HeaderValue::from_static("Bearer realm=\"onrush\"");
/// For a client that has sent a token (RFC 6750, section 3).
const BEARER_INVALID: HeaderValue = HeaderValue::from_static("Bearer realm=\"onrush\", error=\"invalid_token\"");

/// Checks that the token in these headers allows calls of functions in `namespace`, and counts the call against the
/// token's rate limit. Always succeeds in a cluster without tokens.
pub(crate) fn check_permission(
    cluster: &ClusterContext,
    headers: &HeaderMap,
    namespace: &Label,
) -> Result<(), InvokeError> {
    let Some(principal) = authenticate(cluster, headers)? else { return Ok(()) };
    if !principal.may(Some(namespace), Permission::Invoke) {
        let message = format!("the token does not allow {namespace}:invoke");
        return Err(InvokeError::refused(Code::Forbidden, message));
    }
    Ok(())
}

/// Refuses a call by name if the gateway serves the function only through its routes.
pub(crate) fn check_call_by_name(
    config: &Config,
    cluster: &ClusterContext,
    function: &FunctionName,
) -> Result<(), InvokeError> {
    if config.routes_only && cluster.routes.has_route_to(function) {
        let message = format!("{function} is served only through its routes (setting routes-only); use a route's path");
        return Err(InvokeError::refused(Code::Forbidden, message));
    }
    Ok(())
}

/// Checks the token in these headers, and counts the request against its rate limit. `None` in a cluster without
/// tokens.
pub(crate) fn authenticate(cluster: &ClusterContext, headers: &HeaderMap) -> Result<Option<Principal>, InvokeError> {
    let Some(authenticator) = &cluster.authenticator else { return Ok(None) };
    let Some(token) = bearer_token(headers) else {
        let message = "missing token: this cluster expects `Authorization: Bearer TOKEN`; `onrush token create` \
                       creates one, and a route with the filter `public` needs none";
        return Err(InvokeError::refused(Code::Unauthenticated, message));
    };
    let catalog = cluster.catalog.borrow();
    let principal = authenticator.authenticate(&catalog, token, cluster.clock.latest_ms()).map_err(to_invoke_error)?;
    authenticator.check_rate(&principal).map_err(to_invoke_error)?;
    Ok(Some(principal))
}

/// The response header of a 401 that says how to authenticate (RFC 9110, section 15.5.2). `None` for other errors.
pub(crate) fn challenge(error: &InvokeError, request: &HeaderMap) -> Option<(HeaderName, HeaderValue)> {
    let challenge = if bearer_token(request).is_some() { BEARER_INVALID } else { BEARER };
    (error.code == Code::Unauthenticated).then_some((WWW_AUTHENTICATE, challenge))
}

/// Removes the token that was checked, because functions must not see it. `None` in a cluster without tokens.
pub(crate) fn remove_token(cluster: &ClusterContext, headers: &mut HeaderMap) -> Option<CheckedToken> {
    cluster.authenticator.as_ref().and_then(|_| headers.remove(AUTHORIZATION)).map(CheckedToken)
}

/// The `Authorization` header with which the cluster has admitted a request.
#[derive(Clone)]
pub(crate) struct CheckedToken(HeaderValue);

impl CheckedToken {
    pub(crate) fn text(&self) -> &str {
        self.0.to_str().ok().and_then(|credentials| credentials.split_once(' ')).map_or("", |(_, token)| token)
    }
}

/// Removes a token that the cluster would accept from a request that was not checked, because its route replaces the
/// cluster's authentication. If the filter `auth` reads the header, only tokens of the cluster's own format are
/// removed: the filter decides about others.
pub(crate) fn remove_unchecked_token(cluster: &ClusterContext, headers: &mut HeaderMap, filters: &FilterStack) {
    let Some(authenticator) = &cluster.authenticator else { return };
    let is_cluster_token = |credentials: &HeaderValue| {
        credentials.to_str().ok().and_then(extract_token).is_some_and(|token| {
            // This includes tokens that have expired or belong to another cluster.
            let has_own_format = token.trim().parse::<Token>().is_ok();
            let is_accepted =
                || authenticator.authenticate(&cluster.catalog.borrow(), &token, cluster.clock.latest_ms()).is_ok();
            has_own_format || (!filters.takes_authorization() && is_accepted())
        })
    };
    if headers.get_all(AUTHORIZATION).iter().any(is_cluster_token) {
        headers.remove(AUTHORIZATION);
    }
}

fn bearer_token(headers: &HeaderMap) -> Option<&str> {
    let (scheme, token) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then_some(token)
}

fn to_invoke_error(refusal: AuthError) -> InvokeError {
    let error = InvokeError::refused(refusal.code, refusal.why);
    match refusal.retry_after {
        Some(wait) => error.retry_after(wait),
        None => error,
    }
}
