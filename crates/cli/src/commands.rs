//! The commands.

mod apps;
mod async_calls;
mod audit;
mod backup;
mod build;
mod cache;
mod channel;
mod cluster;
mod completion;
mod dashboard;
mod db;
mod deploy;
mod dev;
mod doctor;
mod down;
mod functions;
mod ineffective_settings; // `deploy`: warnings about settings without the expected effect
mod init;
mod invoke;
mod io_runtime; // the threads of `start` and `serve`
mod kv;
mod login;
mod logs;
mod missing_function; // "did you mean ...?"
mod namespace_claim; // keeps a project out of the environment of another
mod namespace_users; // which functions of a namespace belong to a project
mod new;
mod object;
mod recover;
mod releases;
mod restore;
mod routes;
mod run;
mod secret;
mod serve;
mod settings;
mod signals; // how `start` and `serve` react to signals
mod start;
mod streams;
mod target; // the cluster and namespace of a command
mod token;
mod top;
mod triggers;
mod usage;
mod watch; // `up --watch`
mod workflows;

use futures::FutureExt as _;
use tokio::runtime::{Builder, Runtime};

use crate::{
    args::{Cli, CliCommand, OutputFormat, TokenCommand},
    client::{ApiClient, ConnectionOptions},
    error::CliError,
    output,
};

/// What client commands share.
#[derive(Clone)]
pub(crate) struct CommandContext {
    pub(crate) connection: ConnectionOptions,
    pub(crate) format: OutputFormat,
    /// From `--namespace` or the saved context. `None` means the default namespace, or all of them.
    pub(crate) namespace: Option<String>,
    /// From `--env`. Its namespace is in `namespace`.
    pub(crate) environment: Option<String>,
}

impl CommandContext {
    async fn connect(&self) -> Result<ApiClient, CliError> {
        self.connection.connect().await
    }
}

/// Runs a command.
pub(crate) fn run(cli: Cli) -> Result<(), CliError> {
    let context = CommandContext::from_flags(&cli)?;
    let function = cli.function().map(str::to_owned);
    let changes_cluster = cli.changes_cluster();
    let mut target = changes_cluster.then(|| context.describe_target(&cli));
    // With `-o json`, a failure leaves only its JSON document on standard error.
    target.take_if(|_| context.format == OutputFormat::Table).into_iter().for_each(output::print_note);

    if matches!(cli.command, CliCommand::Deploy(_) | CliCommand::Up(_)) {
        run_client(context.connection.wait_for_start(context.format).map(Ok))?;
    }
    let claim = namespace_claim::NamespaceClaim::of(&context, &cli)?;
    let claimed = claim.map_or(Ok(()), |claim| run_client(claim.send(&context)));
    claimed.and_then(|()| dispatch(context.clone(), cli.command)).map_err(|error| {
        let error = context.connection.explain(error);
        match &function {
            Some(function) => suggest_function(&context, function, changes_cluster, error),
            None => error,
        }
    })?;
    target.into_iter().for_each(output::print_note);
    Ok(())
}

