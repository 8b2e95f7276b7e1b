//! The command line: commands, flags and their help texts.

mod app;
mod async_calls;
mod audit;
mod backup;
mod cache;
mod channel;
mod command_groups;
mod completion;
mod context;
mod db;
mod doctor;
mod environment_flag;
mod function;
mod kv;
mod named_namespaces;
mod node;
mod object;
mod read_only;
mod release;
mod route;
mod run;
mod script_shorthand;
mod secret;
mod tips;
mod token;
mod top;
mod triggers;
mod usage;
mod workflow;

use std::{
    path::{Path, PathBuf},
    sync::LazyLock,
    time::Duration,
};

use bytesize::ByteSize;
use clap::{Args, Parser, Subcommand, ValueEnum};
use onrush_types::ClusterVersion;

pub(crate) use self::{
    app::{AppCommand, DownArgs, HostCommand, StreamCommand},
    async_calls::{DlqCommand, LetterArgs, QueueCommand, ResultArgs},
    audit::AuditArgs,
    backup::{BackupArgs, RecoverArgs, RestoreArgs},
    cache::CacheCommand,
    channel::ChannelCommand,
    completion::CompletionArgs,
    context::{ContextCommand, DashboardArgs, LoginArgs},
    db::{DbCommand, DbMigrateArgs, DbQueryArgs},
    doctor::DoctorArgs,
    function::{
        BuildArgs, DeployArgs, DescribeArgs, InitArgs, InvokeArgs, ListArgs, LogsArgs, NewArgs, RemoveArgs, UpArgs,
    },
    kv::{KvCommand, KvDeleteArgs, KvGetArgs, KvListArgs, KvSetArgs},
    node::{
        ClusterCommand, ClusterSetting, CompileComponentArgs, DevArgs, DrainArgs, NodeArgs, NodeCommand,
        RemoveNodeArgs, ServeArgs, StartArgs, UndoableArgs, UpgradeArgs,
    },
    object::{ObjectCommand, ObjectDeleteArgs, ObjectGetArgs, ObjectListArgs, ObjectPutArgs, ObjectSignArgs},
    release::{AliasCommand, AliasListArgs, AliasRemoveArgs, AliasSetArgs, PublishArgs, RollbackArgs},
    route::{FilterCommand, RouteCommand, RouteSetArgs},
    run::RunArgs,
    secret::{SecretCommand, SecretImportArgs, SecretSetArgs, SecretText},
    tips::parse_command_line,
    token::{TokenCommand, TokenCreateArgs, TokenResetArgs},
    top::{SortKey, TopArgs},
    triggers::{ScheduleCommand, TriggerCommand},
    usage::{UsageArgs, UsageFormat, UsageRows},
    workflow::{WorkflowCommand, WorkflowSignalArgs, WorkflowStartArgs, WorkflowStepArgs},
};

/// Where the first node of `onrush dev` and a node on this machine answer.
pub(crate) const DEFAULT_API: &str = "http://127.0.0.1:7070";

/// What `--version` prints after the name. The cluster version is the highest that this build supports.
static VERSION: LazyLock<String> = LazyLock::new(|| {
    let commit = onrush_commit::commit!();
    format!("{} (commit {commit}, cluster version {})", env!("CARGO_PKG_VERSION"), ClusterVersion::NEWEST.0)
});

/// Functions on a cluster of your own machines.
///
/// Onrush is a single binary that turns machines into a function cluster. It starts nodes, and it is the client of the
/// cluster.
#[derive(Debug, Parser)]
#[command(name = "onrush", version = VERSION.as_str(), propagate_version = true, disable_help_subcommand = false)]
#[command(after_help = "\
First steps:
  onrush dev                              start a cluster on this machine
  onrush new hello                        create a project
  cd hello && onrush up                   deploy it
  onrush invoke hello                     call it

