//! Scripts whose engine is a program. Unlike a user's server, such a program is the platform's own, so it reports
//! failures, and says to which call each of its requests and lines belongs. Its side is in `crates/js/library/v8`.

mod call_token; // the header that names a call
mod engine_cache; // the bounded folder for compiled code
mod engine_call; // a call, until its background work has ended
mod headers; // the headers between the node and the engine
mod tagged_log; // lines that name their call

use std::{
    ffi::OsString, io, os::unix::process::ExitStatusExt as _, path::PathBuf, process::ExitStatus, time::Duration,
};

use onrush_sandbox::{ENGINE_CACHE, ENGINE_PATH, Sandbox, SandboxEngine};
use onrush_types::FunctionSpec;
use rustix::process::Signal;
use tempfile::TempDir;

use self::engine_cache::EngineCache;
pub(crate) use self::{
    call_token::CallTokens,
    engine_call::call_engine,
    headers::{encode_location, fail_fetch, hide_coding, refuse_stopped, restore_length, restore_request},
    tagged_log::TaggedLog,
};
use crate::entry_point::EntryPoint;

/// What a process may use beside the function's `memory`: the engine's own data, and its young objects.
const ENGINE_BYTES: u64 = 96 << 20;

/// The time for the top level of the modules, unless the function sets `start-timeout`.
const START_TIMEOUT: Duration = Duration::from_secs(10);

/// A script with the program that runs it.
pub struct ScriptProgram {
    /// The engine, on the host.
    pub executable: PathBuf,
    /// The working directory, from [`ProcessRuntime::create_folder`](crate::ProcessRuntime::create_folder). A sandbox
    /// cannot change it.
    pub folder: TempDir,
    /// The whole environment, except for the proxy of a sandbox and `XDG_CACHE_HOME`. The processes of the version
    /// share that folder.
    pub variables: Vec<(String, String)>,
    /// The arguments of one process.
    pub arguments: Box<dyn Fn(ScriptPorts) -> Vec<String> + Send + Sync>,
    /// With `streaming`: how long a call may go on after its response.
    pub stream_idle: Duration,
}

/// The ports of a process, on 127.0.0.1.
#[derive(Debug, Clone, Copy)]
pub struct ScriptPorts {
    /// Where it must listen for calls.
    pub calls: u16,
    /// Where it sends all its requests, as to a proxy.
    pub node: u16,
}

/// A script on this node.
pub(crate) struct PreparedScript {
    pub(crate) program: ScriptProgram,
    pub(crate) tokens: CallTokens,
    pub(crate) cache: EngineCache,
    /// The function's own `memory`.
    memory: u64,
}

impl PreparedScript {
    /// Blocks.
    pub(crate) fn new(program: ScriptProgram, cache: TempDir, spec: &FunctionSpec) -> io::Result<Self> {
        let cache = EngineCache::new(cache, program.folder.path())?;
        Ok(Self { program, tokens: CallTokens::new(spec.limits.timeout), cache, memory: spec.limits.memory })
    }

    pub(crate) fn for_sandbox(&self) -> SandboxEngine<'_> {
        SandboxEngine { executable: &self.program.executable, cache: self.cache.path() }
    }

    pub(crate) fn entry_point(&self, sandbox: &Sandbox) -> EntryPoint {
        let (executable, cache) = match sandbox {
            Sandbox::Confined(_) => (OsString::from(ENGINE_PATH), ENGINE_CACHE.to_owned()),
            Sandbox::Unconfined | Sandbox::InspectOnly => {
                (self.program.executable.clone().into(), self.cache.path().display().to_string())
            }
        };
        let mut defaults = self.program.variables.clone();
        defaults.push(("XDG_CACHE_HOME".to_owned(), cache));
        let directory = sandbox.task_root(self.program.folder.path()).to_owned();
        EntryPoint { words: vec![executable], directory, defaults, name: "the engine".to_owned() }
    }

    /// Why a process has ended that has used too much memory.
    pub(crate) fn describe_memory_limit(&self) -> String {
        format!("it exceeded its memory limit of {} MiB", self.memory >> 20)
    }
}

/// Whether V8 has ended its process because the heap is full. A sandbox reports a signal as shells do.
pub(crate) fn is_out_of_heap(status: ExitStatus) -> bool {
    status.signal().or(status.code().map(|code| code - 128)) == Some(Signal::TRAP.as_raw())
}

/// The spec of the server that runs a script.
pub(crate) fn server_spec(script: &FunctionSpec) -> FunctionSpec {
    let mut spec = script.clone();
    spec.process.http = true;
    spec.process.start_timeout.get_or_insert(START_TIMEOUT);
    // The engine exits as soon as the work of `waitUntil` is done.
    spec.process.stop_timeout = Some(spec.limits.timeout);
    spec.limits.memory += ENGINE_BYTES;
    // These are for the script, and must not configure its engine.
    spec.environment.clear();
    spec
}
