//! `serve`: runs a single component or script without a cluster. Also the hidden command that compiles a component.

use std::{
    io::{self, IsTerminal as _},
    path::{Path, PathBuf},
    pin::pin,
    sync::{Arc, mpsc},
    task::{Context, Poll},
    thread,
    time::Duration,
};

use onrush_gateway::{Gateway, StandaloneFunction};
use onrush_invoke::{CallTarget, Invocation, Invoke, InvokeError, LoadReport, Reached, Reply};
use onrush_js::JsRuntime;
use onrush_js_bundle::{BundleOptions, Engine};
use onrush_node::{
    open_local_state,
    telemetry::{self, LogFormat},
};
use onrush_project::{ScratchDirectory, artifact, code_cache_folder};
use onrush_runtime::{Artifact, CallLife, GuestLog, Permit, PrepareError, Prepared, Runtime as _};
use onrush_server::BoundServer;
use onrush_store_api::{ClusterState, SignedObjects};
use onrush_types::{
    ArtifactRef, Code, DEFAULT_NAMESPACE, FunctionName, FunctionSpec, InvocationId, Label, Limits, LogStream, Revision,
    RuntimeKind, VersionNumber,
};
use onrush_wasm::WasmRuntime;
use tokio::{
    runtime::{Builder, Handle},
    sync::{OwnedSemaphorePermit, Semaphore},
};
use tokio_util::sync::CancellationToken;

use super::signals::SignalHandlers;
use crate::{
    args::{CompileComponentArgs, ServeArgs},
    error::CliError,
    exit::exit,
    output,
};

/// Maximum number of log lines that wait for the terminal. Further lines are dropped.
const MAX_QUEUED_LINES: usize = 1_024;

pub(super) fn compile(args: CompileComponentArgs) -> ! {
    exit(onrush_wasm::compile_component(args.arguments))
}

pub(super) fn run(args: ServeArgs) -> Result<(), CliError> {
    // Guests run on their own threads, so that they never block the threads that serve sockets.
    // As in a node, calls that start and calls that continue alternate.
    let guests = Builder::new_multi_thread().thread_name("guest").global_queue_interval(2).enable_all().build()?;
    let io = super::io_runtime::create(0)?;
    let outcome = io.block_on(serve(args, guests.handle().clone()));
    guests.shutdown_background();
    outcome
}

async fn serve(args: ServeArgs, guests: Handle) -> Result<(), CliError> {
    let mut signals = SignalHandlers::install()?;
    // The file is checked before the port is bound, because it is the more frequent mistake.
    let scratch = ScratchDirectory::new("serve")?;
    let code = read_code(&args.file, scratch.path())?;
    let config = onrush_gateway::Config::default();
    onrush_system::raise_open_file_limit();
    let server = BoundServer::bind(config.server.clone(), args.addr);
    let server = server.map_err(|error| CliError::new(Code::Conflict, format!("--addr: {error}")))?;
    let state =
        if args.stores.is_empty() { None } else { Some(open_local_state(scratch.path().join("objects")).await?) };
    let preparing = prepare(&args, code, guests, scratch.path().join("compiled"), state.as_ref());
    let standalone = tokio::select! {
        standalone = explain_delay(&args.file, preparing, print_on_terminal) => standalone?,
        () = signals.wait_for_stop() => return Ok(()),
    };
    let mut gateway = Gateway::standalone(config, standalone);
    if let Some(ClusterState { objects: Some(objects), keys, clock, .. }) = state {
        gateway = gateway.with_objects(SignedObjects::new(objects, keys, clock));
    }
    // Scripts expect this to be the first line on standard error, so logging starts after it.
    output::print_note(format_args!("Serving HTTP on http://{}/", server.local_addr()));
    telemetry::init_logs("warn", LogFormat::Text)?;
    let drain = CancellationToken::new();
    let force = CancellationToken::new();
    let serving = gateway.serve(server.into_any(), drain.clone(), force.clone());
    tokio::pin!(serving);
    loop {
        tokio::select! {
            _ = &mut serving => return Ok(()),
            () = signals.wait_for_stop() => {
                // The first signal drains the gateway, the second one stops it at once.
                if drain.is_cancelled() {
                    force.cancel();
                }
                drain.cancel();
            }
        }
    }
}

