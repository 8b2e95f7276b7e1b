//! Authenticates clients and enforces their request rates. The gateway and the API share one authenticator.

use std::{borrow::Cow, fmt, sync::Arc};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use onrush_catalog::{Catalog, TokenRecord};
use onrush_types::{Code, Label, Permission};

use crate::{AuthError, OidcIssuer, Token, TokenKind, oidc::OidcUser, rate_limit::ClientRates};

/// The prefix of cluster tokens of every kind.
const CLUSTER_TOKEN_PREFIX: &str = "onrush-";

/// Extracts the token from the value of `Authorization`: that of `Bearer TOKEN`, or the password of `Basic`.
pub fn extract_token(credentials: &str) -> Option<Cow<'_, str>> {
    let (scheme, text) = credentials.split_once(' ')?;
    if scheme.eq_ignore_ascii_case("bearer") {
        return Some(text.into());
    }
    let pair = scheme.eq_ignore_ascii_case("basic").then(|| STANDARD.decode(text.trim()).ok()).flatten()?;
    Some(String::from_utf8(pair).ok()?.split_once(':')?.1.to_owned().into())
}

/// Authenticates clients by cluster tokens and, if configured, by tokens of an identity provider.
#[derive(Default)]
pub struct Authenticator {
    rate_limits: ClientRates,
    issuer: Option<Arc<OidcIssuer>>,
}

/// An authenticated client.
#[derive(Debug, Clone)]
pub struct Principal(Identity);

#[derive(Debug, Clone)]
enum Identity {
    ClusterToken(Arc<TokenRecord>),
    OidcUser(Arc<OidcUser>),
}

impl Authenticator {
    /// Accepts tokens of this identity provider besides the cluster's own.
    pub fn new(issuer: Option<Arc<OidcIssuer>>) -> Self {
        Self { rate_limits: ClientRates::default(), issuer }
    }

    /// Verifies a token, without the scheme `Bearer`.
    ///
    /// # Errors
    /// The token is malformed, unknown, expired, or has no permission here.
    pub fn authenticate(&self, catalog: &Catalog, token: &str, now_ms: u64) -> Result<Principal, AuthError> {
        if let Some(issuer) = self.issuer.as_ref().filter(|_| !token.trim_start().starts_with(CLUSTER_TOKEN_PREFIX)) {
            return Ok(Principal(Identity::OidcUser(issuer.authenticate(token.trim(), now_ms)?)));
        }
        let token = Token::parse(token, TokenKind::Access);
        let token = token.map_err(|error| AuthError::unauthenticated(format!("the token {error}"), None))?;
        let record = catalog.token(&token.name, token.secret.hash(), now_ms);
        let record = record
            .map_err(|refusal| AuthError::unauthenticated(refusal.why, Some(format_token_identity(&token.name))))?;
        Ok(Principal(Identity::ClusterToken(Arc::clone(record))))
    }

    /// Counts a request against the client's rate.
    ///
    /// # Errors
    /// The client has exceeded its rate on this node.
    pub fn check_rate(&self, principal: &Principal) -> Result<(), AuthError> {
        let token = match &principal.0 {
            Identity::ClusterToken(token) => token,
            Identity::OidcUser(user) => return self.issuer.as_ref().map_or(Ok(()), |issuer| issuer.check_rate(user)),
        };
        let Some(rate) = token.rate else { return Ok(()) };
        // The time distinguishes the token from a revoked one of the same name.
        self.rate_limits.check((&token.name, token.created_ms), rate).map_err(|wait| {
            let why = format!("too many requests: the token {} allows {rate} on each node", token.name);
            AuthError { code: Code::RateLimited, why, claimed_identity: None, retry_after: Some(wait) }
        })
    }
}

impl Principal {
    /// Whether an identity provider authenticated the client. No cluster token can inherit such a user's permissions.
    pub const fn is_oidc_user(&self) -> bool {
        matches!(self.0, Identity::OidcUser(_))
    }

    /// Whether the client has a permission in a namespace; none stands for the cluster, and for all namespaces.
    pub fn may(&self, namespace: Option<&Label>, permission: Permission) -> bool {
        match &self.0 {
            Identity::ClusterToken(token) => token.allows(namespace, permission),
            Identity::OidcUser(user) => user.may(namespace, permission),
        }
    }

    /// Whether the client has a permission in at least one namespace.
    pub fn may_somewhere(&self, permission: Permission) -> bool {
        match &self.0 {
            Identity::ClusterToken(token) => token.allows_somewhere(permission),
            Identity::OidcUser(user) => user.may_somewhere(permission),
        }
    }
}

/// The client's name in the audit log.
impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Identity::ClusterToken(token) => f.write_str(&format_token_identity(&token.name)),
            Identity::OidcUser(user) => user.fmt(f),
        }
    }
}

fn format_token_identity(token: &Label) -> String {
    format!("token:{token}")
}

#[cfg(test)]
mod tests;
