//! Work that a restored cluster holds until the operator releases it, because the original cluster may still run it.
//!
//! | key | exists |
//! |---|---|
//! | `held/call/ID` | instead of the row `w/` or `r/` of a restored call |
//! | `held/trigger/NAMESPACE/NAME` | while the leader must not fetch the events of a restored trigger |
//! | `held/run/ID` | see `onrush-workflows` |
//!
//! All other rows are restored unchanged, so a held call keeps its position in its order and counts against its quota.

use bytes::Bytes;
use onrush_catalog::Catalog;
use onrush_kv::{Change, Condition, Consistency, Entry, Key, KeyRange, KeyReader, StoreError, Write};
use onrush_types::{Code, InvocationId, Label, StoreName, TriggerSource};

use crate::{
    CallQueue,
    changes::waiting_row,
    encoding::Stored as _,
    record::CallRecord,
    rows::{CallsView, announced_prefix, call_key, health_prefix, order_key, running_key},
    triggers::schedule_orders,
};

const HELD_CALLS: &str = "held/call/";
pub(crate) const HELD_TRIGGERS: &str = "held/trigger/";

/// Maximum number of calls that one write releases.
const PAGE: usize = 200;

/// Maximum number of tries for a page whose calls are cancelled concurrently.
const MAX_TRIES: usize = 8;

/// Counts of held or released calls, runs and triggers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct HeldWork {
    /// Unfinished calls, including the steps of runs.
    pub calls: u64,
    /// Unfinished workflow runs.
    pub runs: u64,
    /// Triggers whose events the leader fetches.
    pub triggers: u64,
    /// Whether the count stopped at its limit.
    pub has_more: bool,
}

impl HeldWork {
    /// Whether there is nothing to release.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// A `held/call/` row, with its call unless the call has ended.
struct HeldCall {
    marker: Key,
    live: Option<(InvocationId, Entry)>,
}

pub(crate) fn held_call_key(id: InvocationId) -> Key {
    format!("{HELD_CALLS}{id}").parse().expect("an id has 36 bytes")
}

pub(crate) fn held_trigger_key(namespace: &Label, name: &Label) -> Key {
    format!("{HELD_TRIGGERS}{namespace}/{name}").parse().expect("labels are short")
}

fn set(key: Key, value: Bytes) -> Write {
    Write::new(key, Change::Set { value, expires_ms: None })
}

fn delete(key: Key) -> Write {
    Write::new(key, Change::Delete)
}

impl CallsView<'_> {
    pub(crate) fn is_held(self, id: InvocationId) -> bool {
        self.has(&held_call_key(id))
    }

    pub(crate) fn is_trigger_held(self, namespace: &Label, name: &Label) -> bool {
        self.has(&held_trigger_key(namespace, name))
    }
}

/// Returns the writes that hold all restored calls and the triggers that could start more, and their counts. Pure. The
/// writes are made as they are needed, since there are two for each call.
pub fn hold_calls<'a>(
    state: KeyReader<'a>,
    store: &'a StoreName,
    catalog: &Catalog,
) -> (impl Iterator<Item = Write> + use<'a>, HeldWork) {
    let view = CallsView { state, store, now_ms: 0 };
    // Trigger health from the original cluster does not apply to this cluster.
    let mut prefixes = vec!["w/".to_owned(), "r/".to_owned(), health_prefix(None)];
    // Otherwise new ticks of a schedule with `overlap = "queue"` would wait behind the held ones.
    prefixes.extend(schedule_orders(view).map(|order| format!("o/{order}/")));
    let deletions = prefixes.into_iter().flat_map(move |prefix| view.entries(&prefix)).map(|(key, _)| delete(key));

    let calls = move || view.entries("c/").filter_map(|(key, _)| last_id(&key));
    let mut held = HeldWork { calls: calls().count() as u64, ..HeldWork::default() };
    let mut writes = Vec::new();
    for function in catalog.functions.values() {
        let namespace = &function.name.namespace;
        for (name, trigger) in &function.triggers {
            let must_hold = match trigger.spec.source {
                // The consumer has the same name in both clusters, so each message would reach only one of them.
                TriggerSource::Nats(_) => true,
                TriggerSource::Objects(_) => view.entries(&announced_prefix(namespace, name)).next().is_some(),
                TriggerSource::Schedule(_) | TriggerSource::Webhook(_) => false,
            };
            if must_hold {
                writes.push(set(held_trigger_key(namespace, name), Bytes::new()));
                held.triggers += 1;
            }
        }
    }
    (deletions.chain(calls().map(|id| set(held_call_key(id), Bytes::new()))).chain(writes), held)
}

