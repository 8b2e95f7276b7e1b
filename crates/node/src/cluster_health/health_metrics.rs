//! The health of the cluster as metrics. Only voters collect it, since each collection asks all nodes.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use metrics::{Gauge, describe_gauge, gauge};
use onrush_catalog::{Catalog, ClusterHealth};
use tokio::time::{MissedTickBehavior, interval};
use tokio_util::sync::CancellationToken;

use super::HealthCollector;

const INTERVAL: Duration = Duration::from_secs(5);

/// The usual age of the count of copies in metrics.
const COPIES_AGE: Duration = Duration::from_secs(30);

const HAS_QUORUM: &str = "onrush_group_has_quorum";
const LEADER: &str = "onrush_group_leader";
const VOTERS: &str = "onrush_group_voters";
const LAG: &str = "onrush_group_lag_entries";
const MISSING_COPIES: &str = "onrush_objects_missing_copies";
const LOST_COPIES: &str = "onrush_objects_lost";
const MAY_STOP: &str = "onrush_member_may_stop";

/// The gauges that have a value, by name and the value of their label.
type Gauges = BTreeMap<(&'static str, String), Gauge>;

impl HealthCollector {
    /// Updates the metrics until `stop` is cancelled.
    pub(crate) async fn export_metrics(self: Arc<Self>, stop: CancellationToken) -> anyhow::Result<()> {
        describe();
        let me = self.view.borrow().me;
        let export = async {
            let mut previous = Gauges::new();
            let mut ticks = interval(INTERVAL);
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            loop {
                ticks.tick().await;
                let mut current = Gauges::new();
                if self.local.consensus.is_voter(me) {
                    let health = self.assess(Some(COPIES_AGE)).await;
                    current = set_gauges(&health, &self.local.catalog.borrow());
                }
                // A gauge cannot be removed, and its last value would be wrong.
                previous
                    .iter()
                    .filter(|(key, _)| !current.contains_key(*key))
                    .for_each(|(_, gauge)| gauge.set(f64::NAN));
                previous = current;
            }
        };
        stop.run_until_cancelled(export).await;
        Ok(())
    }
}

fn describe() {
    describe_gauge!(HAS_QUORUM, "1 if the Raft `group` accepts writes: `catalog`, `keys`, `objects` or `calls`");
    describe_gauge!(LEADER, "id of the leader of the Raft `group`; 0 if there is none");
    describe_gauge!(VOTERS, "voters of the Raft `group`");
    describe_gauge!(LAG, "log entries that the slowest responding voter of the Raft `group` has not applied");
    describe_gauge!(
        MISSING_COPIES,
        "objects and artifacts with too few copies; counted every 30 s, and less often where that takes long"
    );
    describe_gauge!(LOST_COPIES, "objects and artifacts without a copy on any running node");
    describe_gauge!(MAY_STOP, "1 if all groups keep their quorum and all objects a copy without this `member`");
}

#[expect(clippy::cast_precision_loss, reason = "a gauge need not be exact beyond 2^52")]
fn set_gauges(health: &ClusterHealth, catalog: &Catalog) -> Gauges {
    let mut gauges = Gauges::new();
    let mut set = |name: &'static str, label: Option<(&'static str, &str)>, value: u64| {
        let gauge = label.map_or_else(|| gauge!(name), |(key, label)| gauge!(name, key => label.to_owned()));
        gauge.set(value as f64);
        gauges.insert((name, label.unwrap_or_default().1.to_owned()), gauge);
    };
    for group in &health.groups {
        let label = Some(("group", group.name));
        set(HAS_QUORUM, label, group.has_quorum.into());
        set(LEADER, label, group.leader.map_or(0, |leader| leader.0));
        set(VOTERS, label, group.voters.len() as u64);
        set(LAG, label, group.lag);
    }
    if let Some(missing) = health.missing_copies {
        set(MISSING_COPIES, None, missing);
    }
    if let Some(lost) = health.lost_copies {
        set(LOST_COPIES, None, lost);
    }
    for (id, node) in &health.nodes {
        if let Some(record) = catalog.nodes.get(id).filter(|record| !record.roles.ephemeral) {
            set(MAY_STOP, Some(("member", record.name.as_str())), node.may_stop().into());
        }
    }
    gauges
}
