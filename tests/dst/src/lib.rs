//! Deterministic simulation testing: a whole cluster in one thread, with faults in its network, disks and clocks, or
//! with an operator who adds and removes nodes.
//!
//! A seed determines the run: two runs of one seed are equal, to the last byte that nodes send each other.
//!
//! Real: bootstrap, Raft, the catalog, the key-value stores, asynchronous calls, workflows, the cluster's time, the
//! router, gRPC. Simulated: the network (turmoil), the disks (a power cut loses what was not synced), the clocks,
//! gossip, and the execution of functions. RocksDB, objects, wasm and the gateway are
//! tested with real processes (`onrush-chaos`).
//!
//! Knows: what a cluster guarantees, and how to detect a violation. Does not know: how nodes are implemented.
mod call_ledger; // asynchronous calls, seen from outside
mod clients; // the workload: clients that write, read and call
mod coverage; // which events have occurred, and which are missing
mod disk_snapshot; // snapshots of disks, to roll a node back or to clone it
mod duplicate_delivery; // delivers messages twice
mod expiry_ledger; // keys with a ttl and locks, seen from outside
mod fake_worker; // a worker without functions
mod faults; // faults, drawn from the seed
mod flood; // a namespace that floods
mod full_disk; // what a node does while its disk is full
mod half_broken; // calls beside a worker that fails or lags
mod heartbeats; // failure detection, instead of gossip
mod invariants; // what must hold after each step
mod machine_disk; // the disk of a machine
mod node_commands; // drain and remove, on the node that gets the request
mod node_tasks; // the tasks of a node, from its start to its shutdown
mod operator; // changes of the cluster's members during faults
mod operator_run; // a run with an operator's commands
mod pace; // the pauses of clients
mod run_kind;
mod running_node; // the components of a node
mod simulated_calls; // asynchronous calls of a node, and their clients
mod simulated_cluster; // machines and observations, which outlive the nodes' crashes
mod simulated_network; // `Network` over turmoil
mod simulated_node; // one node, assembled from the real components
mod simulated_stores; // its key-value stores
mod simulation; // one run, from the seed to the report
mod store_clients; // the workload of the key-value stores
mod time_clients; // the workload that depends on the time
mod time_ledger; // the cluster's time and credentials, seen from outside
mod workflow_clients; // the workload of workflows

pub use self::{
    coverage::Coverage,
    run_kind::RunKind,
    simulation::{RunReport, run_seed},
};
