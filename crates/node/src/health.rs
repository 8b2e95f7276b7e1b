//! Whether this node serves, and if not, why.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::watch;

/// The node's phase.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Phase {
    /// Not serving yet. Says what the node waits for.
    Starting(String),
    Serving,
    /// An operator drains the node: it takes no new calls.
    Draining,
    /// The node shuts down. There is no way back.
    Stopping,
}

/// The node's phase, shared by its listeners.
#[derive(Clone)]
pub(crate) struct Health {
    phase: Arc<watch::Sender<Phase>>,
    /// Why a serving node leaves its clients to the other gateways.
    lag: Arc<Mutex<Option<&'static str>>>,
}

impl Health {
    pub(crate) fn new() -> Self {
        Self {
            phase: Arc::new(watch::Sender::new(Phase::Starting("the node is starting".to_owned()))),
            lag: Arc::default(),
        }
    }

    /// Makes a serving node not ready for this reason, or ready again. Its phase stays.
    pub(crate) fn set_lag(&self, why: Option<&'static str>) {
        *self.lag.lock() = why;
    }

    pub(crate) fn set(&self, phase: Phase) {
        self.phase.send_if_modified(|current| {
            let is_changed = *current != phase;
            if is_changed {
                *current = phase;
            }
            is_changed
        });
    }

    /// Says what a starting node waits for. Does nothing in later phases.
    pub(crate) fn set_starting(&self, why: String) {
        self.phase.send_if_modified(|current| {
            let is_changed = matches!(current, Phase::Starting(before) if *before != why);
            if is_changed {
                *current = Phase::Starting(why);
            }
            is_changed
        });
    }

    /// Changes from serving to draining or back, for an operator. Does nothing, and returns false, if the node is
    /// starting or stopping.
    pub(crate) fn set_draining(&self, draining: bool) -> bool {
        let (from, to) = if draining { (Phase::Serving, Phase::Draining) } else { (Phase::Draining, Phase::Serving) };
        self.phase.send_if_modified(|current| {
            let is_changed = *current == from;
            if is_changed {
                *current = to;
            }
            is_changed
        })
    }

    /// Whether the node is in this phase.
    pub(crate) fn is_in(&self, phase: &Phase) -> bool {
        *self.phase.borrow() == *phase
    }

    /// Succeeds if the node serves. The error says why it does not.
    pub(crate) fn ready(&self) -> Result<(), String> {
        match &*self.phase.borrow() {
            Phase::Serving => self.lag.lock().map_or(Ok(()), |why| Err(why.to_owned())),
            Phase::Starting(why) => Err(why.clone()),
            Phase::Draining => Err("the node is draining".to_owned()),
            Phase::Stopping => Err("the node is stopping".to_owned()),
        }
    }

    pub(crate) async fn wait_until_started(&self) {
        let _closed = self.phase.subscribe().wait_for(|phase| !matches!(phase, Phase::Starting(_))).await.is_err();
    }

    pub(crate) async fn wait_until_serving(&self) {
        let mut phase = self.phase.subscribe();
        // `self` keeps the sender, so there is no other end than the phase.
        let _closed = phase.wait_for(|phase| *phase == Phase::Serving).await.is_err();
    }
}

impl onrush_gateway::HealthCheck for Health {
    fn ready(&self) -> Result<(), String> {
        Self::ready(self)
    }

    fn live(&self) -> Result<(), String> {
        // A failed task ends the process, so a node that replies is alive.
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_node_says_why_it_does_not_serve() {
        let health = Health::new();
        health.set_starting("two seeds are missing".to_owned());
        assert_eq!(health.ready().unwrap_err(), "two seeds are missing");
        health.set(Phase::Serving);
        health.wait_until_serving().await;
        health.set_starting("late".to_owned());
        assert_eq!(health.ready(), Ok(()), "a serving node does not go back to starting");
        health.set_lag(Some("behind"));
        assert_eq!(health.ready().unwrap_err(), "behind");
        assert_eq!(onrush_gateway::HealthCheck::live(&health), Ok(()));
        assert!(health.set_draining(true));
        assert!(health.ready().unwrap_err().contains("draining"));
        assert!(!health.set_draining(true), "it is draining already");
        assert!(health.set_draining(false));
        health.set(Phase::Stopping);
        assert!(!health.set_draining(false), "a stopping node cannot serve again");
        assert!(health.ready().unwrap_err().contains("stopping"));
        let starting = Health::new();
        assert!(!starting.set_draining(false), "the end of a drain does not make a starting node ready");
    }
}
