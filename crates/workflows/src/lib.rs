//! Workflows: sequences of steps over functions. A step is one asynchronous call, a fan-out of several calls, or a
//! wait.
//!
//! Knows: what follows from the end of a step, and how a run is resumed. Does not know: how a call runs and is retried
//! (`onrush-async-calls`), Raft.
//!
//! A run is a record in the same store as the calls. [`StepObserver`] adds the next step to the batch that ends the
//! previous one. Work that takes time or reads bodies, such as a fan-out, is left to the [`Runner`] on the leader.
//! [`Workflows`] serves clients on every node.
mod accept; // the calls of a fan-out step
mod accounting; // charges rows to namespaces
mod backup; // restored runs wait for their release
mod change; // each change of a run as one batch of writes (pure)
mod config;
mod definitions; // workflows as clients define them
mod encoding;
#[cfg(any(test, feature = "test-util"))]
pub mod fake;
#[cfg(test)]
mod golden; // the rows of released builds
mod join; // joins the responses of a fan-out step (pure)
mod merge; // adds a signal to the input of its step (pure)
mod metrics;
mod observer;
mod part; // one call of a step
mod reconcile; // decides a run's next action (pure)
mod rows; // keys, and a view of the state
mod rules;
mod run; // runs as they are stored
mod runner;
mod start; // new runs
mod status; // runs as clients see them
mod step_data; // the input and output of steps
mod workflows;

pub use self::{
    accounting::ACCOUNTING,
    backup::hold_runs,
    config::Config,
    observer::StepObserver,
    rules::StepRules,
    run::{Run, RunState, StepFailure},
    runner::Runner,
    start::NewRun,
    status::{StepBody, StepStatus},
    workflows::{NewSignal, RunPage, Workflows, WorkflowsDependencies},
};
