//! What defines a function: its code, how it runs and what it may use.

mod async_policy; // retries and destinations of asynchronous calls
mod document; // its settings as users write them
mod part_index; // large code, in parts
mod pictures; // what the picture service may do
mod program; // what only programs have
mod queue_limits; // rate and concurrency of asynchronous calls
mod runtime_name; // the values of `runtime`
mod script_engine; // the values of `engine`
mod warm_up; // requests before a script's snapshot

use std::{collections::BTreeMap, time::Duration};

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

pub use self::{
    async_policy::{AsyncPolicy, CallDestination},
    document::FunctionSettings,
    part_index::PartIndex,
    pictures::{PRIVATE_FILE_MARK, Pictures},
    program::{Affinity, ImageRef, ProcessSpec},
    queue_limits::{FlowLimits, QueueLimits},
    runtime_name::{Language, ManagedRuntime, RuntimeName},
    script_engine::ScriptEngine,
    warm_up::WarmUpRequest,
};
use crate::{Annotations, Digest, EgressRule, Label, SECRETS_PER_FUNCTION, annotation_problem, secret, store};

/// The settings of programs that a script on V8 has too.
const POOL_FIELDS: [&str; 4] = ["instance-concurrency", "warm", "freeze", "start-timeout"];

/// Which runtime executes a function's code.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum RuntimeKind {
    /// WebAssembly components.
    Wasm,
    /// Programs, each in a process of its own.
    Process,
    /// JavaScript, on the engine of the nodes.
    Js,
    /// No code: the function consists of its static files.
    Static,
}

impl RuntimeKind {
    /// The kind with this name.
    pub fn from_name(name: &str) -> Option<Self> {
        [Self::Wasm, Self::Process, Self::Js, Self::Static].into_iter().find(|kind| kind.name() == name)
    }

    /// The name in manifests and responses.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Wasm => "wasm",
            Self::Process => "process",
            Self::Js => "js",
            Self::Static => "static",
        }
    }
}

/// A reference to bytes in the artifact store.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize, ToSchema)]
#[schema(as = Artifact)]
pub struct ArtifactRef {
    /// sha256 of the bytes.
    #[schema(value_type = String)]
    pub digest: Digest,
    /// Number of bytes.
    pub size: u64,
}

/// Resource limits of one call and of one function.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Limits {
    /// Deadline of the whole call, queueing included. 1 ms to 15 min.
    #[serde(with = "humantime_serde")]
    pub timeout: Duration,
    /// Memory of one instance, in bytes. 64 KiB to 4 GiB.
    pub memory: u64,
    /// Maximum concurrent calls in the whole cluster; none means no cap.
    pub concurrency: Option<u32>,
    /// Calls per instance before it is dropped; 0 means a fresh instance for each call.
    pub reuse: u32,
    /// Streamed replies: once the response head is sent, an idle limit replaces the timeout.
    pub streaming: bool,
}

impl Default for Limits {
    fn default() -> Self {
        Self { timeout: Duration::from_secs(30), memory: 128 << 20, concurrency: None, reuse: 0, streaming: false }
    }
}

