//! The rows of calls in the key-value store:
//!
//! | key | value | exists |
//! |---|---|---|
//! | `c/ID` | the call | until it ends |
//! | `b/ID` | its request | until it ends; for a dead letter until that is deleted |
//! | `w/NAMESPACE/RECEIVER/DUE/ID` | empty, or an ordering key | until an attempt starts |
//! | `w/NAMESPACE/FUNCTION/~FLOW/RANK/ID` | the same, for a call with a key that is due | until an attempt starts |
//! | `l/NAMESPACE/FUNCTION/FLOW` | when a rate allows the next start; no flow: of all calls | until it expires |
//! | `u/NAMESPACE/FUNCTION/KEY` | number of unfinished calls with the key | until it has been zero for a while |
//! | `r/ID` | empty, or the process that has taken the attempt over | while an attempt runs |
//! | `e/ID` | a call that has finished or was cancelled | until it expires |
//! | `x/ID`, `d/NAMESPACE/FUNCTION/ID` | a dead letter, and an index | until it expires, is purged or redriven |
//! | `o/ORDER/TICKET` | the id of a call with an ordering key | until it ends |
//! | `k/HASH` | what an idempotency key stands for | until it expires |
//! | `p/NAMESPACE/FUNCTION` | which function of that name is meant | while the function is paused |
//! | `f/NAMESPACE` | its pressure | while the namespace is out of space |
//! | `n/NAMESPACE/FUNCTION`, `s/NAMESPACE` | number and bytes of calls that have not ended | always |
//! | `t` | the last ticket | always |
//! | `g/NAMESPACE/SCHEDULE` | the state of a schedule | until it is removed |
//! | `h/NAMESPACE/TRIGGER` | the state and the last error of a trigger | until it is changed |
//! | `v/NAMESPACE/TRIGGER/ID` | an event that is about to happen | until its call is accepted, or it expires |
//!
//! A `w/` row is a hint to check a call at that time. It may be stale, and an extra check is harmless.

use bytes::Bytes;
use onrush_kv::{Entry, Key, KeyReader, StoreError};
use onrush_types::{DEFAULT_NAMESPACE, FunctionName, InvocationId, Label, StoreName};

use crate::{
    encoding::Stored,
    flow::FlowKey,
    record::{CallRecord, IMMEDIATELY, Target},
};

/// The name of the store that holds all calls and runs.
pub fn calls_store() -> StoreName {
    let label = |text: &str| text.parse::<Label>().expect("the texts are constants");
    StoreName::new(label(DEFAULT_NAMESPACE), label("calls"))
}

/// Callers use names and hashes of limited length.
fn key(text: String) -> Key {
    text.parse().expect("keys of calls have less than 1,024 bytes")
}

pub(crate) fn call_key(id: InvocationId) -> Key {
    key(format!("c/{id}"))
}

pub(crate) fn request_key(id: InvocationId) -> Key {
    key(format!("b/{id}"))
}

pub(crate) fn running_key(id: InvocationId) -> Key {
    key(format!("r/{id}"))
}

pub(crate) fn ended_key(id: InvocationId) -> Key {
    key(format!("e/{id}"))
}

pub(crate) fn dead_letter_key(id: InvocationId) -> Key {
    key(format!("x/{id}"))
}

pub(crate) fn dead_letter_index(function: &FunctionName, id: InvocationId) -> Key {
    key(format!("d/{}/{}/{id}", function.namespace, function.name))
}

pub(crate) fn idempotency_key(hash: &str) -> Key {
    key(format!("k/{hash}"))
}

pub(crate) fn order_key(order: &str, ticket: u64) -> Key {
    key(format!("o/{order}/{ticket:016x}"))
}

pub(crate) fn pause_key(function: &FunctionName) -> Key {
    key(format!("p/{}/{}", function.namespace, function.name))
}

pub(crate) fn count_key(function: &FunctionName) -> Key {
    key(format!("n/{}/{}", function.namespace, function.name))
}

/// The prefix of the counters of all keys.
pub(crate) const KEY_COUNTS: &str = "u/";

pub(crate) fn key_count_prefix(function: &FunctionName) -> String {
    format!("{KEY_COUNTS}{}/{}/", function.namespace, function.name)
}

pub(crate) fn key_count_key(function: &FunctionName, client_key: &str) -> Key {
    key(format!("{}{client_key}", key_count_prefix(function)))
}

/// The row in which a call waits for this time.
pub(crate) fn waiting_key(id: InvocationId, call: &CallRecord, due_ms: u64) -> Key {
    let queue = QueueName::of(call);
    match &call.policy.flow {
        Some(flow) if due_ms == IMMEDIATELY => queue.flow_row(flow, id),
        Some(_) | None => queue.row(due_ms, id),
    }
}

pub(crate) fn size_key(namespace: &Label) -> Key {
    key(format!("s/{namespace}"))
}

