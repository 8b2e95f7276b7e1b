//! Manifests: the functions, routes and other parts of a project, in `onrush.toml`, `spin.toml` or a Wrangler file.

mod assets; // the static files of a function
mod database; // [database.NAME]
mod environment; // [defaults] and [env.NAME]
mod environment_names; // which table and namespace `--env` selects, also for previews
mod foreign_pattern; // paths in the syntax of other routers
mod route; // [[route]], and filters as users write them
mod spin; // spin.toml
mod toml_error; // errors of the parser, with what to write instead
mod trigger; // [[schedule]] and [[trigger]]
mod workflow; // [workflow.NAME]
pub(crate) mod wrangler; // wrangler.jsonc and its siblings

use std::{
    collections::BTreeMap,
    io::{self, Read as _},
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use bytesize::ByteSize;
use onrush_js_bundle::BundleRules;
use onrush_types::{
    ArtifactRef, FunctionSpec, ImageRef, Label, RuntimeKind, RuntimeName, WorkflowSpec, with_function_settings,
};
use serde::Deserialize;

pub use self::{
    assets::AssetFolder,
    database::ManifestDatabase,
    environment_names::EnvironmentNames,
    foreign_pattern::explain_foreign_pattern,
    route::{ManifestRoute, parse_filter, to_ascii_host},
    trigger::ManifestTrigger,
    wrangler::{BINDINGS_VARIABLE, is_wrangler_file, take_missing_bindings},
};
use crate::{Note, ProjectError, Report};

/// A valid manifest.
#[derive(Debug)]
pub struct Manifest {
    /// The manifest's directory. Sources are relative to it, and build commands run in it.
    pub directory: PathBuf,
    /// The application that owns what the manifest defines.
    pub app: Option<Label>,
    /// The namespace of the selected environment.
    pub namespace: Option<Label>,
    /// Whether the selected environment comes from a pattern.
    pub is_preview: bool,
    /// All environments, also if none is selected.
    pub environments: EnvironmentNames,
    /// Functions by name.
    pub functions: BTreeMap<Label, ManifestFunction>,
    /// Routes, in the order of the manifest.
    pub routes: Vec<ManifestRoute>,
    /// Schedules and other triggers.
    pub triggers: Vec<ManifestTrigger>,
    /// Workflows by name.
    pub workflows: BTreeMap<Label, WorkflowSpec>,
    /// Databases by name.
    pub databases: BTreeMap<Label, ManifestDatabase>,
    /// What is not deployed, and why.
    pub notes: Vec<String>,
}

/// The content of `onrush.toml`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct ManifestFile {
    app: Option<Label>,
    /// Merged into `function` before it is read; here only its form is checked, for errors with a line.
    #[serde(default, rename = "defaults")]
    _defaults: Option<ManifestFunction>,
    #[serde(default)]
    env: BTreeMap<String, environment::Environment>,
    #[serde(default)]
    function: BTreeMap<String, ManifestFunction>,
    #[serde(default)]
    route: Vec<toml::Table>,
    #[serde(default)]
    schedule: Vec<toml::Table>,
    #[serde(default)]
    trigger: Vec<toml::Table>,
    #[serde(default)]
    workflow: BTreeMap<String, WorkflowSpec>,
    #[serde(default)]
    database: BTreeMap<String, database::DatabaseTable>,
}

with_function_settings! {
    serde = true, utoipa = false, clap = false;
    /// A table `[function.NAME]`.
    #[derive(Debug, Clone, Deserialize)]
    #[serde(deny_unknown_fields)]
    pub struct ManifestFunction {
        /// `js`, `wasm`, `process`, or a managed runtime. Default: `js` if `source` is a TypeScript or JavaScript file,
        /// `process` with `image`, else `wasm`.
        pub runtime: Option<RuntimeName>,
        /// The script, component or program, relative to the manifest. Default with `js`, `command` or `handler`: `.`.
        #[serde(default)]
        pub source: PathBuf,
        /// An image instead of `source`: its name, an archive or a Dockerfile.
        pub image: Option<String>,
        /// The image uses the Lambda Runtime API, although it does not look so.
        #[serde(default, alias = "runtime-api")]
        pub runtime_api: bool,
        /// Static files, which gateways serve in front of the code, or without any.
        pub assets: Option<AssetFolder>,
        /// For a script: constants, aliases, and the types of imported files.
        #[serde(default)]
        pub bundle: BundleRules,
        /// The command that builds the source.
        pub build: Option<String>,
    }
}