/// The artifact of the function.
struct ServedCode {
    runtime: RuntimeKind,
    id: ArtifactRef,
    path: PathBuf,
}

fn read_code(file: &Path, scratch: &Path) -> Result<ServedCode, CliError> {
    if !onrush_js_bundle::is_script(file) {
        return Ok(ServedCode { runtime: RuntimeKind::Wasm, id: artifact::read(file)?.id, path: file.to_owned() });
    }
    let on_snapshots = BundleOptions { engine: Some(Engine::Snapshot), ..BundleOptions::default() };
    let bundle = artifact::bundle(file, &on_snapshots, &output::print_note).map_err(|error| {
        let chosen = onrush_js_bundle::bundle(file, &BundleOptions::default());
        let Some(why) = chosen.ok().and_then(|bundle| bundle.why_v8) else { return CliError::from(error) };
        let remedy = "`serve` has only the snapshot engine, so run `onrush dev`, and `onrush deploy` the file";
        CliError::bad_request(format!("this script needs the engine v8, because {why}; {remedy}"))
    })?;
    let path = scratch.join("bundle");
    std::io::copy(&mut bundle.open()?, &mut std::fs::File::create(&path)?)?;
    Ok(ServedCode { runtime: RuntimeKind::Js, id: bundle.id, path })
}

/// Prints why nothing happens yet, if compiling takes long.
async fn explain_delay<T>(file: &Path, preparing: impl Future<Output = T>, print: impl FnOnce(&str)) -> T {
    let mut preparing = pin!(preparing);
    if let Ok(prepared) = tokio::time::timeout(Duration::from_secs(1), preparing.as_mut()).await {
        return prepared;
    }
    print(&format!("compiling {}...", file.display()));
    preparing.await
}

/// Prints only to a terminal, because scripts expect `Serving` as the first line.
fn print_on_terminal(note: &str) {
    if io::stderr().is_terminal() {
        output::print_note(note);
    }
}

/// Compiles the function and prepares it for the gateway.
async fn prepare(
    args: &ServeArgs,
    code: ServedCode,
    guests: Handle,
    cache_dir: PathBuf,
    state: Option<&ClusterState>,
) -> Result<StandaloneFunction, CliError> {
    let spec = FunctionSpec {
        limits: Limits { timeout: args.timeout, reuse: args.reuse, ..Limits::default() },
        environment: args.env.iter().cloned().collect(),
        egress: args.egress.clone(),
        stores: args.stores.clone(),
        ..FunctionSpec::new(code.runtime, code.id)
    };
    let problems: Vec<_> = spec.problems().iter().map(ToString::to_string).collect();
    if !problems.is_empty() {
        return Err(CliError::Usage(problems.join("; ")));
    }
    let limits = spec.limits.clone();
    let function = FunctionName::new(parse_label(DEFAULT_NAMESPACE)?, parse_label("served")?);
    let target = CallTarget::new(function.clone(), VersionNumber(1), Revision(0));
    let egress = onrush_wasm::EgressConfig {
        allow_networks: args.allow_networks.clone(),
        ..onrush_wasm::EgressConfig::default()
    };
    let config = onrush_wasm::Config { egress, user_cache: code_cache_folder(), ..onrush_wasm::Config::default() };
    let runtime = WasmRuntime::new(config, guests, cache_dir);
    let runtime = runtime.map_err(|error| CliError::internal(error.to_string()))?;
    if let Some(state) = state {
        runtime.use_state(state.clone());
    }
    let artifact = Artifact {
        files: Default::default(),
        function,
        version: target.version,
        path: code.path,
        digest: code.id.digest,
        spec: Arc::new(spec),
        secrets: Vec::new(),
        log: Arc::new(TerminalLog::new()),
    };
    let invalid = |error: PrepareError| CliError::new(error.code(), format!("{}: {error}", args.file.display()));
    let prepared = match code.runtime {
        RuntimeKind::Js => JsRuntime::new(Arc::clone(&runtime), onrush_js::engine_source()).prepare(artifact).await,
        RuntimeKind::Wasm | RuntimeKind::Process | RuntimeKind::Static => runtime.prepare(artifact).await,
    };
    let prepared = prepared.map_err(invalid)?;
    let permits = Arc::new(Semaphore::new(prepared.capacity()));
    Ok(StandaloneFunction {
        invoke: Arc::new(LocalFunction { prepared, permits, node: "serve".into(), _runtime: runtime }),
        target,
        limits,
    })
}