Exit codes: 0 success, 1 failure, 2 wrong usage. `onrush help COMMAND` shows all flags of a command, with examples.")]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) global: GlobalArgs,
    /// URL of the API, on any node [default: the current context, or http://127.0.0.1:7070]
    #[arg(id = "any_api", long = "api", env = "ONRUSH_API", value_name = "URL", help_heading = "Cluster")]
    api: Option<String>,
    /// Format of results and errors
    #[arg(short = 'o', long = "output", value_name = "FORMAT")]
    format: Option<OutputFormat>,
    #[command(subcommand)]
    pub(crate) command: CliCommand,
    /// The namespaces in arguments of the form NAME.NAMESPACE, which override `-n`.
    #[arg(skip)]
    pub(crate) named_namespaces: std::collections::BTreeSet<onrush_types::Label>,
}

/// Flags of every command.
#[derive(Debug, Clone, Args)]
pub(crate) struct GlobalArgs {
    /// Your access token, or @FILE to read it from a file
    #[arg(
        long,
        global = true,
        env = "ONRUSH_TOKEN",
        hide_env_values = true,
        value_name = "TOKEN",
        help_heading = "Cluster"
    )]
    pub(crate) token: Option<String>,
    /// The ca.pem of a private cluster, required with tokens of an identity provider
    #[arg(long, global = true, env = "ONRUSH_CA", value_name = "FILE", help_heading = "Cluster")]
    pub(crate) ca: Option<PathBuf>,
    /// A context saved by `onrush login`, instead of the current one
    #[arg(long, global = true, env = "ONRUSH_CONTEXT", value_name = "NAME", help_heading = "Cluster")]
    pub(crate) context: Option<String>,
    /// Namespace of names without one [default: default; lists show all namespaces]
    #[arg(
        short = 'n',
        long,
        global = true,
        env = "ONRUSH_NAMESPACE",
        value_name = "NAMESPACE",
        help_heading = "Cluster"
    )]
    pub(crate) namespace: Option<String>,
    /// An environment of the manifest, [env.NAME]: its namespace, and its settings where the manifest is deployed
    #[arg(
        id = "manifest_environment",
        long = "env",
        global = true,
        value_name = "NAME",
        value_parser = environment_flag::parse_environment,
        help_heading = "Cluster"
    )]
    pub(crate) environment: Option<String>,
}

/// The format of results and errors.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
pub(crate) enum OutputFormat {
    /// For people
    #[default]
    Table,
    /// For programs
    Json,
}

/// `-o` after a command.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct OutputArgs {
    /// Format of results and errors
    #[arg(id = "answer_format", short = 'o', long = "output", value_name = "FORMAT")]
    pub(crate) format: Option<OutputFormat>,
}

/// `--api` and `-o` after a command. `--api` is not a global flag, because `start --api` sets a node's own address.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct ClientArgs {
    /// URL of the API, on any node [default: $ONRUSH_API, the current context, or http://127.0.0.1:7070]
    #[arg(long, value_name = "URL", help_heading = "Cluster")]
    pub(crate) api: Option<String>,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
}

