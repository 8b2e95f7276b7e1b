//! Proposals and their outcomes.

use bytes::Bytes;
use onrush_kv::{Change, Condition, Conflict, LeaderStamp, Outcome, Proposal, Quota, Write, Written};
use onrush_types::{Code, RequestId};

use super::{invalid, read_key, read_store};
use crate::{
    FormatError,
    internal::{
        self, Nothing,
        store_outcome::Outcome as WireOutcome,
        store_write::{Change as WireChange, Condition as WireCondition},
    },
};

impl From<&Proposal> for internal::StoreProposal {
    fn from(proposal: &Proposal) -> Self {
        Self {
            request: Bytes::copy_from_slice(proposal.request.0.as_bytes()),
            at_ms: proposal.at_ms,
            stamp: proposal.stamp.map(write_stamp),
            store: Some((&proposal.store).into()),
            writes: proposal.writes.iter().map(Into::into).collect(),
            namespace_bytes: proposal.quota.namespace_bytes,
            total_bytes: proposal.quota.total_bytes,
            content_bytes: proposal.quota.content_bytes,
            namespace_share: proposal.quota.namespace_share,
            total_share: proposal.quota.total_share,
            disk_bytes: proposal.disk_bytes,
        }
    }
}

impl TryFrom<internal::StoreProposal> for Proposal {
    type Error = FormatError;

    fn try_from(wire: internal::StoreProposal) -> Result<Self, FormatError> {
        const WHAT: &str = "StoreProposal";
        Ok(Self {
            request: read_request_id(WHAT, &wire.request)?,
            at_ms: wire.at_ms,
            stamp: wire.stamp.map(read_stamp),
            store: read_store(WHAT, wire.store)?,
            writes: wire.writes.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?,
            quota: Quota {
                namespace_bytes: wire.namespace_bytes,
                total_bytes: wire.total_bytes,
                content_bytes: wire.content_bytes,
                namespace_share: wire.namespace_share,
                total_share: wire.total_share,
            },
            disk_bytes: wire.disk_bytes,
        })
    }
}

const fn write_stamp(stamp: LeaderStamp) -> internal::LeaderStamp {
    let LeaderStamp { clock, monotonic_ms, now_ms, is_confirmed } = stamp;
    internal::LeaderStamp { clock, monotonic_ms, now_ms, confirmed: is_confirmed }
}

const fn read_stamp(stamp: internal::LeaderStamp) -> LeaderStamp {
    let internal::LeaderStamp { clock, monotonic_ms, now_ms, confirmed } = stamp;
    LeaderStamp { clock, monotonic_ms, now_ms, is_confirmed: confirmed }
}

pub(super) fn read_request_id(what: &'static str, bytes: &[u8]) -> Result<RequestId, FormatError> {
    uuid::Uuid::from_slice(bytes).map(RequestId).map_err(|_| invalid(what, "request"))
}

impl From<&Write> for internal::StoreWrite {
    fn from(write: &Write) -> Self {
        let condition = match write.condition {
            Condition::None => None,
            Condition::Absent => Some(WireCondition::Absent(Nothing {})),
            Condition::Revision(revision) => Some(WireCondition::Revision(revision)),
        };
        let mut named_bytes = None;
        let (change, expires_ms) = match &write.change {
            Change::Set { value, expires_ms } => (WireChange::Set(value.clone()), *expires_ms),
            Change::SetReference { value, expires_ms, content_bytes } => {
                named_bytes = Some(*content_bytes);
                (WireChange::Set(value.clone()), *expires_ms)
            }
            Change::Add { amount, expires_ms } => (WireChange::Add(*amount), *expires_ms),
            Change::Delete => (WireChange::Delete(Nothing {}), None),
            Change::Check { min, max } => (WireChange::Check(internal::StoreCheck { min: *min, max: *max }), None),
        };
        Self { key: write.key.to_string(), condition, change: Some(change), expires_ms, content_bytes: named_bytes }
    }
}

