//! Owns every long-lived task of a node. A task that ends early, and a stop request, both stop the node in order: the
//! first as an error, the second gracefully.

use std::{collections::BTreeMap, time::Duration};

use futures::future::BoxFuture;
use tokio::{
    task::{JoinError, JoinSet},
    time::{Instant, timeout_at},
};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

/// What each stage gets even if earlier ones have used up the time.
const MIN_STAGE_TIME: Duration = Duration::from_secs(1);

/// When a task is stopped. Tasks may use components of later stages until they end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stage {
    /// Accepts requests of clients: gateway and API.
    Ingress,
    /// Executes calls and serves peers.
    Work,
    /// Takes part in Raft.
    Consensus,
    /// Gossips that this node is alive.
    Membership,
}

impl Stage {
    const IN_ORDER: [Self; 4] = [Self::Ingress, Self::Work, Self::Consensus, Self::Membership];
}

/// A task that has returned.
struct EndedTask {
    stage: Stage,
    name: &'static str,
    result: anyhow::Result<()>,
}

/// Owns the tasks of one node.
pub(crate) struct Supervisor {
    tasks: JoinSet<EndedTask>,
    running: BTreeMap<Stage, Vec<&'static str>>,
    stops: BTreeMap<Stage, CancellationToken>,
    grace: Duration,
    /// Set by the first stage that is stopped with the usual grace.
    deadline: Option<Instant>,
}

impl Supervisor {
    /// `grace` is how long the tasks of all stages together may take to stop.
    pub(crate) fn new(grace: Duration) -> Self {
        let stops = Stage::IN_ORDER.map(|stage| (stage, CancellationToken::new())).into();
        Self { tasks: JoinSet::new(), running: BTreeMap::new(), stops, grace, deadline: None }
    }

    /// The token that tells the tasks of a stage to stop.
    pub(crate) fn stop_of(&self, stage: Stage) -> CancellationToken {
        self.stops.get(&stage).cloned().unwrap_or_default()
    }

    /// Starts a task. It must end soon after its stage's token is cancelled, and not before.
    pub(crate) fn spawn<F>(&mut self, stage: Stage, name: &'static str, task: F)
    where
        F: Future<Output = anyhow::Result<()>> + Send + 'static,
    {
        self.spawn_boxed(stage, name, Box::pin(task));
    }

    /// Not generic, so that tokio's code for a task is compiled once.
    fn spawn_boxed(&mut self, stage: Stage, name: &'static str, task: BoxFuture<'static, anyhow::Result<()>>) {
        self.running.entry(stage).or_default().push(name);
        self.tasks.spawn(async move { EndedTask { stage, name, result: task.await } });
    }

    /// Waits until `stop` is cancelled or a task ends. The latter is an error, also if the task succeeded.
    pub(crate) async fn watch(&mut self, stop: &CancellationToken) -> anyhow::Result<()> {
        tokio::select! {
            () = stop.cancelled() => Ok(()),
            Some(ended) = self.tasks.join_next() => Err(self.early_end(ended)),
        }
    }

    /// Until when the next step of stopping may take.
    pub(crate) fn next_deadline(&mut self) -> Instant {
        let now = Instant::now();
        let grace = self.grace;
        let deadline = *self.deadline.get_or_insert_with(|| now + grace);
        deadline.max(now + grace.min(MIN_STAGE_TIME))
    }

    /// Stops a stage: cancels its token and waits for its tasks within the usual grace.
    pub(crate) async fn stop(&mut self, stage: Stage) {
        let deadline = self.next_deadline();
        self.stop_until(stage, deadline).await;
    }

    /// As [`stop`](Self::stop), with another deadline.
    pub(crate) async fn stop_until(&mut self, stage: Stage, deadline: Instant) {
        if self.running.get(&stage).is_none_or(Vec::is_empty) {
            return;
        }
        self.stop_of(stage).cancel();
        while self.running.get(&stage).is_some_and(|names| !names.is_empty()) {
            match timeout_at(deadline, self.tasks.join_next()).await {
                Ok(Some(Ok(ended))) => {
                    self.remove(&ended);
                    if let Err(error) = ended.result {
                        warn!(task = ended.name, error = %format!("{error:#}"), "task failed while stopping");
                    }
                }
                // Its name is unknown, so it stays in `running`; the other tasks still get their time.
                Ok(Some(Err(error))) => warn!(%error, "task panicked while stopping"),
                Ok(None) => break,
                Err(_) => {
                    warn!(?stage, tasks = ?self.running.get(&stage), "tasks did not stop in time");
                    break;
                }
            }
        }
        info!(?stage, "stopped");
    }

    /// Stops all stages in order, then aborts what is left.
    pub(crate) async fn stop_all(&mut self) {
        for stage in Stage::IN_ORDER {
            self.stop(stage).await;
        }
        self.tasks.shutdown().await;
    }

    fn early_end(&mut self, ended: Result<EndedTask, JoinError>) -> anyhow::Error {
        match ended {
            Ok(ended) => {
                self.remove(&ended);
                let error = ended.result.err().unwrap_or_else(|| anyhow::anyhow!("it ended without a stop request"));
                error.context(format!("the node cannot continue: its task {:?} failed", ended.name))
            }
            Err(error) => anyhow::Error::new(error).context("the node cannot continue: a task panicked"),
        }
    }

    fn remove(&mut self, ended: &EndedTask) {
        if let Some(names) = self.running.get_mut(&ended.stage)
            && let Some(index) = names.iter().position(|name| *name == ended.name)
        {
            names.remove(index);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn stages_stop_in_order() {
        let mut supervisor = Supervisor::new(Duration::from_secs(1));
        let stopped = Arc::new(Mutex::new(Vec::new()));
        for stage in Stage::IN_ORDER.into_iter().rev() {
            let stop = supervisor.stop_of(stage);
            let stopped = Arc::clone(&stopped);
            supervisor.spawn(stage, "task", async move {
                stop.cancelled().await;
                stopped.lock().unwrap().push(stage);
                Ok(())
            });
        }
        supervisor.stop_all().await;
        assert_eq!(*stopped.lock().unwrap(), Stage::IN_ORDER);
    }

    #[tokio::test(start_paused = true)]
    async fn a_task_that_ends_early_is_an_error_with_its_name() {
        let mut supervisor = Supervisor::new(Duration::from_secs(1));
        supervisor.spawn(Stage::Membership, "gossip", async { Ok(()) });
        let error = supervisor.watch(&CancellationToken::new()).await.unwrap_err();
        assert!(format!("{error:#}").contains("gossip"), "{error:#}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_task_that_does_not_stop_is_aborted_after_its_grace() {
        let mut supervisor = Supervisor::new(Duration::from_secs(1));
        supervisor.spawn(Stage::Work, "stuck", std::future::pending());
        let started = Instant::now();
        supervisor.stop_all().await;
        assert_eq!(started.elapsed(), Duration::from_secs(1));
    }

    #[tokio::test(start_paused = true)]
    async fn all_stages_share_the_time_to_stop() {
        let mut supervisor = Supervisor::new(Duration::from_secs(10));
        for stage in Stage::IN_ORDER {
            supervisor.spawn(stage, "stuck", std::future::pending());
        }
        let started = Instant::now();
        supervisor.stop_all().await;
        assert_eq!(started.elapsed(), Duration::from_secs(10) + MIN_STAGE_TIME * 3);
    }
}
