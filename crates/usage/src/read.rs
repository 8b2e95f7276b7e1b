//! Sums the usage of a period, from the stored rows and from the batches that are still on the nodes.

use std::{collections::BTreeMap, ops::Range};

use onrush_kv::{Consistency, KeyPage, KeyRange, KeyValueStore, StoreError, usage_store};
use onrush_stats::{HALF_HOUR_MS, HALF_HOURS_PER_DAY as DAY, IntervalUsage, UsageBatch, UsageQuery, UsageSums};
use onrush_types::Code;
use tokio::task::spawn_blocking;

use crate::rows::{DETAILED_DAYS, KEPT_DAYS, Resolution, Row, RowKey, damaged, split_into_rows};

/// Consecutive rows of one resolution, by their half hours.
type Span = (Resolution, Range<u64>);

/// The sums of a query. `unstored` must have been collected before this call, so that a batch which is stored meanwhile
/// is found in its rows. Without `store`, nothing is stored yet.
///
/// # Errors
/// The store's, or `bad_request` for hours that are no longer kept.
pub async fn sum_usage(
    store: Option<(&dyn KeyValueStore, Consistency)>,
    unstored: &[UsageBatch],
    query: UsageQuery,
    now_ms: u64,
) -> Result<UsageSums, StoreError> {
    let (period, spans) = plan_spans(&query, now_ms)?;
    let sums = UsageSums { period: period.start * HALF_HOUR_MS..period.end * HALF_HOUR_MS, ..UsageSums::default() };
    let mut summer = Summer { query, sums, unstored: BTreeMap::new() };
    for batch in unstored {
        for (key, usage) in split_into_rows(&batch.history) {
            if spans
                .iter()
                .any(|(resolution, span)| *resolution == key.resolution && span.contains(&key.first_half_hour()))
            {
                summer.unstored.entry(key).or_default().push((batch.writer, batch.sequence, usage));
            }
        }
    }

    if let Some((keys, consistency)) = store {
        for span in spans.into_iter().filter(|(_, span)| !span.is_empty()) {
            summer = summer.add_span(keys, consistency, span).await?;
        }
    }
    let Summer { query, mut sums, unstored } = summer;
    for (key, batches) in unstored {
        batches.iter().for_each(|(_, _, usage)| sums.add(&query, key.first_half_hour(), usage));
    }
    Ok(sums)
}

/// The half hours that the answer covers, and its rows: those of whole days where possible, since they are fewer.
fn plan_spans(query: &UsageQuery, now_ms: u64) -> Result<(Range<u64>, [Span; 3]), StoreError> {
    let present = now_ms / HALF_HOUR_MS;
    let first_of = |days| (present / DAY).saturating_sub(days) * DAY;
    let mut end = query.period.end.div_ceil(HALF_HOUR_MS).min(present + 1);
    let mut start = (query.period.start / HALF_HOUR_MS).max(first_of(KEPT_DAYS)).min(end);

    if let Some(length) = query.grouping.half_hours().filter(|length| *length < DAY) {
        if start < first_of(DETAILED_DAYS) {
            let why = format!("hours are kept for {DETAILED_DAYS} days: ask for a later start, or for days");
            return Err(StoreError::new(Code::BadRequest, why));
        }
        let period = start / length * length..end.next_multiple_of(length);
        return Ok((
            period.clone(),
            [(Resolution::HalfHour, period), (Resolution::Day, 0..0), (Resolution::HalfHour, 0..0)],
        ));
    }

    if start < first_of(DETAILED_DAYS) {
        start = start / DAY * DAY;
    }
    if end < first_of(DETAILED_DAYS) {
        end = end.next_multiple_of(DAY);
    }
    let days_start = start.next_multiple_of(DAY).min(end);
    let days_end = (end / DAY * DAY).max(days_start);
    let spans = [
        (Resolution::HalfHour, start..days_start),
        (Resolution::Day, days_start..days_end),
        (Resolution::HalfHour, days_end..end),
    ];
    Ok((start..end, spans))
}

struct Summer {
    query: UsageQuery,
    sums: UsageSums,
    /// What batches add to each row, with their writer and their number, unless the row has it.
    unstored: BTreeMap<RowKey, Vec<(u64, u64, IntervalUsage)>>,
}

impl Summer {
    async fn add_span(
        mut self,
        keys: &dyn KeyValueStore,
        consistency: Consistency,
        span: Span,
    ) -> Result<Self, StoreError> {
        let resolution = span.0;
        let end = resolution.start_key(span.1.end / resolution.half_hours())?;
        let mut after = Some(resolution.start_key(span.1.start / resolution.half_hours())?);
        while after.is_some() {
            let range = KeyRange { prefix: resolution.prefix().to_owned(), after, ..KeyRange::default() };
            let mut page = keys.list(&usage_store(), &range, consistency).await?;
            after = page.entries.last().map(|(key, _)| key.clone()).filter(|key| page.has_more && *key < end);
            page.entries.retain(|(key, _)| *key < end);
            self = spawn_blocking(move || self.add_page(resolution, page)).await.map_err(damaged)??;
        }
        Ok(self)
    }

    fn add_page(mut self, resolution: Resolution, page: KeyPage) -> Result<Self, StoreError> {
        for (key, entry) in page.entries {
            let key = RowKey::parse(resolution, &key).ok_or_else(|| damaged(&key))?;
            let row = Row::decode(&entry.value)?;
            self.sums.add(&self.query, key.first_half_hour(), &row.usage);
            if let Some(batches) = self.unstored.get_mut(&key) {
                batches.retain(|(writer, sequence, _)| !row.includes(*writer, *sequence));
            }
        }
        Ok(self)
    }
}
