//! What the processes of a version execute: `bootstrap`, a command, the client of a managed runtime, or an image's own
//! command.

use std::{
    ffi::OsString,
    path::{Path, PathBuf},
};

use onrush_runtime::{CommandLine, PrepareError};
use onrush_sandbox::Sandbox;
use onrush_types::{FunctionSpec, LAMBDA_PREFIX, Language, ManagedRuntime};
use serde::Deserialize;

use crate::{
    interpreter::{HOST_PATH, executable_name, find_executable},
    package::{BOOTSTRAP, EXTENSIONS_FOLDER},
    version_files::{UnpackedImage, VersionFiles},
};

/// Docker's default.
const IMAGE_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Where AWS's base images have their SDKs.
const LAMBDA_RUNTIME_DIR: &str = "/var/runtime";

/// What only a shell would understand in a command.
const SHELL_SIGNS: &[char] = &['\n', '"', '#', '$', '&', '\'', '(', ')', '*', ';', '<', '>', '?', '\\', '`', '|', '~'];

/// The command of a version, as its processes see it.
pub(crate) struct EntryPoint {
    /// The program and its arguments; never empty.
    pub(crate) words: Vec<OsString>,
    pub(crate) directory: PathBuf,
    /// Variables that the function's own ones override.
    pub(crate) defaults: Vec<(String, String)>,
    /// What messages call it.
    pub(crate) name: String,
}

/// Lambda's setting `ImageConfig`.
#[derive(Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct ImageOverrides {
    entry_point: Vec<String>,
    command: Vec<String>,
    working_directory: String,
}

