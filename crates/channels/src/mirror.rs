//! A gateway's copy of a channel. One stream from the owner feeds it, however many subscribers read it.

use std::{sync::Arc, time::Duration};

use futures::StreamExt as _;
use onrush_types::{Backoff, NodeId};
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;
use tracing::debug;

use crate::{
    ChannelName, ChannelOwner, ChannelPeers,
    owner::choose_owner,
    retention::RingTable,
    ring::{Ring, RingReader},
};

const FOLLOW_BACKOFF: Backoff = Backoff { initial: Duration::from_millis(50), max: Duration::from_secs(1) };

/// The channels that have subscribers on this node.
pub(crate) struct Mirrors {
    local: Arc<ChannelOwner>,
    peers: Arc<dyn ChannelPeers>,
    table: RingTable<AbortOnDropHandle<()>>,
}

impl Mirrors {
    pub(crate) fn new(local: Arc<ChannelOwner>, peers: Arc<dyn ChannelPeers>) -> Self {
        Self { local, peers, table: RingTable::new() }
    }

    /// The first reader of a channel starts its mirror.
    pub(crate) fn add_reader(&self, channel: ChannelName) -> RingReader {
        let mut rings = self.table.rings.lock();
        let (ring, _) = rings.entry(channel).or_insert_with_key(|channel| {
            let ring = Ring::new(None);
            let follower = Follower {
                channel: channel.clone(),
                ring: Arc::clone(&ring),
                local: Arc::clone(&self.local),
                peers: Arc::clone(&self.peers),
            };
            (ring, AbortOnDropHandle::new(tokio::spawn(follower.run())))
        });
        RingReader::new(ring)
    }

    /// Stops the mirrors without readers. Returns the memory of the remaining mirrors.
    pub(crate) fn sweep(&self) -> usize {
        self.table.sweep(|usage| usage.unused_for.is_none())
    }
}

/// Keeps one mirror current.
struct Follower {
    channel: ChannelName,
    ring: Arc<Ring>,
    local: Arc<ChannelOwner>,
    peers: Arc<dyn ChannelPeers>,
}

impl Follower {
    async fn run(self) {
        let mut candidates = self.local.candidates.subscribe();
        loop {
            let owner = choose_owner(&self.channel, &candidates.borrow_and_update());
            tokio::select! {
                _ = candidates.wait_for(|nodes| choose_owner(&self.channel, nodes) != owner) => {}
                () = self.follow_with_retries(owner) => {}
            }
            self.ring.set_interrupted();
        }
    }

    /// Never returns.
    async fn follow_with_retries(&self, owner: Option<NodeId>) {
        let Some(owner) = owner else { return std::future::pending().await };
        let mut backoff = Duration::ZERO;
        loop {
            let after = self.ring.newest();
            let batches = if owner == self.local.me {
                self.local.follow(&self.channel, after)
            } else {
                self.peers.follow(owner, &self.channel, after).await
            };
            match batches {
                Ok(mut batches) => {
                    while let Some(batch) = batches.next().await {
                        batch.events.iter().for_each(|(event, _)| self.local.growth.add(event));
                        self.ring.apply(&batch);
                        backoff = Duration::ZERO;
                    }
                }
                Err(error) => debug!(channel = %self.channel, %owner, %error, "cannot follow channel, retrying"),
            }
            self.ring.set_interrupted();
            backoff = FOLLOW_BACKOFF.next_delay(backoff);
            sleep(backoff).await;
        }
    }
}
