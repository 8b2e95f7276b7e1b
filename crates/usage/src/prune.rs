//! Deletes old rows. A day goes only when enough newer days have rows, so a clock that jumps ahead deletes nothing.

use onrush_kv::{Change, Consistency, KeyRange, KeyValueStore, StoreError, Write, usage_store};
use onrush_stats::HALF_HOURS_PER_DAY;

use crate::rows::{Resolution, RowKey, damaged};

/// Beside the whole days that can be read: the present one, and one that a wrong clock has dated.
pub(crate) const SPARE_DAYS: u64 = 2;

pub(crate) async fn delete_old_rows(keys: &dyn KeyValueStore, now_ms: u64) -> Result<(), StoreError> {
    for resolution in [Resolution::HalfHour, Resolution::Day] {
        let days = find_days(keys, resolution).await?;
        let surplus = days.len().saturating_sub((resolution.kept_days() + SPARE_DAYS) as usize);
        for first in days[..surplus].iter().filter(|first| first.expires_ms() <= now_ms) {
            let deletions = first.rows_of_day().map(|row| Ok(Write::new(row.to_key()?, Change::Delete)));
            keys.write(&usage_store(), deletions.collect::<Result<_, StoreError>>()?).await?;
        }
    }
    Ok(())
}

/// The first row of each day, the oldest first.
async fn find_days(keys: &dyn KeyValueStore, resolution: Resolution) -> Result<Vec<RowKey>, StoreError> {
    let mut days: Vec<RowKey> = Vec::new();
    loop {
        let next_day = days.last().map_or(0, |first| first.day() + 1);
        let after = Some(resolution.start_key(next_day * HALF_HOURS_PER_DAY / resolution.half_hours())?);
        let range = KeyRange { prefix: resolution.prefix().to_owned(), after, limit: 1 };
        let page = keys.list(&usage_store(), &range, Consistency::Fresh).await?;
        let Some((key, _)) = page.entries.first() else { return Ok(days) };
        days.push(RowKey::parse(resolution, key).ok_or_else(|| damaged(key))?);
    }
}
