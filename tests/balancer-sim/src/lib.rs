//! A discrete-event simulation of load balancing: thousands of nodes under the policy that the router runs.
//!
//! Knows: queueing, arrivals, when a gateway learns of another node's load.
//! Does not know: sockets, tokio, guests.
pub mod compare; // scenarios x policies -> tables and plots
mod engine; // the event loop, the simulated cluster
mod failures; // how many calls go to nodes that fail them or lag
mod markdown; // tables
mod plot; // SVG
pub mod policies; // Onrush's policy and those it is compared with
mod scenario; // cluster, load, distributions
mod slowdown; // how fast a slowed node loses traffic and gets it back
mod stats; // what one run measured; confidence intervals over runs
pub mod theory; // mean-field fixed points
pub mod validate; // the simulator against theory

pub use self::{
    engine::{ClusterState, run},
    scenario::{ArrivalProcess, Failures, Lag, Scenario, ServiceDistribution, Slowdown},
    stats::{MeanEstimate, RunStats},
};