impl TryFrom<internal::StoreWrite> for Write {
    type Error = FormatError;

    fn try_from(wire: internal::StoreWrite) -> Result<Self, FormatError> {
        const WHAT: &str = "StoreWrite";
        let condition = match wire.condition {
            None => Condition::None,
            Some(WireCondition::Absent(Nothing {})) => Condition::Absent,
            Some(WireCondition::Revision(revision)) => Condition::Revision(revision),
        };
        let expires_ms = wire.expires_ms;
        let change = match wire.change.ok_or_else(|| invalid(WHAT, "change"))? {
            // The value shares the memory of its message. A table stores a copy.
            WireChange::Set(value) => match wire.content_bytes {
                None => Change::Set { value, expires_ms },
                Some(content_bytes) => Change::SetReference { value, expires_ms, content_bytes },
            },
            WireChange::Add(amount) => Change::Add { amount, expires_ms },
            WireChange::Delete(Nothing {}) => Change::Delete,
            WireChange::Check(internal::StoreCheck { min, max }) => Change::Check { min, max },
        };
        Ok(Self { key: read_key(WHAT, &wire.key)?, condition, change })
    }
}

impl From<&Outcome> for internal::StoreOutcome {
    fn from(outcome: &Outcome) -> Self {
        let outcome = match outcome {
            Outcome::Written(Written { revision, counters }) => {
                WireOutcome::Written(internal::StoreWritten { revision: *revision, counters: counters.clone() })
            }
            Outcome::Conflict(Conflict { key, revision }) => {
                WireOutcome::Conflict(internal::StoreConflict { key: key.to_string(), revision: *revision })
            }
            Outcome::Refused { code, message } => {
                WireOutcome::Refused(internal::Refusal { code: code.name().to_owned(), why: message.clone() })
            }
        };
        Self { outcome: Some(outcome) }
    }
}

impl TryFrom<internal::StoreOutcome> for Outcome {
    type Error = FormatError;

    fn try_from(wire: internal::StoreOutcome) -> Result<Self, FormatError> {
        const WHAT: &str = "StoreOutcome";
        Ok(match wire.outcome.ok_or_else(|| invalid(WHAT, "outcome"))? {
            WireOutcome::Written(written) => {
                Self::Written(Written { revision: written.revision, counters: written.counters })
            }
            WireOutcome::Conflict(conflict) => {
                Self::Conflict(Conflict { key: read_key(WHAT, &conflict.key)?, revision: conflict.revision })
            }
            WireOutcome::Refused(refusal) => Self::Refused {
                code: Code::from_name(&refusal.code).ok_or_else(|| invalid(WHAT, "code"))?,
                message: refusal.why,
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proposals_and_outcomes_read_back() {
        let key = |text: &str| text.parse().unwrap();
        let set = Change::Set { value: "v".into(), expires_ms: Some(7) };
        let add = Change::Add { amount: -3, expires_ms: None };
        let writes = vec![
            Write { key: key("a"), condition: Condition::Absent, change: set },
            Write { key: key("b"), condition: Condition::Revision(9), change: add },
            Write::new(key("c"), Change::Delete),
            Write::new(key("c"), Change::Check { min: Some(0), max: None }),
            Write::new(key("d"), Change::SetReference { value: "w".into(), expires_ms: None, content_bytes: 0 }),
        ];
        let proposal = onrush_kv::fake::proposal(5, writes);
        assert_eq!(Proposal::try_from(internal::StoreProposal::from(&proposal)).as_ref(), Ok(&proposal));
        for outcome in [
            Outcome::Written(Written { revision: 3, counters: vec![1, -2] }),
            Outcome::Conflict(Conflict { key: key("a"), revision: None }),
            Outcome::Refused { code: Code::TooLarge, message: "full".to_owned() },
        ] {
            assert_eq!(Outcome::try_from(internal::StoreOutcome::from(&outcome)).as_ref(), Ok(&outcome));
        }
    }
}
