//! The rows of a group in its table. This is a stored format of cluster version 9.
//!
//! | key | value |
//! |---|---|
//! | `1` NAMESPACE `0` STORE `0` KEY | the entry, and its charge |
//! | `2` EXPIRY, the key of the entry's row | empty |
//! | `3` NAMESPACE `0` CLASS REVISION, the key of the entry's row | the bytes that its eviction frees |
//!
//! Numbers have eight bytes, the highest first. Expiry times are on the group's own clock.

use std::{ops::Range, sync::Arc};

use bytes::{Buf as _, BufMut as _, Bytes};
use onrush_table::RowBytes;
use onrush_types::{Label, StoreName};

use crate::{Charge, ChargeKind, Entry, EntryKey, Evictable, Key};

const ENTRIES: u8 = 1;
const EXPIRIES: u8 = 2;
const EVICTABLE: u8 = 3;

/// Follows all bytes of UTF-8, and all first bytes of rows.
const END: u8 = 0xff;

/// The first byte of an entry's row says which fields follow its revision.
const HAS_EXPIRY: u8 = 1;
const HAS_CONTENT: u8 = 2;
const HAS_CHARGE: u8 = 4;

/// What precedes the value in the row of an entry.
const MAX_FIELDS_BYTES: usize = 128;

/// An entry as it is stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct EntryRow {
    /// With its expiry on the group's own clock.
    pub(crate) entry: Entry,
    pub(crate) charge: Option<Charge>,
}

impl EntryRow {
    pub(crate) fn encode(&self) -> RowBytes {
        let Entry { value, revision, expires_ms, content_bytes } = &self.entry;
        let mut row = Vec::with_capacity(MAX_FIELDS_BYTES);
        row.put_u8(0);
        row.put_u64(*revision);
        if let Some(expires_ms) = expires_ms {
            row[0] |= HAS_EXPIRY;
            row.put_u64(*expires_ms);
        }
        if *content_bytes > 0 {
            row[0] |= HAS_CONTENT;
            row.put_u64(*content_bytes);
        }
        if let Some(charge) = &self.charge {
            row[0] |= HAS_CHARGE;
            write_charge(&mut row, charge);
        }
        join(&[&row, value])
    }

    /// The value shares the memory of the row.
    pub(crate) fn decode(row: RowBytes) -> Option<Self> {
        let mut fields = &row[..];
        let flags = fields.try_get_u8().ok().filter(|flags| flags & !(HAS_EXPIRY | HAS_CONTENT | HAS_CHARGE) == 0)?;
        let revision = fields.try_get_u64().ok()?;
        let expires_ms = if flags & HAS_EXPIRY == 0 { None } else { Some(fields.try_get_u64().ok()?) };
        let content_bytes = if flags & HAS_CONTENT == 0 { 0 } else { fields.try_get_u64().ok()? };
        let charge = if flags & HAS_CHARGE == 0 { None } else { Some(read_charge(&mut fields)?) };

        let start = row.len() - fields.len();
        let value = if fields.is_empty() { Bytes::new() } else { Bytes::from_owner(row).slice(start..) };
        Some(Self { entry: Entry { value, revision, expires_ms, content_bytes }, charge })
    }
}

/// Copies each part once; an `Arc` from a `Vec` would copy it again.
fn join(parts: &[&[u8]]) -> RowBytes {
    let mut joined: RowBytes = std::iter::repeat_n(0, parts.iter().map(|part| part.len()).sum()).collect();
    let mut rest = Arc::make_mut(&mut joined);
    parts.iter().for_each(|part| rest.put_slice(part));
    joined
}

fn write_charge(row: &mut Vec<u8>, charge: &Charge) {
    row.put_slice(charge.namespace.as_str().as_bytes());
    row.put_u8(0);
    row.put_u64(charge.bytes);
    row.put_u8(match charge.kind {
        ChargeKind::Pinned => 0,
        ChargeKind::Key => 1,
        ChargeKind::Result { .. } => 2,
        ChargeKind::DeadLetter { .. } => 3,
    });
    if let Some(frees) = charge.kind.frees() {
        row.put_u64(frees);
    }
}

fn read_charge(fields: &mut &[u8]) -> Option<Charge> {
    let namespace = take_label(fields)?;
    let bytes = fields.try_get_u64().ok()?;
    let kind = match fields.try_get_u8().ok()? {
        0 => ChargeKind::Pinned,
        1 => ChargeKind::Key,
        2 => ChargeKind::Result { frees: fields.try_get_u64().ok()? },
        3 => ChargeKind::DeadLetter { frees: fields.try_get_u64().ok()? },
        _ => return None,
    };
    Some(Charge { namespace, bytes, kind })
}

/// Removes a label and the zero after it.
fn take_label(bytes: &mut &[u8]) -> Option<Label> {
    let length = bytes.iter().position(|byte| *byte == 0)?;
    let label = std::str::from_utf8(&bytes[..length]).ok()?.parse().ok()?;
    bytes.advance(length + 1);
    Some(label)
}

fn store_key(store: &StoreName, text: &str, suffix: &[u8]) -> RowBytes {
    let StoreName { namespace, name } = store;
    join(&[&[ENTRIES], namespace.as_str().as_bytes(), &[0], name.as_str().as_bytes(), &[0], text.as_bytes(), suffix])
}

