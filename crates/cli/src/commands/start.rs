//! `start`: runs a node.

use std::{os::unix::process::CommandExt as _, process::Command};

use onrush_node::{
    MembershipExpired, Node, RawSettings, Settings,
    settings::warn_of_misspelt_variables,
    telemetry::{self, FunctionOutput, LogFormat},
};
use onrush_types::Roles;
use rustix::process::{Signal, set_parent_process_death_signal};
use tokio_util::sync::CancellationToken;

use super::signals::SignalHandlers;
use crate::{args::StartArgs, error::CliError, exit::exit, output};

const INSECURE_WARNING: &str = "\
WARNING: --insecure disables encryption and authentication.
WARNING: All clients that can reach this node's ports can run code on it. Use it only in trusted networks.";

pub(super) fn run(args: StartArgs) -> Result<(), CliError> {
    if args.die_with_parent {
        set_parent_process_death_signal(Some(Signal::TERM))
            .map_err(|error| CliError::internal(format!("--die-with-parent: {error}")))?;
    }
    // `onrush dev` needs no warning, because its nodes listen on loopback only.
    let is_dev_node = args.die_with_parent;
    let raw = merge_settings(args);
    let log_format = raw.log_format.unwrap_or_default();
    let functions = choose_function_output(&raw);
    // An invalid filter is reported together with the other problems.
    telemetry::init_node_logs(raw.log.as_deref().unwrap_or(telemetry::DEFAULT_FILTER), log_format, functions)
        .or_else(|_| telemetry::init_node_logs(telemetry::DEFAULT_FILTER, log_format, functions))?;
    warn_of_misspelt_variables();
    let mut settings = raw.resolve().map_err(|problems| {
        let problems: Vec<_> = problems.iter().map(ToString::to_string).collect();
        CliError::Usage(problems.join("\n       "))
    })?;
    if is_dev_node {
        settings.tune.wasm.user_cache = onrush_project::code_cache_folder();
        settings.tune.node.warms_up_engine = true;
    } else {
        settings.tune.wasm.user_cache = onrush_project::shared_code_folder();
    }
    if settings.insecure && !is_dev_node {
        warn_of_insecure(log_format);
    }
    if settings.seeds.is_empty() {
        tracing::info!(
            "no seeds: a new node forms a cluster of its own, which others join with this node as their seed"
        );
    }
    let runtime = super::io_runtime::create(settings.tune.node.io_threads)?;
    runtime.block_on(serve(settings, log_format))
}

/// The stored logs of an ephemeral node vanish with it, so a collector takes them from standard output.
fn choose_function_output(raw: &RawSettings) -> FunctionOutput {
    let roles = raw.roles.as_deref().and_then(|roles| roles.parse::<Roles>().ok());
    if raw.ephemeral == Some(true) || roles.is_some_and(|roles| roles.ephemeral) {
        FunctionOutput::StandardOutput
    } else {
        FunctionOutput::StandardError
    }
}

/// Text is printed whatever the log's filter is. Programs that read JSON expect no other lines.
fn warn_of_insecure(log_format: LogFormat) {
    match log_format {
        LogFormat::Text => output::print_note(INSECURE_WARNING),
        LogFormat::Json => tracing::warn!(
            "--insecure disables encryption and authentication: all clients that can reach this node's ports can run \
             code on it"
        ),
    }
}

/// Merges the settings file, environment variables and flags. Later ones override earlier ones.
fn merge_settings(args: StartArgs) -> RawSettings {
    let file = args.config.as_ref().map(|path| RawSettings::from_file(path.as_ref())).unwrap_or_default();
    file.merge(RawSettings::from_environment()).merge(settings_from_flags(args))
}

fn settings_from_flags(args: StartArgs) -> RawSettings {
    RawSettings {
        name: args.name,
        data_dir: args.data_dir,
        seeds: Some(args.seeds).filter(|seeds| !seeds.is_empty()),
        gateway: args.gateway,
        tls_cert: args.tls_cert,
        tls_key: args.tls_key,
        tls_api: args.tls_api.then_some(true),
        authority_names: Some(args.authority_names).filter(|names| !names.is_empty()),
        api: args.api,
        peer: args.peer,
        advertise: args.advertise,
        advertise_gateway: args.advertise_gateway,
        voters: args.voters,
        roles: args.roles,
        ephemeral: args.ephemeral.then_some(true),
        zone: args.zone,
        insecure: args.insecure.then_some(true),
        process_isolation: args.process_isolation,
        aws_keys: args.aws_keys,
        join_token: args.join_token,
        ..RawSettings::default()
    }
}

async fn serve(settings: Settings, log_format: LogFormat) -> Result<(), CliError> {
    let mut signals = SignalHandlers::install()?;
    let scheme = if settings.insecure { "http" } else { "https" };
    let gateway_scheme = if settings.gateway_certificate.is_some() { "https" } else { scheme };
    let api_scheme = if settings.tls_api { "https" } else { scheme };
    let node = tokio::select! {
        node = Node::start(settings) => node?,
        () = signals.wait_for_stop() => return Ok(()),
    };
    let addresses = node.addresses();
    print_state(format_args!("gateway {gateway_scheme}://{}", addresses.gateway));
    print_state(format_args!("api {api_scheme}://{}", addresses.api));
    print_state(format_args!("peer {}", addresses.peer));
    let stop = CancellationToken::new();
    let ready = node.ready();
    let running = Box::pin(node.run(stop.clone()));
    tokio::pin!(running, ready);
    let mut is_ready = false;
    loop {
        tokio::select! {
            outcome = &mut running => match outcome {
                Err(error) if error.is::<MembershipExpired>() => {
                    if stop.is_cancelled() {
                        return Ok(());
                    }
                    announce(log_format, "this node is no longer a member; joining again");
                    return Err(restart());
                }
                outcome => return Ok(outcome?),
            },
            () = &mut ready, if !is_ready => {
                is_ready = true;
                print_state("ready");
            }
            () = signals.wait_for_stop() => {
                if stop.is_cancelled() {
                    announce(log_format, "second signal: stopping at once");
                    exit(1);
                }
                announce(log_format, "draining; a second signal stops the node at once");
                stop.cancel();
            }
        }
    }
}

/// Replaces this process by a new one with the same arguments. Returns only if that fails.
fn restart() -> CliError {
    // The path is gone if a package has replaced the executable.
    let program = std::env::current_exe().ok().filter(|path| path.is_file()).unwrap_or_else(|| "/proc/self/exe".into());
    let error = Command::new(program).args(std::env::args_os().skip(1)).exec();
    CliError::internal(format!("the node cannot restart itself to join again: {error}"))
}

/// Tells the operator why the node stops, as text or as a line of a JSON log.
fn announce(log_format: LogFormat, text: &str) {
    match log_format {
        LogFormat::Text => output::print_note(text),
        LogFormat::Json => tracing::info!("{text}"),
    }
}

/// Prints a line to standard output. Errors are ignored: the node must run even if its output goes to a full disk.
fn print_state(text: impl std::fmt::Display) {
    let _failed = output::print_line(text).is_err();
}
