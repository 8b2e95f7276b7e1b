//! What a state on disk stores beside its rows, so that it opens without reading them.

use onrush_types::Label;

use crate::{Account, KeyReader, KeySpace, StoreUsage, rows, totals::Sizes};

/// All that a state knows about the rows of its table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TableSummary {
    /// See [`KeySpace::disk_bytes`].
    pub disk_bytes: u64,
    /// The cluster's time less the time in the rows.
    pub stepped_ms: i64,
    /// See [`KeySpace::checksum`].
    pub checksum: u64,
    /// The totals of each store.
    pub stores: Vec<StoreUsage>,
    /// The charges of each namespace.
    pub accounts: Vec<(Label, Account)>,
}

impl KeySpace {
    /// `None` for a state in memory.
    pub fn summary(&self) -> Option<TableSummary> {
        self.is_on_disk().then(|| TableSummary {
            disk_bytes: self.disk_bytes,
            stepped_ms: self.stepped_ms,
            checksum: self.checksum,
            stores: self.stores(None).collect(),
            accounts: self.accounts().map(|(namespace, account)| (namespace.clone(), account)).collect(),
        })
    }

    /// Sets the totals of a state without entries. The caller then sets its table.
    pub fn set_summary(&mut self, summary: TableSummary) {
        self.disk_bytes = summary.disk_bytes;
        self.stepped_ms = summary.stepped_ms;
        self.checksum = summary.checksum;
        self.accounts = summary.accounts.into_iter().collect();
        self.no_expiry_before_ms = 0;
        for StoreUsage { name, keys, bytes, content_bytes } in summary.stores {
            self.totals.add(&name, Sizes { keys, bytes, content_bytes });
        }
    }
}

impl KeyReader<'_> {
    /// Whether the rows of the table are the entries that the checksum stands for. Reads them all.
    pub fn matches_checksum(self) -> bool {
        let checksums = self.table.scan(rows::all_entries());
        let checksums = checksums.map(|(key, row)| rows::checksum(&key, &self.decode_row(row).entry));
        checksums.fold(0, u64::wrapping_add) == self.checksum
    }
}
