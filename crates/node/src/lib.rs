//! Builds a node from its components, starts and stops them in order, and owns their tasks.
//!
//! Knows: each component's constructor, the settings, the order of starts and stops. Does not know: their insides.
mod acme; // certificates for the hosts of routes
mod address_book; // the addresses of peers
mod advertise; // finds the addresses that other nodes use for this one
mod assemble; // a node's life, from its data directory to its end; start reading here
mod background_runtime;
mod bootstrap_tokens; // registers a new cluster's first tokens
mod call_counting; // which calls are counted where
mod calls; // the queue of asynchronous calls
mod certificate_renewal;
mod channels; // owners of channels, and subscribers in a drain
mod cluster_control; // operations on any node, and on all of them
mod cluster_events; // what has changed in the cluster
mod cluster_health; // quorums, copies, and which nodes may stop
mod cluster_reports; // recent calls of all nodes
mod cluster_status;
mod cluster_time; // the clock that the members' majority steers
mod compiled_code; // exchanged between nodes
mod components; // builds the components
mod connection_budget; // divides the open files among the listeners
mod context; // what the components share
mod data_paths; // the components' directories
mod databases; // pools for PostgreSQL
mod disk_full;
mod ephemeral; // what only an ephemeral node does
mod formation; // when a new cluster is complete
mod function_data; // stores, objects, calls and workflows
mod gossip_thread;
mod guest_threads;
mod health; // readiness
mod join; // identity, gossip and Raft, in this order
mod key_rotation;
mod key_sync; // fetches the cluster's shared keys
mod lag_monitor; // whether this node is behind, and who is told
mod listen_addresses;
mod listeners;
mod local_control; // operations that this node performs for its peers
mod local_state; // stores without a cluster
mod metrics;
mod monitoring; // metrics and log lines about the cluster and the machine
mod name_cache; // name lookups that survive slow name servers
mod node_base; // what a node has before it belongs to a cluster
mod node_name; // the default name
mod not_ready; // replies to clients before the node is ready
mod own_addresses; // keeps them current while the node runs
mod owner; // file ownership of commands that root runs
mod peer_server; // authentication and routes of the peer listener
mod peer_services; // what a member offers to the others
mod private_network; // TLS and tokens, or --insecure
mod process_metrics; // processor, memory and open files
mod purges; // of caches, between nodes
mod quota_metrics; // quotas and tokens that run out
pub mod recovery;
mod running_node; // serves, and stops in order
mod runtimes;
pub mod settings;
mod state_backup; // the files of a backup
mod stop_handover; // votes and last copies move before a stop
mod store_guard; // only deletes while the voters' disks are almost full
mod stores; // key-value stores
mod supervisor; // owns the tasks
mod tcp_gossip; // gossip where UDP is blocked
pub mod telemetry;
pub mod token_reset;
mod traces; // for an OpenTelemetry collector
mod usage; // stores what this node has counted, and sums up that of all
mod waiting_rooms; // their reports, to the other gateways
mod watchdog; // finds tasks that make no progress
mod workflows;

pub use self::{
    assemble::Node,
    ephemeral::MembershipExpired,
    listen_addresses::ListenAddresses,
    local_state::open_local_state,
    settings::{RawSettings, Settings, SettingsProblem},
    traces::{CollectorUrl, TraceConfig},
};