/// The immutable definition of a function version.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FunctionSpec {
    /// Which runtime executes it.
    pub runtime: RuntimeKind,
    /// Which engine runs a script.
    #[serde(default, skip_serializing_if = "ScriptEngine::is_snapshot")]
    pub engine: ScriptEngine,
    /// The code: a component, JavaScript, a package, or the configuration of an image that contains the code. Without
    /// code, the same as `assets`.
    pub artifact: ArtifactRef,
    /// The parts of the code, if `artifact` is a [`PartIndex`]. The node that takes a deploy reads them from there.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub code_parts: Vec<ArtifactRef>,
    /// The resource limits.
    #[serde(default)]
    pub limits: Limits,
    /// Environment variables.
    #[serde(default)]
    pub environment: BTreeMap<String, String>,
    /// Names of secrets, each of which becomes an environment variable: `s3-key` is `S3_KEY`.
    #[serde(default)]
    pub secrets: Vec<String>,
    /// Hosts that the function may call, each an [`EgressRule`]; empty means none.
    #[serde(default)]
    pub egress: Vec<String>,
    /// Names of the key-value and object stores in the function's namespace that it may use.
    #[serde(default)]
    pub stores: Vec<String>,
    /// Names of the functions in its namespace that it may call.
    #[serde(default)]
    pub calls: Vec<String>,
    /// Names of the workflows in its namespace that it may start and signal.
    #[serde(default)]
    pub workflows: Vec<String>,
    /// Names of the channels in its namespace that it may publish to and subscribe clients to, with all below them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub channels: Vec<String>,
    /// Names of the databases in its namespace that it may query.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub databases: Vec<String>,
    /// An archive of static files, which gateways serve without a call.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub assets: Option<ArtifactRef>,
    /// The further archives that `assets` lists. The node that takes a deploy reads them from there.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub asset_parts: Vec<ArtifactRef>,
    /// Requests that a script handles before its snapshot, each a [`WarmUpRequest`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warm_up: Vec<String>,
    /// Each node stores the cacheable responses to the function's outgoing requests.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub fetch_cache: bool,
    /// The function has `/cdn-cgi/image/` and `env.IMAGES`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pictures: Option<Pictures>,
    /// Running a call twice is harmless, so the platform may retry a call that may have run.
    #[serde(default)]
    pub idempotent: bool,
    /// How a program starts and receives calls.
    #[serde(default)]
    pub process: ProcessSpec,
    /// How asynchronous calls are retried, and who gets their results.
    #[serde(default)]
    pub async_policy: AsyncPolicy,
    /// Data that the deployer wants to read back.
    #[serde(default)]
    pub annotations: Annotations,
}

/// One invalid field of a spec.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{field}: {why}")]
pub struct SpecProblem {
    /// The field, as the manifest spells it.
    pub field: &'static str,
    /// What is wrong and what is allowed.
    pub why: String,
}

impl FunctionSpec {
    /// A spec with defaults for everything but the code.
    pub fn new(runtime: RuntimeKind, artifact: ArtifactRef) -> Self {
        Self {
            runtime,
            engine: ScriptEngine::Snapshot,
            artifact,
            limits: Limits::default(),
            environment: BTreeMap::new(),
            secrets: Vec::new(),
            egress: Vec::new(),
            stores: Vec::new(),
            calls: Vec::new(),
            workflows: Vec::new(),
            channels: Vec::new(),
            databases: Vec::new(),
            assets: None,
            asset_parts: Vec::new(),
            code_parts: Vec::new(),
            warm_up: Vec::new(),
            fetch_cache: false,
            pictures: None,
            idempotent: false,
            process: ProcessSpec::default(),
            async_policy: AsyncPolicy::default(),
            annotations: Annotations::new(),
        }
    }

    /// The value of `runtime` in manifests and responses.
    pub fn runtime_name(&self) -> RuntimeName {
        self.process.managed.map_or(RuntimeName::Plain(self.runtime), RuntimeName::Managed)
    }

    /// Everything in the artifact store that the version needs. An artifact may occur twice.
    pub fn artifacts(&self) -> impl Iterator<Item = ArtifactRef> {
        self.artifacts_without_asset_parts().chain(self.asset_parts.iter().copied())
    }

    /// The first of [`Self::artifacts`]. Workers need no others.
    pub fn artifacts_without_asset_parts(&self) -> impl Iterator<Item = ArtifactRef> {
        let of_image = self.process.image.iter().flat_map(|image| image.artifacts());
        let assets = self.assets.filter(|assets| *assets != self.artifact);
        let code = std::iter::once(self.artifact).chain(self.code_parts.iter().copied());
        code.chain(self.process.dependencies).chain(of_image).chain(assets)
    }

