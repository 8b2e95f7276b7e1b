//! Exports how much of each quota is used, and when the next token expires, so that operators are warned in time.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use metrics::{describe_gauge, gauge};
use onrush_async_calls::CallQueue;
use onrush_catalog::Catalog;
use onrush_kv::{KeySpace, Quota};
use onrush_kv_raft::{GroupHost, StoreGroup};
use onrush_objects::EmbeddedObjects;
use onrush_seams::WallClock;
use onrush_types::Label;
use tokio::{sync::watch, time::interval};
use tokio_util::sync::CancellationToken;
use tracing::warn;

use crate::{context::NodeContext, running_node::RunningNode};

const QUOTA_USED: &str = "onrush_node_quota_used_ratio";
const TOKEN_REMAINING: &str = "onrush_cluster_token_remaining_seconds";

const INTERVAL: Duration = Duration::from_secs(2);

/// A namespace is logged when it reaches this part of a quota, and again after it was below the second one.
const WARNING_RATIO: f64 = 0.8;
const RECOVERED_RATIO: f64 = 0.7;

/// A token with a shorter life is meant to expire.
const LASTING_TOKEN_MS: u64 = 28 * 24 * 3_600 * 1_000;

pub(crate) struct QuotaMonitor {
    host: Arc<GroupHost>,
    objects: Arc<EmbeddedObjects>,
    calls: Arc<CallQueue>,
    quota: Quota,
    /// For the content of objects on this node.
    max_object_bytes: u64,
    catalog: watch::Receiver<Arc<Catalog>>,
    clock: Arc<dyn WallClock>,
}

impl QuotaMonitor {
    pub(crate) fn new(node: &RunningNode, context: &NodeContext) -> Self {
        let tune = &node.base.settings.tune;
        Self {
            host: Arc::clone(&node.data.group_host),
            objects: Arc::clone(&node.data.objects),
            calls: Arc::clone(&node.data.calls),
            quota: Quota { content_bytes: tune.objects.max_namespace.0, ..tune.stores.quota() },
            max_object_bytes: tune.objects.max_total.0,
            catalog: context.catalog.clone(),
            clock: Arc::clone(&context.clock),
        }
    }

    pub(crate) async fn run(self, stop: CancellationToken) -> anyhow::Result<()> {
        describe_gauge!(
            QUOTA_USED,
            "used part of the quota with this `setting`, as far as this node holds the data; for a quota of \
             namespaces, by the fullest one"
        );
        describe_gauge!(
            TOKEN_REMAINING,
            "seconds until the next token expires that was created for 28 days or more; `NaN` if there is none"
        );
        let mut ticks = interval(INTERVAL);
        let mut warned = BTreeSet::new();
        while stop.run_until_cancelled(ticks.tick()).await.is_some() {
            let used = self.used_quotas();
            gauge!(QUOTA_USED, "setting" => "stores.total-bytes").set(used.total);
            gauge!(QUOTA_USED, "setting" => "objects.max-total").set(self.used_object_space());
            for (setting, parts) in used.by_setting() {
                gauge!(QUOTA_USED, "setting" => setting).set(parts.iter().map(|(_, part)| *part).fold(0.0, f64::max));
            }
            let almost_full = used.find_almost_full(&warned);
            for (setting, namespace) in almost_full.difference(&warned) {
                warn!(%namespace, setting, "namespace has used 80 % of a quota");
            }
            warned = almost_full;

            let catalog = self.catalog.borrow().clone();
            let lives = catalog.tokens.values().map(|token| token.created_ms..token.expires_ms);
            let remaining = next_expiry(lives, self.clock.now_ms());
            gauge!(TOKEN_REMAINING).set(remaining.map_or(f64::NAN, |remaining| remaining.as_secs_f64()));
        }
        Ok(())
    }

