//! The traits that a runtime implements, and the data that they exchange.
//!
//! There are two stages, because their costs differ by orders of magnitude: `prepare` runs once per version and node
//! (compile, map, unpack), `call` once per call. Instances belong to the runtime, because only the runtime knows when
//! a guest has finished: `docs/internals/design/wasm.md`.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use async_trait::async_trait;
use onrush_invoke::{Body, Invocation, InvokeError};
use onrush_stats::RefusedRequest;
use onrush_types::{
    Code, Digest, FunctionName, FunctionSpec, InvocationId, LogStream, ManagedRuntime, RuntimeKind, SecretValue,
    VersionNumber,
};

use crate::{CallLife, CommandError, CommandIo, CommandResult, CommandSpec};

/// A version's code, with everything that is needed to prepare it.
#[derive(Clone)]
pub struct Artifact {
    /// The function's name, for logs and messages.
    pub function: FunctionName,
    /// The version's number.
    pub version: VersionNumber,
    /// A local copy of the code or of its index, verified against `digest`.
    pub path: PathBuf,
    /// The code's digest.
    pub digest: Digest,
    /// Verified local copies of the further artifacts of `spec`, such as the layers of an image.
    pub files: BTreeMap<Digest, PathBuf>,
    /// The version's limits and settings.
    pub spec: Arc<FunctionSpec>,
    /// Environment variables in addition to those of `spec`.
    pub secrets: Vec<(String, SecretValue)>,
    /// Receives the function's output.
    pub log: Arc<dyn GuestLog>,
}

/// Receives the output of guests. Must not block: a full ring buffer drops its oldest line.
pub trait GuestLog: Send + Sync {
    /// Takes one line, without its line end.
    fn line(&self, invocation: Option<InvocationId>, stream: LogStream, text: &str);

    /// Takes a request of the function that was refused for lack of capacity.
    fn count_refusal(&self, _request: RefusedRequest<'_>) {}

    /// How many segments of a request's path a line may show, because no route names them like a credential.
    fn count_public_segments(&self, _path: &str) -> usize {
        usize::MAX
    }
}

/// What the wheels for a Python must fit. A field is empty if it is not known.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PythonPlatform {
    /// Such as `3.11.2`.
    pub version: String,
    /// `musl`, or such as `glibc 2.36`.
    pub c_library: String,
}

/// What an artifact contains.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Inspection {
    /// The world that it targets, such as `wasi:http/proxy@0.2`.
    pub world: String,
    /// The names of its exports, for people.
    pub exports: Vec<String>,
}

/// Why an artifact cannot be prepared.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PrepareError {
    /// The artifact can never run. The text says what it is and what is expected.
    #[error("{0}")]
    Unfit(String),
    /// The platform failed, or is out of capacity. A later attempt may succeed.
    #[error("{0}")]
    Failed(String),
}

impl PrepareError {
    /// The error code for clients.
    pub const fn code(&self) -> Code {
        match self {
            Self::Unfit(_) => Code::BadRequest,
            Self::Failed(_) => Code::Internal,
        }
    }
}

/// Selects the threads that a call computes on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum CallPriority {
    /// The threads of most guests.
    #[default]
    Normal,
    /// Threads that the operating system prefers, for namespaces with few calls while other namespaces or asynchronous
    /// calls keep the node busy.
    Express,
}

/// The worker's accounting for one call. The runtime holds it until the guest has finished, and then drops it: once
/// the reply and the background work have ended, the deadline has passed, or the call is stopped (P8).
///
/// A runtime allocates memory for a call only after the first successful [`Permit::poll_compute`].
pub trait Permit: Send {
    /// Waits until the call's turn in the queue has come, without taking the compute slot. Calls wait here in the task
    /// of their connection, so that none of them waits on a guest thread. The first [`Permit::poll_compute`] returns
    /// the outcome of the wait.
    fn poll_turn(&mut self, _: &mut Context<'_>) -> Poll<CallPriority> {
        Poll::Ready(CallPriority::Normal)
    }

    /// Acquires a compute slot, which is held until [`Permit::pause`]. Called before the guest starts and each time
    /// before it resumes. Wakes the task when there is an answer.
    ///
    /// # Errors
    /// The call was refused while it waited for its start: nothing of it has run. A call that has started gets no
    /// error.
    fn poll_compute(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), InvokeError>>;

    /// Releases the compute slot to other calls, because the guest waits for I/O or yields at an epoch tick.
    fn pause(&mut self);

    /// The call starts to compute only now, although it has had its slot for some time.
    fn start_clock(&mut self) {}

    /// Whether calls of other functions run on this node.
    fn has_rivals(&self) -> bool {
        false
    }

    /// Reports whether the call needs a core although it has no slot: it waits for an instance that is busy or
    /// starting, or a process computes for it. Such a call counts as load, so that gateways spread a burst.
    fn set_needs_core(&mut self, _needs_core: bool) {}
}

/// A permit without accounting.
impl Permit for () {
    fn poll_compute(&mut self, _: &mut Context<'_>) -> Poll<Result<(), InvokeError>> {
        Poll::Ready(Ok(()))
    }

    fn pause(&mut self) {}
}

/// A permit without limits, whose reference count tells how many calls are in flight.
impl Permit for Arc<()> {
    fn poll_compute(&mut self, _: &mut Context<'_>) -> Poll<Result<(), InvokeError>> {
        Poll::Ready(Ok(()))
    }

    fn pause(&mut self) {}
}