fn last_id(key: &Key) -> Option<InvocationId> {
    key.as_str().rsplit('/').next()?.parse().ok()
}

/// Restores a call's rows, unless the call has changed since it was read. Recovery then treats an attempt that was
/// running at backup time as lost, as it does after any node failure.
fn release_writes(held: &HeldCall) -> Result<Vec<Write>, StoreError> {
    let mut writes = vec![delete(held.marker.clone())];
    let Some((id, entry)) = &held.live else { return Ok(writes) };
    let call = CallRecord::decode(&entry.value)?;

    writes.push(Write { condition: Condition::Revision(entry.revision), ..set(call_key(*id), entry.value.clone()) });
    if let Some(order) = &call.order {
        writes.push(set(order_key(&order.key, order.ticket), id.to_string().into()));
    }
    writes.push(match call.lease {
        Some(_) => set(running_key(*id), Bytes::new()),
        None => waiting_row(*id, &call, call.due_ms),
    });
    Ok(writes)
}

impl CallQueue {
    /// Counts the held calls and triggers, up to about `limit` of each.
    ///
    /// # Errors
    /// The store is unavailable.
    pub async fn count_held(&self, limit: u64) -> Result<HeldWork, StoreError> {
        let mut held = HeldWork::default();
        let mut after = None;
        loop {
            let mut page = self.read_held_calls(after).await?;
            held.calls += count_live(&page);
            held.has_more = page.len() == PAGE;
            after = page.pop().map(|last| last.marker);
            if !held.has_more || held.calls >= limit {
                break;
            }
        }

        let range = KeyRange { prefix: HELD_TRIGGERS.to_owned(), after: None, limit: 0 };
        let triggers = self.deps.keys.list(&self.store, &range, Consistency::Fresh).await?;
        held.triggers = triggers.entries.len() as u64;
        held.has_more |= triggers.has_more;
        Ok(held)
    }

    /// Releases about `limit` held calls, oldest first. Releases the triggers once no call is left. Safe to retry.
    ///
    /// # Errors
    /// The store is unavailable.
    pub async fn release_held(&self, limit: u64) -> Result<HeldWork, StoreError> {
        let mut released = HeldWork::default();
        while let Some(calls) = self.release_page().await? {
            released.calls += calls;
            if released.calls >= limit {
                return Ok(HeldWork { has_more: true, ..released });
            }
        }

        let range = KeyRange { prefix: HELD_TRIGGERS.to_owned(), after: None, limit: 0 };
        let triggers = self.deps.keys.list(&self.store, &range, Consistency::Fresh).await?;
        released.triggers = triggers.entries.len() as u64;
        released.has_more = triggers.has_more;
        if released.triggers > 0 {
            let writes = triggers.entries.into_iter().map(|(key, _)| delete(key)).collect();
            self.deps.keys.write(&self.store, writes).await?;
        }
        Ok(released)
    }

    /// Returns how many calls were released; `None` if no marker was left.
    async fn release_page(&self) -> Result<Option<u64>, StoreError> {
        for _ in 0..MAX_TRIES {
            let page = self.read_held_calls(None).await?;
            if page.is_empty() {
                return Ok(None);
            }
            let writes = page.iter().map(release_writes).collect::<Result<Vec<_>, _>>()?.concat();
            match self.deps.keys.write(&self.store, writes).await {
                Ok(_) => return Ok(Some(count_live(&page))),
                Err(StoreError::Conflict(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Err(StoreError::new(Code::Unavailable, "the held calls change all the time; try again"))
    }

    async fn read_held_calls(&self, after: Option<Key>) -> Result<Vec<HeldCall>, StoreError> {
        let range = KeyRange { prefix: HELD_CALLS.to_owned(), after, limit: PAGE };
        let markers = self.deps.keys.list(&self.store, &range, Consistency::Fresh).await?.entries;
        let markers: Vec<_> = markers.into_iter().filter_map(|(key, _)| Some((last_id(&key)?, key))).collect();
        if markers.is_empty() {
            return Ok(Vec::new());
        }

        let keys: Vec<_> = markers.iter().map(|(id, _)| call_key(*id)).collect();
        let calls = self.deps.keys.get(&self.store, &keys, Consistency::Fresh).await?;
        let held = markers.into_iter().zip(calls);
        Ok(held.map(|((id, marker), call)| HeldCall { marker, live: call.map(|entry| (id, entry)) }).collect())
    }
}

fn count_live(page: &[HeldCall]) -> u64 {
    page.iter().filter(|held| held.live.is_some()).count() as u64
}

#[cfg(test)]
mod tests;