impl ManifestFunction {
    /// What executes the function.
    pub fn runtime(&self) -> RuntimeName {
        let default = match self.image {
            Some(_) => RuntimeKind::Process,
            None if onrush_js_bundle::is_script(&self.source) => RuntimeKind::Js,
            None => RuntimeKind::Wasm,
        };
        self.runtime.unwrap_or(default.into())
    }

    /// The spec of a version with this code.
    pub fn spec(&self, artifact: ArtifactRef) -> FunctionSpec {
        self.settings().into_spec(self.runtime(), artifact)
    }
}

/// The name of a manifest, unless the user gives another one.
const DEFAULT_NAME: &str = "onrush.toml";

/// Far more than a release can hold, and little enough for a quick refusal.
const MAX_MANIFEST_BYTES: u64 = 4 << 20;

/// What to do without a manifest.
const CREATE_MANIFEST: &str = "Write one for an existing project with `onrush init`, create a project with `onrush new \
                               NAME`, or deploy without a manifest: `onrush deploy FILE.ts`, `onrush deploy NAME \
                               --wasm FILE`, `onrush deploy NAME --image IMAGE`, or a program with `onrush deploy NAME \
                               --process . --http`";

/// Finds the nearest directory above `directory` that has a manifest. A manifest of another user is ignored, because
/// `onrush up` runs its build commands.
fn find_project_above(directory: &Path) -> Option<&Path> {
    let owner = |path: &Path| path.metadata().ok().map(|metadata| metadata.uid());
    let own = owner(directory);
    directory.ancestors().skip(1).find(|parent| find_manifest(parent).is_some_and(|manifest| owner(&manifest) == own))
}

