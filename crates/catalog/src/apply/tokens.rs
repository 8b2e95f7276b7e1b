//! Tokens come and go.

use std::sync::Arc;

use onrush_types::{Code, CodedError, Digest, Label, Rate, Roles};

use super::{Effect, refuse};
use crate::{Catalog, Grant, Outcome, TOKENS_KEPT, TokenRecord};

/// Most rules of one token.
const RULES: usize = 64;

impl Catalog {
    pub(super) fn add_token(
        &mut self,
        name: &Label,
        hash: Digest,
        grant: &Grant,
        rate: Option<Rate>,
        life_ms: u64,
        at_ms: u64,
    ) -> Result<Effect, CodedError> {
        let over = |token: &TokenRecord| token.expires_ms <= at_ms;
        if self.tokens.get(name).is_some_and(|token| !over(token)) {
            return Err(refuse(
                Code::Conflict,
                format!("there is a token named {name} already; revoke it first, or take another name"),
            ));
        }
        match grant {
            Grant::Join(0) | Grant::JoinEphemeral(0) => return Err(refuse(Code::BadRequest, "uses: at least 1")),
            Grant::Access(rules) if rules.is_empty() || rules.len() > RULES => {
                return Err(refuse(Code::BadRequest, format!("allow: 1 to {RULES} rules")));
            }
            Grant::Join(_) | Grant::JoinEphemeral(_) | Grant::Access(_) => {}
        }
        // Those whose time is over make room.
        let past: Vec<_> = self.tokens.values().filter(|token| over(token)).map(|token| token.name.clone()).collect();
        if self.tokens.len() - past.len() >= TOKENS_KEPT {
            return Err(refuse(Code::TooLarge, format!("a cluster has at most {TOKENS_KEPT} tokens; revoke some")));
        }
        for name in &past {
            self.tokens.remove(name);
        }
        let expires_ms = at_ms.saturating_add(life_ms);
        let name = name.clone();
        let grant = grant.clone();
        let token = TokenRecord { name: name.clone(), hash, grant, created_ms: at_ms, expires_ms, rate };
        self.tokens.insert(name, Arc::new(token));
        Ok(Effect::Changed(Outcome::Done))
    }

    pub(super) fn remove_token(&mut self, name: &Label) -> Result<Effect, CodedError> {
        let known = self.tokens.remove(name);
        let missing =
            || refuse(Code::NotFound, format!("there is no token {name}; `onrush token list` shows those there are"));
        known.map(|_| Effect::Changed(Outcome::Done)).ok_or_else(missing)
    }

    /// Starts the next era. Tokens that have expired in this one get an expiry that is past on every clock.
    pub(super) fn end_era(&mut self, era: u64, latest_ms: u64) -> Effect {
        if era != self.eras.current {
            return Effect::Unchanged(Outcome::Done);
        }
        self.eras.end_current(latest_ms);

        let expired: Vec<_> = self.tokens.values().filter(|token| token.expires_ms <= latest_ms).cloned().collect();
        for token in expired {
            let token = TokenRecord { expires_ms: 0, ..TokenRecord::clone(&token) };
            self.tokens.insert(token.name.clone(), Arc::new(token));
        }
        Effect::Changed(Outcome::Done)
    }

    /// Lets one node in.
    pub(super) fn use_token(&mut self, name: &Label, roles: Roles, at_ms: u64) -> Result<(), CodedError> {
        let token = self.tokens.get(name).filter(|token| at_ms < token.expires_ms);
        let grant = match token.map(|token| &token.grant) {
            Some(Grant::Join(uses @ 1..)) => Grant::Join(uses - 1),
            Some(Grant::JoinEphemeral(uses @ 1..)) if roles.ephemeral => Grant::JoinEphemeral(uses - 1),
            Some(Grant::JoinEphemeral(1..)) => {
                let why = format!(
                    "the token {name} admits only ephemeral nodes; start this one with --ephemeral, or with a token \
                     from `onrush token create --join`"
                );
                return Err(refuse(Code::Unauthenticated, why));
            }
            Some(Grant::Join(0) | Grant::JoinEphemeral(0) | Grant::Access(_)) | None => {
                let why =
                    format!("the token {name} admits no more nodes; `onrush token create --join` creates another");
                return Err(refuse(Code::Unauthenticated, why));
            }
        };
        if let Some(token) = self.tokens.get(name) {
            self.tokens.insert(name.clone(), Arc::new(TokenRecord { grant, ..TokenRecord::clone(token) }));
        }
        Ok(())
    }
}
