//! Leaves the backlog of a source in that source. Fetched events take the space of their namespace, and age.

use std::time::Duration;

use onrush_kv::{Consistency, Entry, KeyRange, StoreError};
use onrush_types::Backoff;
use tokio::time::sleep;

use super::EventSink;
use crate::{
    Config, SourceBacklog,
    rows::{QueueName, count_key},
};

/// Events are fetched while fewer new calls wait, and at most this many at a time.
const BATCH: usize = 250;

/// What a call takes beside its body, rounded up.
const CALL_BYTES: u64 = 2 << 10;

/// A larger body is stored as an object.
const MAX_INLINE_BYTES: u64 = 64 << 10;

const POLL_BACKOFF: Backoff = Backoff { initial: Duration::from_millis(10), max: Duration::from_millis(500) };

impl EventSink {
    /// Waits until the function can take further events with bodies of this size, and returns how many.
    pub async fn wait_for_capacity(&self, body_bytes: usize) -> usize {
        let mut delay = Duration::ZERO;
        loop {
            match self.read_capacity(body_bytes).await {
                Ok(0) => {}
                Ok(events) => return events,
                Err(error) => self.report_failure(&error.to_string()),
            }
            delay = POLL_BACKOFF.next_delay(delay);
            sleep(delay).await;
        }
    }

    /// Lets a source report how many events it still has, for the signal to autoscalers.
    pub fn source_backlog(&self) -> SourceBacklog {
        self.queue.demand.add_source(&self.function)
    }

    async fn read_capacity(&self, body_bytes: usize) -> Result<usize, StoreError> {
        let keys = &self.queue.deps.keys;
        let prefix = QueueName::of_function(&self.function).new_calls_prefix();
        let range = KeyRange { prefix, after: None, limit: BATCH };
        if keys.list(&self.queue.store, &range, Consistency::Local).await?.entries.len() >= BATCH {
            return Ok(0);
        }

        let counter = keys.get(&self.queue.store, &[count_key(&self.function)], Consistency::Local).await?;
        let unfinished = counter.iter().flatten().find_map(Entry::as_counter).unwrap_or_default().unsigned_abs();
        let free = max_unfinished(&self.queue.config, body_bytes as u64).saturating_sub(unfinished);
        Ok(free.min(BATCH as u64) as usize)
    }
}

/// Bounds the calls that run or wait for a retry, too: they may take a quarter of the namespace's space.
fn max_unfinished(config: &Config, body_bytes: u64) -> u64 {
    let by_space = config.limits().namespace_bytes / 4 / (CALL_BYTES + body_bytes.min(MAX_INLINE_BYTES));
    by_space.min(config.waiting.map_or(u64::MAX, u64::from) / 2).max(1)
}

#[cfg(test)]
mod tests {
    use bytesize::ByteSize;
    use onrush_types::InvocationId;
    use serde_json::json;
    use tokio::time::timeout;

    use super::*;
    use crate::{Event, triggers::bench::TriggerBench};

    #[tokio::test(start_paused = true)]
    async fn a_source_waits_while_its_function_has_many_calls_or_they_take_much_space() {
        let small = Config { namespace_bytes: Some(ByteSize::mib(1)), ..Config::default() };
        for (config, body_bytes, expected) in
            [(Config::default(), 256, BATCH), (small.clone(), 256, 113), (small, 1 << 20, 3)]
        {
            let bench = TriggerBench::new(json!({ "nats": { "stream": "JOBS" } })).await;
            let sink = bench.sink_on(&bench.other_node(config));
            assert_eq!(sink.wait_for_capacity(body_bytes).await, expected);

            let mut last = InvocationId::new();
            for _ in 0..expected {
                last = sink.accept(InvocationId::new(), Event::default()).await.unwrap();
            }
            assert!(timeout(Duration::from_secs(60), sink.wait_for_capacity(body_bytes)).await.is_err());
            if expected < BATCH {
                bench.queue.cancel(last).await.unwrap();
                assert_eq!(sink.wait_for_capacity(body_bytes).await, 1);
            }
        }
    }
}