    fn used_quotas(&self) -> UsedParts {
        let groups = [StoreGroup::Keys, StoreGroup::Objects];
        let states: Vec<_> = groups.into_iter().filter_map(|group| self.host.local_state(group)).collect();
        let calls = self.host.local_state(StoreGroup::Calls).and_then(|state| self.calls.used_shares(&state).ok());
        UsedParts { calls: calls.unwrap_or_default(), ..used_parts(&states, self.quota) }
    }

    /// With S3, the disk is a cache that is meant to be full.
    fn used_object_space(&self) -> f64 {
        if self.objects.is_in_service() { 0.0 } else { ratio(self.objects.stored_bytes(), self.max_object_bytes) }
    }
}

fn ratio(used: u64, limit: u64) -> f64 {
    used as f64 / limit.max(1) as f64
}

/// Settings, each with a namespace.
type NamespaceQuotas = BTreeSet<(&'static str, Label)>;

/// How much of each quota is used.
#[derive(Default)]
struct UsedParts {
    /// By the fullest group.
    total: f64,
    stores: Vec<(Label, f64)>,
    content: Vec<(Label, f64)>,
    calls: Vec<(Label, f64)>,
}

impl UsedParts {
    fn by_setting(&self) -> [(&'static str, &[(Label, f64)]); 3] {
        [
            ("stores.namespace-bytes", &self.stores),
            ("objects.max-namespace", &self.content),
            ("calls.namespace-bytes", &self.calls),
        ]
    }

    fn find_almost_full(&self, previous: &NamespaceQuotas) -> NamespaceQuotas {
        let mut found = BTreeSet::new();
        for (setting, parts) in self.by_setting() {
            for (namespace, part) in parts.iter().filter(|(_, part)| *part >= RECOVERED_RATIO) {
                let quota = (setting, namespace.clone());
                if *part >= WARNING_RATIO || previous.contains(&quota) {
                    found.insert(quota);
                }
            }
        }
        found
    }
}

/// Without the calls.
fn used_parts(states: &[Arc<KeySpace>], quota: Quota) -> UsedParts {
    let mut used = UsedParts::default();
    for state in states {
        let quota = quota.on_disk(state.disk_bytes);
        used.total = used.total.max(ratio(state.quota_bytes(None), quota.total_bytes));
        for namespace in state.namespaces() {
            used.stores.push((namespace.clone(), ratio(state.quota_bytes(Some(namespace)), quota.namespace_bytes)));
            used.content.push((namespace.clone(), ratio(state.content_bytes(namespace), quota.content_bytes)));
        }
    }
    used
}

/// The time until the first lasting token expires. `lives` are in milliseconds since the Unix epoch.
fn next_expiry(lives: impl Iterator<Item = std::ops::Range<u64>>, now_ms: u64) -> Option<Duration> {
    let lasting = lives.filter(|life| life.end > now_ms && life.end.saturating_sub(life.start) >= LASTING_TOKEN_MS);
    lasting.map(|life| Duration::from_millis(life.end - now_ms)).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_namespace_stays_almost_full_until_it_is_well_below_the_warning() {
        let mut warned = BTreeSet::new();
        for (part, expected) in [(0.75, 0), (0.8, 1), (0.75, 1), (0.6, 0)] {
            let used = UsedParts { calls: vec![("shop".parse().unwrap(), part)], ..UsedParts::default() };
            warned = used.find_almost_full(&warned);
            assert_eq!(warned.len(), expected, "{part}");
        }
    }

    #[test]
    fn only_lasting_tokens_that_are_still_valid_count() {
        const DAY_MS: u64 = 24 * 3_600 * 1_000;
        let on_day_89 = |lives: &[(u64, u64)]| {
            let lives = lives.iter().map(|(created, expires)| created * DAY_MS..expires * DAY_MS);
            next_expiry(lives, 89 * DAY_MS).map(|remaining| remaining.as_secs() / 86_400)
        };
        assert_eq!(on_day_89(&[(0, 3_650), (0, 90)]), Some(1));
        assert_eq!(on_day_89(&[(0, 88), (88, 90)]), None);
    }
}