    /// Whether its calls run in processes, which need the isolation of programs.
    pub const fn has_processes(&self) -> bool {
        matches!(self.runtime, RuntimeKind::Process) || !self.engine.is_snapshot()
    }

    /// Whether the function may call other functions or use workflows.
    pub const fn starts_work(&self) -> bool {
        !self.calls.is_empty() || !self.workflows.is_empty()
    }

    /// Whether the function gets `$ONRUSH_STATE_URL`.
    pub const fn has_state_url(&self) -> bool {
        let has_data = !self.stores.is_empty() || !self.databases.is_empty();
        let has_files = self.assets.is_some() || self.pictures.is_some();
        has_data || has_files || self.starts_work() || !self.channels.is_empty() || !self.engine.is_snapshot()
    }

    /// Whether the version is an image alone, without a package.
    pub fn is_image(&self) -> bool {
        self.process.image.as_ref().is_some_and(|image| image.config.digest == self.artifact.digest)
    }

    /// All problems of the spec; empty means that it may be committed.
    ///
    /// Checked before a command is proposed *and* inside `apply`, so that no replica ever stores a spec that its
    /// worker cannot run.
    pub fn problems(&self) -> Vec<SpecProblem> {
        let mut problems = Vec::new();
        let mut check = |ok: bool, field, why: String| {
            if !ok {
                problems.push(SpecProblem { field, why });
            }
        };
        let Limits { timeout, memory, concurrency, .. } = &self.limits;
        let in_range = (Duration::from_millis(1)..=Duration::from_secs(900)).contains(timeout);
        check(
            in_range,
            "timeout",
            format!("must be between 1ms and 15m, not {}", humantime::format_duration(*timeout)),
        );
        let in_range = (64 << 10..=4 << 30).contains(memory);
        check(in_range, "memory", format!("must be between 64KiB and 4GiB, not {memory} bytes"));
        let positive = concurrency.is_none_or(|calls| calls > 0);
        check(positive, "concurrency", "must be at least 1; leave it out for no cap".to_owned());
        for SpecProblem { field, why } in self.process_problems() {
            check(false, field, why);
        }
        check(self.artifact.size > 0, "source", "the artifact is empty".to_owned());
        for (key, value) in &self.environment {
            let is_valid = !key.is_empty() && !key.contains(['=', '\0']) && !value.contains('\0');
            check(
                is_valid,
                "environment",
                format!("{key:?}: a name must not be empty or contain '=' or NUL, and a value must not contain NUL"),
            );
        }
        let bytes: usize = self.environment.iter().map(|(key, value)| key.len() + value.len()).sum();
        check(bytes <= 64 << 10, "environment", format!("at most 64KiB in all, not {bytes} bytes"));
        check(self.egress.len() <= 256, "egress", format!("at most 256 entries, not {}", self.egress.len()));
        for entry in &self.egress {
            let read = if self.has_processes() { entry.parse() } else { EgressRule::parse_http(entry) };
            check(read.is_ok(), "egress", format!("{entry:?}: {}", read.err().unwrap_or_default()));
        }
        for (field, names) in self.listed_names() {
            store::list_problems(names).into_iter().for_each(|why| check(false, field, why));
        }
        for why in self.secret_problems() {
            check(false, "secrets", why);
        }
        for (field, why) in self.async_policy.problems() {
            check(false, field, why);
        }
        let annotations = annotation_problem(&self.annotations);
        check(annotations.is_none(), "annotations", annotations.unwrap_or_default());
        problems.extend(self.asset_problems());
        problems.extend(self.setup_problems());
        problems.extend(self.picture_problems().into_iter().map(|why| SpecProblem { field: "pictures", why }));
        problems
    }

