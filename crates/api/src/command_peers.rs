//! What the API asks of other nodes: to run a command, and to try a version.

use std::sync::Arc;

use async_trait::async_trait;
use onrush_runtime::{CommandIo, CommandResult, CommandSpec};
use onrush_sql::Database;
use onrush_types::{CodedError, FunctionName, FunctionSpec, NodeId, VersionNumber};

/// A command with the version that it runs in, which need not be in the catalog.
#[derive(Debug, Clone)]
pub struct CommandJob {
    /// The function, whose secrets it gets.
    pub function: FunctionName,
    /// The number that the version has, or will have.
    pub version: VersionNumber,
    /// The version.
    pub spec: FunctionSpec,
    /// The databases of a release that is not committed yet.
    pub databases: Vec<Arc<Database>>,
    /// What to run.
    pub command: CommandSpec,
}

/// Runs commands and trial starts on other nodes.
#[async_trait]
pub trait CommandPeers: Send + Sync {
    /// The same as `Api::run_command_here` on that node.
    async fn run(&self, node: NodeId, job: &CommandJob, io: &mut CommandIo) -> CommandResult;

    /// The same as `Api::try_start_here` on that node.
    async fn try_start(&self, node: NodeId, job: &TrialJob) -> Result<TrialReport, TrialDeclined>;
}

/// A version that is not in the catalog yet.
#[derive(Debug, Clone)]
pub struct TrialJob {
    /// The function, whose secrets it gets.
    pub function: FunctionName,
    /// The version.
    pub spec: FunctionSpec,
    /// The databases of a release that is not committed yet.
    pub databases: Vec<Arc<Database>>,
    /// The number that the version is about to get, if its process is kept for the first calls.
    pub kept_as: Option<VersionNumber>,
}

/// What a node has found when it tried a version.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TrialReport {
    /// None if the version works.
    pub failure: Option<CodedError>,
    /// The first and the last lines that it wrote.
    pub output: Vec<String>,
    /// The first lines of the platform.
    pub warnings: Vec<String>,
}

/// Why a node has not tried a version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TrialDeclined {
    /// It cannot be reached, its catalog is behind, or it cannot get the code.
    Unavailable(String),
    /// It runs a release that tries only its own deploys.
    Unsupported,
}