/// All commands.
#[derive(Debug, Subcommand)]
pub(crate) enum CliCommand {
    /// Start a cluster on this machine, for development
    Dev(DevArgs),
    /// Start a node
    Start(Box<StartArgs>),
    /// Serve a single script or component, without a cluster
    Serve(ServeArgs),
    /// Create a project from a template
    New(NewArgs),
    /// Write a manifest for an existing project
    Init(InitArgs),
    /// Run the build commands of the manifest
    Build(BuildArgs),
    /// Build the manifest and deploy it as one release
    Up(UpArgs),
    /// Deploy functions
    Deploy(Box<DeployArgs>),
    /// Run one command in the sandbox of a program, with its secrets
    Run(RunArgs),
    /// Call a function
    Invoke(InvokeArgs),
    /// Print the reply of an asynchronous call
    Result(ResultArgs),
    /// Manage asynchronous calls that have not ended
    #[command(subcommand, after_help = "Examples are in the help of each command: onrush help queue pause")]
    Queue(QueueCommand),
    /// Manage dead letters: asynchronous calls that have failed for good
    #[command(subcommand, after_help = "Examples are in the help of each command: onrush help dlq redrive")]
    Dlq(DlqCommand),
    /// Manage schedules: functions that are called at certain times
    #[command(subcommand, after_help = "Examples are in the help of each command: onrush help schedule run")]
    Schedule(ScheduleCommand),
    /// Show the events that start functions
    #[command(subcommand, after_help = "Examples are in the help of each command: onrush help trigger list")]
    Trigger(TriggerCommand),
    /// Manage workflows: steps over functions that run one after the other
    #[command(subcommand, after_help = "Examples are in the help of each command: onrush help workflow start")]
    Workflow(WorkflowCommand),
    /// List functions
    #[command(visible_alias = "ls")]
    List(ListArgs),
    /// Show a function and its versions
    Describe(DescribeArgs),
    /// Remove a function with all its versions
    Remove(RemoveArgs),
    /// Show the logs of functions, from all nodes
    Logs(LogsArgs),
    /// Show live numbers of the cluster, its nodes and functions
    Top(TopArgs),
    /// Show the calls, failures, processor time and bytes of a period
    Usage(UsageArgs),
    /// Publish the newest version of a function, so that it is retained
    Publish(PublishArgs),
    /// Manage aliases: names for versions
    #[command(subcommand, after_help = "Examples are in the help of each command: onrush help alias set")]
    Alias(AliasCommand),
    /// Restore the previous release, or the previous version of a function or alias
    Rollback(RollbackArgs),
    /// Remove a preview with its secrets and data
    Down(DownArgs),
    /// Show applications and their releases
    #[command(subcommand, after_help = "Examples are in the help of each command: onrush help app describe")]
    App(AppCommand),
    /// Grant hosts to namespaces, so that their tokens can set routes
    #[command(subcommand, after_help = "Examples are in the help of each command: onrush help host grant")]
    Host(HostCommand),
    /// Grant NATS streams to namespaces, so that their tokens can set triggers
    #[command(subcommand, after_help = "Examples are in the help of each command: onrush help stream grant")]
    Stream(StreamCommand),
    /// Manage routes: which requests go to which function
    #[command(subcommand, after_help = "Examples are in the help of each command: onrush help route set")]
    Route(RouteCommand),
    /// Show the filters that routes can use
    #[command(subcommand, after_help = "Examples are in the help of each command: onrush help filter list")]
    Filter(FilterCommand),
    /// Manage secrets: values for functions, which cannot be read back
    #[command(subcommand, after_help = "Examples are in the help of each command: onrush help secret set")]
    Secret(SecretCommand),
    /// Read and write the key-value stores that functions use
    #[command(subcommand, after_help = "Examples are in the help of each command: onrush help kv set")]
    Kv(KvCommand),
    /// Manage objects: files of any size, for functions and browsers
    #[command(subcommand, after_help = "Examples are in the help of each command: onrush help object put")]
    Object(ObjectCommand),
    /// Query and migrate the PostgreSQL databases of functions
    #[command(subcommand, after_help = "Examples are in the help of each command: onrush help db query")]
    Db(DbCommand),
    /// Purge cached responses
    #[command(subcommand, after_help = "Examples are in the help of each command: onrush help cache purge")]
    Cache(CacheCommand),
    /// Publish events to the subscribers of channels
    #[command(subcommand, after_help = "Examples are in the help of each command: onrush help channel publish")]
    Channel(ChannelCommand),
    /// Manage nodes
    #[command(subcommand, after_help = "Examples are in the help of each command: onrush help node drain")]
    Node(NodeCommand),
    /// Show and change the cluster
    #[command(subcommand, after_help = "Examples are in the help of each command: onrush help cluster set")]
    Cluster(ClusterCommand),
    /// Manage tokens for clients and for nodes that join
    #[command(subcommand, after_help = "Examples are in the help of each command: onrush help token create")]
    Token(TokenCommand),
    /// Save the address of a cluster and your token, for all later commands
    Login(LoginArgs),
    /// Manage the clusters that `onrush login` has saved
    #[command(subcommand, after_help = "Examples are in the help of each command: onrush help context use")]
    Context(ContextCommand),
    /// Open the dashboard in a browser, signed in
    Dashboard(DashboardArgs),
    /// Check this machine and the cluster, and say what to do
    Doctor(DoctorArgs),
    /// Show the audit logs: who changed what
    Audit(AuditArgs),
    /// Write a backup of the cluster to a file
    Backup(BackupArgs),
    /// Create a new cluster from a backup
    Restore(RestoreArgs),
    /// Create a new cluster from a surviving node, after a permanent loss of quorum
    Recover(RecoverArgs),
    /// List the tuning keys of a node's settings file, with their defaults
    #[command(after_help = "\
Examples:
  onrush settings | grep -F '[tune.worker]'
  onrush settings | grep timeout")]
    Settings,
    /// Print a completion script for a shell
    Completion(CompletionArgs),
    /// Compiles a component. Nodes run it as a separate process, so that they can kill it.
    #[command(hide = true)]
    CompileComponent(CompileComponentArgs),
}

