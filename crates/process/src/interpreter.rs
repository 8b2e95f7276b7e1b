//! The interpreters of managed runtimes that are installed on a node.

use std::{
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use onrush_types::{Language, ManagedRuntime};
use tokio::process::Command;

/// Where programs without an image find executables.
pub(crate) const HOST_PATH: &str = "/usr/local/bin:/usr/bin:/bin:/opt/bin";

const VERSION_TIMEOUT: Duration = Duration::from_secs(10);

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
    let mut command = Command::new(find_executable(wanted)?);
    command.arg("--version").env_clear().stdin(Stdio::null()).kill_on_drop(true);
    let output = tokio::time::timeout(VERSION_TIMEOUT, command.output()).await.ok()?.ok()?;
    // `Python 3.11.2` or `v18.19.0`.
    let text = String::from_utf8(output.stdout).ok()?;
    let number = text.trim_start_matches("Python 3.").trim_start_matches('v').split('.').next()?;
    Some(ManagedRuntime { version: Some(number.parse().ok()?), ..wanted })
}
