//! What only programs have: how they start, what they run on, and how calls reach them.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{ArtifactRef, ManagedRuntime, SpecProblem};

/// The most layers that container engines accept too.
const MAX_LAYERS: usize = 128;

/// Maximum length of a command, in bytes.
const MAX_COMMAND_BYTES: usize = 4 << 10;

/// Maximum length of names, paths and references, in bytes.
const MAX_NAME_BYTES: usize = 512;

/// Maximum number of paths in `scratch`.
const MAX_SCRATCH_PATHS: usize = 32;

/// Maximum time for a start or a stop.
const MAX_TIMEOUT: Duration = Duration::from_mins(15);

/// How a program starts and receives calls. The default for wasm.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ProcessSpec {
    /// The program is an HTTP server on `$PORT`. Otherwise it polls the Lambda Runtime API for calls.
    pub http: bool,
    /// Concurrent calls in one process; none means the node's default, which is higher for HTTP servers.
    pub calls: Option<u32>,
    /// Processes of the newest version that each node keeps running in advance.
    pub warm: u32,
    /// Whether the last idle process is frozen instead of ended.
    pub freeze: bool,
    /// A shell command that is started instead of `bootstrap`, or of the image's command.
    pub command: Option<String>,
    /// The function that a managed runtime calls with each event, such as `app.handler`.
    pub handler: Option<String>,
    /// A server gets calls only after a GET of this path has succeeded.
    pub ready: Option<String>,
    /// Keeps the calls of a session in one process.
    pub affinity: Option<Affinity>,
    /// The port of the server of an image or with `container`; none means that it is detected.
    pub port: Option<u16>,
    /// The user that an image runs as, instead of its own.
    pub user: Option<String>,
    /// How long a process may take to become ready; none means the default for its kind.
    pub start_timeout: Option<Duration>,
    /// How long a process may take to exit after its stop signal; none means the default for its kind.
    pub stop_timeout: Option<Duration>,
    /// Whether the sandbox has an init process. Otherwise the program is process 1.
    pub init: bool,
    /// The program runs as in a container: without the variables of Lambda, and isolated under `onrush dev` too.
    pub container: bool,
    /// The paths whose files may vanish. The rest of the package is read-only, and may not have a database. `None` for
    /// versions from before that rule and of the Lambda API, which are not checked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scratch: Option<Vec<String>>,
    /// Calls can write only to `scratch` and to the image's places for temporary files, caches and logs. The node that
    /// takes a deploy sets it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub read_only_image: bool,
    /// A shell command that runs once in the sandbox of a new version, before that goes live.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub before_release: Option<String>,
    /// The interpreter that the platform provides.
    pub managed: Option<ManagedRuntime>,
    /// The root file system; none means the node's own programs and libraries.
    pub image: Option<Box<ImageRef>>,
    /// A zip with installed dependencies, which changes less often than the package.
    pub dependencies: Option<ArtifactRef>,
}

/// Where requests name their session.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase", deny_unknown_fields)]
pub enum Affinity {
    /// The name of a cookie.
    Cookie(String),
    /// The name of a header.
    Header(String),
}

/// A container image in the artifact store.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = Image)]
pub struct ImageRef {
    /// Where it came from, for people.
    pub reference: String,
    /// Its configuration, in the JSON format of OCI.
    pub config: ArtifactRef,
    /// Its layers, the lowest first: tar archives, optionally compressed with gzip or zstd.
    pub layers: Vec<ArtifactRef>,
}

impl ImageRef {
    /// The configuration and the layers.
    pub fn artifacts(&self) -> impl Iterator<Item = ArtifactRef> {
        std::iter::once(self.config).chain(self.layers.iter().copied())
    }
}

impl Default for ProcessSpec {
    fn default() -> Self {
        Self {
            http: false,
            calls: None,
            warm: 0,
            freeze: true,
            command: None,
            handler: None,
            ready: None,
            affinity: None,
            port: None,
            user: None,
            start_timeout: None,
            stop_timeout: None,
            init: true,
            container: false,
            scratch: None,
            read_only_image: false,
            before_release: None,
            managed: None,
            image: None,
            dependencies: None,
        }
    }
}

