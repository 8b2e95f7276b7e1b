//! Compiles a component in a child process, which has limits of time and memory.
//!
//! wasmtime's security guarantees do not cover what its compiler does with hostile input. So the `onrush` binary
//! compiles in a process that can be killed.

use std::{
    ffi::OsString,
    io::Write,
    os::unix::process::ExitStatusExt,
    path::{Path, PathBuf},
    process::Stdio,
    thread::available_parallelism,
    time::Duration,
};

use onrush_runtime::PrepareError;
use rustix::process::{Resource, Rlimit, setrlimit};
use tokio::{io::AsyncReadExt, process::Command};
use tracing::warn;
use wasmtime::Engine;

use crate::{
    Config,
    background::{COMPILER_NICENESS, lower_priority, should_give_way},
    code_cache,
    compile_clock::wait_until_used,
    engines::{InterruptMethod, World, compiler_engine},
    inspect,
};

/// The exit status for a component that is at fault (`EX_DATAERR`).
const UNFIT: u8 = 65;

/// The number that POSIX defines.
const SIGTERM: i32 = 15;

/// The argument that requests code without epoch checks.
const WITHOUT_EPOCHS: &str = "bare";

/// The argument that requests a low priority.
const LOW_PRIORITY: &str = "nice";

/// Compiles `source` to `target` with `PROGRAM compile-component`, see [`compile_component`].
pub(crate) async fn compile_in_child(
    program: &Path,
    method: InterruptMethod,
    source: &Path,
    target: &Path,
    config: &Config,
) -> Result<(), PrepareError> {
    let mut child = Command::new(program)
        .arg("compile-component")
        .args([source, target])
        .arg(config.compile_memory.to_string())
        .arg(cpu_seconds(config.compile_time, available_parallelism().map_or(1, usize::from)).to_string())
        .args((method == InterruptMethod::Signals).then_some(WITHOUT_EPOCHS))
        .args(should_give_way(method).then_some(LOW_PRIORITY))
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .map_err(|error| failed(format!("cannot start the compiler {}: {error}", program.display())))?;
    let process = child.id().unwrap_or_default();
    let mut stderr = child.stderr.take().map(|stderr| stderr.take(8 << 10));
    let mut text = String::new();
    let wait = async {
        if let Some(stderr) = &mut stderr {
            stderr.read_to_string(&mut text).await?;
        }
        child.wait().await
    };
    let ended = tokio::select! {
        ended = wait => Some(ended),
        () = wait_until_used(process, config.compile_time) => None,
    };
    let Some(ended) = ended else {
        child.kill().await.unwrap_or_else(|error| warn!(%error, "cannot kill the compiler"));
        return Err(time_limit_error(config));
    };
    let status = ended.map_err(|error| failed(format!("cannot wait for the compiler: {error}")))?;
    let text = text.trim();
    match status.code() {
        Some(0) => Ok(()),
        Some(code) if code == i32::from(UNFIT) => Err(PrepareError::Unfit(text.to_owned())),
        None if status.signal() == Some(SIGTERM) => {
            Err(failed("the compiler was terminated, as happens when the node stops; try again".to_owned()))
        }
        _ => Err(failed(format!(
            "the compiler ended with {status}; the component may need more than {} MiB to compile ([tune.wasm] \
             compile-memory): {text}",
            config.compile_memory >> 20
        ))),
    }
}

/// The CPU time that the compiler may use: more than it can on all cores within `compile_time`, so that the node itself
/// ends one that takes too long, and says why. The limit ends a compiler whose node was killed.
fn cpu_seconds(compile_time: Duration, cores: usize) -> u64 {
    let cores = u64::try_from(cores).unwrap_or(u64::MAX);
    compile_time.as_secs().saturating_add(1).saturating_mul(cores)
}

fn time_limit_error(config: &Config) -> PrepareError {
    failed(format!(
        "compiling took longer than {:?}, not counting waits for a core ([tune.wasm] compile-time)",
        config.compile_time
    ))
}

/// The main function of the child process, with the arguments `IN OUT [BYTES OF MEMORY] [SECONDS OF CPU TIME] [bare]
/// [nice]`. The binary calls it for its hidden subcommand `compile-component`. Returns the exit status.
///
/// The binary has disabled transparent huge pages, as for the node. That is left so, because they round memory up, and
/// the compiler shares that of the node and its functions.
pub fn compile_component(arguments: impl IntoIterator<Item = OsString>) -> u8 {
    let (status, text) = match compile_with_arguments(arguments) {
        Ok(()) => return 0,
        Err(PrepareError::Unfit(text)) => (UNFIT, text),
        Err(PrepareError::Failed(text)) => (1, text),
    };
    // An error here means that the parent has gone.
    writeln!(std::io::stderr(), "{text}").unwrap_or_default();
    status
}

fn compile_with_arguments(arguments: impl IntoIterator<Item = OsString>) -> Result<(), PrepareError> {
    let mut arguments = arguments.into_iter();
    let (Some(source), Some(target)) = (arguments.next(), arguments.next()) else {
        return Err(failed("usage: compile-component IN OUT [MEMORY] [SECONDS] [bare] [nice]".to_owned()));
    };
    for resource in [Resource::As, Resource::Cpu] {
        let Some(limit) = arguments.next() else { break };
        let limit = limit.to_str().and_then(|text| text.parse().ok());
        let limit = limit.ok_or_else(|| failed("invalid MEMORY or SECONDS: expected a number".to_owned()))?;
        setrlimit(resource, Rlimit { current: Some(limit), maximum: Some(limit) })
            .map_err(|error| failed(format!("cannot limit the compiler: {error}")))?;
    }
    let mut method = InterruptMethod::Epochs;
    for argument in arguments {
        match argument.to_str() {
            Some(WITHOUT_EPOCHS) => method = InterruptMethod::Signals,
            Some(LOW_PRIORITY) => lower_priority(COMPILER_NICENESS),
            _ => return Err(failed("invalid last argument: expected `bare`, `nice` or none".to_owned())),
        }
    }
    let bytes = inspect::read_artifact(Path::new(&source), u64::MAX)?;
    // The code of an interpreter is a core module without an entry point.
    let world = if wasmparser::Parser::is_core_wasm(&bytes) { World::P2 } else { inspect::inspect(&bytes)?.world };
    let engine = compiler_engine(world, method).map_err(|error| failed(format!("{error:#}")))?;
    compile_to_file(&engine, &bytes, &PathBuf::from(target))
}

/// Compiles a component or a module, and writes the code to `target`.
pub(crate) fn compile_to_file(engine: &Engine, bytes: &[u8], target: &Path) -> Result<(), PrepareError> {
    let is_component = wasmparser::Parser::is_component(bytes);
    let code = if is_component { engine.precompile_component(bytes) } else { engine.precompile_module(bytes) };
    let code = code.map_err(|error| PrepareError::Unfit(format!("{error:#}")))?;
    let write = || code_cache::create_private(target)?.write_all(&code);
    write().map_err(|error| failed(format!("cannot write {}: {error}", target.display())))
}

fn failed(text: String) -> PrepareError {
    PrepareError::Failed(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_compiler_on_all_cores_reaches_the_time_limit_before_that_of_the_processor() {
        for cores in [1, 8, 64] {
            for seconds in [0.2, 10.0, 10.9] {
                let compile_time = Duration::from_secs_f64(seconds);
                let used = compile_time * u32::try_from(cores).unwrap();
                assert!(Duration::from_secs(cpu_seconds(compile_time, cores)) > used, "{cores} cores, {seconds} s");
            }
        }
    }
}
