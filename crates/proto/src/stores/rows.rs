//! The state of a group as a snapshot, with one row for each remembered request, and for each entry unless those are
//! in a table.

use onrush_kv::{Account, Entry, EntryKey, KeySpace, Outcome, RememberedRequest, StoreUsage, TableSummary, Timeline};
use onrush_types::{ClusterVersion, Label};
use prost::Message;

use super::{command::read_request_id, invalid, read_entry, read_store, write_entry};
use crate::{
    FormatError,
    catalog::{decode_stored, encode_stored},
    internal::{self, KeySpaceHead},
};

type DecodedEntry = Result<(EntryKey, Entry), FormatError>;

const SNAPSHOT: &str = "KeySpaceSnapshot";

/// The field numbers of `KeySpaceSnapshot`.
const HEAD_FIELD: usize = 1;
const ENTRIES_FIELD: usize = 2;
const REQUESTS_FIELD: usize = 3;

/// Protobuf's wire type of a nested message.
const LENGTH_DELIMITED: usize = 2;

fn head_row(state: &KeySpace) -> KeySpaceHead {
    let write = |Timeline { clock, monotonic_ms, rewound_ms }| internal::Timeline { clock, monotonic_ms, rewound_ms };
    KeySpaceHead {
        revision: state.revision,
        time_ms: state.time_ms,
        timeline: state.timeline.map(write),
        table: state.summary().map(write_summary),
    }
}

fn write_summary(summary: TableSummary) -> internal::TableSummary {
    let TableSummary { disk_bytes, stepped_ms, checksum, stores, accounts } = summary;
    let store = |StoreUsage { name, keys, bytes, content_bytes }| internal::StoreUsage {
        store: Some((&name).into()),
        keys,
        bytes,
        content_bytes,
    };
    let account = |(namespace, Account { total, keys, evictable }): (Label, Account)| internal::NamespaceAccount {
        namespace: namespace.to_string(),
        total,
        keys,
        evictable,
    };
    let stores = stores.into_iter().map(store).collect();
    let accounts = accounts.into_iter().map(account).collect();
    internal::TableSummary { disk_bytes, stepped_ms, checksum, stores, accounts }
}

fn read_summary(summary: internal::TableSummary) -> Result<TableSummary, FormatError> {
    const WHAT: &str = "TableSummary";
    let internal::TableSummary { disk_bytes, stepped_ms, checksum, stores, accounts } = summary;
    if disk_bytes == 0 {
        return Err(invalid(WHAT, "disk_bytes"));
    }

    let store = |internal::StoreUsage { store, keys, bytes, content_bytes }| {
        Ok(StoreUsage { name: read_store(WHAT, store)?, keys, bytes, content_bytes })
    };
    let account = |internal::NamespaceAccount { namespace, total, keys, evictable }| {
        Ok((namespace.parse().map_err(|_| invalid(WHAT, "accounts"))?, Account { total, keys, evictable }))
    };
    let stores = stores.into_iter().map(store).collect::<Result<_, FormatError>>()?;
    let accounts = accounts.into_iter().map(account).collect::<Result<_, FormatError>>()?;
    Ok(TableSummary { disk_bytes, stepped_ms, checksum, stores, accounts })
}

const fn read_timeline(timeline: internal::Timeline) -> Timeline {
    let internal::Timeline { clock, monotonic_ms, rewound_ms } = timeline;
    Timeline { clock, monotonic_ms, rewound_ms }
}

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
    let head = Some(head_row(state));
    let mut bytes = encode_stored(format, &internal::KeySpaceSnapshot { head, ..Default::default() });
    if !state.is_on_disk() {
        // Usually enough, since it includes an overhead for each entry.
        bytes.reserve(usize::try_from(state.stored_bytes(None)).unwrap_or_default());
        state.read(|reader| append_entries(&mut bytes, reader.entries())).expect("the entries are in memory");
    }

    let mut part = internal::KeySpaceSnapshot::default();
    let outcome = |request: &RememberedRequest| Some(request_row(*request, state.outcomes.get(&request.request)?));
    part.requests = state.request_order.iter().filter_map(outcome).collect();
    part.encode_raw(&mut bytes);
    bytes
}

/// Encodes entries as the snapshot of a state with this revision and this time.
pub fn encode_entries(
    format: ClusterVersion,
    revision: u64,
    time_ms: u64,
    entries: impl Iterator<Item = (EntryKey, Entry)>,
) -> Vec<u8> {
    let mut bytes = encode_key_space(format, &KeySpace::restore(revision, time_ms, [], []));
    append_entries(&mut bytes, entries);
    bytes
}

fn append_entries(bytes: &mut Vec<u8>, entries: impl Iterator<Item = (EntryKey, Entry)>) {
    let mut part = internal::KeySpaceSnapshot::default();
    for (key, entry) in entries {
        part.entries.push(entry_row(&key, &entry));
        part.encode_raw(bytes);
        part.entries.clear();
    }
}