impl ProcessSpec {
    /// Concurrent calls in one HTTP server, unless the function or the node sets another number.
    pub const DEFAULT_SERVER_CALLS: u32 = 80;

    /// Whether other settings make sense only for an HTTP server, so that `http` need not be set.
    pub(super) fn implies_http(&self) -> bool {
        let is_server =
            |command: &String| self.managed.is_some() || command.contains("$PORT") || command.contains("${PORT");
        let has_server_setting = self.ready.is_some() || self.affinity.is_some() || self.port.is_some();
        self.handler.is_none() && (has_server_setting || self.command.as_ref().is_some_and(is_server))
    }

    /// The settings that differ from their defaults.
    pub(super) fn given_fields(&self) -> impl Iterator<Item = &'static str> {
        let fields = [
            (self.http && !self.implies_http(), "http"),
            (self.calls.is_some(), "instance-concurrency"),
            (self.warm > 0, "warm"),
            (!self.freeze, "freeze"),
            (self.command.is_some(), "command"),
            (self.handler.is_some(), "handler"),
            (self.ready.is_some(), "ready"),
            (self.affinity.is_some(), "affinity"),
            (self.port.is_some(), "port"),
            (self.user.is_some(), "user"),
            (self.start_timeout.is_some(), "start-timeout"),
            (self.stop_timeout.is_some(), "stop-timeout"),
            (!self.init, "init"),
            (self.container, "container"),
            (self.scratch.is_some(), "scratch"),
            (self.before_release.is_some(), "before-release"),
            (self.managed.is_some(), "runtime"),
            (self.image.is_some(), "image"),
            (self.dependencies.is_some(), "dependencies"),
        ];
        fields.into_iter().filter_map(|(is_given, field)| is_given.then_some(field))
    }

    pub(super) fn problems(&self) -> Vec<SpecProblem> {
        let mut problems = Vec::new();
        let mut check = |is_valid: bool, field, why: &str| {
            if !is_valid {
                problems.push(SpecProblem { field, why: why.to_owned() });
            }
        };
        let in_range = self.calls.is_none_or(|calls| (1..=1_000).contains(&calls));
        check(in_range, "instance-concurrency", "must be between 1 and 1000");
        check(self.warm <= 1_000, "warm", &format!("at most 1000, not {}", self.warm));

        for (command, field) in [(&self.command, "command"), (&self.before_release, "before-release")] {
            check(command.as_deref().is_none_or(is_command), field, "expected a shell command of up to 4KiB");
        }
        let has_entry = self.command.is_some() != self.handler.is_some();
        let why =
            "needs either `command`, which starts a server, or `handler`, such as app.handler for Lambda's events";
        check(self.managed.is_none() || has_entry, "runtime", why);
        if let Some(handler) = &self.handler {
            check(is_word(handler) && handler.contains('.'), "handler", "expected FILE.FUNCTION, such as app.handler");
            check(self.managed.is_some(), "handler", "needs a managed runtime, such as python3.12 or nodejs22.x");
            check(!self.http, "handler", "gets Lambda's events; start an HTTP server with `command` instead");
        }

        if let Some(path) = &self.ready {
            let is_path = path.starts_with('/') && is_word(path) && !path.contains(['"', '#', '<', '>', '`']);
            check(is_path, "ready", "expected a path without spaces, such as /healthz");
            check(self.http, "ready", "is for HTTP servers");
        }
        if let Some(Affinity::Cookie(name) | Affinity::Header(name)) = &self.affinity {
            let is_token = is_word(name) && !name.contains(|sign| "\"(),/:;<=>?@[\\]{}".contains(sign));
            check(is_token, "affinity", "expected the name of a cookie or header, such as session");
            check(self.http, "affinity", "is for HTTP servers");
        }

        let is_image = self.image.is_some() && self.managed.is_none();
        let why = "is for images, and needs `container = true` otherwise; or listen on $PORT";
        check(self.port.is_none() || is_image || self.container, "port", why);
        check(self.port != Some(0), "port", "must be between 1 and 65535");
        check(self.user.is_none() || is_image, "user", "is for images");
        check(self.user.as_deref().is_none_or(is_word), "user", "expected a name or a number, such as root or 1000");
        if let Some(image) = &self.image {
            let count = image.layers.len();
            check((1..=MAX_LAYERS).contains(&count), "image", &format!("expected 1 to 128 layers, not {count}"));
            check(image.artifacts().all(|artifact| artifact.size > 0), "image", "a layer is empty");
            check(image.reference.len() <= MAX_NAME_BYTES, "image", "the reference is longer than 512 bytes");
        }
        check(self.dependencies.is_none_or(|zip| zip.size > 0), "dependencies", "the artifact is empty");

        check(self.init || (is_image && self.http), "init", "can be false only for an image with an HTTP server");
        let is_timeout = |time: Duration| !time.is_zero() && time <= MAX_TIMEOUT;
        check(self.start_timeout.is_none_or(is_timeout), "start-timeout", "must be above 0s and at most 15m");
        check(self.stop_timeout.is_none_or(|time| time <= MAX_TIMEOUT), "stop-timeout", "must be at most 15m");

        let scratch = self.scratch.as_deref().unwrap_or_default();
        check(scratch.len() <= MAX_SCRATCH_PATHS, "scratch", &format!("at most {MAX_SCRATCH_PATHS} paths"));
        for path in scratch {
            let why = format!("{path:?}: expected a path such as .cache, or . for all, without .., ~, $, * and \\");
            check(is_plain_path(path), "scratch", &why);
        }
        problems
    }
}

