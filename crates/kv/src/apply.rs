//! The state machine: how a proposal changes the state. Pure, total and deterministic: no clock, no randomness, no
//! panics; a violated rule is an outcome, never an error (P10).

use onrush_table::{ReadError, catch_read_error};
use onrush_types::{Code, Label, StoreName};

use crate::{
    Change, Condition, Conflict, Entry, KeyReader, KeySpace, Outcome, Proposal, Quota, RememberedRequest, Write,
    Written,
    rows::EntryRow,
    totals::{Totals, USAGE},
};

/// How long outcomes are remembered, for repeated request ids: longer than a proposal is repeated.
const REMEMBERED_MS: u64 = 20_000;

/// The time that a proposal adds at most to the age of remembered outcomes. Otherwise one proposer whose clock is wrong
/// would erase them all, and repeated writes would take effect twice.
const MAX_AGING_MS: u64 = 2_000;

/// Maximum number of remembered outcomes.
const MAX_REMEMBERED: usize = 1 << 18;

impl KeySpace {
    /// Applies a proposal and returns its outcome. A request id that was applied before returns its first outcome.
    ///
    /// # Errors
    /// A read has failed. The state is changed in part, and must be dropped.
    pub fn apply(&mut self, proposal: &Proposal) -> Result<Outcome, ReadError> {
        catch_read_error(|| self.apply_once(proposal))
    }

    fn apply_once(&mut self, proposal: &Proposal) -> Outcome {
        if let Some(first) = self.outcomes.get(&proposal.request) {
            return first.clone();
        }
        let elapsed_ms = match &proposal.stamp {
            Some(stamp) => self.advance(stamp),
            None if self.timeline.is_some() => 0,
            None => self.advance_to_proposer(proposal.at_ms),
        };
        if proposal.disk_bytes > 0 {
            self.disk_bytes = proposal.disk_bytes;
        }
        self.delete_expired();
        let outcome = self.execute(proposal);
        self.remember(proposal.request, elapsed_ms, outcome.clone());
        outcome
    }

    /// The rule of cluster version 7. Returns the milliseconds that have elapsed.
    fn advance_to_proposer(&mut self, at_ms: u64) -> u64 {
        let elapsed_ms = at_ms.saturating_sub(self.time_ms);
        self.time_ms += elapsed_ms;
        elapsed_ms
    }

    fn remember(&mut self, request: onrush_types::RequestId, elapsed_ms: u64, outcome: Outcome) {
        let latest_ms = self.request_order.back().map_or(0, |latest| latest.at_ms);
        let now_ms = latest_ms.saturating_add(elapsed_ms.min(MAX_AGING_MS));
        self.outcomes.insert(request, outcome);
        self.request_order.push_back(RememberedRequest { request, at_ms: now_ms });
        while let Some(oldest) = self.request_order.front().copied() {
            let is_outdated = oldest.at_ms.saturating_add(REMEMBERED_MS) < now_ms;
            if !is_outdated && self.request_order.len() <= MAX_REMEMBERED {
                return;
            }
            self.request_order.pop_front();
            self.outcomes.remove(&oldest.request);
        }
    }

    /// Makes all writes or none of them. A copy of the state for the second case would make each proposal copy the
    /// nodes of the table that it changes.
    fn execute(&mut self, proposal: &Proposal) -> Outcome {
        let totals = self.totals.clone();
        let mut replaced = Vec::with_capacity(proposal.writes.len());
        match self.execute_writes(proposal, &totals, &mut replaced) {
            Ok(written) => {
                self.revision = written.revision;
                self.charge_dependent_entries(proposal);
                Outcome::Written(written)
            }
            Err(refusal) => {
                for (write, row) in proposal.writes.iter().zip(replaced).rev().filter(|(write, _)| !write.is_check()) {
                    match row {
                        Some(row) => self.insert_row(&proposal.store, &write.key, &row),
                        None => self.remove_row(&proposal.store, &write.key),
                    };
                }
                // A sum that has saturated does not return by subtraction.
                self.totals = totals;
                refusal
            }
        }
    }

    /// Adds the previous row of each write that it makes to `replaced`.
    fn execute_writes(
        &mut self,
        proposal: &Proposal,
        before: &Totals,
        replaced: &mut Vec<Option<EntryRow>>,
    ) -> Result<Written, Outcome> {
        let mut written = Written { revision: self.revision + 1, counters: Vec::new() };
        for write in &proposal.writes {
            replaced.push(self.execute_write(&proposal.store, write, proposal.at_ms, &mut written)?);
        }
        match self.exceeded_quota(before, &proposal.store, proposal.quota.on_disk(self.disk_bytes)) {
            Some(refusal) => Err(refusal),
            None => Ok(written),
        }
    }