/// The prefix of the pressures of all namespaces.
pub(crate) const PRESSURES: &str = "f/";

pub(crate) fn pressure_key(namespace: &Label) -> Key {
    key(format!("{PRESSURES}{namespace}"))
}

pub(crate) fn ticket_key() -> Key {
    key("t".to_owned())
}

/// The key prefix of the schedules of one namespace, or of all namespaces.
pub(crate) fn schedule_prefix(namespace: Option<&Label>) -> String {
    namespace.map_or_else(|| "g/".to_owned(), |namespace| format!("g/{namespace}/"))
}

pub(crate) fn schedule_key(namespace: &Label, name: &Label) -> Key {
    key(format!("g/{namespace}/{name}"))
}

/// The key prefix of the trigger health rows of one namespace, or of all namespaces.
pub(crate) fn health_prefix(namespace: Option<&Label>) -> String {
    namespace.map_or_else(|| "h/".to_owned(), |namespace| format!("h/{namespace}/"))
}

pub(crate) fn health_key(namespace: &Label, name: &Label) -> Key {
    key(format!("h/{namespace}/{name}"))
}

/// The key prefix of a trigger's announced events.
pub(crate) fn announced_prefix(namespace: &Label, trigger: &Label) -> String {
    format!("v/{namespace}/{trigger}/")
}

pub(crate) fn announced_key(namespace: &Label, trigger: &Label, id: InvocationId) -> Key {
    key(format!("{}{id}", announced_prefix(namespace, trigger)))
}

/// The calls that wait for the same receiver: a function, or a host.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct QueueName {
    pub(crate) namespace: String,
    /// The name of a function, or `@HOST:PORT`.
    pub(crate) receiver: String,
}

impl QueueName {
    pub(crate) fn of(call: &CallRecord) -> Self {
        let receiver = match &call.target {
            Target::Function(_) => call.function.name.to_string(),
            Target::Url(url) => {
                let authority = url.split_once("://").map_or("", |(_, rest)| rest);
                let authority = authority.split(['/', '?']).next().unwrap_or_default();
                let authority: String = authority.chars().filter(char::is_ascii_graphic).take(255).collect();
                format!("@{}", authority.to_ascii_lowercase())
            }
        };
        Self { namespace: call.function.namespace.to_string(), receiver }
    }

    pub(crate) fn of_function(function: &FunctionName) -> Self {
        Self { namespace: function.namespace.to_string(), receiver: function.name.to_string() }
    }

    /// The prefix of the rows of calls without a key or a delay.
    pub(crate) fn new_calls_prefix(&self) -> String {
        format!("{}{IMMEDIATELY:012x}/", self.prefix())
    }

    fn prefix(&self) -> String {
        format!("w/{}/{}/", self.namespace, self.receiver)
    }

    pub(crate) fn row(&self, due_ms: u64, id: InvocationId) -> Key {
        key(format!("{}{due_ms:012x}/{id}", self.prefix()))
    }

    /// Rows of flows follow all others, because `~` follows the hexadecimal digits.
    fn flow_row(&self, flow: &FlowKey, id: InvocationId) -> Key {
        key(format!("{}~{}/{:04x}/{id}", self.prefix(), flow.flow_name(), flow.rank()))
    }

    pub(crate) fn pacer_row(&self, flow: Option<&str>) -> Key {
        key(format!("l/{}/{}/{}", self.namespace, self.receiver, flow.unwrap_or_default()))
    }

    /// A key between this queue's rows and the next queue's rows: `0` sorts after `/`.
    pub(crate) fn end(&self) -> Key {
        key(format!("w/{}/{}0", self.namespace, self.receiver))
    }

    /// A key between the rows that are due at this time and the later ones.
    pub(crate) fn end_of_due_rows(&self, now_ms: u64) -> Key {
        key(format!("{}{:012x}", self.prefix(), now_ms.saturating_add(1)))
    }

    /// `None` for the queue of a host.
    pub(crate) fn function(&self) -> Option<FunctionName> {
        Some(FunctionName::new(self.namespace.parse().ok()?, self.receiver.parse().ok()?))
    }
}

/// A row that says when to check a call.
#[derive(Debug, Clone)]
pub(crate) struct WaitingRow {
    pub(crate) key: Key,
    pub(crate) due_ms: u64,
    pub(crate) id: InvocationId,
    is_in_flow: bool,
    value: Bytes,
}

impl WaitingRow {
    fn parse((key, entry): (Key, Entry)) -> Option<Self> {
        let mut parts = key.as_str().split('/').skip(3);
        let place = parts.next()?;
        let is_in_flow = place.starts_with('~');
        let due_ms = if is_in_flow { IMMEDIATELY } else { u64::from_str_radix(place, 16).ok()? };
        let id = parts.last()?.parse().ok()?;
        Some(Self { key, due_ms, id, is_in_flow, value: entry.value })
    }

