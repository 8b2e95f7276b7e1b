//! Workflows: steps over functions that run one after the other. A step is an asynchronous call, several of them, or a
//! wait.
//!
//! Knows: what follows from the end of a step, and how a run is resumed. Does not know: how a call runs and is retried
//! (`onrush-async-calls`), Raft.
//!
//! A run is a record beside the calls, in the same store. [`StepObserver`] puts the next step into the batch that ends
//! the last one. What needs time or bodies, such as a step with many calls, is left to the [`Runner`] on the leader.
//! [`Workflows`] is for clients, on every node.
mod accept; // the calls of a step that has several
mod accounting; // whose space the rows take
mod backup; // restored runs wait for their release
mod change; // each change of a run as one batch of writes (pure)
mod config;
mod definitions; // workflows as clients define them
mod encoding;
#[cfg(any(test, feature = "test-util"))]
pub mod fake;
#[cfg(test)]
mod golden; // the rows of released builds
mod join; // JSON arrays for steps with several calls (pure)
mod look; // what a run needs next (pure)
mod metrics;
mod observer;
mod part; // one call of a step
mod rows; // keys, and a view of the state
mod rules;
mod run; // runs as they are stored
mod runner;
mod start; // new runs
mod status; // runs as clients see them
mod step_data; // what steps get and return
mod workflows;

pub use self::{
    backup::hold_runs,
    config::Config,
    observer::StepObserver,
    rules::StepRules,
    run::{Run, RunState, StepFailure},
    runner::Runner,
    start::NewRun,
    status::StepStatus,
    workflows::{NewSignal, RunPage, Workflows, WorkflowsParts},
};
