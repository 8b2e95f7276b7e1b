//! Chooses a node for each call, sends the call there, and retries it where that is allowed.
//!
//! Knows: which nodes serve calls (cluster view and catalog), their load, latency and failures.
//! Does not know: HTTP, how members are found, how functions run, how a node is dialled.
//!
//! Read `router.rs` for the path of a call, then [`policy`] for the choice of a node.
mod router; // the path of a call

mod attempt; // whether a failed call is retried (pure)
mod endpoints; // the nodes that serve calls
mod failed_calls; // where recent calls have failed, for their retries
mod node_handle; // client, load and health of one node
mod outlier; // ejection and readmission of failing nodes (pure)
pub mod policy; // load balancing: power of two choices by expected latency (pure)
mod replay_body; // a request that can be sent again
mod retry_budget;
mod version_health; // the failures of each version on each worker

mod config;
mod metrics;

pub use self::{
    config::Config,
    router::{LocalWorker, PeerClient, PeerClients, Router, RouterDependencies},
};
