//! Asks a member for its clocks. The reply is part of `Join.Hello`, which a node serves from its start and without a
//! client certificate.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use async_trait::async_trait;
use onrush_proto::{
    internal::{HelloRequest, TimeReport, join_client::JoinClient},
    peers::dial,
};
use onrush_seams::Network;
use onrush_types::{ClusterId, NodeId};
use parking_lot::Mutex;
use tonic::transport::Channel;

use crate::TimeMark;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// The clocks of a member, in milliseconds since the epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClockReport {
    /// Its system clock.
    pub system_ms: u64,
    /// Its time of the cluster.
    pub cluster_ms: u64,
    /// Whether a majority of the clocks has confirmed `cluster_ms`.
    pub is_confirmed: bool,
    /// The latest confirmed time that it has seen.
    pub mark: TimeMark,
    /// The latest time that it knows a majority of the members to have seen.
    pub agreed: TimeMark,
}

/// A node that is asked for the time.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct TimePeer {
    /// The member that must answer; none for a seed, where any member may.
    pub node: Option<NodeId>,
    /// Its peer address, `host:port`.
    pub address: String,
}

/// The clocks of the other members.
#[async_trait]
pub trait TimeSource: Send + Sync + 'static {
    /// The addresses that are asked while this node does not know the members.
    fn seeds(&self) -> Vec<String>;

    /// None if the peer does not answer, is another node, or runs a build that does not report its time.
    async fn ask(&self, peer: &TimePeer) -> Option<ClockReport>;

    /// Closes the connections to all other peers.
    fn retain(&self, peers: &[TimePeer]);
}

/// [`TimeSource`] over gRPC. Its connections carry nothing else, so that large messages do not delay the replies.
pub struct HelloTimeSource {
    cluster: ClusterId,
    network: Arc<dyn Network>,
    seeds: Vec<String>,
    channels: Mutex<BTreeMap<TimePeer, Channel>>,
}

impl HelloTimeSource {
    /// Connections of `network` to members must succeed whatever this node's time is.
    pub fn new(cluster: ClusterId, network: Arc<dyn Network>, seeds: Vec<String>) -> Self {
        Self { cluster, network, seeds, channels: Mutex::default() }
    }

    fn channel(&self, peer: &TimePeer) -> Option<Channel> {
        let mut channels = self.channels.lock();
        if !channels.contains_key(peer) {
            channels.insert(peer.clone(), dial(&self.network, &peer.address, peer.node, CONNECT_TIMEOUT).ok()?);
        }
        channels.get(peer).cloned()
    }
}

#[async_trait]
impl TimeSource for HelloTimeSource {
    fn seeds(&self) -> Vec<String> {
        self.seeds.clone()
    }

    async fn ask(&self, peer: &TimePeer) -> Option<ClockReport> {
        let reply = JoinClient::new(self.channel(peer)?).hello(HelloRequest::default()).await.ok()?.into_inner();
        let is_member = reply.cluster.as_ref() == self.cluster.0.as_bytes();
        let is_expected = is_member && peer.node.is_none_or(|node| node.0 == reply.node);
        reply.time.filter(|_| is_expected).map(Into::into)
    }

    fn retain(&self, peers: &[TimePeer]) {
        self.channels.lock().retain(|peer, _| peers.contains(peer));
    }
}

impl From<ClockReport> for TimeReport {
    fn from(report: ClockReport) -> Self {
        let ClockReport { system_ms, cluster_ms, is_confirmed, mark, agreed } = report;
        Self {
            system_ms,
            cluster_ms,
            confirmed: is_confirmed,
            latest_ms: mark.latest_ms,
            era: mark.era,
            agreed_ms: agreed.latest_ms,
            agreed_era: agreed.era,
        }
    }
}

impl From<TimeReport> for ClockReport {
    fn from(report: TimeReport) -> Self {
        let TimeReport { system_ms, cluster_ms, confirmed, latest_ms, era, agreed_ms, agreed_era } = report;
        let mark = TimeMark { era, latest_ms };
        let agreed = TimeMark { era: agreed_era, latest_ms: agreed_ms };
        Self { system_ms, cluster_ms, is_confirmed: confirmed, mark, agreed }
    }
}