    /// Settings of processes that are invalid, or that the function's runtime does not have.
    fn process_problems(&self) -> Vec<SpecProblem> {
        if self.runtime == RuntimeKind::Process {
            return self.process.problems();
        }
        let mut problems = self.process.problems();
        problems.retain(|problem| self.has_processes() && POOL_FIELDS.contains(&problem.field));
        for field in self.process.given_fields() {
            let why = match POOL_FIELDS.contains(&field) {
                true if self.has_processes() => continue,
                true if self.runtime == RuntimeKind::Js => "is for programs, and for scripts with engine = \"v8\"",
                true | false => "is for programs: runtime = \"process\"",
            };
            problems.push(SpecProblem { field, why: why.to_owned() });
        }
        problems
    }

    /// What the function may use in its namespace, by the key of the manifest.
    fn listed_names(&self) -> [(&'static str, &[String]); 5] {
        [
            ("stores", &self.stores),
            ("calls", &self.calls),
            ("workflows", &self.workflows),
            ("channels", &self.channels),
            ("databases", &self.databases),
        ]
    }

    fn asset_problems(&self) -> Option<SpecProblem> {
        let why = match (self.runtime, self.assets) {
            (_, Some(archive)) if archive.size == 0 => "the artifact is empty",
            (RuntimeKind::Static, assets) if assets != Some(self.artifact) => {
                "a function with runtime = \"static\" consists of its files: name their folder"
            }
            _ => return None,
        };
        Some(SpecProblem { field: "assets", why: why.to_owned() })
    }

    fn picture_problems(&self) -> Vec<String> {
        let Some(pictures) = &self.pictures else { return Vec::new() };
        let mut problems = pictures.problems();
        let variables = self.environment.keys().map(|name| ("environment", name.as_str(), name.clone()));
        let lists = self.listed_names().into_iter().chain([("secrets", self.secrets.as_slice())]);
        let listed = lists
            .flat_map(|(field, names)| names.iter().map(move |name| (field, name.as_str(), secret::variable(name))));
        for (field, name, _) in variables.chain(listed).filter(|(_, _, variable)| variable == Pictures::BINDING) {
            problems.push(format!("binds env.{}, but {field} has {name:?}: rename that", Pictures::BINDING));
        }
        problems
    }

    /// Settings that save the setup of calls, and the runtimes that have them.
    fn setup_problems(&self) -> Vec<SpecProblem> {
        let problem = |field, why: &str| SpecProblem { field, why: why.to_owned() };
        let mut problems: Vec<_> =
            warm_up::list_problems(&self.warm_up).iter().map(|why| problem("warm-up", why)).collect();
        if !self.warm_up.is_empty() && self.runtime != RuntimeKind::Js {
            problems.push(problem("warm-up", "is for scripts; a program has `warm` and `ready`"));
        }
        if !self.engine.is_snapshot() && self.runtime != RuntimeKind::Js {
            problems.push(problem("engine", "is for scripts: runtime = \"js\""));
        }
        if self.fetch_cache && !matches!(self.runtime, RuntimeKind::Js | RuntimeKind::Wasm) {
            problems.push(problem("fetch-cache", "is for scripts and components; a program keeps its own cache"));
        }
        problems
    }

    /// Invalid names, duplicates, and collisions with environment variables.
    fn secret_problems(&self) -> Vec<String> {
        if self.secrets.len() > SECRETS_PER_FUNCTION {
            return vec![format!("at most {SECRETS_PER_FUNCTION} entries, not {}", self.secrets.len())];
        }
        let problem = |(at, name): (usize, &String)| {
            let label = match name.parse::<Label>() {
                Ok(label) => label,
                Err(error) => return Some(format!("{error}{}", secret::suggest_name(name).unwrap_or_default())),
            };
            let variable = secret::variable(name);
            if self.secrets[..at].contains(name) {
                return Some(format!("{name} is named twice"));
            }
            if self.environment.contains_key(&variable) {
                let why = format!(
                    "{name} would be the variable {variable}, which environment sets as well; leave one of them out"
                );
                return Some(why);
            }
            secret::name_problem(&label)
        };
        self.secrets.iter().enumerate().filter_map(problem).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec() -> FunctionSpec {
        FunctionSpec::new(RuntimeKind::Wasm, ArtifactRef { digest: Digest([7; 32]), size: 1 })
    }

    #[test]
    fn the_default_spec_is_valid() {
        assert_eq!(spec().problems(), []);
    }

    #[test]
    fn process_settings_are_refused_for_wasm_and_bounded() {
        let fields = |spec: &FunctionSpec| spec.problems().iter().map(|p| p.field).collect::<Vec<_>>();
        let process = ProcessSpec { http: true, calls: Some(10), warm: 1, ..ProcessSpec::default() };
        let program = FunctionSpec { runtime: RuntimeKind::Process, process: process.clone(), ..spec() };
        assert!(fields(&program).is_empty());
        assert_eq!(
            fields(&FunctionSpec { process: process.clone(), ..spec() }),
            ["http", "instance-concurrency", "warm"]
        );
        let process = ProcessSpec { calls: Some(0), warm: 1_001, ..process };
        assert_eq!(fields(&FunctionSpec { process, ..program }), ["instance-concurrency", "warm"]);
    }

    #[test]
    fn only_a_script_has_an_engine_and_on_v8_the_settings_of_a_pool() {
        let fields = |spec: &FunctionSpec| spec.problems().iter().map(|p| p.field).collect::<Vec<_>>();
        assert_eq!(fields(&FunctionSpec { engine: ScriptEngine::V8, ..spec() }), ["engine"]);

        let process = ProcessSpec { calls: Some(10), warm: 1, ..ProcessSpec::default() };
        let mut script = FunctionSpec { runtime: RuntimeKind::Js, process, ..spec() };
        assert_eq!(fields(&script), ["instance-concurrency", "warm"]);
        script.engine = ScriptEngine::V8;
        assert!(fields(&script).is_empty());
        (script.process.warm, script.process.container) = (1_001, true);
        assert_eq!(fields(&script), ["warm", "container"]);
    }

    #[test]
    fn secrets_must_not_collide_with_variables() {
        let with = |secrets: &[&str]| {
            let mut spec = FunctionSpec { secrets: secrets.iter().map(|name| (*name).into()).collect(), ..spec() };
            spec.environment.insert("S3_KEY".into(), "plain".into());
            spec.problems().iter().map(ToString::to_string).collect::<Vec<_>>()
        };
        assert!(with(&["a", "b"]).is_empty());
        for (secrets, word) in [
            (&["s3-key"][..], "S3_KEY"),
            (&["a", "b", "a"], "twice"),
            (&["S3"], "not a valid name"),
            (&["port"], "PORT"),
            (&["x"; SECRETS_PER_FUNCTION + 1], "at most"),
        ] {
            let problems = with(secrets);
            assert!(problems.len() == 1 && problems[0].starts_with("secrets: "), "{problems:?}");
            assert!(problems[0].contains(word), "{problems:?}");
        }
    }

    #[test]
    fn each_invalid_field_is_named() {
        let mut bad = spec();
        bad.limits.timeout = Duration::ZERO;
        bad.limits.memory = 1;
        bad.limits.concurrency = Some(0);
        bad.artifact.size = 0;
        bad.environment.insert("A=B".into(), String::new());
        bad.egress = vec!["https://fine.example".into(), "api.example".into()];
        bad.stores = vec!["fine".into(), "sessions.other".into()];
        bad.annotations.insert(String::new(), String::new());
        let fields: Vec<_> = bad.problems().iter().map(|p| p.field).collect();
        assert_eq!(
            fields,
            ["timeout", "memory", "concurrency", "source", "environment", "egress", "stores", "annotations"]
        );
        assert!(bad.problems()[5].to_string().starts_with("egress: \"api.example\": write scheme://"));
    }
}
