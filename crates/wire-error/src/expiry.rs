//! Refuses a write that was held up in the network until its sender gave up, so that it cannot undo later writes.
//!
//! A relative timeout starts again on arrival, and wall clocks may be wrong. So each reply has a reading of the
//! receiver's monotonic clock, and the sender dates its next request by that clock. The reading is older than its
//! arrival, so a request never seems younger than it is. A sender without a reading gets one with a refusal, and sends
//! again. Nodes of release 0.3.0 neither date requests nor check them.

use std::{
    collections::BTreeMap,
    sync::{Mutex, PoisonError},
    time::Duration,
};

use onrush_types::{Code, NodeId, to_millis};
use tokio::time::Instant;
use tonic::{
    Extensions, Request, Response, Status,
    metadata::{MetadataMap, MetadataValue},
};

use crate::code_status;

/// In a reply: the receiver's clock, in milliseconds.
const CLOCK_KEY: &str = "onrush-clock";
/// In a request: for how many milliseconds it is valid.
const LIFETIME_KEY: &str = "onrush-lifetime";
/// In a request: when it was sent, by the receiver's clock.
const SENT_KEY: &str = "onrush-sent";
/// Marks the refusal of a request that has expired, or has no valid date.
const EXPIRED_KEY: &str = "onrush-expired";

/// Older readings are not used, because clocks drift.
const MAX_READING_AGE: Duration = Duration::from_secs(60);
/// Two clocks are taken to differ by at most one part in this many.
const DRIFT_DIVISOR: u32 = 1_000;
/// A date that is further ahead is from a clock that has started again since.
const MAX_AHEAD_MS: u64 = 50;

/// The receiver's side.
#[derive(Debug, Clone, Copy)]
pub struct ArrivalClock {
    started: Instant,
}

impl Default for ArrivalClock {
    fn default() -> Self {
        Self { started: Instant::now() }
    }
}

impl ArrivalClock {
    /// Passes a request to `handle` with the milliseconds that it may have been in transit, unless it has expired.
    ///
    /// # Errors
    /// `unavailable` for an expired request, or the error of `handle`.
    pub async fn serve<M, R, F: Future<Output = Result<R, Status>>>(
        &self,
        request: Request<M>,
        handle: impl FnOnce(M, u64) -> F,
    ) -> Result<Response<R>, Status> {
        let mut result = match self.transit_ms(request.metadata()) {
            Some(transit_ms) => handle(request.into_inner(), transit_ms).await.map(Response::new),
            None => {
                let mut refusal = code_status(Code::Unavailable, "the write has arrived after its deadline");
                refusal.metadata_mut().insert(EXPIRED_KEY, MetadataValue::from_static("1"));
                Err(refusal)
            }
        };
        let metadata = match &mut result {
            Ok(response) => response.metadata_mut(),
            Err(status) => status.metadata_mut(),
        };
        metadata.insert(CLOCK_KEY, to_millis(self.started.elapsed()).into());
        result
    }

    /// None if the request must be refused.
    fn transit_ms(&self, metadata: &MetadataMap) -> Option<u64> {
        let Some(lifetime_ms) = read_number(metadata, LIFETIME_KEY) else { return Some(0) };
        let sent_ms = read_number(metadata, SENT_KEY)?;
        let now_ms = to_millis(self.started.elapsed());
        let transit_ms = now_ms.saturating_sub(sent_ms);
        (transit_ms < lifetime_ms && sent_ms <= now_ms + MAX_AHEAD_MS).then_some(transit_ms)
    }
}

/// The sender's side: the last reading of each peer's [`ArrivalClock`].
#[derive(Debug, Default)]
pub struct PeerClocks(Mutex<BTreeMap<NodeId, ClockReading>>);

#[derive(Debug, Clone, Copy)]
struct ClockReading {
    peer_ms: u64,
    received: Instant,
}

