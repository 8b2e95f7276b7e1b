//! Requests of clients, and their receipts.

use onrush_catalog::{Alias, ClientRequest, Command, Receipt, SeenFunction};
use onrush_types::{Digest, VersionNumber};
use prost::Message as _;

use super::{function::alias_row, invalid};
use crate::{FormatError, internal};

/// The bytes of a command, for a fingerprint. Later builds return the same, because new fields have no bytes unless
/// they are set.
pub fn encode_command(command: &Command) -> Vec<u8> {
    internal::Proposal { command: Some(command.into()), ..internal::Proposal::default() }.encode_to_vec()
}

/// What a command has beside the command of its client.
pub(super) fn encode_request(command: &Command) -> Option<internal::ClientRequest> {
    let Command::Requested(request) = command else { return None };
    let encode = |seen: &SeenFunction| internal::SeenFunction {
        name: Some((&seen.name).into()),
        newest: seen.newest.0,
        exists: seen.exists,
    };
    Some(internal::ClientRequest {
        fingerprint: request.fingerprint.0.to_vec().into(),
        seen: request.seen.iter().map(encode).collect(),
        summary: request.summary.clone(),
    })
}

pub(super) fn decode_request(wire: Option<internal::ClientRequest>, command: Command) -> Result<Command, FormatError> {
    let Some(wire) = wire else { return Ok(command) };
    let mut seen = Vec::new();
    for function in wire.seen {
        let name = function.name.ok_or_else(|| invalid("SeenFunction", "name"))?.try_into()?;
        seen.push(SeenFunction { name, newest: VersionNumber(function.newest), exists: function.exists });
    }
    let fingerprint = decode_fingerprint("ClientRequest", &wire.fingerprint)?;
    Ok(Command::Requested(Box::new(ClientRequest { fingerprint, seen, summary: wire.summary, command })))
}

impl From<&Receipt> for internal::Receipt {
    fn from(receipt: &Receipt) -> Self {
        Self {
            fingerprint: receipt.fingerprint.0.to_vec().into(),
            changed: receipt.is_changed,
            at_ms: receipt.at_ms,
            alias: receipt.alias.as_ref().map(|alias| alias_row("", alias)),
            summary: receipt.summary.clone(),
        }
    }
}

impl TryFrom<internal::Receipt> for Receipt {
    type Error = FormatError;

    fn try_from(wire: internal::Receipt) -> Result<Self, FormatError> {
        Ok(Self {
            fingerprint: decode_fingerprint("Receipt", &wire.fingerprint)?,
            is_changed: wire.changed,
            at_ms: wire.at_ms,
            alias: wire.alias.map(Alias::try_from).transpose()?.map(Box::new),
            summary: wire.summary,
        })
    }
}

fn decode_fingerprint(what: &'static str, bytes: &[u8]) -> Result<Digest, FormatError> {
    bytes.try_into().map(Digest).map_err(|_| invalid(what, "fingerprint"))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use onrush_catalog::{Committed, Outcome, Proposal};
    use onrush_types::{AliasTarget, Annotations, FunctionName, RequestId, Revision};

    use super::*;

    #[test]
    fn requests_and_receipts_read_back() {
        let name = FunctionName::new("shop".parse().unwrap(), "web".parse().unwrap());
        let request = ClientRequest {
            fingerprint: Digest([3; 32]),
            seen: vec![SeenFunction { name: name.clone(), newest: VersionNumber(4), exists: true }],
            summary: "home".to_owned(),
            command: Command::RemoveFunction { name, with_routes: true },
        };
        let proposal = Proposal { request: RequestId::new(), at_ms: 5, command: Command::Requested(Box::new(request)) };
        assert_eq!(Proposal::try_from(internal::Proposal::from(&proposal)), Ok(proposal));

        let target = AliasTarget::at(VersionNumber(2));
        let alias =
            Alias { target, previous: Some(VersionNumber(1)), changed: Revision(8), annotations: Annotations::new() };
        let receipt = Receipt {
            fingerprint: Digest([3; 32]),
            is_changed: true,
            at_ms: 5,
            alias: Some(Box::new(alias)),
            summary: "home".to_owned(),
        };
        let committed = Committed { revision: Revision(8), outcome: Outcome::Done, receipt: Some(Arc::new(receipt)) };
        assert_eq!(Committed::try_from(internal::Committed::from(&committed)), Ok(committed));
    }
}