    fn part(&self, index: usize) -> &str {
        self.key.as_str().split('/').nth(index).unwrap_or_default()
    }

    pub(crate) fn queue(&self) -> QueueName {
        QueueName { namespace: self.part(1).to_owned(), receiver: self.part(2).to_owned() }
    }

    /// The name of the flow in which the row is.
    pub(crate) fn flow(&self) -> Option<&str> {
        self.is_in_flow.then(|| &self.part(3)[1..])
    }

    /// If set, the row refers to the first call with this ordering key instead of the call `id`.
    pub(crate) fn order(&self) -> Option<&str> {
        std::str::from_utf8(&self.value).ok().filter(|text| !text.is_empty())
    }

    /// When the call became due. For a call without a delay, this is the timestamp in its id.
    pub(crate) fn due_since_ms(&self) -> u64 {
        if self.due_ms != IMMEDIATELY {
            return self.due_ms;
        }
        let accepted = self.id.0.get_timestamp().map(|time| time.to_unix());
        accepted.map_or(u64::MAX, |(seconds, nanos)| seconds * 1_000 + u64::from(nanos) / 1_000_000)
    }
}

/// Which kind of call of a queue starts next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Turn {
    /// A call that is due immediately.
    New,
    /// A call whose delay or backoff has elapsed.
    Timed,
}

impl Turn {
    pub(crate) const fn next(self) -> Self {
        match self {
            Self::New => Self::Timed,
            Self::Timed => Self::New,
        }
    }
}

/// Reads calls from a copy of the state.
#[derive(Clone, Copy)]
pub(crate) struct CallsView<'a> {
    pub(crate) state: KeyReader<'a>,
    pub(crate) store: &'a StoreName,
    pub(crate) now_ms: u64,
}

impl<'a> CallsView<'a> {
    /// The time that decides expiry. After a clock step, the store adjusts expiries only with its next write.
    fn store_time_ms(self) -> u64 {
        self.now_ms.min(self.state.time_ms)
    }

    pub(crate) fn entry(self, key: &Key) -> Option<Entry> {
        self.state.get_reading_ahead(self.store, key, self.store_time_ms())
    }

    pub(crate) fn revision(self, key: &Key) -> Option<u64> {
        self.entry(key).map(|entry| entry.revision)
    }

    pub(crate) fn has(self, key: &Key) -> bool {
        self.entry(key).is_some()
    }

    /// Reads a value and the revision that wrote it. An undecodable value is an error, so that it is not mistaken for a
    /// missing one.
    pub(crate) fn read<T: Stored>(self, key: &Key) -> Result<Option<(T, u64)>, StoreError> {
        let Some(entry) = self.entry(key) else { return Ok(None) };
        Ok(Some((T::decode(&entry.value)?, entry.revision)))
    }

