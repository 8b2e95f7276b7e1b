//! The owner of a channel numbers its events, keeps the recent ones, and sends each once to every gateway that follows.

use std::{collections::HashMap, sync::Arc, time::Duration};

use futures::{StreamExt as _, stream};
use onrush_seams::{Entropy as _, OsEntropy};
use onrush_types::{ClusterView, Code, CodedError, Label, NodeId, NodeInfo, mix_bits, stable_hash};
use tokio::{sync::watch, time::timeout};

use crate::{
    BatchStream, ChannelName, Event, EventId,
    retention::{GrowthMeter, HISTORY, LATEST_VALUE_RETENTION, RingTable},
    ring::{Ring, RingReader},
};

/// How long gossip may take after a start to show the nodes that are alive.
const DISCOVERY_TIME: Duration = Duration::from_secs(4);

/// Waits until a node that has just started serves, and has heard of the `lasting` members that are alive. Before
/// that, it would take their channels for its own, and acknowledge events that their subscribers never get.
pub async fn discover_owners(view: &mut watch::Receiver<Arc<ClusterView>>, lasting: impl Fn() -> Vec<NodeId>) {
    let is_complete = |view: &Arc<ClusterView>| {
        view.get(view.me).is_some_and(|me| me.ready) && lasting().into_iter().all(|node| view.is_alive(node))
    };
    let _has_found_all = timeout(DISCOVERY_TIME, view.wait_for(is_complete)).await.is_ok();
}

/// The nodes that may own channels: lasting ones that serve. Others only if there are none.
pub fn owner_candidates(view: &ClusterView, is_member: impl Fn(NodeId) -> bool) -> Vec<NodeId> {
    let rank = |node: &NodeInfo| (node.ready && !node.draining, !node.roles.ephemeral);
    let members = || view.alive().filter(|node| is_member(node.id));
    let best = members().map(|node| rank(node)).max();
    members().filter(|node| Some(rank(node)) == best).map(|node| node.id).collect()
}

/// Rendezvous hashing. All builds have to compute the same owner: do not change it.
pub(crate) fn choose_owner(channel: &ChannelName, candidates: &[NodeId]) -> Option<NodeId> {
    let hash = stable_hash(channel.namespace().as_str().bytes().chain([0]).chain(channel.path().bytes()));
    candidates.iter().copied().max_by_key(|node| (mix_bits(hash ^ mix_bits(node.0)), *node))
}

/// The channels that this node owns.
pub struct ChannelOwner {
    pub(crate) me: NodeId,
    pub(crate) candidates: watch::Sender<Vec<NodeId>>,
    pub(crate) growth: GrowthMeter,
    table: RingTable<()>,
}

impl ChannelOwner {
    pub(crate) fn new(me: NodeId) -> Self {
        Self { me, candidates: watch::Sender::new(vec![me]), growth: GrowthMeter::default(), table: RingTable::new() }
    }

    /// Appends an event.
    ///
    /// # Errors
    /// `unavailable` if another node owns the channel in this node's view.
    pub fn append(&self, channel: &ChannelName, event: &Event) -> Result<EventId, CodedError> {
        self.growth.add(event);
        self.with_ring(channel, |ring| ring.append(event))
    }

    /// The events after a position, or from the oldest one.
    ///
    /// # Errors
    /// As for [`append`](Self::append).
    pub fn follow(&self, channel: &ChannelName, mut after: Option<EventId>) -> Result<BatchStream, CodedError> {
        let reader = self.with_ring(channel, RingReader::new)?;
        let mut is_first = true;
        Ok(stream::poll_fn(move |cx| reader.poll_batch(&mut after, std::mem::take(&mut is_first), cx)).boxed())
    }

    pub(crate) fn owner_of(&self, channel: &ChannelName) -> Option<NodeId> {
        choose_owner(channel, &self.candidates.borrow())
    }

    /// Holds the table's lock, so that the ring is neither released nor swept meanwhile.
    fn with_ring<T>(&self, channel: &ChannelName, work: impl FnOnce(&Arc<Ring>) -> T) -> Result<T, CodedError> {
        let mut rings = self.table.rings.lock();
        if self.owner_of(channel) != Some(self.me) {
            let why = format!("node {} does not own the channel", self.me);
            return Err(CodedError { code: Code::Unavailable, why });
        }
        let (ring, ()) = rings.entry(channel.clone()).or_insert_with(|| (Ring::new(Some(OsEntropy.next_u64())), ()));
        Ok(work(ring))
    }

    /// Releases the channels that now belong to other nodes. Returns the ones with events.
    pub(crate) fn set_candidates(&self, candidates: &[NodeId]) -> Vec<ChannelName> {
        let mut rings = self.table.rings.lock();
        if *self.candidates.borrow() == candidates {
            return Vec::new();
        }
        self.candidates.send_replace(candidates.to_vec());
        let released: HashMap<_, _> =
            rings.extract_if(|name, _| choose_owner(name, candidates) != Some(self.me)).collect();
        drop(rings);

        let mut with_events = Vec::new();
        for (name, (ring, ())) in released {
            ring.close();
            if ring.newest().is_some_and(|id| id.sequence > 0) {
                with_events.push(name);
            }
        }
        with_events
    }

    /// Drops the events and latest values of a namespace. Its remaining subscribers get a reset.
    pub fn clear_namespace(&self, namespace: &Label) {
        let cleared: Vec<_> = self.table.rings.lock().extract_if(|name, _| name.namespace() == namespace).collect();
        for (_, (ring, ())) in cleared {
            ring.close();
        }
    }

    /// Returns the memory of the channels.
    pub(crate) fn sweep(&self) -> usize {
        self.table.sweep(|usage| {
            let retention = if usage.has_latest_value { LATEST_VALUE_RETENTION } else { HISTORY };
            usage.unused_for.is_none_or(|unused_for| unused_for <= retention)
        })
    }
}