/// The error becomes part of clap's message: `invalid value 'x' for '--timeout <TIME>': expected...`.
fn parse_duration(text: &str) -> Result<Duration, String> {
    humantime::parse_duration(text).map_err(|_| "expected a duration, such as 500ms, 30s, 2h or 7d".to_owned())
}

fn parse_id(text: &str) -> Result<onrush_types::InvocationId, &'static str> {
    text.trim().parse().map_err(|_| "expected the id of a call or a run, such as 0190163d-8694-739b-aea5-966c26f8ad91")
}

fn parse_size(text: &str) -> Result<ByteSize, String> {
    text.parse().map_err(|_| "expected a size, such as 64MiB".to_owned())
}

impl Cli {
    /// The output format, from `-o` before or after the command.
    pub(crate) fn format(&self) -> OutputFormat {
        let after_command = match &self.command {
            CliCommand::Dev(args) => args.output.format,
            CliCommand::Usage(args) => args.output_format(),
            CliCommand::Start(args) => args.output.format,
            CliCommand::Serve(args) => args.output.format,
            CliCommand::New(args) => args.output.format,
            CliCommand::Init(args) => args.output.format,
            CliCommand::Build(args) => args.output.format,
            CliCommand::Restore(args) => args.output.format,
            CliCommand::Recover(args) => args.output.format,
            CliCommand::Login(args) => args.output.format,
            CliCommand::Context(command) => command.output().format,
            CliCommand::Token(TokenCommand::Reset(args)) => args.output.format,
            CliCommand::Invoke(_) | CliCommand::Result(_) | CliCommand::CompileComponent(_) => None,
            _ => self.client_args().and_then(|client| client.output.format),
        };
        after_command.or(self.format).unwrap_or_default()
    }

    /// The URL of the API, from `--api` before or after the command, or the default.
    pub(crate) fn api(&self) -> String {
        self.named_api().unwrap_or_else(|| DEFAULT_API.to_owned())
    }

    /// Whether the command talks to the cluster of `--api` or of a context.
    pub(crate) fn is_client(&self) -> bool {
        matches!(
            self.command,
            CliCommand::Invoke(_) | CliCommand::Result(_) | CliCommand::Object(_) | CliCommand::Usage(_)
        ) || self.client_args().is_some()
    }

    /// The URL of the API, if the user has named one.
    pub(crate) fn named_api(&self) -> Option<String> {
        let after_command = match &self.command {
            CliCommand::Invoke(args) => args.api.clone(),
            CliCommand::Result(args) => args.api.clone(),
            CliCommand::Usage(args) => args.api.clone(),
            CliCommand::Object(ObjectCommand::Get(args)) => args.api.clone(),
            _ => self.client_args().and_then(|client| client.api.clone()),
        };
        after_command.or_else(|| self.api.clone())
    }