impl EntryPoint {
    pub(crate) fn new(spec: &FunctionSpec, files: &VersionFiles, sandbox: &Sandbox) -> Result<Self, PrepareError> {
        let process = &spec.process;
        let mut entry = Self { words: Vec::new(), directory: "/".into(), defaults: Vec::new(), name: String::new() };
        entry.set("PATH", if files.image.is_some() { IMAGE_PATH } else { HOST_PATH });
        entry.set("LANG", "C.UTF-8");
        if let Some(image) = &files.image {
            entry.use_image(image, spec);
        }
        if let Some(package) = &files.package {
            entry.directory = sandbox.task_root(package.root()).to_owned();
            entry.words = vec![entry.directory.join(BOOTSTRAP).into()];
            BOOTSTRAP.clone_into(&mut entry.name);
        }

        if let Some(managed) = process.managed {
            let dependencies = files.dependencies.as_ref().map(|folder| sandbox.dependencies_root(folder.root()));
            entry.use_managed_runtime(managed, dependencies, files.image.is_some(), sandbox)?;
            if process.container && managed.language == Language::Node {
                entry.set("NODE_ENV", "production");
            }
        }
        if let Some(command) = &process.command {
            if files.image.as_ref().is_some_and(|image| !image.has_shell) {
                let why = "`command` needs /bin/sh, which the image does not have; set CMD in the image instead";
                return Err(PrepareError::Unfit(why.to_owned()));
            }
            entry.words = ["/bin/sh", "-c", &with_exec(command)].map(OsString::from).into();
            "the command".clone_into(&mut entry.name);
        }
        if entry.words.is_empty() {
            let why =
                "the image has no command: set CMD or ENTRYPOINT in its Dockerfile, or `command` for the function";
            return Err(PrepareError::Unfit(why.to_owned()));
        }

        if !files.extensions().is_empty() {
            let script = format!(r#"for it in {EXTENSIONS_FOLDER}/*; do "./$it" & done; exec "$@""#);
            entry.words.splice(..0, ["/bin/sh", "-c", &script, "sh"].map(OsString::from));
        }
        Ok(entry)
    }

    /// Replaces the program with a one-off command, which keeps its folder and its search paths.
    pub(crate) fn use_command(&mut self, line: &CommandLine, files: &VersionFiles) -> Result<(), PrepareError> {
        let has_shell = files.image.as_ref().is_none_or(|image| image.has_shell);
        self.words = match line {
            CommandLine::Run(words) => words.iter().map(OsString::from).collect(),
            CommandLine::BeforeRelease(text) if has_shell => {
                // A line that fails must not be hidden by the next one.
                ["/bin/sh", "-ec", &with_exec(text)].map(OsString::from).into()
            }
            CommandLine::BeforeRelease(text) if text.trim().contains(SHELL_SIGNS) => {
                let why = "the image has no /bin/sh, so the command can be only a program and plain arguments";
                return Err(PrepareError::Unfit(why.to_owned()));
            }
            CommandLine::BeforeRelease(text) => text.split_whitespace().map(OsString::from).collect(),
        };
        let program = self.words.first().ok_or_else(|| PrepareError::Unfit("the command is empty".to_owned()))?;
        self.name = format!("{program:?}");
        Ok(())
    }

    fn set(&mut self, name: &str, value: &str) {
        self.defaults.retain(|(known, _)| known != name);
        self.defaults.push((name.to_owned(), value.to_owned()));
    }

    /// Puts folders in front of a search path.
    fn prepend(&mut self, name: &str, folders: impl IntoIterator<Item = PathBuf>) {
        let known = self.defaults.iter().filter(|(known, _)| known == name).map(|(_, value)| value.clone());
        let folders: Vec<_> = folders.into_iter().map(|folder| folder.display().to_string()).chain(known).collect();
        self.set(name, &folders.join(":"));
    }

    fn use_image(&mut self, image: &UnpackedImage, spec: &FunctionSpec) {
        let overrides = spec.annotations.get(&format!("{LAMBDA_PREFIX}ImageConfig"));
        let overrides: ImageOverrides = overrides.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
        let config = &image.config;
        let entrypoint = if overrides.entry_point.is_empty() { &config.entrypoint } else { &overrides.entry_point };
        let arguments = if overrides.command.is_empty() { &config.arguments } else { &overrides.command };
        self.words = entrypoint.iter().chain(arguments).map(OsString::from).collect();
        self.name = format!("the image's command {:?}", self.words.first().cloned().unwrap_or_default());
        self.directory.push(&config.working_directory);
        self.directory.push(&overrides.working_directory);

        self.set("HOME", &image.account.home);
        if !spec.process.http {
            self.set("_HANDLER", arguments.first().map_or(BOOTSTRAP, String::as_str));
        }
        config.environment.iter().for_each(|(name, value)| self.set(name, value));
    }

    /// Sets the search paths, and the client that calls a handler.
    fn use_managed_runtime(
        &mut self,
        managed: ManagedRuntime,
        dependencies: Option<&Path>,
        has_image: bool,
        sandbox: &Sandbox,
    ) -> Result<(), PrepareError> {
        let name = executable_name(managed.language);
        let is_installed = !has_image && !matches!(sandbox, Sandbox::InspectOnly);
        let executable = if is_installed { find_executable(managed) } else { Some(name.into()) };
        let executable = executable.ok_or_else(|| {
            PrepareError::Failed(format!(
                "this node has neither a base image for {managed} ([tune.api] base-images) nor {name} in {HOST_PATH}"
            ))
        })?;

        let root = self.directory.clone();
        let of_image = has_image.then(|| PathBuf::from(LAMBDA_RUNTIME_DIR));
        // Older commands installed into the root of the zip.
        let folders = dependencies.into_iter().flat_map(|folder| [folder.join("site-packages"), folder.to_owned()]);
        let dependencies: Vec<PathBuf> = folders.collect();
        let (flag, client) = match managed.language {
            Language::Python => {
                self.prepend("PYTHONPATH", [root].into_iter().chain(dependencies.iter().cloned()).chain(of_image));
                self.set("PYTHONUNBUFFERED", "1");
                ("-c", include_str!("entry_point/runtime_client.py"))
            }
            Language::Node => {
                self.prepend("PATH", [root.join("node_modules/.bin")]);
                self.prepend("NODE_PATH", [root].into_iter().chain(of_image).map(|folder| folder.join("node_modules")));
                ("-e", include_str!("entry_point/runtime_client.js"))
            }
        };
        self.prepend("PATH", dependencies.iter().map(|folder| folder.join("bin")));
        self.set("HOME", "/tmp");
        self.words = vec![executable.into(), flag.into(), client.into()];
        name.clone_into(&mut self.name);
        Ok(())
    }
}

/// Lets a simple command replace the shell, so that it gets SIGTERM itself.
fn with_exec(command: &str) -> String {
    const SHELL_WORDS: [&str; 9] = ["!", ".", ":", "cd", "command", "eval", "exec", "exit", "export"];
    let command = command.trim().replace("\r\n", "\n");
    let first = command.split_whitespace().next().unwrap_or_default();
    let is_simple =
        !command.contains([';', '&', '|', '(', '\n']) && !first.contains('=') && !SHELL_WORDS.contains(&first);
    if is_simple { format!("exec {command}") } else { command }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_simple_command_replaces_its_shell() {
        assert_eq!(with_exec(" gunicorn app:app --bind=:$PORT\r\n"), "exec gunicorn app:app --bind=:$PORT");
        for command in ["cd src && ./serve", "DEBUG=1 ./serve", "exec ./serve", ". ./serve.sh", "./migrate\n./serve"] {
            assert_eq!(with_exec(command), command);
        }
    }
}