fn dispatch(context: CommandContext, command: CliCommand) -> Result<(), CliError> {
    match command {
        CliCommand::Start(args) => start::run(*args),
        CliCommand::Serve(args) => serve::run(args),
        CliCommand::CompileComponent(args) => serve::compile(args),
        CliCommand::Settings => settings::run(),
        CliCommand::Completion(args) => completion::run(&args),
        CliCommand::New(args) => new::run(&args, context.format),
        CliCommand::Init(args) => init::run(&args, context.format),
        CliCommand::Build(args) => build::run(&context, &args),
        CliCommand::Token(TokenCommand::Reset(args)) => token::reset(&args, context.format),
        CliCommand::Token(command) => run_client(token::run(&context, &command)),
        CliCommand::Dev(args) => run_client(dev::run(args, context.format)),
        CliCommand::Up(args) if args.watch => run_client(watch::run(&context, &args)),
        CliCommand::Up(args) => run_client(deploy::up(&context, &args)),
        CliCommand::Deploy(args) => run_client(deploy::run(&context, &args)),
        CliCommand::Run(args) => run_client(run::run(&context, &args)),
        CliCommand::Invoke(args) => run_client(invoke::run(&context, args)),
        CliCommand::Result(args) => run_client(async_calls::result(&context, &args)),
        CliCommand::Queue(command) => run_client(async_calls::queue(&context, &command)),
        CliCommand::Dlq(command) => run_client(async_calls::dlq(&context, &command)),
        CliCommand::Workflow(command) => run_client(workflows::run(&context, &command)),
        CliCommand::List(args) => run_client(functions::list(&context, args.fresh)),
        CliCommand::Describe(args) => run_client(functions::describe(&context, &args)),
        CliCommand::Remove(args) => run_client(functions::remove(&context, &args)),
        CliCommand::Logs(args) => run_client(logs::run(&context, &args)),
        CliCommand::Doctor(args) => run_client(doctor::run(&context, &args)),
        CliCommand::Top(args) => run_client(top::run(&context, &args)),
        CliCommand::Usage(args) => run_client(usage::run(&context, &args)),
        CliCommand::Schedule(command) => run_client(triggers::schedule(&context, &command)),
        CliCommand::Trigger(command) => run_client(triggers::trigger(&context, &command)),
        CliCommand::Publish(args) => run_client(releases::publish(&context, &args)),
        CliCommand::Alias(command) => run_client(releases::alias(&context, &command)),
        CliCommand::Rollback(args) => run_client(releases::rollback(&context, &args)),
        CliCommand::Down(args) => run_client(down::run(&context, &args)),
        CliCommand::App(command) => run_client(apps::app(&context, &command)),
        CliCommand::Host(command) => run_client(apps::host(&context, &command)),
        CliCommand::Stream(command) => run_client(streams::run(&context, &command)),
        CliCommand::Login(args) => run_client(login::login(&context, &args)),
        CliCommand::Context(command) => login::context(&command, context.format),
        CliCommand::Dashboard(args) => run_client(dashboard::run(&context, &args)),
        CliCommand::Route(command) => run_client(routes::route(&context, command)),
        CliCommand::Filter(command) => run_client(routes::filter(&context, command)),
        CliCommand::Node(command) => run_client(cluster::node(&context, command)),
        CliCommand::Audit(args) => run_client(audit::run(&context, &args)),
        CliCommand::Secret(command) => run_client(secret::run(&context, &command)),
        CliCommand::Kv(command) => run_client(kv::run(&context, &command)),
        CliCommand::Object(command) => run_client(object::run(&context, &command)),
        CliCommand::Db(command) => run_client(db::run(&context, &command)),
        CliCommand::Cache(command) => run_client(cache::run(&context, &command)),
        CliCommand::Channel(command) => run_client(channel::run(&context, &command)),
        CliCommand::Backup(args) => run_client(backup::run(&context, &args)),
        CliCommand::Restore(args) => restore::run(&args, context.format),
        CliCommand::Recover(args) => recover::run(&args, context.format),
        CliCommand::Cluster(command) => run_client(cluster::cluster(&context, command)),
    }
}

fn suggest_function(context: &CommandContext, function: &str, changes_cluster: bool, error: CliError) -> CliError {
    match client_runtime() {
        Ok(runtime) => runtime.block_on(missing_function::add_suggestion(context, function, changes_cluster, error)),
        Err(_) => error,
    }
}

/// Runs a command that is a client. It is boxed, so that tokio's code to run it is compiled once.
fn run_client(command: impl Future<Output = Result<(), CliError>>) -> Result<(), CliError> {
    client_runtime()?.block_on(command.boxed_local())
}

/// A runtime with one thread, which is enough for a client.
fn client_runtime() -> Result<Runtime, CliError> {
    Ok(Builder::new_current_thread().enable_all().build()?)
}
