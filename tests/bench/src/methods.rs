//! Measuring methods that several rows share.

pub(crate) mod alternating_rounds; // the highest rate of systems, in rounds of seconds
pub(crate) mod contender; // a build or a peer that takes turns
pub(crate) mod cost_turns; // CPU time of two systems for the same work
pub(crate) mod durable_writes; // writers of small values, for Onrush and etcd
pub(crate) mod open_loop_flood; // ten times the capacity of a node
pub(crate) mod overloaded_node; // the node for floods
pub(crate) mod paired_turns; // CPU time per call, for differences of a few percent
pub(crate) mod peak_rate; // the capacity of a node, at a given speed of its core
pub(crate) mod row_workload; // what the rows that measure rates deploy and call
pub(crate) mod write_turns; // rates of durable writes, in turns
