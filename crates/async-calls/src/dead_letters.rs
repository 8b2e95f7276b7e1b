//! Dead letters: calls that have failed permanently. They can be listed, redriven and purged.

use onrush_invoke::headers::depth::MAX_DEPTH;
use onrush_kv::{Consistency, Key, KeyRange, StoreError, Write};
use onrush_types::{FunctionName, InvocationId, Label, to_millis};

use crate::{
    CallQueue,
    batch_writer::{BatchSize, MAX_BATCH},
    bodies::{BodyName, BodyPart, load_body, store_body, unshared_bodies},
    changes::{PreparedCall, purge_writes, redrive_writes},
    encoding::Stored,
    record::{CallEnd, CallRecord, EndedCall, OrderPosition, StoredBody, StoredRequest},
    rows::{dead_letter_key, request_key},
};

/// Page size for dead letters, whose last responses can take 64 KiB each.
const PAGE: usize = 50;

/// Selects dead letters. The default selects all.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LetterFilter {
    /// `None` selects all namespaces.
    pub namespace: Option<Label>,
    /// Ignored unless `namespace` is set.
    pub function: Option<Label>,
    /// Selects a single dead letter.
    pub id: Option<InvocationId>,
    /// Selects dead letters by the reason for their failure.
    pub end: Option<CallEnd>,
    /// Selects those after the `next` of a page or of a change.
    pub after: Option<String>,
}

/// One page of dead letters. A filtered page can be empty although more pages follow.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LetterPage {
    /// Sorted by function, then by age.
    pub letters: Vec<(InvocationId, EndedCall)>,
    /// The cursor of the next page; `None` on the last page.
    pub next: Option<String>,
}

/// The result of a redrive or a purge.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LetterChange {
    /// The number of dead letters that were redriven or purged.
    pub changed: usize,
    /// The number of dead letters that could not be redriven because their request has expired.
    pub skipped: usize,
    /// Where to continue, if the operation stopped at its limit.
    pub next: Option<String>,
}

impl LetterFilter {
    fn prefix(&self) -> String {
        match (&self.namespace, &self.function) {
            (Some(namespace), Some(function)) => format!("d/{namespace}/{function}/"),
            (Some(namespace), None) => format!("d/{namespace}/"),
            (None, _) => "d/".to_owned(),
        }
    }

    fn matches(&self, letter: &EndedCall) -> bool {
        let FunctionName { namespace, name } = &letter.call.function;
        let has_name = self.function.as_ref().is_none_or(|wanted| wanted == name);
        self.namespace.as_ref().is_none_or(|wanted| wanted == namespace && has_name)
            && self.end.is_none_or(|wanted| wanted == letter.end)
    }
}

/// Parses the id from the key of an index row.
fn parse_index(key: &Key) -> Option<InvocationId> {
    key.as_str().rsplit('/').next()?.parse().ok()
}

impl CallQueue {
    /// Lists one page of dead letters.
    ///
    /// # Errors
    /// The store is unavailable.
    pub async fn dead_letters(&self, filter: &LetterFilter) -> Result<LetterPage, StoreError> {
        let found = self.find_letters(filter, PAGE).await?;
        let letters = found.letters.into_iter().map(|FoundLetter { id, letter, .. }| (id, letter)).collect();
        Ok(LetterPage { letters, next: found.next })
    }

    /// The ids of up to `limit` dead letters that may match, and the cursor after them if there are more.
    async fn read_index(
        &self,
        filter: &LetterFilter,
        limit: usize,
    ) -> Result<(Vec<InvocationId>, Option<String>), StoreError> {
        if let Some(id) = filter.id {
            return Ok((vec![id], None));
        }
        let after = filter.after.as_ref().and_then(|after| format!("d/{after}").parse().ok());
        let range = KeyRange { prefix: filter.prefix(), after, limit: limit.clamp(1, PAGE) };
        let index = self.deps.keys.list(&self.store, &range, Consistency::Fresh).await?;
        let last = index.entries.last().and_then(|(key, _)| key.as_str().strip_prefix("d/"));
        let ids = index.entries.iter().filter_map(|(key, _)| parse_index(key)).collect();
        Ok((ids, last.filter(|_| index.has_more).map(str::to_owned)))
    }

    async fn find_letters(&self, filter: &LetterFilter, limit: usize) -> Result<FoundLetters, StoreError> {
        let (ids, next) = self.read_index(filter, limit).await?;
        let keys: Vec<_> = ids.iter().map(|id| dead_letter_key(*id)).collect();
        let entries = self.deps.keys.get(&self.store, &keys, Consistency::Fresh).await?;

        let mut letters = Vec::new();
        for (id, entry) in ids.into_iter().zip(entries) {
            let Some(entry) = entry else { continue };
            let letter = EndedCall::decode(&entry.value)?;
            if filter.matches(&letter) {
                letters.push(FoundLetter { id, letter, revision: entry.revision });
            }
        }
        Ok(FoundLetters { letters, next })
    }

