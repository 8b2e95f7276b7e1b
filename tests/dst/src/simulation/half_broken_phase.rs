//! The last phase of some runs with faults: a worker fails its calls, and another one lags in the catalog. Its place at
//! the end leaves the earlier events of a seed independent of it.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use anyhow::Context as _;
use rand::{RngExt as _, rngs::SmallRng, seq::SliceRandom as _};
use tokio::{sync::oneshot::error::TryRecvError, time::timeout};

use super::Simulation;
use crate::{
    faults::InjectedFault,
    half_broken::{WorkerFailure, check_failing_worker, check_lagging_worker},
    invariants::find_leader,
    running_node::RunningNode,
};

/// A check that takes longer is given up. A node needs 3 s to find that it is behind.
const CHECK_TIMEOUT: Duration = Duration::from_secs(6);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Only every eighth seed, because the phase makes a run half as long again.
pub(super) const fn has_half_broken_phase(seed: u64) -> bool {
    seed % 8 == 7
}

impl Simulation {
    pub(super) fn run_half_broken_phase(&mut self, random: &mut SmallRng) -> anyhow::Result<()> {
        self.cluster.watches_lag.store(true, Ordering::Relaxed);
        self.cluster.pace.set_suspended(true);
        self.fail_worker(random)?;
        self.lag_worker(random)?;
        self.cluster.pace.set_suspended(false);

        // It hits while the lagging node catches up.
        self.inject_fault(random)?;
        self.await_service().context("the cluster did not recover after a worker has lagged")
    }

    fn fail_worker(&mut self, random: &mut SmallRng) -> anyhow::Result<()> {
        let gateway = random.random_range(0..self.cluster.machines.len());
        let failure = if random.random_bool(0.5) { WorkerFailure::Error } else { WorkerFailure::Hang };
        self.log_event(&format!("the worker of machine {gateway} fails: {failure:?}"));
        self.run_check(gateway, move |node| async move { check_failing_worker(&node, failure).await })?;
        self.cluster.watched_calls().failing = None;
        Ok(())
    }

    /// Breaks the link between the catalog's leader and one node, which learns of its lag from the other nodes.
    fn lag_worker(&mut self, random: &mut SmallRng) -> anyhow::Result<()> {
        let Some(leader) = find_leader(&self.cluster) else { return Ok(()) };
        let mut others: Vec<_> = (0..self.cluster.machines.len()).filter(|machine| *machine != leader).collect();
        others.shuffle(random);
        let [lagging, gateway, ..] = others[..] else { return Ok(()) };
        let Some(id) = self.cluster.machines[lagging].node().map(|node| node.id()) else { return Ok(()) };

        let links = vec![(leader, lagging), (lagging, leader)];
        let fault = InjectedFault::Partition { links, resets_connections: true };
        self.log_event(&format!("the worker of machine {lagging} lags: {fault:?}"));
        fault.inject(&mut self.sim, &self.cluster);
        self.run_check(gateway, move |node| async move { check_lagging_worker(&node, id).await })?;
        fault.heal(&mut self.sim, &self.cluster);
        Ok(())
    }

    /// Runs a check in the node of a machine, until it ends or the node does.
    fn run_check<F: Future<Output = Option<()>> + 'static>(
        &mut self,
        machine: usize,
        check: impl FnOnce(Arc<RunningNode>) -> F + Send + 'static,
    ) -> anyhow::Result<()> {
        let Some(node) = self.cluster.machines[machine].node() else { return Ok(()) };
        let mut reply = node.submit(move |node| async move {
            let cluster = Arc::clone(&node.cluster);
            if !matches!(timeout(CHECK_TIMEOUT, check(node)).await, Ok(Some(()))) {
                cluster.count_event("checks of workers without a result");
            }
        });
        // A node must be dropped with its host.
        drop(node);

        let end = self.sim.elapsed() + CHECK_TIMEOUT + POLL_INTERVAL;
        while self.sim.elapsed() < end && reply.try_recv() == Err(TryRecvError::Empty) {
            self.advance(POLL_INTERVAL)?;
        }
        Ok(())
    }
}
