//! Metrics of the router. Handles are looked up once.

use metrics::{Counter, describe_counter};

pub(crate) const SENT: &str = "onrush_router_sent_calls_total";
pub(crate) const MOVED: &str = "onrush_router_moved_calls_total";
pub(crate) const OVER_BUDGET: &str = "onrush_router_over_budget_calls_total";
pub(crate) const ASKED: &str = "onrush_router_asked_nodes_total";
pub(crate) const UNANSWERED: &str = "onrush_router_unanswered_asks_total";
pub(crate) const EJECTED: &str = "onrush_router_ejected_nodes_total";
pub(crate) const EXCLUDED: &str = "onrush_router_excluded_versions_total";
pub(crate) const NO_WORKER: &str = "onrush_router_no_worker_calls_total";

pub(crate) struct RouterMetrics {
    pub(crate) sent_locally: Counter,
    pub(crate) sent_to_peers: Counter,
    pub(crate) rerouted: Counter,
    pub(crate) not_ready: Counter,
    pub(crate) cannot_start: Counter,
    pub(crate) excluded: Counter,
    pub(crate) retried: Counter,
    pub(crate) over_budget: Counter,
    pub(crate) probes: Counter,
    pub(crate) unanswered: Counter,
    pub(crate) ejected: Counter,
    pub(crate) no_worker: Counter,
}

impl RouterMetrics {
    pub(crate) fn new() -> Self {
        describe_counter!(
            SENT,
            "calls that were sent, retries included, `to` this node (`here`) or another (`elsewhere`)"
        );
        describe_counter!(
            MOVED,
            "calls that went to another node after a failure, by `why`: `refused` uses the retry budget; `connect`, \
             `not_ready` (the node has not prepared the version yet) and `cannot_start` do not"
        );
        describe_counter!(OVER_BUDGET, "calls that were not retried because the retry budget was used up");
        describe_counter!(ASKED, "load probes that were sent before a call");
        describe_counter!(UNANSWERED, "calls whose load probes did not all get a reply in time");
        describe_counter!(EJECTED, "times that a failing node was excluded for a while");
        describe_counter!(
            EXCLUDED,
            "times that a node got no calls of one version for a while, because they fail there"
        );
        describe_counter!(NO_WORKER, "calls that failed because no node serves calls");
        Self {
            sent_locally: metrics::counter!(SENT, "to" => "here"),
            sent_to_peers: metrics::counter!(SENT, "to" => "elsewhere"),
            rerouted: metrics::counter!(MOVED, "why" => "connect"),
            not_ready: metrics::counter!(MOVED, "why" => "not_ready"),
            cannot_start: metrics::counter!(MOVED, "why" => "cannot_start"),
            excluded: metrics::counter!(EXCLUDED),
            retried: metrics::counter!(MOVED, "why" => "refused"),
            over_budget: metrics::counter!(OVER_BUDGET),
            probes: metrics::counter!(ASKED),
            unanswered: metrics::counter!(UNANSWERED),
            ejected: metrics::counter!(EJECTED),
            no_worker: metrics::counter!(NO_WORKER),
        }
    }
}