/// The key of an entry's row.
pub(crate) fn entry_key(store: &StoreName, key: &Key) -> RowBytes {
    store_key(store, key.as_str(), &[])
}

/// The rows of the keys with a prefix, from the key `first` on.
pub(crate) fn entries_of_store(store: &StoreName, prefix: &str, first: &str) -> Range<RowBytes> {
    store_key(store, first.max(prefix), &[])..store_key(store, prefix, &[END])
}

pub(crate) fn all_entries() -> Range<RowBytes> {
    Arc::from([ENTRIES])..Arc::from([ENTRIES + 1])
}

/// The key in the key of a row of this store.
pub(crate) fn read_key(store: &StoreName, row_key: &[u8]) -> Option<Key> {
    let start = store.namespace.as_str().len() + store.name.as_str().len() + 3;
    std::str::from_utf8(row_key.get(start..)?).ok()?.parse().ok()
}

pub(crate) fn read_entry_key(row_key: &[u8]) -> Option<EntryKey> {
    let mut names = row_key.strip_prefix(&[ENTRIES])?;
    let store = StoreName::new(take_label(&mut names)?, take_label(&mut names)?);
    Some(EntryKey { key: read_key(&store, row_key)?, store })
}

pub(crate) fn expiry_key(expires_ms: u64, row_key: &[u8]) -> RowBytes {
    join(&[&[EXPIRIES], &expires_ms.to_be_bytes(), row_key])
}

pub(crate) fn all_expiries() -> Range<RowBytes> {
    Arc::from([EXPIRIES])..Arc::from([EXPIRIES + 1])
}

/// The expiry time, and the key of the entry's row.
pub(crate) fn read_expiry_key(index_key: &[u8]) -> Option<(u64, &[u8])> {
    let mut rest = index_key.strip_prefix(&[EXPIRIES])?;
    Some((rest.try_get_u64().ok()?, rest))
}

/// Sorts in eviction order: results before dead letters, then oldest first, without relying on clocks.
pub(crate) fn evictable_key(charge: &Charge, revision: u64, row_key: &[u8]) -> RowBytes {
    let class = u8::from(matches!(charge.kind, ChargeKind::DeadLetter { .. }));
    join(&[&[EVICTABLE], charge.namespace.as_str().as_bytes(), &[0, class], &revision.to_be_bytes(), row_key])
}

pub(crate) fn evictable_of(namespace: &Label) -> Range<RowBytes> {
    let bound = |last: u8| [&[EVICTABLE], namespace.as_str().as_bytes(), &[last]].concat().into();
    bound(0)..bound(1)
}

pub(crate) fn read_evictable(index_key: &[u8], mut value: &[u8]) -> Option<Evictable> {
    let mut rest = index_key.strip_prefix(&[EVICTABLE])?;
    take_label(&mut rest)?;
    let is_dead_letter = rest.try_get_u8().ok()? == 1;
    let _revision = rest.try_get_u64().ok()?;
    Some(Evictable { key: read_entry_key(rest)?.key, is_dead_letter, frees: value.try_get_u64().ok()? })
}

/// The contribution of an entry to its group's checksum, which is the sum of them all.
pub(crate) fn checksum(row_key: &[u8], entry: &Entry) -> u64 {
    let content = (u64::from(crc_fast::crc32_iscsi(row_key)) << 32) | u64::from(crc_fast::crc32_iscsi(&entry.value));
    let expiry = entry.expires_ms.map_or(0, |expires_ms| !expires_ms);
    let mix = |sum: u64, field: u64| (sum ^ field).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29);
    [content, entry.revision, expiry, entry.content_bytes, 0].into_iter().fold(0, mix)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_have_the_bytes_of_version_9() {
        let store = StoreName::new("shop".parse().unwrap(), "cart".parse().unwrap());
        let key = entry_key(&store, &"k".parse().unwrap());
        let entry = Entry { value: "v".into(), revision: 2, expires_ms: Some(3), content_bytes: 4 };
        let charge = Charge { namespace: "lab".parse().unwrap(), bytes: 5, kind: ChargeKind::DeadLetter { frees: 6 } };
        let row = EntryRow { entry, charge: Some(charge.clone()) };

        let number = |value: u8| [0, 0, 0, 0, 0, 0, 0, value];
        let fields = [&[7][..], &number(2), &number(3), &number(4), b"lab\0", &number(5), &[3], &number(6), b"v"];
        assert_eq!(*row.encode(), *fields.concat());
        assert_eq!(*key, *b"\x01shop\0cart\0k");
        assert_eq!(*expiry_key(3, &key), *[&[2][..], &number(3), &key].concat());
        assert_eq!(*evictable_key(&charge, 2, &key), *[&b"\x03lab\0\x01"[..], &number(2), &key].concat());
        assert_eq!(checksum(&key, &row.entry), 13_051_141_550_370_075_470);

        assert_eq!(EntryRow::decode(row.encode()), Some(row.clone()));
        assert_eq!(EntryRow::decode(row.encode()[..20].into()), None);
    }
}
