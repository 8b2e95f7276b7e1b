//! The rows: `h/HALF_HOUR/BUCKET` and `d/DAY/BUCKET`, each with deflated JSON.

use std::collections::BTreeMap;

use flate2::{Compression, read::DeflateDecoder, write::DeflateEncoder};
use onrush_kv::{Key, StoreError};
use onrush_stats::{HALF_HOUR_MS, HALF_HOURS_PER_DAY, IntervalUsage, UsageBatch, UsageHistory};
use onrush_types::{Code, FunctionName};
use serde::{Deserialize, Serialize};

/// The whole days before the present one that have rows of half hours.
pub(crate) const DETAILED_DAYS: u64 = 14;
pub(crate) const KEPT_DAYS: u64 = 400;

/// The functions of an interval are spread over this many rows, which keeps each far below the limit of a value.
const BUCKETS: u32 = 8;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Resolution {
    HalfHour,
    Day,
}

impl Resolution {
    pub(crate) const fn prefix(self) -> &'static str {
        match self {
            Self::HalfHour => "h/",
            Self::Day => "d/",
        }
    }

    pub(crate) const fn half_hours(self) -> u64 {
        match self {
            Self::HalfHour => 1,
            Self::Day => HALF_HOURS_PER_DAY,
        }
    }

    /// The whole days before the present one that can be read.
    pub(crate) const fn kept_days(self) -> u64 {
        match self {
            Self::HalfHour => DETAILED_DAYS,
            Self::Day => KEPT_DAYS,
        }
    }

    /// A key just before the rows of an interval.
    pub(crate) fn start_key(self, number: u64) -> Result<Key, StoreError> {
        format!("{}{number:08}/", self.prefix()).parse().map_err(damaged)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RowKey {
    pub(crate) resolution: Resolution,
    /// The number of the interval since the Unix epoch.
    pub(crate) number: u64,
    bucket: u32,
}

impl RowKey {
    pub(crate) fn to_key(self) -> Result<Key, StoreError> {
        format!("{}{}", self.resolution.start_key(self.number)?, self.bucket).parse().map_err(damaged)
    }

    pub(crate) fn parse(resolution: Resolution, key: &Key) -> Option<Self> {
        let (number, bucket) = key.as_str().strip_prefix(resolution.prefix())?.split_once('/')?;
        Some(Self { resolution, number: number.parse().ok()?, bucket: bucket.parse().ok()? })
    }

    pub(crate) const fn first_half_hour(self) -> u64 {
        self.number * self.resolution.half_hours()
    }

    pub(crate) const fn day(self) -> u64 {
        self.first_half_hour() / HALF_HOURS_PER_DAY
    }

    /// From when on no query reads the rows of its day.
    pub(crate) const fn expires_ms(self) -> u64 {
        (self.day() + 1 + self.resolution.kept_days()) * HALF_HOURS_PER_DAY * HALF_HOUR_MS
    }

    /// All rows of this resolution that its day can have.
    pub(crate) fn rows_of_day(self) -> impl Iterator<Item = Self> {
        let per_day = HALF_HOURS_PER_DAY / self.resolution.half_hours();
        let numbers = self.day() * per_day..(self.day() + 1) * per_day;
        numbers.flat_map(move |number| (0..BUCKETS).map(move |bucket| Self { number, bucket, ..self }))
    }

    /// Every batch of a day adds to this row.
    pub(crate) const fn is_first_of_day(self) -> bool {
        matches!(self.resolution, Resolution::Day) && self.bucket == 0
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Row {
    /// The last batch of each writer that is included.
    writers: BTreeMap<u64, u64>,
    pub(crate) usage: IntervalUsage,
}

impl Row {
    /// A writer stores its batches in order.
    pub(crate) fn includes(&self, writer: u64, sequence: u64) -> bool {
        self.writers.get(&writer).is_some_and(|last| *last >= sequence)
    }

    pub(crate) fn add(&mut self, UsageBatch { writer, sequence, .. }: &UsageBatch, usage: &IntervalUsage) {
        self.writers.insert(*writer, *sequence);
        self.usage.add(usage);
    }

    pub(crate) fn encode(&self) -> Result<Vec<u8>, StoreError> {
        let mut encoder = DeflateEncoder::new(Vec::new(), Compression::default());
        std::io::Write::write_all(&mut encoder, &serde_json::to_vec(self).map_err(damaged)?).map_err(damaged)?;
        encoder.finish().map_err(damaged)
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, StoreError> {
        serde_json::from_str(&std::io::read_to_string(DeflateDecoder::new(bytes)).map_err(damaged)?).map_err(damaged)
    }
}

pub(crate) fn damaged(why: impl std::fmt::Display) -> StoreError {
    StoreError::new(Code::Internal, format!("a row of the usage cannot be processed: {why}"))
}

/// What a history adds to each row. The cores are in the first bucket.
pub(crate) fn split_into_rows(history: &UsageHistory) -> BTreeMap<RowKey, IntervalUsage> {
    let mut rows = BTreeMap::<_, IntervalUsage>::new();
    for (half_hour, usage) in &history.0 {
        for resolution in [Resolution::HalfHour, Resolution::Day] {
            let key = |bucket| RowKey { resolution, number: half_hour / resolution.half_hours(), bucket };
            rows.entry(key(0)).or_default().cores.add(usage.cores);
            for (function, counts) in &usage.functions {
                rows.entry(key(choose_bucket(function))).or_default().add_function(function, *counts);
            }
        }
    }
    rows
}

/// The same in every build, or a batch that is sent again after an upgrade would count twice.
fn choose_bucket(function: &FunctionName) -> u32 {
    function.namespace.as_str().bytes().chain(function.name.as_str().bytes()).map(u32::from).sum::<u32>() % BUCKETS
}
