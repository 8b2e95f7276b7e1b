//! Counts the copies of objects and code, and tells which nodes they depend on.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures::future::join;
use onrush_blobs::{CopySurvey, LocalArtifactStore};
use onrush_catalog::{ClusterHealth, NodeHealth};
use onrush_objects::EmbeddedObjects;
use onrush_types::NodeId;
use tokio::{
    sync::{Mutex, watch},
    time::{Instant, timeout},
};

/// How long the status waits for a new count before it uses the previous one.
const COUNT_WAIT: Duration = Duration::from_secs(1);

/// A count that takes longer than this is repeated less often, in proportion.
const CHEAP_COUNT: Duration = Duration::from_millis(100);

/// The surveys of objects and of code, or why they failed.
pub(super) type Copies = Result<[Arc<CopySurvey>; 2], String>;

/// What the surveys in [`Copies`] are of.
const CONTENTS: [&str; 2] = ["objects", "artifacts"];

pub(crate) struct CopyCounter {
    objects: Arc<EmbeddedObjects>,
    artifacts: Arc<LocalArtifactStore>,
    latest: watch::Sender<Option<FinishedCount>>,
    /// Held by the count that runs in the background.
    running: Arc<Mutex<()>>,
}

#[derive(Clone)]
struct FinishedCount {
    copies: Copies,
    ended: Instant,
    took: Duration,
}

impl FinishedCount {
    fn is_recent(&self, age: Duration) -> bool {
        let cost = if self.copies.is_ok() { self.took.div_duration_f64(CHEAP_COUNT).max(1.0) } else { 1.0 };
        self.ended.elapsed() < age.mul_f64(cost)
    }
}

impl CopyCounter {
    pub(crate) fn new(objects: Arc<EmbeddedObjects>, artifacts: Arc<LocalArtifactStore>) -> Arc<Self> {
        Arc::new(Self { objects, artifacts, latest: watch::Sender::new(None), running: Arc::default() })
    }

    /// Counts now, however long it takes.
    pub(super) async fn count(&self) -> Copies {
        let started = Instant::now();
        let surveys = join(self.objects.survey_copies(Duration::ZERO), self.artifacts.survey_copies(Duration::ZERO));
        let copies = match surveys.await {
            (Ok(objects), Ok(artifacts)) => Ok([objects, artifacts]),
            (Err(error), _) | (_, Err(error)) => Err(error.to_string()),
        };
        self.latest.send_replace(Some(FinishedCount {
            copies: copies.clone(),
            ended: Instant::now(),
            took: started.elapsed(),
        }));
        copies
    }

    /// The latest count. One that is older than `age` is repeated, and awaited for a moment.
    pub(super) async fn recent(self: &Arc<Self>, age: Duration) -> Copies {
        let mut latest = self.latest.subscribe();
        let is_recent = latest.borrow_and_update().as_ref().is_some_and(|count| count.is_recent(age));
        if !is_recent && let Ok(running) = Arc::clone(&self.running).try_lock_owned() {
            let counter = Arc::clone(self);
            // Ends by itself, since each request of a survey has a time limit.
            tokio::spawn(async move {
                drop(counter.count().await);
                drop(running);
            });
            let _is_counted = timeout(COUNT_WAIT, latest.changed()).await.is_ok();
        }
        let latest = latest.borrow().clone();
        latest.map_or_else(|| Err("the first count is still running".to_owned()), |count| count.copies)
    }
}

/// Whose copies count, and whose never matter.
pub(super) struct CopyHolders<'a> {
    pub(super) storage: &'a BTreeSet<NodeId>,
    pub(super) ephemeral: &'a BTreeSet<NodeId>,
}

/// Adds the missing copies, and what each node's copies mean for its stop.
pub(super) fn add_copies(health: &mut ClusterHealth, copies: &Copies, holders: &CopyHolders<'_>) {
    if let Ok(surveys) = copies {
        health.missing_copies = Some(surveys.iter().map(|survey| survey.missing_copies).sum());
        health.lost_copies = Some(surveys.iter().map(|survey| survey.unavailable).sum());
    }
    let is_staying = |id: &NodeId| health.nodes.get(id).is_some_and(|node| node.is_responding && !node.is_draining);
    let has_recipient = holders.storage.iter().any(is_staying);
    for (id, node) in health.nodes.iter_mut().filter(|(id, _)| !holders.ephemeral.contains(id)) {
        match copies {
            Err(why) => node.blockers.push(format!("copies of objects cannot be counted: {why}")),
            Ok(surveys) => {
                for (survey, content) in surveys.iter().zip(CONTENTS) {
                    node.blockers.extend(find_dependency(*id, node, survey, content));
                    node.has_successor |= has_recipient && survey.last_copies.contains_key(id);
                    let pending = survey.to_hand_over.get(id).copied().unwrap_or(0);
                    let is_copying = pending > 0 && node.is_draining && has_recipient;
                    node.pending.extend(is_copying.then(|| format!("copying {pending} {content} to other nodes")));
                }
            }
        }
    }
}

fn find_dependency(id: NodeId, node: &NodeHealth, survey: &CopySurvey, content: &str) -> Option<String> {
    if node.is_responding {
        let count = survey.last_copies.get(&id).filter(|count| **count > 0)?;
        return Some(format!("it has the last copy of {count} {content}"));
    }
    let CopySurvey { unavailable, examples, .. } = survey;
    (*unavailable > 0).then(|| {
        format!(
            "it may have the last copy of {unavailable} {content} that no running node has ({})",
            examples.join(", ")
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Node 1 serves, node 2 is drained, node 3 is down.
    fn assess(copies: &Copies) -> ClusterHealth {
        let node = |is_responding, is_draining| NodeHealth { is_responding, is_draining, ..NodeHealth::default() };
        let nodes = [(NodeId(1), node(true, false)), (NodeId(2), node(true, true)), (NodeId(3), node(false, false))];
        let mut health = ClusterHealth { nodes: nodes.into(), ..ClusterHealth::default() };
        let storage = health.nodes.keys().copied().collect();
        add_copies(&mut health, copies, &CopyHolders { storage: &storage, ephemeral: &BTreeSet::new() });
        health
    }

    #[test]
    fn a_node_may_not_stop_while_it_has_or_may_have_a_last_copy() {
        let objects = CopySurvey {
            missing_copies: 7,
            unavailable: 1,
            last_copies: [(NodeId(2), 4)].into(),
            to_hand_over: [(NodeId(2), 6)].into(),
            examples: vec!["photos/cat".to_owned()],
        };
        let health = assess(&Ok([Arc::new(objects), Arc::default()]));
        assert_eq!((health.missing_copies, health.lost_copies), (Some(7), Some(1)));
        assert!(health.nodes[&NodeId(2)].has_successor);
        assert!(health.nodes[&NodeId(1)].has_handed_over());
        assert_eq!(health.nodes[&NodeId(2)].blockers, ["it has the last copy of 4 objects"]);
        assert_eq!(health.nodes[&NodeId(2)].pending, ["copying 6 objects to other nodes"]);
        assert!(health.nodes[&NodeId(3)].blockers[0].contains("photos/cat"));
    }

    #[test]
    fn no_node_may_stop_while_copies_cannot_be_counted() {
        let health = assess(&Err("no answer".to_owned()));
        assert!(health.missing_copies.is_none() && !health.nodes.values().any(NodeHealth::may_stop));
    }
}