    /// Redrives up to `limit` dead letters, resetting their attempts and age. `per_second` spreads their start times.
    ///
    /// # Errors
    /// A read or write failed. Some dead letters may already have been redriven.
    pub async fn redrive(
        &self,
        filter: &LetterFilter,
        per_second: Option<u32>,
        limit: usize,
    ) -> Result<LetterChange, StoreError> {
        let mut change = LetterChange::default();
        let mut filter = filter.clone();
        loop {
            let page = self.find_letters(&filter, limit - change.changed).await?;
            let mut writes = Vec::new();
            for FoundLetter { id, letter, revision } in page.letters {
                let delay_ms = per_second.map_or(0, |rate| change.changed as u64 * 1_000 / u64::from(rate.max(1)));
                match self.revive(id, letter.call, delay_ms).await? {
                    Some(revived) => {
                        writes.push(redrive_writes(&revived, revision, &self.config.retention()));
                        change.changed += 1;
                    }
                    None => change.skipped += 1,
                }
            }

            self.write_all(writes).await?;
            if page.next.is_none() || change.changed >= limit {
                return Ok(LetterChange { next: page.next, ..change });
            }
            filter.after = page.next;
        }
    }

    /// A dead letter as a new call with the same id. `None` if its request has expired.
    async fn revive(
        &self,
        id: InvocationId,
        call: CallRecord,
        delay_ms: u64,
    ) -> Result<Option<PreparedCall>, StoreError> {
        let found = self.deps.keys.get(&self.store, &[request_key(id)], Consistency::Fresh).await?;
        let Some(entry) = found.into_iter().next().flatten() else { return Ok(None) };
        let mut request = StoredRequest::decode(&entry.value)?;

        let accepted_ms = self.deps.clock.now_ms();
        let max_age_ms = call.policy.max_age_ms.saturating_add(delay_ms);
        if matches!(request.body, StoredBody::Object(_)) {
            // Stored again, so that it lives as long as the call.
            let expires_ms = accepted_ms.saturating_add(max_age_ms + to_millis(self.config.keep_dead_letters));
            let body = load_body(&self.deps.bodies, &request.body).await?;
            let name = BodyName { namespace: call.function.namespace.clone(), id, part: BodyPart::Request };
            request.body = store_body(&self.deps.bodies, &name, body, self.config.max_body.0, expires_ms).await?;
        }

        let order = match call.order {
            // Its old position is gone, so it goes to the back.
            Some(order) => Some(OrderPosition { ticket: self.take_ticket().await?, ..order }),
            None => None,
        };
        let due_ms = accepted_ms.saturating_add(delay_ms);
        // A call that exceeded the depth limit starts a new chain.
        let depth = if call.depth >= MAX_DEPTH { 0 } else { call.depth };
        let mut call = CallRecord { accepted_ms, due_ms, lease: None, attempts: 0, refusals: 0, order, depth, ..call };
        call.policy.max_age_ms = max_age_ms;
        Ok(Some(PreparedCall::new(id, call, request)))
    }

    /// Deletes up to `limit` dead letters with their large bodies.
    ///
    /// # Errors
    /// A read or write failed. Some dead letters may already have been deleted.
    pub async fn purge(&self, filter: &LetterFilter, limit: usize) -> Result<LetterChange, StoreError> {
        let mut change = LetterChange::default();
        let mut filter = filter.clone();
        loop {
            let FoundLetters { letters, next } = self.find_letters(&filter, limit - change.changed).await?;
            change.changed += letters.len();

            let mut bodies = Vec::new();
            for FoundLetter { id, letter, .. } in &letters {
                let found = self.deps.keys.get(&self.store, &[request_key(*id)], Consistency::Local).await?;
                let request = found.iter().flatten().find_map(|entry| StoredRequest::decode(&entry.value).ok());
                bodies.extend(unshared_bodies(*id, letter, request.as_ref()));
            }
            let purges = letters.iter().map(|found| purge_writes(found.id, &found.letter.call.function)).collect();
            self.write_all(purges).await?;
            self.delete_bodies(&bodies).await;

            if next.is_none() || change.changed >= limit {
                return Ok(LetterChange { next, ..change });
            }
            filter.after = next;
        }
    }

    /// Writes the changes of several calls in as few batches as possible.
    async fn write_all(&self, changes: Vec<Vec<Write>>) -> Result<(), StoreError> {
        let mut batch: Vec<Write> = Vec::new();
        for change in changes {
            let is_full = (BatchSize::of(&batch) + BatchSize::of(&change)).exceeds(MAX_BATCH);
            if is_full && !batch.is_empty() {
                self.deps.keys.write(&self.store, std::mem::take(&mut batch)).await?;
            }
            batch.extend(change);
        }

        if !batch.is_empty() {
            self.deps.keys.write(&self.store, batch).await?;
        }
        Ok(())
    }
}

/// A page of dead letters, with their revisions.
struct FoundLetters {
    letters: Vec<FoundLetter>,
    next: Option<String>,
}

struct FoundLetter {
    id: InvocationId,
    letter: EndedCall,
    revision: u64,
}
