//! What has changed in the cluster since the last look: members that die or return, another leader, a lost quorum.

use std::{collections::BTreeMap, fmt, time::Duration};

use onrush_catalog::Catalog;
use onrush_system::LogLimit;
use onrush_types::{ClusterView, NodeId};
use tokio::time::Instant;
use tracing::{info, warn};

/// An election takes about a second. A quorum that is missing for longer is reported.
const QUORUM_PATIENCE: Duration = Duration::from_secs(5);

/// A node that has just joined is in the catalog before gossip has had enough heartbeats to call it alive.
const NEW_MEMBER_PATIENCE: Duration = Duration::from_secs(5);

const MINUTE: Duration = Duration::from_secs(60);
/// More changes than this are counted, but not logged one by one.
const LINES_PER_MINUTE: u32 = 30;

/// A member as gossip sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MemberState {
    /// Not heard yet since this node has started.
    Unknown,
    Alive,
    /// It has announced that it stops.
    Stopped,
    Dead,
}

/// The cluster at one moment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ClusterObservation {
    pub(crate) members: BTreeMap<NodeId, MemberState>,
    pub(crate) leader: Option<NodeId>,
    pub(crate) has_quorum: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ClusterEvent {
    MemberDied(NodeId),
    MemberStopped(NodeId),
    MemberReturned(NodeId),
    LeaderChanged(NodeId),
    QuorumLost,
    QuorumRestored,
}

/// The state of each member. `is_settled` says that this node has run for long enough to have heard all that are alive.
pub(crate) fn observe_members(
    catalog: &Catalog,
    view: &ClusterView,
    is_settled: bool,
) -> BTreeMap<NodeId, MemberState> {
    let state = |id: NodeId| match view.get(id) {
        Some(node) if node.alive => MemberState::Alive,
        Some(node) if node.draining => MemberState::Stopped,
        None if !is_settled => MemberState::Unknown,
        Some(_) | None => MemberState::Dead,
    };
    // Ephemeral nodes are expected to vanish, so they are not reported as dead.
    let members = catalog.nodes.values().filter(|node| view.is_alive(node.id) || !node.roles.ephemeral);
    members.map(|node| (node.id, state(node.id))).collect()
}

/// What was observed before.
#[derive(Debug, Default)]
pub(crate) struct ClusterHistory {
    members: BTreeMap<NodeId, MemberState>,
    /// When each member was first observed.
    known_since: BTreeMap<NodeId, Instant>,
    leader: Option<NodeId>,
    quorum_missing_since: Option<Instant>,
    is_quorum_lost: bool,
}

impl ClusterHistory {
    /// Records an observation and returns what has changed.
    pub(crate) fn update(&mut self, observed: &ClusterObservation, now: Instant) -> Vec<ClusterEvent> {
        let mut events = Vec::new();
        let mut members = observed.members.clone();
        self.known_since.retain(|id, _| members.contains_key(id));
        for (id, state) in &mut members {
            use MemberState::{Alive, Dead, Stopped, Unknown};
            let is_new = now.duration_since(*self.known_since.entry(*id).or_insert(now)) < NEW_MEMBER_PATIENCE;
            match (self.members.get(id).copied().unwrap_or(Unknown), *state) {
                (Unknown, Dead) if is_new => *state = Unknown,
                (Alive | Unknown, Dead) => events.push(ClusterEvent::MemberDied(*id)),
                (Alive, Stopped) => events.push(ClusterEvent::MemberStopped(*id)),
                (Dead | Stopped, Alive) => events.push(ClusterEvent::MemberReturned(*id)),
                _ => {}
            }
        }
        self.members = members;
        if let Some(leader) = observed.leader
            && self.leader != Some(leader)
        {
            self.leader = Some(leader);
            events.push(ClusterEvent::LeaderChanged(leader));
        }
        events.extend(self.update_quorum(observed.has_quorum, now));
        events
    }

    fn update_quorum(&mut self, has_quorum: bool, now: Instant) -> Option<ClusterEvent> {
        if has_quorum {
            self.quorum_missing_since = None;
            return std::mem::take(&mut self.is_quorum_lost).then_some(ClusterEvent::QuorumRestored);
        }
        let since = *self.quorum_missing_since.get_or_insert(now);
        if self.is_quorum_lost || now.duration_since(since) < QUORUM_PATIENCE {
            return None;
        }
        self.is_quorum_lost = true;
        Some(ClusterEvent::QuorumLost)
    }
}

/// Writes a log line for each event, up to a number per minute.
#[derive(Debug)]
pub(crate) struct EventLog(LogLimit);

