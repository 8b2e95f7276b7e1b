//! The state of a group as a snapshot, with one row for each entry and each remembered request.

use onrush_kv::{Entry, EntryKey, KeySpace, Outcome, RememberedRequest};
use onrush_types::ClusterVersion;
use prost::Message as _;

use super::{command::read_request_id, invalid, read_entry, read_store, write_entry};
use crate::{
    FormatError,
    catalog::{decode_stored, encode_stored},
    internal::{self, KeySpaceHead},
};

const SNAPSHOT: &str = "KeySpaceSnapshot";

fn entry_row(key: &EntryKey, entry: &Entry) -> internal::EntryRow {
    internal::EntryRow { store: Some((&key.store).into()), entry: Some(write_entry(&key.key, entry)) }
}

fn read_entry_row(row: internal::EntryRow) -> Result<(EntryKey, Entry), FormatError> {
    let store = read_store("EntryRow", row.store)?;
    let (key, entry) = read_entry(&row.entry.ok_or_else(|| invalid("EntryRow", "entry"))?)?;
    Ok((EntryKey { store, key }, entry))
}

fn request_row(request: RememberedRequest, outcome: &Outcome) -> internal::StoreRequestRow {
    internal::StoreRequestRow {
        request: bytes::Bytes::copy_from_slice(request.request.0.as_bytes()),
        at_ms: request.at_ms,
        outcome: Some(outcome.into()),
    }
}

fn read_request_row(row: internal::StoreRequestRow) -> Result<(RememberedRequest, Outcome), FormatError> {
    const WHAT: &str = "StoreRequestRow";
    let request = RememberedRequest { request: read_request_id(WHAT, &row.request)?, at_ms: row.at_ms };
    Ok((request, row.outcome.ok_or_else(|| invalid(WHAT, "outcome"))?.try_into()?))
}

/// Encodes a state for the disk and for peers.
///
/// Concatenated protobuf messages are one message, so rows are encoded one at a time. As messages, all rows together
/// would take about as much memory as the state.
pub fn encode_key_space(format: ClusterVersion, state: &KeySpace) -> Vec<u8> {
    let head = Some(KeySpaceHead { revision: state.revision, time_ms: state.time_ms });
    let mut bytes = encode_stored(format, &internal::KeySpaceSnapshot { head, ..Default::default() });
    // Usually enough, since it includes an overhead for each entry.
    bytes.reserve(usize::try_from(state.stored_bytes(None)).unwrap_or_default());
    let mut part = internal::KeySpaceSnapshot::default();
    for (key, entry) in state.entries.iter() {
        part.entries.push(entry_row(key, entry));
        part.encode_raw(&mut bytes);
        part.entries.clear();
    }
    let outcome = |request: &RememberedRequest| Some(request_row(*request, state.outcomes.get(&request.request)?));
    part.requests = state.request_order.iter().filter_map(outcome).collect();
    part.encode_raw(&mut bytes);
    bytes
}

/// Decodes a state from [`encode_key_space`].
///
/// # Errors
/// The bytes are invalid, or have a newer format.
pub fn decode_key_space(bytes: &[u8]) -> Result<KeySpace, FormatError> {
    let snapshot: internal::KeySpaceSnapshot = decode_stored(SNAPSHOT, bytes)?;
    let head = snapshot.head.ok_or_else(|| invalid(SNAPSHOT, "head"))?;
    let entries = snapshot.entries.into_iter().map(read_entry_row).collect::<Result<Vec<_>, _>>()?;
    let requests = snapshot.requests.into_iter().map(read_request_row).collect::<Result<Vec<_>, _>>()?;
    Ok(KeySpace::restore(head.revision, head.time_ms, entries, requests))
}

#[cfg(test)]
mod tests {
    use onrush_kv::{Change, Write, fake::proposal};

    use super::*;

    #[test]
    fn a_snapshot_reads_back() {
        let mut state = KeySpace::default();
        for (at_ms, expires_ms) in [(1, None), (2, Some(90))] {
            let change = Change::Set { value: "x".into(), expires_ms };
            state.apply(&proposal(at_ms, vec![Write::new(format!("key-{at_ms}").parse().unwrap(), change)]));
        }
        let bytes = encode_key_space(ClusterVersion::FIRST, &state);
        let whole: internal::KeySpaceSnapshot = decode_stored(SNAPSHOT, &bytes).unwrap();
        assert_eq!(bytes, encode_stored(ClusterVersion::FIRST, &whole), "the bytes are those of one message");
        assert_eq!(decode_key_space(&bytes), Ok(state));
        assert!(decode_key_space(&bytes[..bytes.len() - 1]).is_err());
    }
}
