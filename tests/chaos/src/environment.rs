//! Where a scenario's nodes run, and the faults that can be injected there.

pub(crate) mod compose;
mod container_firewall;
pub(crate) mod namespaces;
mod star_network;
mod sync_delay;

use std::{
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use anyhow::bail;
use async_trait::async_trait;

/// How clients reach a node.
#[derive(Debug, Clone)]
pub(crate) struct NodeAddress {
    /// The node's name in the cluster.
    pub(crate) name: String,
    /// The gateway's URL, without a path.
    pub(crate) gateway: String,
    /// The API's URL, without a path.
    pub(crate) api: String,
}

/// A cluster whose nodes can be broken. Nodes are addressed by index. Every method has a time limit of its own.
#[async_trait]
pub(crate) trait NodeEnvironment: Send {
    /// The nodes' addresses, which never change. Those after the voters are only gateways.
    fn addresses(&self) -> Vec<NodeAddress>;

    /// An address of this process that nodes reach in spite of network faults.
    fn local_address(&self) -> IpAddr;

    /// Kills all of these at once.
    async fn kill(&mut self, nodes: &[usize]) -> anyhow::Result<()>;
    /// Stops a node gracefully.
    async fn stop(&mut self, node: usize) -> anyhow::Result<()>;
    /// Starts those that do not run, and waits until all of these are ready.
    async fn start(&mut self, nodes: &[usize]) -> anyhow::Result<()>;

    /// Restarts nodes that exited by themselves, as a service manager does. Does not wait until they are ready.
    async fn restart_exited(&mut self) -> anyhow::Result<()> {
        Ok(())
    }

    async fn pause(&mut self, node: usize) -> anyhow::Result<()>;
    /// Has no effect on a node that is not paused.
    async fn resume(&mut self, node: usize) -> anyhow::Result<()>;

    /// Silently drops all packets in one direction.
    async fn drop_packets(&mut self, from: usize, to: usize) -> anyhow::Result<()>;
    /// Drops all packets between a node and the others.
    async fn isolate(&mut self, node: usize) -> anyhow::Result<()> {
        for other in (0..self.addresses().len()).filter(|other| *other != node) {
            self.drop_packets(node, other).await?;
            self.drop_packets(other, node).await?;
        }
        Ok(())
    }
    /// Silently drops the gossip that reaches a node over UDP.
    async fn drop_udp(&mut self, _node: usize) -> anyhow::Result<()> {
        bail!("only containers have a firewall")
    }
    /// Silently drops all packets from a server of this process to a node.
    async fn drop_service(&mut self, _node: usize, _service: SocketAddr) -> anyhow::Result<()> {
        bail!("only containers have a firewall")
    }
    /// Takes a node's network link down.
    async fn unplug(&mut self, node: usize) -> anyhow::Result<()>;
    /// Ends all network faults.
    async fn heal_network(&mut self) -> anyhow::Result<()>;

    /// Leaves no free byte on a node's disk.
    async fn fill_disk(&mut self, node: usize) -> anyhow::Result<()>;
    /// Has no effect on a disk that was not filled.
    async fn free_disk(&mut self, node: usize) -> anyhow::Result<()>;
    /// Delays each of a node's fsyncs; zero ends it.
    async fn delay_syncs(&mut self, node: usize, delay: Duration) -> anyhow::Result<()>;
    /// Sets a node's wall clock to this many seconds from the right time. Only for scenarios that `skews_clocks`.
    async fn skew_clock(&mut self, node: usize, seconds: i64) -> anyhow::Result<()>;
    /// Wipes the disk of a node that does not run.
    async fn wipe_disk(&mut self, node: usize) -> anyhow::Result<()>;
}
