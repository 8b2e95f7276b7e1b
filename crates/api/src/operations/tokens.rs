//! Operations on tokens. The secret of a token is returned once; the catalog stores its hash.

use std::{sync::Arc, time::Duration};

use onrush_catalog::{Catalog, Command, Grant, Proposal, TokenRecord};
use onrush_trust::{Secret, Token, TokenKind};
use onrush_types::{Code, Digest, Label, Permission, Rate, RequestId, Revision, to_millis};
use tokio::time::{Instant, sleep};

use super::Change;
use crate::{Api, ApiError, Operation, access::is_oidc_user};

/// Default and maximum lifetimes.
const CLIENT_LIFETIME: Duration = Duration::from_secs(90 * 24 * 3_600);
const NODE_LIFETIME: Duration = Duration::from_secs(24 * 3_600);
const MAX_LIFETIME: Duration = Duration::from_secs(10 * 366 * 24 * 3_600);

/// How long the creation of a token waits for a new era, and how often it checks.
const ERA_TIMEOUT: Duration = Duration::from_secs(5);
const ERA_POLL_INTERVAL: Duration = Duration::from_millis(50);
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
        let authority = self.deps.authority.ok_or_else(|| {
            ApiError::new(Code::BadRequest, "this cluster runs with --insecure and does not use tokens")
        })?;
        let (kind, default_life) = match grant {
            Grant::Join(_) | Grant::JoinEphemeral(_) => (TokenKind::Join, NODE_LIFETIME),
            Grant::Access(_) => (TokenKind::Access, CLIENT_LIFETIME),
        };
        if rate.is_some() && kind == TokenKind::Join {
            return Err(ApiError::bad_request("rate: only tokens for clients have a rate limit"));
        }
        let life = life.unwrap_or(default_life);
        if life > MAX_LIFETIME {
            return Err(ApiError::bad_request("life: at most ten years"));
        }
        let life_ms = to_millis(life);
        let add = |hash| Command::AddToken { name: name.clone(), hash, grant: grant.clone(), life_ms, rate };
        let change = Change::of_command(request, &add(Digest([0; 32])));
        self.wait_for_new_era().await;

        let secret = Secret::random().map_err(|error| ApiError::new(Code::Internal, error.to_string()))?;
        let token = Token { kind, name: name.clone(), secret, authority };
        let hash = token.secret.hash();
        self.decide(change, add(hash)).await?;
        // A repeated request has the outcome of the first one, whose secret is not stored.
        let catalog = self.catalog(false).await?;
        let Some(created) = catalog.tokens.get(&name).filter(|record| record.hash == hash) else {
            let why = format!(
                "this request created the token {name} before, and its text is shown only once; revoke it and create \
                 another"
            );
            return Err(ApiError::new(Code::Conflict, why));
        };
        Ok((token.to_text(), created.expires_ms))
    }

    /// Waits a moment if the time has gone back and the catalog has not recorded that yet. A token from before the end
    /// of the era may count as expired.
    async fn wait_for_new_era(&self) {
        let clock = &self.deps.clock;
        let deadline = Instant::now() + ERA_TIMEOUT;
        while clock.latest_ms() > clock.now_ms().saturating_add(CLOCK_TOLERANCE_MS) && Instant::now() < deadline {
            sleep(ERA_POLL_INTERVAL).await;
        }
    }

    /// All tokens, by name.
    pub(crate) async fn tokens(&self) -> Result<Vec<Arc<TokenRecord>>, ApiError> {
        self.allow(None, Operation::ManageTokens)?;
        Ok(self.catalog(false).await?.tokens.values().cloned().collect())
    }

    /// Revokes a token, unless no client could create another one afterwards.
    pub(crate) async fn revoke_token(self: &Arc<Self>, name: Label, request: RequestId) -> Result<Revision, ApiError> {
        self.allow(None, Operation::ManageTokens)?;
        let catalog = self.catalog(false).await?;
        let now = self.deps.clock.latest_ms();
        let is_administrator =
            |token: &&Arc<TokenRecord>| token.expires_ms > now && token.allows(None, Permission::Admin);
        let mut administrators = catalog.tokens.values().filter(is_administrator).map(|token| &token.name);
        let is_last = administrators.next() == Some(&name) && administrators.next().is_none();
        // An administrator from an identity provider keeps access without the token.
        if is_last && !is_oidc_user() && !catalog.requests.contains_key(&request) {
            let why = format!(
                "{name} is the only token with administrator rights, so no other token could be created without it. \
                 Create another one first (`onrush token create NAME --allow '*:admin'`)"
            );
            return Err(ApiError::new(Code::Conflict, why));
        }
        self.change(request, Command::RemoveToken { name }).await
    }
}

/// A new token deletes those that have expired by its proposal's time, and an unconfirmed time may be far ahead. So the
/// proposal is dated before the first expiry, and its token lives longer by the difference.
pub(super) fn spare_other_tokens(proposal: &mut Proposal, catalog: &Catalog) {
    let Command::AddToken { life_ms, .. } = &mut proposal.command else { return };

    let last_valid_ms = catalog.tokens.values().filter_map(|token| token.expires_ms.checked_sub(1));
    let at_ms = last_valid_ms.fold(proposal.at_ms, u64::min);
    *life_ms = life_ms.saturating_add(proposal.at_ms - at_ms);
    proposal.at_ms = at_ms;
}

#[cfg(test)]
mod tests {
    use onrush_catalog::{CatalogStore as _, fake::FakeStore};
    use onrush_types::Digest;

    use super::*;

    #[test]
    fn a_token_from_an_unconfirmed_time_deletes_no_other_and_keeps_its_expiry() {
        let propose = |at_ms, command| Proposal { request: RequestId::new(), at_ms, command };
        let add = |name: &str| {
            let name = name.parse().unwrap();
            Command::AddToken { name, hash: Digest([7; 32]), grant: Grant::Join(1), life_ms: 100, rate: None }
        };
        let mut catalog = Catalog::clone(&FakeStore::new().watch().borrow());
        catalog.apply(&propose(1_000, add("earlier"))).accepted().unwrap();

        let mut ahead = propose(9_000, add("later"));
        spare_other_tokens(&mut ahead, &catalog);
        catalog.apply(&ahead).accepted().unwrap();
        assert_eq!(catalog.tokens.values().map(|token| token.expires_ms).collect::<Vec<_>>(), [1_100, 9_100]);
    }
}
