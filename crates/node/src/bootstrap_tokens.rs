//! Adds a new private cluster's first tokens to the catalog, and writes them where operators find them.

use std::{sync::Arc, time::Duration};

use onrush_catalog::{CatalogStore, Command, Committed, Grant, Proposal};
use onrush_seams::WallClock;
use onrush_trust::{PrivateNetwork, Token};
use onrush_types::{AccessRule, Code, RequestId, Revision};
use tokio::time::sleep;
use tracing::{info, warn};

const DAY_MS: u64 = 24 * 3_600 * 1_000;
const ADMIN_TOKEN_LIFE_MS: u64 = 3_650 * DAY_MS;
/// 1 January 2025. A clock that shows an earlier time has not been set, as on a board without a battery.
const EARLIEST_PLAUSIBLE_MS: u64 = 1_735_689_600_000;
const JOIN_TOKEN_LIFE_MS: u64 = DAY_MS;
/// How many nodes can join with the first join token.
const JOIN_TOKEN_NODES: u32 = 16;
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Retries until the catalog has the tokens. Does nothing on nodes that did not form a cluster a moment ago.
pub(crate) async fn register_bootstrap_tokens(
    trust: &PrivateNetwork,
    store: &Arc<dyn CatalogStore>,
    clock: &Arc<dyn WallClock>,
) -> anyhow::Result<()> {
    let Some(tokens) = trust.bootstrap_tokens()? else { return Ok(()) };
    let add_admin = add_token_command(&tokens.admin, admin_grant(), admin_token_life_ms(clock.now_ms()));
    let add_join = add_token_command(&tokens.join, Grant::Join(JOIN_TOKEN_NODES), JOIN_TOKEN_LIFE_MS);
    for command in [add_admin, add_join] {
        while let Err(why) = add_token(store, clock, command.clone()).await {
            warn!(why, "first tokens cannot be added to the catalog yet, trying again");
            sleep(RETRY_INTERVAL).await;
        }
    }
    let [admin, join] = trust.publish_bootstrap_tokens(&tokens)?;
    info!(admin = %admin.display(), join = %join.display(), "new cluster: its first tokens are in these files");
    Ok(())
}

/// Adds an admin token to the catalog. Returns the revision, or none if the catalog had the token already.
pub(crate) async fn add_admin_token(
    store: &Arc<dyn CatalogStore>,
    clock: &Arc<dyn WallClock>,
    token: &Token,
) -> Result<Option<Revision>, String> {
    add_token(store, clock, add_token_command(token, admin_grant(), admin_token_life_ms(clock.now_ms()))).await
}

async fn add_token(
    store: &Arc<dyn CatalogStore>,
    clock: &Arc<dyn WallClock>,
    command: Command,
) -> Result<Option<Revision>, String> {
    let proposal = Proposal { request: RequestId::new(), at_ms: clock.now_ms(), command };
    match store.commit(proposal, COMMIT_TIMEOUT).await.map(Committed::accepted) {
        Ok(Ok((revision, _))) => Ok(Some(revision)),
        // An earlier attempt added the token, but this node did not learn of it.
        Ok(Err(refusal)) if refusal.code == Code::Conflict => Ok(None),
        Ok(Err(refusal)) => Err(refusal.why),
        Err(error) => Err(error.to_string()),
    }
}

/// An admin token that is created before the clock is set must outlast the step to the real date.
const fn admin_token_life_ms(now_ms: u64) -> u64 {
    if now_ms < EARLIEST_PLAUSIBLE_MS { 10 * ADMIN_TOKEN_LIFE_MS } else { ADMIN_TOKEN_LIFE_MS }
}

fn admin_grant() -> Grant {
    Grant::Access(vec![AccessRule::everything()])
}

fn add_token_command(token: &Token, grant: Grant, life_ms: u64) -> Command {
    Command::AddToken { name: token.name.clone(), hash: token.secret.hash(), grant, life_ms, rate: None }
}