/// Decodes a state from [`encode_key_space`], one row at a time: beside the bytes, only the state takes memory.
///
/// # Errors
/// The bytes are invalid, or have a newer format.
pub fn decode_key_space(bytes: &[u8]) -> Result<KeySpace, FormatError> {
    let (mut state, entries) = decode_entries(bytes)?;
    for entry in entries {
        let (EntryKey { store, key }, entry) = entry?;
        if state.is_on_disk() {
            return Err(invalid(SNAPSHOT, "entries"));
        }
        state.insert(&store, &key, entry).map_err(|_| invalid(SNAPSHOT, "entries"))?;
    }
    Ok(state)
}

/// The state without its entries, and those as they are decoded.
///
/// # Errors
/// The bytes are invalid, or have a newer format.
pub fn decode_entries(bytes: &[u8]) -> Result<(KeySpace, impl Iterator<Item = DecodedEntry>), FormatError> {
    let (format, fields) = bytes.split_at(bytes.len().min(1));
    decode_stored::<()>(SNAPSHOT, format)?;

    let head: KeySpaceHead = decode_rows(fields, HEAD_FIELD).next().ok_or_else(|| invalid(SNAPSHOT, "head"))??;
    let requests = decode_rows(fields, REQUESTS_FIELD).map(|row| read_request_row(row?));
    let requests = requests.collect::<Result<Vec<_>, _>>()?;

    let mut state = KeySpace::restore(head.revision, head.time_ms, [], requests);
    state.timeline = head.timeline.map(read_timeline);
    if let Some(summary) = head.table {
        state.set_summary(read_summary(summary)?);
    }
    Ok((state, decode_rows(fields, ENTRIES_FIELD).map(|row| read_entry_row(row?))))
}

/// The messages with this field number. Ends after the first error.
fn decode_rows<M: Message + Default>(mut fields: &[u8], wanted: usize) -> impl Iterator<Item = Result<M, FormatError>> {
    std::iter::from_fn(move || {
        while !fields.is_empty() {
            match take_field(&mut fields) {
                Ok((number, row)) if number == wanted => return Some(M::decode(row).map_err(malformed)),
                Ok(_) => {}
                Err(error) => {
                    fields = &[];
                    return Some(Err(error));
                }
            }
        }
        None
    })
}

/// Removes the first field, which must be a message. Returns its number and its bytes.
fn take_field<'a>(fields: &mut &'a [u8]) -> Result<(usize, &'a [u8]), FormatError> {
    // The tag is a varint, like a length.
    let tag = prost::decode_length_delimiter(&mut *fields).map_err(malformed)?;
    if tag & 0b111 != LENGTH_DELIMITED {
        return Err(malformed("a field is not a message"));
    }
    let length = prost::decode_length_delimiter(&mut *fields).map_err(malformed)?;
    let row = fields.split_off(..length).ok_or_else(|| malformed("the last row is incomplete"))?;
    Ok((tag >> 3, row))
}

fn malformed(why: impl std::fmt::Display) -> FormatError {
    FormatError::Malformed { what: SNAPSHOT, why: why.to_string() }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use onrush_kv::{Change, Write, fake::proposal};

    use super::*;

    #[test]
    fn a_snapshot_reads_back() {
        let mut state = KeySpace::default();
        for (at_ms, expires_ms) in [(1, None), (2, Some(90))] {
            let change = Change::Set { value: "x".into(), expires_ms };
            state.apply(&proposal(at_ms, vec![Write::new(format!("key-{at_ms}").parse().unwrap(), change)])).unwrap();
        }
        let bytes = encode_key_space(ClusterVersion::FIRST, &state);
        let whole: internal::KeySpaceSnapshot = decode_stored(SNAPSHOT, &bytes).unwrap();
        assert_eq!(bytes, encode_stored(ClusterVersion::FIRST, &whole), "the bytes are those of one message");
        assert_eq!(decode_key_space(&bytes), Ok(state));
        assert!(decode_key_space(&bytes[..bytes.len() - 1]).is_err());
    }

    #[test]
    fn a_snapshot_with_an_invalid_row_or_a_newer_format_is_refused() {
        let empty = encode_key_space(ClusterVersion::FIRST, &KeySpace::default());
        let mut with_invalid_row = empty.clone();
        let row = internal::KeySpaceSnapshot { entries: vec![internal::EntryRow::default()], ..Default::default() };
        row.encode_raw(&mut with_invalid_row);
        assert_eq!(decode_key_space(&with_invalid_row), Err(invalid("EntryRow", "store")));

        let newer = [&[u8::MAX], &empty[1..]].concat();
        assert_matches!(decode_key_space(&newer), Err(FormatError::Newer { .. }));
        for without_head in [&empty[..0], &empty[..1]] {
            assert!(decode_key_space(without_head).is_err());
        }
    }
}