impl PeerClocks {
    /// Sends a write that `node` refuses if it arrives after `deadline`. `call` sends the message with the metadata of
    /// the request that it gets; it is called again if the first date was refused.
    ///
    /// # Errors
    /// The error of `call`.
    pub async fn send<R, F: Future<Output = Result<Response<R>, Status>>>(
        &self,
        node: NodeId,
        deadline: Instant,
        mut call: impl FnMut(Request<()>) -> F,
    ) -> Result<Response<R>, Status> {
        let mut is_repeated = false;
        loop {
            let result = call(self.date_request(node, deadline)).await;
            let metadata = result.as_ref().map_or_else(Status::metadata, Response::metadata);
            self.record(node, metadata);
            if is_repeated || !metadata.contains_key(EXPIRED_KEY) {
                return result;
            }
            is_repeated = true;
        }
    }

    fn date_request(&self, node: NodeId, deadline: Instant) -> Request<()> {
        let mut metadata = MetadataMap::new();
        metadata.insert(LIFETIME_KEY, to_millis(deadline.saturating_duration_since(Instant::now())).into());
        let reading = self.0.lock().unwrap_or_else(PoisonError::into_inner).get(&node).copied();
        if let Some(reading) = reading.filter(ClockReading::is_recent) {
            let age = reading.received.elapsed();
            let certain_age = age.saturating_sub(age / DRIFT_DIVISOR);
            metadata.insert(SENT_KEY, reading.peer_ms.saturating_add(to_millis(certain_age)).into());
        }
        Request::from_parts(metadata, Extensions::default(), ())
    }

    fn record(&self, node: NodeId, metadata: &MetadataMap) {
        let Some(peer_ms) = read_number(metadata, CLOCK_KEY) else { return };
        let mut readings = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if readings.insert(node, ClockReading { peer_ms, received: Instant::now() }).is_none() {
            readings.retain(|_, reading| reading.is_recent());
        }
    }
}

impl ClockReading {
    fn is_recent(&self) -> bool {
        self.received.elapsed() < MAX_READING_AGE
    }
}

fn read_number(metadata: &MetadataMap, key: &str) -> Option<u64> {
    metadata.get(key)?.to_str().ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use tokio::time::{advance, sleep};

    use super::*;
    use crate::exact_code;

    /// Sends a write with 5 s to live over a link with this delay. Returns its transit time, and the number of messages.
    async fn send(clocks: &PeerClocks, receiver: ArrivalClock, delay_ms: u64) -> (Result<u64, Option<Code>>, u32) {
        let messages = &Cell::new(0);
        let call = |request| async move {
            messages.set(messages.get() + 1);
            sleep(Duration::from_millis(delay_ms)).await;
            receiver.serve(request, |(), transit_ms| async move { Ok(transit_ms) }).await
        };
        let result = clocks.send(NodeId(1), Instant::now() + Duration::from_secs(5), call).await;
        (result.map(Response::into_inner).map_err(|status| exact_code(&status)), messages.get())
    }

    #[tokio::test(start_paused = true)]
    async fn a_write_that_arrives_after_its_deadline_is_refused() {
        let clocks = PeerClocks::default();
        let receiver = ArrivalClock::default();
        assert_eq!(send(&clocks, receiver, 10).await, (Ok(10), 2), "the first message fetches a reading");
        assert_eq!(send(&clocks, receiver, 4_000).await, (Ok(4_000), 1));
        assert_eq!(send(&clocks, receiver, 5_001).await.0, Err(Some(Code::Unavailable)));
    }

    #[tokio::test(start_paused = true)]
    async fn a_reading_from_before_a_restart_is_replaced() {
        let clocks = PeerClocks::default();
        let receiver = ArrivalClock::default();
        advance(Duration::from_secs(3_600)).await;
        assert_eq!(send(&clocks, receiver, 10).await.0, Ok(10));

        let restarted = ArrivalClock::default();
        assert_eq!(send(&clocks, restarted, 10_000).await.0, Err(Some(Code::Unavailable)));
        assert_eq!(send(&clocks, restarted, 10).await, (Ok(10), 1));
    }

    #[tokio::test]
    async fn a_write_without_a_lifetime_is_accepted() {
        let served =
            ArrivalClock::default().serve(Request::new(()), |(), transit_ms| async move { Ok(transit_ms) }).await;
        assert_eq!(served.unwrap().into_inner(), 0);
    }
}
