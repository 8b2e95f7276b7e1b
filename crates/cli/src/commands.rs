//! The commands.

mod apps;
mod async_calls;
mod audit;
mod backup;
mod build;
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
mod new;
mod object;
mod recover;
mod releases;
mod restore;
mod routes;
mod secret;
mod serve;
mod signals; // how `start` and `serve` react to signals
mod start;
mod target; // the cluster and namespace of a command
mod token;
mod top;
mod triggers;
mod watch; // `up --watch`
mod workflows;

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

    dispatch(context.clone(), cli.command).map_err(|error| {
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
        CliCommand::Completion(args) => completion::run(&args),
        CliCommand::New(args) => new::run(&args, context.format),
        CliCommand::Init(args) => init::run(&args, context.format),
        CliCommand::Build(args) => build::run(&context, &args),
        CliCommand::Token(TokenCommand::Reset(args)) => token::reset(&args, context.format),
        CliCommand::Token(command) => client_runtime()?.block_on(token::run(&context, &command)),
        CliCommand::Dev(args) => client_runtime()?.block_on(dev::run(args, context.format)),
        CliCommand::Up(args) if args.watch => client_runtime()?.block_on(watch::run(&context, &args)),
        CliCommand::Up(args) => client_runtime()?.block_on(deploy::up(&context, &args)),
        CliCommand::Deploy(args) => client_runtime()?.block_on(deploy::run(&context, &args)),
        CliCommand::Invoke(args) => client_runtime()?.block_on(invoke::run(&context, args)),
        CliCommand::Result(args) => client_runtime()?.block_on(async_calls::result(&context, &args)),
        CliCommand::Queue(command) => client_runtime()?.block_on(async_calls::queue(&context, &command)),
        CliCommand::Dlq(command) => client_runtime()?.block_on(async_calls::dlq(&context, &command)),
        CliCommand::Workflow(command) => client_runtime()?.block_on(workflows::run(&context, &command)),
        CliCommand::List(args) => client_runtime()?.block_on(functions::list(&context, args.fresh)),
        CliCommand::Describe(args) => client_runtime()?.block_on(functions::describe(&context, &args)),
        CliCommand::Remove(args) => client_runtime()?.block_on(functions::remove(&context, &args)),
        CliCommand::Logs(args) => client_runtime()?.block_on(logs::run(&context, &args)),
        CliCommand::Doctor(args) => client_runtime()?.block_on(doctor::run(&context, &args)),
        CliCommand::Top(args) => client_runtime()?.block_on(top::run(&context, &args)),
        CliCommand::Schedule(command) => client_runtime()?.block_on(triggers::schedule(&context, &command)),
        CliCommand::Trigger(command) => client_runtime()?.block_on(triggers::trigger(&context, &command)),
        CliCommand::Publish(args) => client_runtime()?.block_on(releases::publish(&context, &args)),
        CliCommand::Alias(command) => client_runtime()?.block_on(releases::alias(&context, &command)),
        CliCommand::Rollback(args) => client_runtime()?.block_on(releases::rollback(&context, &args)),
        CliCommand::Down(args) => client_runtime()?.block_on(down::run(&context, &args)),
        CliCommand::App(command) => client_runtime()?.block_on(apps::app(&context, &command)),
        CliCommand::Host(command) => client_runtime()?.block_on(apps::host(&context, &command)),
        CliCommand::Login(args) => client_runtime()?.block_on(login::login(&context, &args)),
        CliCommand::Context(command) => login::context(&command, context.format),
        CliCommand::Dashboard(args) => client_runtime()?.block_on(dashboard::run(&context, &args)),
        CliCommand::Route(command) => client_runtime()?.block_on(routes::route(&context, command)),
        CliCommand::Filter(command) => client_runtime()?.block_on(routes::filter(&context, command)),
        CliCommand::Node(command) => client_runtime()?.block_on(cluster::node(&context, command)),
        CliCommand::Audit(args) => client_runtime()?.block_on(audit::run(&context, &args)),
        CliCommand::Secret(command) => client_runtime()?.block_on(secret::run(&context, &command)),
        CliCommand::Kv(command) => client_runtime()?.block_on(kv::run(&context, &command)),
        CliCommand::Object(command) => client_runtime()?.block_on(object::run(&context, &command)),
        CliCommand::Db(command) => client_runtime()?.block_on(db::run(&context, &command)),
        CliCommand::Channel(command) => client_runtime()?.block_on(channel::run(&context, &command)),
        CliCommand::Backup(args) => client_runtime()?.block_on(backup::run(&context, &args)),
        CliCommand::Restore(args) => restore::run(&args, context.format),
        CliCommand::Recover(args) => recover::run(&args, context.format),
        CliCommand::Cluster(command) => client_runtime()?.block_on(cluster::cluster(&context, command)),
    }
}

fn suggest_function(context: &CommandContext, function: &str, changes_cluster: bool, error: CliError) -> CliError {
    match client_runtime() {
        Ok(runtime) => runtime.block_on(missing_function::add_suggestion(context, function, changes_cluster, error)),
        Err(_) => error,
    }
}

/// A runtime with one thread, which is enough for a client.
fn client_runtime() -> Result<Runtime, CliError> {
    Ok(Builder::new_current_thread().enable_all().build()?)
}