fn parse_label(text: &str) -> Result<Label, CliError> {
    text.parse().map_err(|error| CliError::internal(format!("{error}")))
}

/// Runs calls of the component. Calls over its capacity wait until their deadline.
struct LocalFunction {
    prepared: Arc<dyn Prepared>,
    permits: Arc<Semaphore>,
    node: Arc<str>,
    /// Kept alive, because its timer ends guests that exceed their time limit.
    _runtime: Arc<WasmRuntime>,
}

#[async_trait::async_trait]
impl Invoke for LocalFunction {
    async fn invoke(&self, call: Invocation) -> Result<Reply, InvokeError> {
        let permit = call.deadline.bound(Arc::clone(&self.permits).acquire_owned()).await;
        let permit = permit.map_err(|_| InvokeError::deadline(Reached::NotSent, "no instance was free in time"))?;
        let permit = permit.map_err(|_| InvokeError::refused(Code::Unavailable, "shutting down"))?;
        let response = CallLife::new().run(&*self.prepared, call, Box::new(CallPermit { _permit: permit })).await?;
        Ok(Reply { response, node: Arc::clone(&self.node), load: LoadReport::default() })
    }
}

/// A permit for a call. All calls belong to one function, so they may compute at any time.
struct CallPermit {
    _permit: OwnedSemaphorePermit,
}

impl Permit for CallPermit {
    fn poll_compute(&mut self, _: &mut Context<'_>) -> Poll<Result<(), InvokeError>> {
        Poll::Ready(Ok(()))
    }

    fn pause(&mut self) {}
}

/// Prints what the guest writes, on a thread of its own, so that the guest never waits for the terminal.
struct TerminalLog(mpsc::SyncSender<String>);

impl TerminalLog {
    fn new() -> Self {
        let (sender, lines) = mpsc::sync_channel::<String>(MAX_QUEUED_LINES);
        thread::spawn(move || lines.iter().for_each(output::print_note));
        Self(sender)
    }
}

impl GuestLog for TerminalLog {
    fn line(&self, _invocation: Option<InvocationId>, stream: LogStream, text: &str) {
        let stream = match stream {
            LogStream::Stdout => "stdout",
            LogStream::Stderr => "stderr",
            LogStream::Platform => "platform",
        };
        // Drops the line if the queue is full, because the terminal is slower than the guest.
        drop(self.0.try_send(format!("{stream} | {text}")));
    }
}

#[cfg(test)]
mod tests {
    use tokio::{sync::oneshot, time::timeout};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_slow_compilation_is_reported_while_it_runs() {
        let file = Path::new("large.wasm");
        // This compilation ends only after its note.
        let (sender, slow) = oneshot::channel::<String>();
        let explained = explain_delay(file, slow, |note| sender.send(note.to_owned()).unwrap());
        let printed = timeout(Duration::from_secs(2), explained).await.unwrap().unwrap();
        assert_eq!(printed, "compiling large.wasm...");

        let mut is_printed = false;
        explain_delay(file, std::future::ready(()), |_| is_printed = true).await;
        assert!(!is_printed, "a fast compilation needs no note");
    }
}
