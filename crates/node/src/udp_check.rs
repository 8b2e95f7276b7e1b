//! Finds members that answer over TCP while no gossip of them arrives over UDP, as behind a firewall that only lets TCP
//! through. Such a cluster is never complete, or shows its nodes as dead although calls work.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures::future::join_all;
use onrush_catalog::Catalog;
use onrush_types::{ClusterView, NodeId};
use tokio::{sync::watch, time::interval};
use tokio_util::sync::CancellationToken;
use tracing::warn;

use crate::health::Health;

/// A member that is silent for two checks in a row is asked over TCP.
const MIN_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// With slow gossip, a check waits for this many of its rounds.
const ROUNDS_PER_CHECK: u32 = 10;
/// Members that are asked in one check.
const MAX_REQUESTS: usize = 5;

pub(crate) struct UdpCheck {
    me: NodeId,
    view: watch::Receiver<Arc<ClusterView>>,
    catalog: watch::Receiver<Arc<Catalog>>,
    health: Health,
    silent: BTreeSet<NodeId>,
    /// Members that were reported, until gossip hears them again.
    reported: BTreeSet<NodeId>,
}

impl UdpCheck {
    pub(crate) fn new(
        me: NodeId,
        view: watch::Receiver<Arc<ClusterView>>,
        catalog: watch::Receiver<Arc<Catalog>>,
        health: Health,
    ) -> Self {
        Self { me, view, catalog, health, silent: BTreeSet::new(), reported: BTreeSet::new() }
    }

    /// Checks until `stop` is cancelled. `answers` asks a member over TCP.
    pub(crate) async fn run<F>(
        mut self,
        gossip_interval: Duration,
        answers: impl Fn(NodeId) -> F + Send,
        stop: CancellationToken,
    ) -> anyhow::Result<()>
    where
        F: Future<Output = bool> + Send,
    {
        let mut ticks = interval(MIN_CHECK_INTERVAL.max(gossip_interval * ROUNDS_PER_CHECK));
        while stop.run_until_cancelled(ticks.tick()).await.is_some() {
            let suspects = self.find_suspects();
            let requests = join_all(suspects.iter().map(|member| answers(*member)));
            let Some(answered) = stop.run_until_cancelled(requests).await else { break };
            let blocked: Vec<_> =
                suspects.into_iter().zip(answered).filter(|(_, answers)| *answers).map(|(member, _)| member).collect();
            if !blocked.is_empty() {
                self.report(&blocked);
            }
        }
        Ok(())
    }

    /// Members that were silent in the last check too, and are not reported yet.
    fn find_suspects(&mut self) -> Vec<NodeId> {
        let view = self.view.borrow().clone();
        let catalog = self.catalog.borrow().clone();
        // One that stops or drains says so, and answers over TCP until it ends.
        let is_silent = |id: &NodeId| *id != self.me && view.get(*id).is_none_or(|node| !node.alive && !node.draining);
        let mut silent: BTreeSet<_> = catalog.nodes.keys().copied().filter(is_silent).collect();
        // After a burst of joins, ephemeral nodes that ask each other would open a connection for each pair.
        let is_ephemeral = |id: &NodeId| catalog.nodes.get(id).is_some_and(|node| node.roles.ephemeral);
        if is_ephemeral(&self.me) {
            silent.retain(|member| !is_ephemeral(member));
        }
        self.reported.retain(|member| silent.contains(member));
        let suspects = silent.iter().filter(|member| self.silent.contains(*member) && !self.reported.contains(*member));
        let suspects = suspects.copied().take(MAX_REQUESTS).collect();
        self.silent = silent;
        suspects
    }

    fn report(&mut self, members: &[NodeId]) {
        self.reported.extend(members);
        let catalog = self.catalog.borrow().clone();
        let peers = members.iter().filter_map(|member| catalog.nodes.get(member));
        let peers = peers.map(|node| format!("{} ({})", node.name, node.peer)).collect::<Vec<_>>().join(", ");
        warn!(
            nodes = peers,
            "nodes answer over TCP, but nothing comes over UDP: open the same port for UDP, in both directions"
        );
        self.health
            .set_starting(format!("{peers} answers over TCP, but nothing comes over UDP: open that port for it"));
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use onrush_catalog::NodeRecord;
    use onrush_types::Roles;
    use tokio::time::sleep;

    use super::*;
    use crate::formation::tests::catalog;

    #[tokio::test(start_paused = true)]
    async fn a_member_that_answers_over_tcp_only_is_named_once() {
        // Node 2 looks at the only member, node 1, which gossip has never heard.
        let view = watch::Sender::new(Arc::new(ClusterView::empty(NodeId(2))));
        let catalog = watch::Sender::new(Arc::new(catalog(1)));
        for (is_listening, expected) in [(true, "a (127.0.0.1:7071) answers over TCP"), (false, "the node is starting")]
        {
            let health = Health::new();
            let check = UdpCheck::new(NodeId(2), view.subscribe(), catalog.subscribe(), health.clone());
            let requests = Arc::new(AtomicUsize::new(0));
            let count = Arc::clone(&requests);
            let answers = move |_| {
                count.fetch_add(1, Ordering::Relaxed);
                std::future::ready(is_listening)
            };
            let stop = CancellationToken::new();
            let task = tokio::spawn(check.run(Duration::from_secs(2), answers, stop.clone()));
            sleep(Duration::from_secs(19)).await;
            assert_eq!(requests.load(Ordering::Relaxed), 0, "gossip gets some time");
            sleep(Duration::from_secs(200)).await;
            let why = health.ready().unwrap_err();
            assert!(why.contains(expected), "{why}");
            assert_eq!(requests.load(Ordering::Relaxed) == 1, is_listening, "a dead member is asked again");
            stop.cancel();
            task.await.unwrap().unwrap();
        }
    }

    #[test]
    fn ephemeral_nodes_do_not_ask_each_other() {
        let mut catalog = catalog(1);
        let mut worker = NodeRecord::clone(&catalog.nodes[&NodeId(1)]);
        worker.roles = Roles::EPHEMERAL;
        for id in [2, 3] {
            catalog.nodes.insert(NodeId(id), Arc::new(worker.clone()));
        }
        let catalog = watch::Sender::new(Arc::new(catalog));

        for (me, expected) in [(NodeId(1), vec![NodeId(2), NodeId(3)]), (NodeId(2), vec![NodeId(1)])] {
            let view = watch::Sender::new(Arc::new(ClusterView::empty(me)));
            let mut check = UdpCheck::new(me, view.subscribe(), catalog.subscribe(), Health::new());
            check.find_suspects();
            assert_eq!(check.find_suspects(), expected);
        }
    }
}