fn read_limited(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    std::fs::File::open(path)?.take(MAX_MANIFEST_BYTES + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > MAX_MANIFEST_BYTES { Err(io::ErrorKind::FileTooLarge.into()) } else { Ok(bytes) }
}

/// The manifest in a directory.
fn find_manifest(directory: &Path) -> Option<PathBuf> {
    [DEFAULT_NAME, "spin.toml"].map(|name| directory.join(name)).into_iter().find(|path| path.is_file())
}

impl Manifest {
    /// The path of `file`. Without it, the manifest of the current directory, or else of the nearest one above it.
    ///
    /// # Errors
    /// There is no `file`, and no manifest in the current directory or above it.
    pub fn find(file: Option<&Path>, report: Report<'_>) -> Result<PathBuf, ProjectError> {
        if let Some(file) = file {
            return Ok(if file.is_dir() { file.join(DEFAULT_NAME) } else { file.to_owned() });
        }
        if find_manifest(Path::new(".")).is_some() {
            return Ok(PathBuf::from(DEFAULT_NAME));
        }
        let current = std::env::current_dir()?;
        let own = wrangler::find_file(Path::new(""));
        match (find_project_above(&current), own) {
            (Some(directory), own) => {
                if let Some(own) = own {
                    let (own, used) = (own.display(), directory.join(DEFAULT_NAME));
                    report(Note::Info(format!("using {}; for {own}, pass `-f {own}`", used.display())));
                }
                Ok(directory.join(DEFAULT_NAME))
            }
            // Callers take the folder of the result for the project's.
            (None, Some(own)) if wrangler::project_of_pointer(&own).is_some() => Ok(PathBuf::from(DEFAULT_NAME)),
            (None, own) => own.ok_or_else(|| {
                ProjectError::bad_request(format!("no {DEFAULT_NAME} in this directory or above it. {CREATE_MANIFEST}"))
            }),
        }
    }

    /// The file that [`Self::read`] reads for this path.
    pub fn locate(path: &Path) -> PathBuf {
        let folder = path.parent().filter(|_| path.ends_with(DEFAULT_NAME));
        let found = folder.and_then(|folder| find_manifest(folder).or_else(|| wrangler::find_file(folder)));
        found.unwrap_or_else(|| path.to_owned())
    }

    /// Reads and checks a manifest, with the overrides of an environment. Without `onrush.toml`, it reads `spin.toml`
    /// or a Wrangler file beside it.
    ///
    /// # Errors
    /// The file does not exist, or is invalid. The message names the invalid line or key.
    pub fn read(path: &Path, environment: Option<&str>) -> Result<Self, ProjectError> {
        let path = &Self::locate(path);
        let shown = path.display();
        let text = read_limited(path).and_then(onrush_types::decode_text).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => {
                ProjectError::bad_request(format!("the manifest {shown} does not exist. {CREATE_MANIFEST}"))
            }
            io::ErrorKind::FileTooLarge => ProjectError::bad_request(format!(
                "{shown} is not a manifest, because it is larger than {}",
                ByteSize(MAX_MANIFEST_BYTES)
            )),
            io::ErrorKind::InvalidData => ProjectError::bad_request(format!(
                "{shown} is not a manifest, because it is not text in UTF-8. Save it in that encoding or, if it is a \
                 component, deploy it with `onrush deploy NAME --wasm {shown}`"
            )),
            _ => ProjectError::internal(format!("{shown}: {error}")),
        })?;
        let directory = wrangler::project_of_pointer(path).or(path.parent());
        let directory = directory.filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
        let manifest = if wrangler::is_wrangler_file(path) {
            Self::parse_wrangler(path, &text, directory.to_owned(), environment)
        } else {
            Self::parse_environment(&text, directory.to_owned(), environment)
        };
        let manifest = manifest.map_err(|why| ProjectError::bad_request(format!("{shown}: {why}")))?;
        Ok(Self { notes: manifest.notes.iter().map(|note| format!("{shown}: {note}")).collect(), ..manifest })
    }

    fn parse_wrangler(path: &Path, text: &str, directory: PathBuf, environment: Option<&str>) -> Result<Self, String> {
        wrangler::check_environment(environment)?;
        let mut file = wrangler::WranglerFile::parse(path, text)?;
        file.select_build(environment)?;
        let translation = file.translate(&file.name().ok_or("has no valid `name`; add one at its top")?, None)?;
        if let Some(why) = translation.describe_missing(environment) {
            return Err(format!("{why}. Remove them, or write a manifest without them with `onrush init`"));
        }
        let manifest = Self::parse_environment(&translation.text, directory, environment)?;
        Ok(Self { notes: translation.notes, ..manifest })
    }

    /// Checks the text of an `onrush.toml` or a `spin.toml`, without an environment.
    ///
    /// # Errors
    /// The text is invalid.
    pub fn parse(text: &str, directory: PathBuf) -> Result<Self, String> {
        Self::parse_environment(text, directory, None)
    }

    fn parse_environment(text: &str, directory: PathBuf, environment: Option<&str>) -> Result<Self, String> {
        if spin::is_spin_manifest(text) {
            return match environment {
                Some(_) => Err("--env: a manifest of Spin has no environments".to_owned()),
                None => spin::parse(text, directory),
            };
        }
        let explain = |error: toml::de::Error| toml_error::explain(&error, text);
        let written: ManifestFile = toml::from_str(text).map_err(explain)?;
        let namespaces = written.env.into_iter().map(|(name, table)| (name, table.namespace));
        let environments = EnvironmentNames::new(namespaces)?;
        let selected = environment.map(|name| environments.select(name)).transpose()?;
        let merged = environment::merge(toml::from_str(text).map_err(explain)?, selected.as_ref())?;
        let file: ManifestFile = merged.try_into().map_err(|error: toml::de::Error| error.message().to_owned())?;
        if file.function.is_empty() {
            return Err("no function; add a table [function.NAME] with its source".to_owned());
        }
        let mut functions = BTreeMap::new();
        for (name, mut function) in file.function {
            let label: Label = name.parse().map_err(|error| format!("[function.{name}]: {error}"))?;
            function
                .complete_source()
                .and_then(|()| function.check())
                .map_err(|why| format!("[function.{name}]: {why}"))?;
            functions.insert(label, function);
        }
        let routes = route::parse_routes(file.route, &functions)?;
        let triggers = trigger::parse_triggers(file.schedule, file.trigger, &functions)?;
        let is_static = |name: &Label| functions.get(name).is_some_and(|it| it.runtime().kind() == RuntimeKind::Static);
        if let Some(ManifestTrigger { name, function, .. }) = triggers.iter().find(|it| is_static(&it.function)) {
            return Err(format!("{name} cannot start {function}, which has only static files"));
        }
        let workflows = workflow::parse_workflows(file.workflow, &functions)?;
        let preview = selected.as_ref().filter(|selected| selected.is_preview());
        let base_hosts: Vec<_> = written.route.iter().filter_map(|route| route.get("host")?.as_str()).collect();
        preview.map(|preview| preview.check_preview(file.app.as_ref(), &routes, &base_hosts)).transpose()?;
        Ok(Self {
            directory,
            app: file.app,
            is_preview: preview.is_some(),
            namespace: selected.map(|selected| selected.namespace),
            environments,
            functions,
            routes,
            triggers,
            workflows,
            databases: database::parse_databases(file.database)?,
            notes: Vec::new(),
        })
    }

    /// All functions, or only the one with this name.
    pub fn select(&self, name: Option<&str>) -> Result<Vec<(&Label, &ManifestFunction)>, ProjectError> {
        let Some(name) = name else { return Ok(self.functions.iter().collect()) };
        let selected = self.functions.iter().find(|(label, _)| label.as_str() == name);
        selected.map(|function| vec![function]).ok_or_else(|| {
            let known: Vec<_> = self.functions.keys().map(Label::as_str).collect();
            let known = known.join(", ");
            ProjectError::bad_request(format!("unknown function {name:?}; the manifest has {known}"))
        })
    }
}

