//! The index of entries by their expiry, and the group's own clock on which it is kept.

use crate::{Entry, EntryKey, KeyReader, KeySpace, rows};

/// Each proposal deletes up to this many expired entries, so that expiry never takes long.
const EXPIRED_PER_PROPOSAL: usize = 64;

impl KeyReader<'_> {
    /// Whether entries have expired that no proposal has deleted yet.
    pub fn has_expired_entries(self, now_ms: u64) -> bool {
        self.to_cluster_time(self.no_expiry_before_ms) <= now_ms
            && self.expiries().next().is_some_and(|(expires_ms, _)| self.to_cluster_time(expires_ms) <= now_ms)
    }
}

impl KeySpace {
    /// The entries that expire, the earliest first, with the time on the group's own clock.
    pub(crate) fn expiries(&self) -> impl Iterator<Item = (u64, EntryKey)> {
        self.table.scan(rows::all_expiries()).map(|(index_key, _)| {
            let (expires_ms, row_key) = self.check_decoded(rows::read_expiry_key(&index_key));
            (expires_ms, self.check_decoded(rows::read_entry_key(row_key)))
        })
    }

    pub(crate) fn delete_expired(&mut self) {
        if self.to_cluster_time(self.no_expiry_before_ms) > self.time_ms {
            return;
        }

        let mut expired = Vec::new();
        let mut next_ms = u64::MAX;
        for (expires_ms, key) in self.expiries() {
            if self.to_cluster_time(expires_ms) > self.time_ms || expired.len() == EXPIRED_PER_PROPOSAL {
                next_ms = expires_ms;
                break;
            }
            expired.push(key);
        }
        self.no_expiry_before_ms = next_ms;
        for EntryKey { store, key } in &expired {
            self.remove_row(store, key);
        }
    }

    /// Sets the time from `from_ms` to `to_ms`. Entries that have expired by `from_ms` stay expired; the others keep
    /// their remaining life and their revision.
    pub(crate) fn step(&mut self, from_ms: u64, to_ms: u64) {
        self.time_ms = to_ms;
        if self.is_on_disk() {
            self.stepped_ms = self.stepped_ms.saturating_add(to_ms.checked_signed_diff(from_ms).unwrap_or_default());
            return;
        }

        // The rule of cluster version 8, under which older builds must reach the same totals.
        for (expires_ms, EntryKey { store, key }) in self.clone().expiries() {
            if expires_ms <= from_ms {
                self.remove_row(&store, &key);
            } else if let Some(mut row) = self.get_row(&store, &key) {
                row.entry.expires_ms = Some(to_ms.saturating_add(expires_ms - from_ms));
                self.insert_row(&store, &key, &row);
            }
        }
    }

    pub(crate) const fn to_own_time(&self, cluster_ms: u64) -> u64 {
        cluster_ms.saturating_sub_signed(self.stepped_ms)
    }

    const fn to_cluster_time(&self, own_ms: u64) -> u64 {
        own_ms.saturating_add_signed(self.stepped_ms)
    }

    /// The entry of a row as readers see it.
    pub(crate) fn with_cluster_time(&self, entry: Entry) -> Entry {
        Entry { expires_ms: entry.expires_ms.map(|expires_ms| self.to_cluster_time(expires_ms)), ..entry }
    }
}