impl EventLog {
    pub(crate) fn new() -> Self {
        Self(LogLimit::new(LINES_PER_MINUTE, MINUTE))
    }

    pub(crate) fn write(&self, event: ClusterEvent, catalog: &Catalog) {
        let Some(suppressed) = self.0.admit() else { return };
        if suppressed > 0 {
            warn!(suppressed, "more changes of the cluster than log lines for them");
        }
        log_event(event, catalog);
    }
}

fn log_event(event: ClusterEvent, catalog: &Catalog) {
    let name = |id: NodeId| MemberName { id, catalog };
    match event {
        ClusterEvent::MemberDied(id) => warn!(node = %name(id), "member is dead: no gossip arrives from it"),
        ClusterEvent::MemberStopped(id) => info!(node = %name(id), "member has stopped"),
        ClusterEvent::MemberReturned(id) => info!(node = %name(id), "member is back"),
        ClusterEvent::LeaderChanged(id) => info!(node = %name(id), "cluster has another leader"),
        ClusterEvent::QuorumLost => warn!(
            "no quorum: deploys and other changes fail, calls continue. If a majority of the voters is lost for good, \
             `onrush recover` makes a new cluster from a node that is left"
        ),
        ClusterEvent::QuorumRestored => info!("quorum is back: changes are possible again"),
    }
}

/// Shows a member's name, or its id if it was removed.
struct MemberName<'a> {
    id: NodeId,
    catalog: &'a Catalog,
}

impl fmt::Display for MemberName<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.catalog.nodes.get(&self.id) {
            Some(record) => fmt::Display::fmt(&record.name, f),
            None => fmt::Display::fmt(&self.id, f),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn observe(second: MemberState, leader: Option<u64>, has_quorum: bool) -> ClusterObservation {
        let members = BTreeMap::from([(NodeId(1), MemberState::Alive), (NodeId(2), second)]);
        ClusterObservation { members, leader: leader.map(NodeId), has_quorum }
    }

    #[tokio::test(start_paused = true)]
    async fn each_change_is_one_event() {
        use MemberState::{Alive, Dead, Stopped, Unknown};
        let mut history = ClusterHistory::default();
        for (observed, expected) in [
            (observe(Unknown, None, false), vec![]),
            (observe(Alive, Some(1), true), vec![ClusterEvent::LeaderChanged(NodeId(1))]),
            (observe(Dead, Some(1), true), vec![ClusterEvent::MemberDied(NodeId(2))]),
            (observe(Dead, None, true), vec![]),
            (observe(Alive, Some(1), true), vec![ClusterEvent::MemberReturned(NodeId(2))]),
            (observe(Stopped, Some(1), true), vec![ClusterEvent::MemberStopped(NodeId(2))]),
            (observe(Dead, Some(1), true), vec![]),
        ] {
            assert_eq!(history.update(&observed, Instant::now()), expected, "{observed:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_member_has_some_time_to_be_heard() {
        use MemberState::{Alive, Dead};
        let started = Instant::now();
        for (then, expected) in [(Alive, vec![]), (Dead, vec![ClusterEvent::MemberDied(NodeId(2))])] {
            let mut history = ClusterHistory::default();
            assert_eq!(history.update(&observe(Dead, None, true), started), []);
            assert_eq!(history.update(&observe(Dead, None, true), started + SECOND), []);
            assert_eq!(history.update(&observe(then, None, true), started + NEW_MEMBER_PATIENCE), expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_quorum_is_lost_after_an_election_would_have_ended() {
        let mut history = ClusterHistory::default();
        let started = Instant::now();
        for (seconds, has_quorum, expected) in [
            (0, true, None),
            (10, false, None),
            (12, true, None),
            (20, false, None),
            (25, false, Some(ClusterEvent::QuorumLost)),
            (60, false, None),
            (61, true, Some(ClusterEvent::QuorumRestored)),
        ] {
            let observed = observe(MemberState::Alive, None, has_quorum);
            let events = history.update(&observed, started + SECOND * seconds);
            assert_eq!(events, Vec::from_iter(expected), "after {seconds} s");
        }
    }

    #[test]
    fn a_member_that_gossip_has_not_heard_is_dead_only_after_a_while() {
        let catalog = crate::formation::tests::catalog(1);
        let view = ClusterView::empty(NodeId(1));
        assert_eq!(observe_members(&catalog, &view, false), BTreeMap::from([(NodeId(1), MemberState::Unknown)]));
        assert_eq!(observe_members(&catalog, &view, true), BTreeMap::from([(NodeId(1), MemberState::Dead)]));
    }
}
