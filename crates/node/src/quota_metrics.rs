//! Exports how much of each quota is used, and when the next token expires, so that operators are warned in time.

use std::{sync::Arc, time::Duration};

use metrics::{describe_gauge, gauge};
use onrush_async_calls::CallQueue;
use onrush_catalog::Catalog;
use onrush_kv::{KeySpace, Quota};
use onrush_kv_raft::{GroupHost, StoreGroup};
use onrush_objects::EmbeddedObjects;
use onrush_seams::WallClock;
use tokio::{sync::watch, time::interval};
use tokio_util::sync::CancellationToken;

use crate::{context::NodeContext, running_node::RunningNode};

const QUOTA_USED: &str = "onrush_node_quota_used_ratio";
const TOKEN_REMAINING: &str = "onrush_cluster_token_remaining_seconds";

const INTERVAL: Duration = Duration::from_secs(2);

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
        while stop.run_until_cancelled(ticks.tick()).await.is_some() {
            for (setting, used) in self.used_quotas() {
                gauge!(QUOTA_USED, "setting" => setting).set(used);
            }

            let catalog = self.catalog.borrow().clone();
            let lives = catalog.tokens.values().map(|token| token.created_ms..token.expires_ms);
            let remaining = next_expiry(lives, self.clock.now_ms());
            gauge!(TOKEN_REMAINING).set(remaining.map_or(f64::NAN, |remaining| remaining.as_secs_f64()));
        }
        Ok(())
    }

    fn used_quotas(&self) -> [(&'static str, f64); 5] {
        let groups = [StoreGroup::Keys, StoreGroup::Objects];
        let states: Vec<_> = groups.into_iter().filter_map(|group| self.host.local_state(group)).collect();
        // With S3, the disk is a cache that is meant to be full.
        let object_bytes = if self.objects.is_in_service() { 0 } else { self.objects.stored_bytes() };
        let used = used_parts(&states, self.quota);
        [
            ("stores.namespace-bytes", used.namespace),
            ("stores.total-bytes", used.total),
            ("objects.max-namespace", used.content),
            ("objects.max-total", ratio(object_bytes, self.max_object_bytes)),
            ("calls.namespace-bytes", self.calls.fullest_share()),
        ]
    }
}

fn ratio(used: u64, limit: u64) -> f64 {
    used as f64 / limit.max(1) as f64
}

/// How much of each limit of a [`Quota`] is used.
#[derive(Default)]
struct UsedParts {
    namespace: f64,
    total: f64,
    content: f64,
}

/// By the fullest of these groups, and of their namespaces.
fn used_parts(states: &[Arc<KeySpace>], quota: Quota) -> UsedParts {
    let mut used = UsedParts::default();
    for state in states {
        let quota = quota.on_disk(state.disk_bytes);
        used.total = used.total.max(ratio(state.stored_bytes(None), quota.total_bytes));
        for namespace in state.namespaces() {
            used.namespace = used.namespace.max(ratio(state.stored_bytes(Some(namespace)), quota.namespace_bytes));
            used.content = used.content.max(ratio(state.content_bytes(namespace), quota.content_bytes));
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
