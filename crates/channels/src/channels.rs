//! The channels of one node.

use std::{net::IpAddr, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use onrush_types::{Code, CodedError, FunctionName, NodeId};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tracing::debug;

use crate::{
    ChannelName, ChannelOwner, ChannelPeers, Event, EventId, EventKind, Subscriber, budget::HeldBudget,
    event::PublicId, metrics::ChannelMetrics, mirror::Mirrors, ring::StartPoint,
};

/// How long a publication waits for an owner. Longer than gossip takes to detect a dead node.
const PUBLISH_TIMEOUT: Duration = Duration::from_secs(10);
const PUBLISH_BACKOFF: Duration = Duration::from_millis(100);

const SWEEP_INTERVAL: Duration = Duration::from_secs(2);

const CONCURRENT_RESETS: usize = 16;

/// A client that a function has admitted.
pub struct SubscribeRequest<'a> {
    /// The function, for the budget and the statistics.
    pub function: &'a FunctionName,
    /// The client's address, for the budget.
    pub client: IpAddr,
    /// What the client receives.
    pub channels: Vec<ChannelName>,
    /// The id of the last event that the client has received on an earlier connection.
    pub last_event_id: Option<&'a str>,
    /// When the call started. A new client gets all events since then, because the function may have read its state
    /// before them.
    pub called_at: Instant,
}

/// Publishes events, and holds subscribers.
pub struct Channels {
    owner: Arc<ChannelOwner>,
    peers: Arc<dyn ChannelPeers>,
    mirrors: Mirrors,
    budget: Arc<HeldBudget>,
    metrics: Arc<ChannelMetrics>,
}

impl Channels {
    /// The node owns all channels until [`set_owner_candidates`](Self::set_owner_candidates). Its background work is
    /// [`run_sweeps`](Self::run_sweeps).
    pub fn new(me: NodeId, peers: Arc<dyn ChannelPeers>, max_held: usize) -> Arc<Self> {
        let owner = Arc::new(ChannelOwner::new(me));
        let metrics = ChannelMetrics::new(max_held);
        let mirrors = Mirrors::new(Arc::clone(&owner), Arc::clone(&peers));
        Arc::new(Self { owner, peers, mirrors, budget: HeldBudget::new(max_held, Arc::clone(&metrics)), metrics })
    }

    /// What other nodes reach through [`ChannelPeers`].
    pub const fn owner(&self) -> &Arc<ChannelOwner> {
        &self.owner
    }

    /// Returns when the channel's owner has the event in memory.
    ///
    /// # Errors
    /// `unavailable` if no owner took it in time; `outcome_unknown` if the owner was lost meanwhile.
    pub async fn publish(&self, channel: &ChannelName, event: Event) -> Result<EventId, CodedError> {
        let id = self.append_with_retries(channel, event).await?;
        self.metrics.published.increment(1);
        Ok(id)
    }

    async fn append_with_retries(&self, channel: &ChannelName, event: Event) -> Result<EventId, CodedError> {
        let deadline = Instant::now() + PUBLISH_TIMEOUT;
        loop {
            let Ok(outcome) = timeout_at(deadline, self.append(channel, &event)).await else {
                let why = "the channel's owner did not respond in time; the event may have been published".to_owned();
                return Err(CodedError { code: Code::OutcomeUnknown, why });
            };
            match outcome {
                Err(error) if error.code == Code::Unavailable => {
                    if Instant::now() + 2 * PUBLISH_BACKOFF >= deadline {
                        return Err(CodedError { why: format!("the event was not published: {error}"), ..error });
                    }
                    sleep(PUBLISH_BACKOFF).await;
                }
                outcome => return outcome,
            }
        }
    }

    async fn append(&self, channel: &ChannelName, event: &Event) -> Result<EventId, CodedError> {
        match self.owner.owner_of(channel) {
            Some(owner) if owner != self.owner.me => self.peers.append(owner, channel, event.clone()).await,
            _ => self.owner.append(channel, event),
        }
    }

    /// Holds a client.
    ///
    /// # Errors
    /// The gateway holds its maximum, or is stopping.
    pub fn subscribe(&self, request: SubscribeRequest<'_>) -> Result<Subscriber, CodedError> {
        let SubscribeRequest { function, client, channels, last_event_id, called_at } = request;
        let permit = self.budget.acquire(function, client)?;
        // A client of several channels has an id for each.
        let mut ids = last_event_id.filter(|id| !id.trim().is_empty()).map(|ids| ids.split(','));
        let is_new = ids.is_none();
        let readers = channels.into_iter().map(|channel| {
            let start = match &mut ids {
                Some(ids) => StartPoint::After(ids.next().and_then(PublicId::parse)),
                None => StartPoint::Since(called_at),
            };
            (self.mirrors.add_reader(channel), start)
        });
        Ok(Subscriber::new(readers, called_at, is_new, permit, Arc::clone(&self.metrics)))
    }

    /// The number of held connections of each function that has any.
    pub fn held_connections(&self) -> Vec<(FunctionName, u64)> {
        self.budget.by_function()
    }

    /// Closes the connections that are held now, a few at a time, so that their clients do not all return together.
    pub async fn close_gradually(&self) {
        self.budget.close_gradually().await;
    }

    /// Holds no further clients.
    pub fn stop_holding(&self) {
        self.budget.refuse_all();
    }

    /// Sets the nodes that own channels: see [`owner_candidates`](crate::owner_candidates).
    pub fn set_owner_candidates(self: &Arc<Self>, candidates: &[NodeId]) {
        let released = self.owner.set_candidates(candidates);
        // A node that leaves was the only owner, so the new epoch tells all subscribers. One that stays may have owned
        // the channels beside a node that it took for dead, and whose subscribers have noticed nothing.
        if !released.is_empty() && candidates.contains(&self.owner.me) {
            tokio::spawn(Arc::clone(self).publish_resets(released));
        }
    }

    async fn publish_resets(self: Arc<Self>, channels: Vec<ChannelName>) {
        let this = &self;
        let resets = stream::iter(channels).for_each_concurrent(CONCURRENT_RESETS, |channel| async move {
            let reset = Event { kind: EventKind::Reset, data: Bytes::new() };
            if let Err(error) = this.append_with_retries(&channel, reset).await {
                debug!(%channel, %error, "cannot publish reset to the channel's new owner");
            }
        });
        resets.await;
    }

    /// Frees old events and unused channels. Runs until it is dropped.
    pub async fn run_sweeps(&self) {
        loop {
            timeout(SWEEP_INTERVAL, self.owner.growth.sweep_due.notified()).await.ok();
            self.metrics.history_bytes.set((self.owner.sweep() + self.mirrors.sweep()) as f64);
        }
    }
}