fn is_command(text: &str) -> bool {
    !text.trim().is_empty() && text.len() <= MAX_COMMAND_BYTES && !text.contains('\0')
}

/// Whether the text is short, not empty, and has only visible ASCII characters.
fn is_word(text: &str) -> bool {
    (1..=MAX_NAME_BYTES).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic())
}

/// Whether the text is a path that no shell would expand, and that does not lead upwards.
fn is_plain_path(text: &str) -> bool {
    (1..=MAX_NAME_BYTES).contains(&text.len())
        && text.trim() == text
        && !text.starts_with('~')
        && !text.contains(|sign: char| sign.is_control() || "$*\\".contains(sign))
        && text.split('/').all(|name| name != "..")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn process(change: impl FnOnce(&mut ProcessSpec)) -> ProcessSpec {
        let mut process = ProcessSpec::default();
        change(&mut process);
        process
    }

    #[test]
    fn settings_of_servers_imply_http() {
        let python = || Some("python".parse().unwrap());
        assert!(process(|it| it.command = Some("./server --port $PORT".into())).implies_http());
        assert!(process(|it| (it.managed, it.command) = (python(), Some("python app.py".into()))).implies_http());
        assert!(process(|it| it.ready = Some("/".into())).implies_http());
        assert!(!process(|it| it.command = Some("python3 -m awslambdaric app.handler".into())).implies_http());
        assert!(!process(|it| (it.managed, it.handler) = (python(), Some("app.handler".into()))).implies_http());
    }

    #[test]
    fn each_invalid_setting_is_named() {
        let server = |change: fn(&mut ProcessSpec)| ProcessSpec { http: true, ..process(change) };
        for (process, field) in [
            (server(|it| it.command = Some(" ".into())), "command"),
            (server(|it| it.ready = Some("healthz".into())), "ready"),
            (server(|it| it.before_release = Some(String::new())), "before-release"),
            (server(|it| it.affinity = Some(Affinity::Header("a: b".into()))), "affinity"),
            (server(|it| it.port = Some(80)), "port"),
            (server(|it| it.user = Some("root".into())), "user"),
            (server(|it| it.init = false), "init"),
            (server(|it| it.scratch = Some(vec!["a/../..".into()])), "scratch"),
            (server(|it| it.scratch = Some(vec!["*.db".into()])), "scratch"),
            (server(|it| it.start_timeout = Some(Duration::ZERO)), "start-timeout"),
            (server(|it| it.stop_timeout = Some(2 * MAX_TIMEOUT)), "stop-timeout"),
            (server(|it| it.managed = Some("python".parse().unwrap())), "runtime"),
            (process(|it| it.handler = Some("app.handler".into())), "handler"),
        ] {
            assert_eq!(process.problems().iter().map(|problem| problem.field).collect::<Vec<_>>(), [field]);
        }
    }
}