    /// The manifest, if `-f` names one.
    pub(crate) fn manifest_file(&self) -> Option<&Path> {
        match &self.command {
            CliCommand::Build(args) => args.file.as_deref(),
            CliCommand::Up(args) => args.file.as_deref(),
            CliCommand::Deploy(args) => args.file.as_deref(),
            CliCommand::Rollback(args) => args.file.as_deref(),
            CliCommand::Down(args) => args.file.as_deref(),
            CliCommand::Db(DbCommand::Migrate(args)) => args.file.as_deref(),
            CliCommand::Route(RouteCommand::Set(args)) => args.file.as_deref(),
            _ => None,
        }
    }

    /// The existing function that the command is about, as written.
    pub(crate) fn function(&self) -> Option<&str> {
        match &self.command {
            CliCommand::Invoke(args) => Some(&args.name),
            CliCommand::Run(args) => Some(&args.name),
            CliCommand::Describe(args) => Some(&args.name),
            CliCommand::Remove(args) => Some(&args.name),
            CliCommand::Logs(args) if args.names.len() == 1 => Some(&args.names[0]),
            CliCommand::Publish(args) => Some(&args.name),
            CliCommand::Rollback(args) => args.name.as_deref(),
            CliCommand::Alias(command) => Some(command.function()),
            CliCommand::Route(RouteCommand::Set(args)) => args.function.as_deref(),
            _ => None,
        }
    }

    /// The client flags after the command; `None` for commands that do not use the API.
    fn client_args(&self) -> Option<&ClientArgs> {
        match &self.command {
            CliCommand::Up(args) => Some(&args.client),
            CliCommand::Audit(args) => Some(&args.client),
            CliCommand::Doctor(args) => Some(&args.client),
            CliCommand::Deploy(args) => Some(&args.client),
            CliCommand::Run(args) => Some(&args.client),
            CliCommand::List(args) => Some(&args.client),
            CliCommand::Describe(args) => Some(&args.client),
            CliCommand::Remove(args) => Some(&args.client),
            CliCommand::Logs(args) => Some(&args.client),
            CliCommand::Top(args) => Some(&args.client),
            CliCommand::Publish(args) => Some(&args.client),
            CliCommand::Alias(command) => Some(command.client_args()),
            CliCommand::Rollback(args) => Some(&args.client),
            CliCommand::Down(args) => Some(&args.client),
            CliCommand::App(command) => Some(command.client_args()),
            CliCommand::Host(command) => Some(command.client_args()),
            CliCommand::Stream(command) => Some(command.client_args()),
            CliCommand::Dashboard(args) => Some(&args.client),
            CliCommand::Route(command) => Some(command.client_args()),
            CliCommand::Filter(command) => Some(command.client_args()),
            CliCommand::Secret(command) => Some(command.client_args()),
            CliCommand::Kv(command) => Some(command.client_args()),
            CliCommand::Db(command) => Some(command.client_args()),
            CliCommand::Cache(command) => Some(command.client_args()),
            CliCommand::Channel(command) => Some(command.client_args()),
            CliCommand::Object(command) => command.client_args(),
            CliCommand::Queue(command) => Some(command.client_args()),
            CliCommand::Dlq(command) => Some(command.client_args()),
            CliCommand::Schedule(command) => Some(command.client_args()),
            CliCommand::Trigger(command) => Some(command.client_args()),
            CliCommand::Workflow(command) => Some(command.client_args()),
            CliCommand::Node(command) => Some(command.client_args()),
            CliCommand::Cluster(command) => Some(command.client_args()),
            CliCommand::Token(command) => command.client_args(),
            CliCommand::Backup(args) => Some(&args.client),
            CliCommand::Dev(_)
            | CliCommand::Start(_)
            | CliCommand::Serve(_)
            | CliCommand::New(_)
            | CliCommand::Init(_)
            | CliCommand::Build(_)
            | CliCommand::Restore(_)
            | CliCommand::Recover(_)
            | CliCommand::Invoke(_)
            | CliCommand::Result(_)
            | CliCommand::Usage(_)
            | CliCommand::Login(_)
            | CliCommand::Context(_)
            | CliCommand::Settings
            | CliCommand::Completion(_)
            | CliCommand::CompileComponent(_) => None,
        }
    }
}

#[cfg(test)]
mod tests;
