//! Tokens and their permissions.

use onrush_catalog::{Command, Grant, TokenRecord};
use onrush_types::{Digest, Label, Rate};

use super::{fields::label, invalid};
use crate::{FormatError, internal};

impl From<&Grant> for internal::Grant {
    fn from(grant: &Grant) -> Self {
        match grant {
            Grant::Join(uses) => Self { join: Some(*uses), ..Self::default() },
            Grant::JoinEphemeral(uses) => Self { join: Some(*uses), ephemeral: true, ..Self::default() },
            Grant::Access(rules) => Self { rules: rules.iter().map(ToString::to_string).collect(), ..Self::default() },
        }
    }
}

impl TryFrom<internal::Grant> for Grant {
    type Error = FormatError;

    fn try_from(wire: internal::Grant) -> Result<Self, FormatError> {
        if let Some(uses) = wire.join {
            return Ok(if wire.ephemeral { Self::JoinEphemeral(uses) } else { Self::Join(uses) });
        }
        let rules = wire.rules.iter().map(|rule| rule.parse().map_err(|_| invalid("Grant", "rules")));
        Ok(Self::Access(rules.collect::<Result<_, _>>()?))
    }
}

fn hash(what: &'static str, bytes: &[u8]) -> Result<Digest, FormatError> {
    bytes.try_into().map(Digest).map_err(|_| invalid(what, "hash"))
}

fn grant(what: &'static str, wire: Option<internal::Grant>) -> Result<Grant, FormatError> {
    wire.ok_or_else(|| invalid(what, "grant"))?.try_into()
}

/// No limit is an empty text.
fn rate(what: &'static str, text: &str) -> Result<Option<Rate>, FormatError> {
    if text.is_empty() { Ok(None) } else { text.parse().map(Some).map_err(|_| invalid(what, "rate")) }
}

fn encode_rate(rate: Option<Rate>) -> String {
    rate.map(|rate| rate.to_string()).unwrap_or_default()
}

pub(super) fn add(name: &Label, hash: Digest, grant: &Grant, life_ms: u64, rate: Option<Rate>) -> internal::AddToken {
    internal::AddToken {
        name: name.to_string(),
        hash: hash.0.to_vec().into(),
        grant: Some(grant.into()),
        life_ms,
        rate: encode_rate(rate),
    }
}

impl TryFrom<internal::AddToken> for Command {
    type Error = FormatError;

    fn try_from(wire: internal::AddToken) -> Result<Self, FormatError> {
        const WHAT: &str = "AddToken";
        Ok(Self::AddToken {
            name: label(WHAT, &wire.name)?,
            hash: hash(WHAT, &wire.hash)?,
            grant: grant(WHAT, wire.grant)?,
            life_ms: wire.life_ms,
            rate: rate(WHAT, &wire.rate)?,
        })
    }
}

impl From<&TokenRecord> for internal::TokenRow {
    fn from(token: &TokenRecord) -> Self {
        Self {
            name: token.name.to_string(),
            hash: token.hash.0.to_vec().into(),
            grant: Some((&token.grant).into()),
            created_ms: token.created_ms,
            expires_ms: token.expires_ms,
            rate: encode_rate(token.rate),
        }
    }
}

impl TryFrom<internal::TokenRow> for TokenRecord {
    type Error = FormatError;

    fn try_from(row: internal::TokenRow) -> Result<Self, FormatError> {
        const WHAT: &str = "TokenRow";
        Ok(Self {
            name: label(WHAT, &row.name)?,
            hash: hash(WHAT, &row.hash)?,
            grant: grant(WHAT, row.grant)?,
            created_ms: row.created_ms,
            expires_ms: row.expires_ms,
            rate: rate(WHAT, &row.rate)?,
        })
    }
}
