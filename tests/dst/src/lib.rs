//! Deterministic simulation testing: a whole cluster in one thread, with faults in its network, disks and clocks. A
//! seed determines the run: two runs of one seed are equal, to the last byte that nodes send each other.
//!
//! Real: bootstrap, Raft, the catalog, the key-value stores, asynchronous calls, the router, gRPC. Simulated: the
//! network (turmoil), the disks (a power cut loses what was not synced), the clocks, gossip, and the execution of
//! functions. RocksDB, wasm and the gateway are tested with real processes (`onrush-chaos`).
//!
//! Knows: what a cluster guarantees, and how to detect a violation. Does not know: how nodes are implemented.
mod call_ledger; // asynchronous calls, seen from outside
mod clients; // the workload: clients that write, read and call
mod coverage; // which events have occurred, and which are missing
mod disk_snapshot; // snapshots of disks, to roll a node back or to clone it
mod duplicate_delivery; // delivers messages twice
mod fake_worker; // a worker without functions
mod faults; // faults, drawn from the seed
mod heartbeats; // failure detection, instead of gossip
mod invariants; // what must hold after each step
mod machine_disk; // the disk of a machine
mod operator; // changes of the cluster's members during faults
mod simulated_calls; // asynchronous calls of a node, and their clients
mod simulated_cluster; // machines and observations, which outlive the nodes' crashes
mod simulated_network; // `Network` over turmoil
mod simulated_node; // one node, assembled from the real components
mod simulated_stores; // its key-value stores
mod simulation; // one run, from the seed to the report
mod store_clients; // the workload of the key-value stores

pub use self::{
    coverage::Coverage,
    simulation::{RunReport, run_seed},
};