    /// Iterates over the entries with this prefix in key order, lazily.
    pub(crate) fn entries(self, prefix: &str) -> impl Iterator<Item = (Key, Entry)> + use<'a> {
        self.entries_from(prefix, prefix)
    }

    /// Like [`Self::entries`], but starts after the key `after`.
    pub(crate) fn entries_after(
        self,
        prefix: &str,
        after: Option<&Key>,
    ) -> impl Iterator<Item = (Key, Entry)> + use<'a> {
        let entries = self.entries_from(prefix, after.map_or(prefix, Key::as_str));
        let after = after.cloned();
        entries.skip_while(move |(key, _)| Some(key) == after.as_ref())
    }

    fn entries_from(self, prefix: &str, first: &str) -> impl Iterator<Item = (Key, Entry)> + use<'a> {
        self.state.scan(self.store, prefix, first, self.store_time_ms())
    }

    /// The rows of a queue from `due_ms` on, excluding flow rows.
    fn rows_from(self, queue: &QueueName, due_ms: u64) -> impl Iterator<Item = WaitingRow> + use<'a> {
        let prefix = queue.prefix();
        self.waiting_rows(&prefix, &format!("{prefix}{due_ms:012x}")).take_while(|row| !row.is_in_flow)
    }

    /// The rows of a queue whose delay or backoff has not elapsed.
    pub(crate) fn later_rows(self, queue: &QueueName) -> impl Iterator<Item = WaitingRow> + use<'a> {
        self.rows_from(queue, self.now_ms.saturating_add(1))
    }

    fn waiting_rows(self, prefix: &str, first: &str) -> impl Iterator<Item = WaitingRow> + use<'a> {
        self.entries_from(prefix, first).filter_map(WaitingRow::parse).fuse()
    }

    pub(crate) fn flow_rows(self, queue: &QueueName, flow: &str) -> impl Iterator<Item = WaitingRow> + use<'a> {
        let prefix = format!("{}~{flow}/", queue.prefix());
        self.waiting_rows(&prefix, &prefix)
    }

    pub(crate) fn first_flow_row(self, queue: &QueueName) -> Option<WaitingRow> {
        let prefix = format!("{}~", queue.prefix());
        self.waiting_rows(&prefix, &prefix).next()
    }

    /// The name of the next flow that has rows. The cost does not depend on the number of rows.
    pub(crate) fn next_flow(self, queue: &QueueName, after: &str) -> Option<String> {
        let prefix = format!("{}~", queue.prefix());
        self.waiting_rows(&prefix, &format!("{prefix}{after}0")).next()?.flow().map(str::to_owned)
    }

    /// The calls with an attempt in progress.
    pub(crate) fn running_ids(self) -> impl Iterator<Item = InvocationId> + use<'a> {
        self.entries("r/").filter_map(|(key, _)| key.as_str().get(2..)?.parse().ok())
    }

    /// The due rows of a queue. New calls alternate with delayed calls, so that a steady stream of new calls cannot
    /// starve retries.
    pub(crate) fn due_rows(self, queue: &QueueName, first: Turn) -> impl Iterator<Item = WaitingRow> + use<'a> {
        let now_ms = self.now_ms;
        let mut new = self.rows_from(queue, IMMEDIATELY).take_while(|row| row.due_ms == IMMEDIATELY).fuse();
        let mut timed = self.rows_from(queue, IMMEDIATELY + 1).take_while(move |row| row.due_ms <= now_ms).fuse();
        let mut turn = first.next();
        std::iter::from_fn(move || {
            turn = turn.next();
            match turn {
                Turn::New => new.next().or_else(|| timed.next()),
                Turn::Timed => timed.next().or_else(|| new.next()),
            }
        })
    }

    /// The first waiting row after this key, in any queue.
    pub(crate) fn next_waiting_row(self, after: Option<&Key>) -> Option<WaitingRow> {
        self.entries_after("w/", after).find_map(WaitingRow::parse)
    }

    /// The first row of the next queue. The cost does not depend on the length of the queues.
    pub(crate) fn next_queue(self, after: Option<&QueueName>) -> Option<WaitingRow> {
        let first = after.map_or_else(|| key("w/".to_owned()), QueueName::end);
        WaitingRow::parse(self.entries_from("w/", first.as_str()).next()?)
    }

    /// The first row of each queue.
    pub(crate) fn queues(self) -> impl Iterator<Item = WaitingRow> + use<'a> {
        std::iter::successors(self.next_queue(None), move |row| self.next_queue(Some(&row.queue())))
    }

    /// The first unfinished call with this ordering key.
    pub(crate) fn first_in_order(self, order: &str) -> Option<InvocationId> {
        let (_, entry) = self.entries(&format!("o/{order}/")).next()?;
        std::str::from_utf8(&entry.value).ok()?.parse().ok()
    }
}

#[cfg(test)]
mod tests {
    use onrush_kv::{Change, KeySpace, Write, fake::proposal};

    use super::*;

    fn queue(receiver: &str) -> QueueName {
        QueueName { namespace: "shop".to_owned(), receiver: receiver.to_owned() }
    }

    #[test]
    fn queues_are_found_one_after_the_other_with_their_due_rows() {
        let store = calls_store();
        let mut state = KeySpace::default();
        let receivers = ["@a.example:80", "mail", "mail-2", "mail0"];
        for receiver in receivers {
            let row = |due_ms: u64| {
                let change = Change::Set { value: "".into(), expires_ms: None };
                Write::new(queue(receiver).row(due_ms, InvocationId::new()), change)
            };
            let writes = vec![row(1_000), row(IMMEDIATELY), row(IMMEDIATELY), row(IMMEDIATELY), row(2), row(1)];
            state.apply(&onrush_kv::Proposal { store: store.clone(), ..proposal(1, writes) }).unwrap();
        }
        let view = CallsView { state: state.reader(), store: &store, now_ms: 10 };
        let mut found = Vec::new();
        let mut next = view.next_queue(None);
        while let Some(row) = next {
            assert_eq!(row.due_ms, IMMEDIATELY, "the first row of {:?}", row.queue());
            next = view.next_queue(Some(&row.queue()));
            found.push(row.queue().receiver);
        }
        found.sort_unstable();
        assert_eq!(found, receivers);
        let due: Vec<_> = view.due_rows(&queue("mail"), Turn::New).map(|row| row.due_ms).collect();
        assert_eq!(due, [IMMEDIATELY, 1, IMMEDIATELY, 2, IMMEDIATELY], "in turns");
        let later = view.next_waiting_row(Some(&queue("mail").end_of_due_rows(10))).unwrap();
        assert_eq!((later.queue().receiver.as_str(), later.due_ms), ("mail", 1_000));
    }
}
