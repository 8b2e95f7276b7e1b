//! The load-balancing policy: which node a call goes to. It is pure: time and randomness are arguments, nothing is
//! sent, and the simulator (`tests/balancer-sim`) runs the same code. `docs/internals/load-balancing.md` shows what
//! each rule contributes.
//!
//! 1. A call runs on the node where it arrived while that has a free slot and is as fast as others.
//! 2. Otherwise two other nodes (three in large clusters) are sampled by capacity, and the one with the lowest expected
//!    cost wins: round trip, wait, and the call itself at the node's speed.
//! 3. If too little is known of the sampled nodes, and knowing more could save more time than a probe takes, their load
//!    is probed first, within a budget and with one probe in flight per node.
//! 4. A node on which the version fails more often than on others gets the call only if they are much busier.
mod candidates; // the nodes for a call, and the sampled ones
mod capacity_sampler;
mod change_detector; // CUSUM: a node suddenly becomes slow, or recovers
mod choice; // local first, then power of two choices
mod cost; // how long a call is expected to take on a node
mod failures; // the share of failed calls on each worker, and the workers to avoid
mod latency_model; // how long each function takes
mod node_stats; // what is known of one node
mod params; // the configuration in microseconds
mod probe_budget;
mod rendezvous; // nodes with warm processes
mod slowdown; // how much slower than the others a node is

pub(crate) use self::params::to_micros;
pub use self::{
    candidates::{Candidate, Candidates, MAX_SAMPLED, SampledNodes},
    capacity_sampler::CapacitySampler,
    choice::{NodeChoice, choose_despite_failures, choose_node, choose_probed},
    cost::CallContext,
    failures::{AvoidedNode, Failure, FinishedCall, VersionFailures},
    latency_model::{LatencyModel, LatencySample},
    node_stats::{LoadEstimate, NodeStats, ReportedLoad},
    params::PolicyParams,
    rendezvous::{choose_warm_node, function_hash},
};
