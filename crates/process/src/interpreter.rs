//! The interpreters of managed runtimes that are installed on a node.

use std::{
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use onrush_runtime::PythonPlatform;
use onrush_sandbox::bound_own_time;
use onrush_types::{Language, ManagedRuntime};
use rustix::process::Pid;
use tokio::process::Command;

/// Where programs without an image find executables.
pub(crate) const HOST_PATH: &str = "/usr/local/bin:/usr/bin:/bin:/opt/bin";

/// Does not count waits for a core.
const VERSION_TIMEOUT: Duration = Duration::from_secs(10);

/// Prints two lines, such as `3.11.2` and `glibc 2.36`.
const DESCRIBE_PYTHON: &str = r"
import os, sys
print(*sys.version_info[:3], sep='.')
print('musl' if 'ld-musl' in open('/proc/self/maps').read() else os.confstr('CS_GNU_LIBC_VERSION') or '')
";

/// The name of a language's interpreter without a version.
pub(crate) const fn executable_name(language: Language) -> &'static str {
    match language {
        Language::Python => "python3",
        Language::Node => "node",
    }
}

/// The executable of this version if there is one, otherwise the default of the language.
pub(crate) fn find_executable(wanted: ManagedRuntime) -> Option<PathBuf> {
    let exact = (wanted.language == Language::Python && wanted.version.is_some()).then(|| wanted.to_string());
    let mut names = exact.as_deref().into_iter().chain([executable_name(wanted.language)]);
    names.find_map(|name| HOST_PATH.split(':').map(|folder| Path::new(folder).join(name)).find(|path| path.is_file()))
}

/// The version of the executable that [`find_executable`] finds.
pub(crate) async fn find_version(wanted: ManagedRuntime) -> Option<ManagedRuntime> {
    // `Python 3.11.2` or `v18.19.0`.
    let text = run(wanted, &["--version"]).await?;
    let number = text.trim_start_matches("Python 3.").trim_start_matches('v').split('.').next()?;
    Some(ManagedRuntime { version: Some(number.parse().ok()?), ..wanted })
}

/// Such as `18.19.0`.
pub(crate) async fn find_node_version() -> Option<String> {
    let text = run(ManagedRuntime { language: Language::Node, version: None }, &["--version"]).await?;
    Some(text.trim().trim_start_matches('v').to_owned())
}

/// What wheels for the Python that [`find_executable`] finds must fit.
pub(crate) async fn describe_python(wanted: ManagedRuntime) -> Option<PythonPlatform> {
    let text = run(wanted, &["-I", "-S", "-c", DESCRIBE_PYTHON]).await?;
    let (version, c_library) = text.split_once('\n')?;
    Some(PythonPlatform { version: version.to_owned(), c_library: c_library.trim().to_owned() })
}

/// The output of an interpreter.
async fn run(wanted: ManagedRuntime, arguments: &[&str]) -> Option<String> {
    let mut command = Command::new(find_executable(wanted)?);
    command.args(arguments).env_clear().stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());
    let child = command.kill_on_drop(true).spawn().ok()?;
    let pid = child.id().and_then(|id| i32::try_from(id).ok()).and_then(Pid::from_raw);
    String::from_utf8(bound_own_time(pid, VERSION_TIMEOUT, child.wait_with_output()).await?.ok()?.stdout).ok()
}
