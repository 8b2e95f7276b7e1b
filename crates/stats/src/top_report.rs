//! What nodes tell each other about the most frequent values in the requests of routes.

use std::collections::BTreeMap;

use onrush_types::Label;
use serde::{Deserialize, Serialize};

/// With fewer samples, an estimate is mostly chance.
const MIN_SAMPLES: u64 = 4;

/// The lists that each route has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TopKind {
    /// Without queries and credentials.
    Paths,
    /// The hosts in `Referer`.
    Referrers,
    /// Addresses.
    Clients,
    /// A status from 400, with its error code and the place of an uncaught exception.
    Errors,
    /// A status from 400, with the request's method and path.
    FailedPaths,
}

impl TopKind {
    /// In the order of their discriminants.
    pub const ALL: [Self; 5] = [Self::Paths, Self::Referrers, Self::Clients, Self::Errors, Self::FailedPaths];

    /// The name in reports and in the API.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Paths => "paths",
            Self::Referrers => "referrers",
            Self::Clients => "clients",
            Self::Errors => "errors",
            Self::FailedPaths => "failed_paths",
        }
    }
}

/// How often a value has occurred.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Frequency {
    /// An estimate, unless it equals `samples`.
    pub requests: u64,
    /// The requests that the estimate is based on.
    pub samples: u64,
}

impl Frequency {
    pub(crate) fn add(&mut self, other: Self) {
        self.requests = self.requests.saturating_add(other.requests);
        self.samples = self.samples.saturating_add(other.samples);
    }

    pub(crate) const fn is_significant(self) -> bool {
        self.requests == self.samples || self.samples >= MIN_SAMPLES
    }
}

/// A frequent value in the requests of a route.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopEntry {
    /// The route's namespace.
    pub namespace: Label,
    /// The route's name.
    pub name: Label,
    /// Printable text of a client.
    pub value: String,
    /// How often it has occurred.
    pub frequency: Frequency,
}

/// Adds up equal entries, and puts the most frequent first.
pub(crate) fn merge_entries(entries: impl Iterator<Item = TopEntry>) -> Vec<TopEntry> {
    let mut sums = BTreeMap::<_, Frequency>::new();
    for TopEntry { namespace, name, value, frequency } in entries {
        sums.entry((namespace, name, value)).or_default().add(frequency);
    }
    let entries = sums.into_iter();
    let mut entries: Vec<_> =
        entries.map(|((namespace, name, value), frequency)| TopEntry { namespace, name, value, frequency }).collect();
    entries.sort_by_key(|entry| std::cmp::Reverse(entry.frequency.requests));
    entries
}
