//! Operations on tokens. The secret of a token is returned once; the catalog stores its hash.

use std::{sync::Arc, time::Duration};

use onrush_catalog::{Command, Grant, TokenRecord};
use onrush_trust::{Secret, Token, TokenKind};
use onrush_types::{ClusterVersion, Code, Label, Permission, Rate, RequestId, Revision};
use tokio::time::{Instant, sleep};

use crate::{Api, ApiError, access::is_oidc_user};

/// Default and maximum lifetimes.
const CLIENT_LIFETIME: Duration = Duration::from_secs(90 * 24 * 3_600);
const NODE_LIFETIME: Duration = Duration::from_secs(24 * 3_600);
const MAX_LIFETIME: Duration = Duration::from_secs(10 * 366 * 24 * 3_600);

/// How long the creation of a token waits for the cluster's time, and how often it checks.
const CLOCK_TIMEOUT: Duration = Duration::from_secs(5);
const CLOCK_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The time of a node may go back by this much without ending an era.
const CLOCK_TOLERANCE_MS: u64 = 1_000;

/// A request to create a token.
#[derive(Debug, Clone)]
pub(crate) struct TokenRequest {
    pub(crate) name: Label,
    pub(crate) grant: Grant,
    /// None for the default.
    pub(crate) life: Option<Duration>,
    /// None for no limit.
    pub(crate) rate: Option<Rate>,
    pub(crate) request: RequestId,
}

impl Api {
    /// Creates a token. Returns its text, and when it expires in milliseconds since the epoch.
    pub(crate) async fn create_token(self: &Arc<Self>, request: TokenRequest) -> Result<(String, u64), ApiError> {
        let TokenRequest { name, grant, life, rate, request } = request;
        let authority = self.parts.authority.ok_or_else(|| {
            ApiError::new(Code::BadRequest, "this cluster runs with --insecure and does not use tokens")
        })?;
        let (kind, default_life) = match grant {
            Grant::Join(_) => (TokenKind::Join, NODE_LIFETIME),
            Grant::Access(_) => (TokenKind::Access, CLIENT_LIFETIME),
        };
        if rate.is_some() && matches!(grant, Grant::Join(_)) {
            return Err(ApiError::bad_request("rate: only tokens for clients have a rate limit"));
        }
        let life = life.unwrap_or(default_life);
        if life > MAX_LIFETIME {
            return Err(ApiError::bad_request("life: at most ten years"));
        }
        let catalog = self.catalog(false).await?;
        if catalog.requests.contains_key(&request) {
            let why = format!(
                "this request created the token {name} before, and its text is shown only once; revoke it and create \
                 another"
            );
            return Err(ApiError::new(Code::Conflict, why));
        }
        // Older builds do not report their time, so it may never be confirmed before this version.
        if catalog.level() >= ClusterVersion::ONE_MEMBERSHIP {
            self.wait_for_settled_time().await?;
        }

        let secret = Secret::random().map_err(|error| ApiError::new(Code::Internal, error.to_string()))?;
        let token = Token { kind, name: name.clone(), secret, authority };
        let life_ms = u64::try_from(life.as_millis()).unwrap_or(u64::MAX);
        let expires_ms = self.parts.clock.now_ms().saturating_add(life_ms);
        let command = Command::AddToken { name, hash: token.secret.hash(), grant, life_ms, rate };
        self.change(request, command).await?;
        Ok((token.to_text(), expires_ms))
    }

    /// Waits until the time is confirmed, and a step back is recorded. A new token deletes the expired ones, so a wrong
    /// time would delete valid tokens; and the end of an era would include the new token.
    async fn wait_for_settled_time(&self) -> Result<(), ApiError> {
        let clock = &self.parts.clock;
        let deadline = Instant::now() + CLOCK_TIMEOUT;
        while !clock.is_confirmed() || clock.latest_ms() > clock.now_ms().saturating_add(CLOCK_TOLERANCE_MS) {
            if Instant::now() >= deadline {
                let why = "no majority of the nodes' clocks agrees on the time; check the clocks, start or remove the \
                           nodes that are down, and try again";
                return Err(ApiError::new(Code::Unavailable, why));
            }
            sleep(CLOCK_POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// All tokens, by name.
    pub(crate) async fn tokens(&self) -> Result<Vec<Arc<TokenRecord>>, ApiError> {
        self.allow(None, Permission::Admin)?;
        Ok(self.catalog(false).await?.tokens.values().cloned().collect())
    }

    /// Revokes a token, unless no client could create another one afterwards.
    pub(crate) async fn revoke_token(self: &Arc<Self>, name: Label, request: RequestId) -> Result<Revision, ApiError> {
        self.allow(None, Permission::Admin)?;
        let catalog = self.catalog(false).await?;
        let now = self.parts.clock.latest_ms();
        let is_administrator =
            |token: &&Arc<TokenRecord>| token.expires_ms > now && token.allows(None, Permission::Admin);
        let mut administrators = catalog.tokens.values().filter(is_administrator).map(|token| &token.name);
        let is_last = administrators.next() == Some(&name) && administrators.next().is_none();
        // An administrator from an identity provider keeps access without the token.
        if is_last && !is_oidc_user() {
            let why = format!(
                "{name} is the only token with administrator rights, so no other token could be created without it. \
                 Create another one first (`onrush token create NAME --allow '*:admin'`)"
            );
            return Err(ApiError::new(Code::Conflict, why));
        }
        self.change(request, Command::RemoveToken { name }).await
    }
}