/// Downloads compiled code from other nodes of the cluster.
#[async_trait]
pub trait CodePeers: Send + Sync {
    /// Writes the compiled code of this name to `target`, if another node has it. Returns true only for code that a
    /// key of the cluster proves to be from one of its nodes, because the runtime executes it unchecked. Without such
    /// keys, only a runtime that knows the hashes of its files gets peers.
    async fn fetch(&self, name: &str, target: &Path) -> bool;
}

/// A file of compiled code on this node.
#[derive(Debug)]
pub struct CompiledFile {
    /// Opened for reading.
    pub file: std::fs::File,
    /// The sha256 that was recorded when the code was compiled.
    pub digest: Digest,
}

/// Executes functions of one kind.
#[async_trait]
pub trait Runtime: Send + Sync {
    /// The kind of functions that it executes.
    fn kind(&self) -> RuntimeKind;

    /// Examines an artifact without running it. Finds nothing if only [`Runtime::prepare`] can tell what it is.
    ///
    /// # Errors
    /// [`PrepareError::Unfit`] says what is wrong with it.
    async fn inspect(&self, _path: PathBuf) -> Result<Inspection, PrepareError> {
        Ok(Inspection::default())
    }

    /// Downloads what the runtime itself needs for a version. [`Runtime::prepare`] does that too, but a worker calls
    /// this first, so that a slow download delays no other version.
    ///
    /// # Errors
    /// Why the download has failed.
    async fn install(&self, _spec: &FunctionSpec) -> Result<(), PrepareError> {
        Ok(())
    }

    /// Compiles or unpacks a version. Slow, so it runs once per version and off the threads that serve sockets. Later
    /// calls with the same digest load what the first one left on disk.
    ///
    /// # Errors
    /// See [`PrepareError`].
    async fn prepare(&self, artifact: Artifact) -> Result<Arc<dyn Prepared>, PrepareError>;

    /// Runs a one-off command in a sandbox of the version, which need not be deployed. None of its processes is left
    /// when this returns. The artifact's log gets its output too.
    ///
    /// # Errors
    /// See [`CommandError`].
    async fn run_command(&self, _artifact: Artifact, _command: &CommandSpec, _io: &mut CommandIo) -> CommandResult {
        Err(CommandError::failed(Code::BadRequest, "only programs can run commands"))
    }

    /// The installed interpreter that serves a managed runtime without a base image, with its real version.
    async fn find_interpreter(&self, _wanted: ManagedRuntime) -> Option<ManagedRuntime> {
        None
    }

    /// The platform of the installed Python that serves a managed runtime without a base image.
    async fn describe_python(&self, _wanted: ManagedRuntime) -> Option<PythonPlatform> {
        None
    }

    /// The full version of the installed Node.js, such as `20.19.2`.
    async fn node_version(&self) -> Option<String> {
        None
    }

    /// Sets the nodes to ask for compiled code before compiling. Without this call each node compiles for itself.
    fn use_peers(&self, _peers: Arc<dyn CodePeers>) {}

    /// The compiled code of this name, for another node of the cluster.
    async fn compiled(&self, _name: &str) -> Option<CompiledFile> {
        None
    }

    /// Shuts down gracefully what outlives single calls, such as warm processes. The last call on a runtime.
    async fn shut_down(&self) {}
}

/// What the instances of a version have used.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Usage {
    /// Processor time.
    pub computing: Duration,
    /// The resident memory of processes, or the linear memory of guests, now.
    pub memory_bytes: u64,
    /// `None` for guests inside the node's process.
    pub processes: Option<ProcessUsage>,
}

/// What the processes of a version have used. They compute without a slot.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ProcessUsage {
    /// How long their threads have computed, or waited for a core.
    pub runnable: Duration,
    /// The processor time of a recent call.
    pub call_cost: Duration,
}

/// A version that is ready for calls.
#[async_trait]
pub trait Prepared: Send + Sync {
    /// Serves one call on a fresh or a reused instance, once the permit allows it. Returns the reply as soon as the
    /// guest has sent its head; the body streams. Only [`CallLife::run`] calls this.
    ///
    /// The guest is terminated when the deadline passes, or when `life` is stopped. If the future or the body is
    /// dropped, `life` already says whether the call goes on.
    ///
    /// # Errors
    /// `function_failed` for traps, `deadline_exceeded`, `overloaded` if there is no free instance.
    async fn call(
        &self,
        call: Invocation,
        permit: Box<dyn Permit>,
        life: Arc<CallLife>,
    ) -> Result<http::Response<Body>, InvokeError>;

    /// The maximum number of concurrent calls. It may follow how much the calls compute.
    fn capacity(&self) -> usize;

    /// The most that [`Prepared::capacity`] can be. Open streams count against this.
    fn max_capacity(&self) -> usize {
        self.capacity()
    }

    /// What its instances have used since the last time that this was called.
    fn take_usage(&self) -> Usage {
        Usage::default()
    }

    /// Prewarms an instance where a start takes much longer than a call, and waits until it can serve.
    ///
    /// # Errors
    /// The reason why the instance does not start.
    async fn start_one(&self) -> Result<(), PrepareError> {
        Ok(())
    }

    /// Finds out whether an instance can start on this node, unless one has. Keeps no instance for that.
    ///
    /// # Errors
    /// The reason why the instance does not start.
    async fn check_start(&self) -> Result<(), PrepareError> {
        Ok(())
    }

    /// Whether a call runs, also after the head of its response.
    fn has_calls(&self) -> bool {
        false
    }

    /// Says whether a newer version gets the calls that this one had. If so, this one keeps no idle instance ready.
    fn set_replaced(&self, _is_replaced: bool) {}

    /// Why the last start of an instance failed, if no instance runs.
    fn start_failure(&self) -> Option<String> {
        None
    }
}