impl ManifestFunction {
    /// Checks that the function names its code once, and sets the default of `source`.
    fn complete_source(&mut self) -> Result<(), String> {
        let has_source = !self.source.as_os_str().is_empty();
        let has_code = has_source || self.image.is_some() || self.command.is_some();
        let is_static = self.runtime.map_or(!has_code && self.assets.is_some(), |it| it.kind() == RuntimeKind::Static);
        if is_static {
            let assets = self.assets.as_ref().filter(|_| !has_code);
            let assets =
                assets.ok_or("runtime = \"static\" has no code: set only `assets`, such as assets = \"dist\"")?;
            self.source.clone_from(&assets.directory);
            self.runtime = Some(RuntimeKind::Static.into());
            return Ok(());
        }
        let has_default_source =
            self.command.is_some() || self.runtime().managed().is_some() || self.runtime().kind() == RuntimeKind::Js;
        let problem = match &self.image {
            Some(_) if has_source => "`image` contains the code; remove `source`",
            Some(_) if self.runtime() != RuntimeKind::Process.into() => {
                "`image` contains its runtime; remove `runtime`"
            }
            Some(_) if self.runtime_api && self.http => "`runtime-api` and `http` exclude each other",
            None if self.runtime_api => "`runtime-api` is for images; other programs use that API unless `http` is set",
            None if !has_source && !has_default_source => {
                "missing field `source`: name the script, component or program, or set `command`, `image` or `assets`"
            }
            Some(_) | None => {
                if !has_source {
                    self.source = ".".into();
                }
                return Ok(());
            }
        };
        Err(problem.to_owned())
    }

    /// Checks the settings as the cluster does, before anything is built or uploaded.
    fn check(&self) -> Result<(), String> {
        if self.bundle != BundleRules::default() && self.runtime().kind() != RuntimeKind::Js {
            return Err("`bundle` is for scripts, whose `source` is JavaScript or TypeScript".to_owned());
        }
        let placeholder = ArtifactRef { digest: onrush_types::Digest([0; 32]), size: 1 };
        let mut spec = self.spec(placeholder);
        let image = |_| Box::new(ImageRef { reference: String::new(), config: placeholder, layers: vec![placeholder] });
        spec.process.image = self.image.as_ref().map(image);
        // Only the deploy reads the image, and checks it again if it turns out to use the Runtime API.
        spec.process.http |= self.image.is_some() && !self.runtime_api;
        let problems: Vec<_> = spec.problems().iter().map(ToString::to_string).collect();
        if problems.is_empty() { Ok(()) } else { Err(problems.join("; ")) }
    }
}

#[cfg(test)]
mod tests;
