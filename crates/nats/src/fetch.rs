//! Fetches messages only as fast as their function takes them, and counts those that stay in the broker.

use std::{
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use async_nats::jetstream::{
    Message,
    consumer::{PullConsumer, pull::Batch},
    context::ConsumerInfoErrorKind,
};
use futures::{Stream, TryStreamExt as _, stream};
use onrush_async_calls::{EventSink, SourceBacklog};
use tokio::time::sleep;

use crate::metrics::ConsumerGauges;

/// How long a request waits in the broker for messages.
const REQUEST_EXPIRY: Duration = Duration::from_secs(2);

/// How often the broker is asked for the state of a consumer.
const INFO_INTERVAL: Duration = Duration::from_secs(2);

/// The messages of one consumer that the broker has not delivered yet.
pub(crate) struct PendingMessages {
    gauges: Mutex<ConsumerGauges>,
    backlog: SourceBacklog,
}

impl PendingMessages {
    pub(crate) fn new(events: &EventSink) -> Self {
        Self { gauges: Mutex::new(ConsumerGauges::new()), backlog: events.source_backlog() }
    }

    /// Keeps the number current while no message is fetched. Returns the reason once the consumer is gone.
    pub(crate) async fn follow(&self, consumer: &PullConsumer) -> String {
        loop {
            match consumer.get_info().await {
                Ok(info) => self.set(info.num_pending),
                Err(error) => {
                    if matches!(error.kind(), ConsumerInfoErrorKind::NotFound | ConsumerInfoErrorKind::StreamNotFound) {
                        return format!("stream {}: {error}", consumer.cached_info().stream_name);
                    }
                }
            }
            sleep(INFO_INTERVAL).await;
        }
    }

    fn set(&self, messages: u64) {
        self.gauges.lock().unwrap_or_else(PoisonError::into_inner).set_pending(messages);
        self.backlog.set(messages);
    }
}

/// The consumer's messages, in batches for which the function has capacity. The library's endless stream is of no use
/// here: it fetches ahead, and the broker redelivers what stays in its buffer.
pub(crate) fn fetch_messages(
    consumer: PullConsumer,
    events: EventSink,
    pending: Arc<PendingMessages>,
) -> impl Stream<Item = Result<Message, async_nats::Error>> + Send {
    // Of the last batch. Until a message is known, the largest size is assumed.
    let largest_body = Arc::new(AtomicUsize::new(events.max_body()));
    let batches = stream::try_unfold((consumer, events, Arc::clone(&largest_body)), |state| async move {
        let (consumer, events, largest_body) = &state;
        let capacity = events.wait_for_capacity(largest_body.load(Ordering::Relaxed)).await;
        let batch = consumer.batch().max_messages(capacity).expires(REQUEST_EXPIRY).messages().await?;
        Ok::<_, async_nats::Error>(Some((batch, state)))
    });

    let observe = move |batch: Batch| {
        let pending = Arc::clone(&pending);
        let largest_body = Arc::clone(&largest_body);
        let mut largest = 0;
        batch.inspect_ok(move |message| {
            largest = message.payload.len().max(largest);
            largest_body.store(largest, Ordering::Relaxed);
            pending.set(message.info().map_or(0, |info| info.pending));
        })
    };
    batches.map_ok(observe).try_flatten()
}