    fn charge_dependent_entries(&mut self, proposal: &Proposal) {
        let Some(accounting) = self.accounting else { return };
        for write in proposal.writes.iter().filter(|write| write.change != Change::Delete) {
            if let Some(charge) = (accounting.dependent)(KeyReader(self), &write.key) {
                self.replace_charge(&proposal.store, &write.key, Some(charge));
            }
        }
    }

    fn execute_write(
        &mut self,
        store: &StoreName,
        write: &Write,
        at_ms: u64,
        written: &mut Written,
    ) -> Result<Option<EntryRow>, Outcome> {
        // Most writes replace or delete whatever is there.
        let needs_current =
            write.condition != Condition::None || matches!(write.change, Change::Add { .. } | Change::Check { .. });
        let current =
            if needs_current { KeyReader(self).get_reading_ahead(store, &write.key, self.time_ms) } else { None };
        let current = current.as_ref();
        let revision = current.map(|entry| entry.revision);
        let holds = match write.condition {
            Condition::None => true,
            Condition::Absent => revision.is_none(),
            Condition::Revision(expected) => revision == Some(expected),
        };
        if !holds {
            return Err(Outcome::Conflict(Conflict { key: write.key.clone(), revision }));
        }
        let entry = match &write.change {
            Change::Delete => return Ok(self.remove_row(store, &write.key)),
            Change::Check { min, max } => return check_bounds(write, current, *min, *max).map(|()| None),
            Change::Set { value, expires_ms } => {
                let expires_ms = self.translate_expiry(*expires_ms, at_ms);
                Entry { value: value.clone(), revision: written.revision, expires_ms, content_bytes: 0 }
            }
            Change::SetReference { value, expires_ms, content_bytes } => Entry {
                value: value.clone(),
                revision: written.revision,
                expires_ms: self.translate_expiry(*expires_ms, at_ms),
                content_bytes: *content_bytes,
            },
            Change::Add { amount, expires_ms } => {
                let start = current.map_or(Some(0), Entry::as_counter);
                let total = start.and_then(|start| start.checked_add(*amount)).ok_or_else(|| not_a_counter(write))?;
                let expires_ms = current.map_or(self.translate_expiry(*expires_ms, at_ms), |entry| entry.expires_ms);
                written.counters.push(total);
                Entry { value: total.to_string().into(), revision: written.revision, expires_ms, content_bytes: 0 }
            }
        };
        Ok(self.insert_row(store, &write.key, &self.to_row(&write.key, entry)))
    }

    /// The refusal of writes that need more space than there is. Those that free space are always allowed.
    fn exceeded_quota(&self, before: &Totals, store: &StoreName, quota: Quota) -> Option<Outcome> {
        let namespace = &store.namespace;
        let content = self.content_bytes(namespace);
        if content > quota.content_bytes && content > before.content_bytes(namespace) {
            let message = exceeded_content_quota(namespace, content, quota.content_bytes);
            return Some(Outcome::Refused { code: Code::TooLarge, message });
        }
        let limits = [(Some(namespace), quota.namespace_bytes), (None, quota.total_bytes)];
        let measure = if *store == *USAGE { Totals::stored_bytes } else { Totals::quota_bytes };
        limits.into_iter().find_map(|(namespace, limit)| {
            let needed = measure(&self.totals, namespace);
            let is_exceeded = needed > limit && needed > measure(before, namespace);
            is_exceeded.then(|| {
                let owner = namespace.map_or_else(|| "the cluster".to_owned(), |name| format!("namespace {name}"));
                let message = format!(
                    "the key-value stores of {owner} are full: this needs {needed} of {limit} bytes. Delete keys, or \
                     let them expire"
                );
                Outcome::Refused { code: Code::TooLarge, message }
            })
        })
    }
}

/// Why a namespace has no space for content of this size in all.
pub fn exceeded_content_quota(namespace: &Label, needed: u64, limit: u64) -> String {
    format!(
        "the objects of namespace {namespace} are at their limit: this needs {needed} of {limit} bytes. Delete \
         objects, or let them expire"
    )
}

fn check_bounds(write: &Write, current: Option<&Entry>, min: Option<i64>, max: Option<i64>) -> Result<(), Outcome> {
    if min.is_none() && max.is_none() {
        return Ok(());
    }
    let value = current.map_or(Some(0), Entry::as_counter).ok_or_else(|| not_a_counter(write))?;
    if (min.unwrap_or(i64::MIN)..=max.unwrap_or(i64::MAX)).contains(&value) {
        return Ok(());
    }
    let message = format!("the bound does not hold: {:?} would be {value}", write.key);
    Err(Outcome::Refused { code: Code::Conflict, message })
}

fn not_a_counter(write: &Write) -> Outcome {
    let message = format!("{:?} is not a counter, or its value would exceed 64 bits", write.key);
    Outcome::Refused { code: Code::BadRequest, message }
}

#[cfg(test)]
mod tests;
