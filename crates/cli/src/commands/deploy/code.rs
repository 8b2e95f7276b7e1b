//! The code of a function: reads it from its source, and uploads what the cluster lacks.

use std::path::{Path, PathBuf};

use onrush_js_bundle::BundleOptions;
use onrush_project::{
    artifact::{self, LocalArtifact},
    manifest::ManifestRoute,
    package::{
        self, PackageFiles,
        adapters::Adapter,
        assets::PackedSite,
        inspection, node_modules,
        node_version::{NodeRequirement, NodeVersion},
        python::{self, PythonPlatform, PythonProject, VersionPin},
    },
};
use onrush_proto::v1::{DescribePlatformRequest, Platform};
use onrush_types::{
    ArtifactRef, Code, FunctionName, FunctionSettings, FunctionSpec, Language, ManagedRuntime, RuntimeKind, RuntimeName,
};
use serde::Serialize;

use super::{
    site::{SiteFolders, read_site, upload_site},
    upload::{find_missing, upload_local, upload_stream},
};
use crate::{
    client::ApiClient,
    commands::CommandContext,
    error::CliError,
    image::{ImageRequest, LocalImage},
    output,
    progress::ProgressReporter,
};

/// Where the code of a function is.
pub(super) enum CodeSource<'a> {
    /// A component or a package. With the runtime `static`, there is no code.
    Files { runtime: RuntimeName, path: PathBuf, bundle: BundleOptions },
    /// An image. `uses_runtime_api` overrides what the image suggests.
    Image { name: &'a str, directory: &'a Path, uses_runtime_api: bool },
}

/// What was packaged and asked so far, so that the functions of a manifest share the work.
#[derive(Default)]
pub(super) struct SourceCache {
    code: Vec<(SourceKey, LocalArtifact)>,
    dependencies: Vec<(SourceKey, Option<LocalArtifact>)>,
}

#[derive(Clone, PartialEq, Eq)]
struct SourceKey {
    path: PathBuf,
    runtime: RuntimeName,
    needs_bootstrap: bool,
    adapter: Option<Adapter>,
    bundle: BundleOptions,
}

fn find_cached<T: Clone>(cache: &[(SourceKey, T)], key: &SourceKey) -> Option<T> {
    cache.iter().find(|(known, _)| known == key).map(|(_, value)| value.clone())
}

/// Large code is split into parts.
fn pack_code(key: &SourceKey, command: &str) -> Result<LocalArtifact, CliError> {
    let path = key.path.as_path();
    let report = &output::print_note;
    let files = match (key.runtime.kind(), key.adapter) {
        (RuntimeKind::Static, _) => return Err(CliError::bad_request("runtime = \"static\" needs `assets`")),
        (RuntimeKind::Wasm, _) => return Ok(artifact::read(path)?),
        (RuntimeKind::Js, _) => {
            let bundle = artifact::bundle(path, &key.bundle, report)?;
            return Ok(if bundle.is_large() { bundle.split_bundle() } else { bundle });
        }
        (RuntimeKind::Process, Some(adapter)) => adapter.list_package(path, command, report)?,
        (RuntimeKind::Process, None) if path.is_dir() => PackageFiles::list(path, key.needs_bootstrap, report)?,
        (RuntimeKind::Process, None) => return Ok(package::read_zip(path, report)?),
    };
    if key.runtime.managed().is_some_and(|managed| managed.language == Language::Node) {
        node_modules::check(path, report)?;
    }
    Ok(if files.is_large() { files.pack_in_parts()? } else { files.pack()? })
}

/// A function to deploy.
pub(super) struct FunctionToDeploy {
    pub(super) name: FunctionName,
    pub(super) spec: FunctionSpec,
    /// Whether the user has named the engine.
    pub(super) is_engine_named: bool,
    files: Vec<LocalArtifact>,
    image: Option<LocalImage>,
    site: Option<PackedSite>,
}

/// What a function's code consists of.
#[derive(Serialize)]
pub(super) struct PackageListing {
    pub(super) function: String,
    pub(super) files: Vec<String>,
    /// Installed Python packages, with their versions.
    pub(super) dependencies: Vec<String>,
    /// The paths of the static files.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) assets: Vec<String>,
}

impl FunctionToDeploy {
    /// Asks the cluster only for what depends on its platform, so that other mistakes show without a cluster.
    pub(super) async fn read(
        context: &CommandContext,
        name: FunctionName,
        source: CodeSource<'_>,
        folders: SiteFolders<'_>,
        settings: FunctionSettings,
        cache: &mut SourceCache,
    ) -> Result<Self, CliError> {
        let code = match &source {
            CodeSource::Files { runtime, .. } if runtime.kind() == RuntimeKind::Static => None,
            CodeSource::Files { path, .. } => Some(path.clone()),
            CodeSource::Image { name, directory, .. } => Some(directory.join(name)),
        };
        let site = Box::pin(read_site(context, folders, settings.pictures.as_ref(), code.as_deref())).await?;
        if let Some(site) = site.as_ref().filter(|site| site.known.len() > 1) {
            check_size_of_parts(context, &name, site.known.values().copied().collect()).await?;
        }
        let mut function = match &site {
            Some(site) if code.is_none() => {
                let spec = settings.into_spec(RuntimeKind::Static, site.archive);
                Self { name, spec, is_engine_named: false, files: Vec::new(), image: None, site: None }
            }
            _ => Box::pin(Self::read_code(context, name, source, settings, cache)).await?,
        };
        function.spec.assets = site.as_ref().map(|site| site.archive);
        function.site = site;
        Ok(function)
    }

    /// The spec for a request. It names the default engine only if the user has.
    pub(super) fn to_wire(&self) -> onrush_proto::v1::FunctionSpec {
        let mut wire = onrush_api::spec_to_wire(&self.spec);
        if self.is_engine_named {
            wire.engine = self.spec.engine.to_string();
        }
        wire
    }

    async fn read_code(
        context: &CommandContext,
        name: FunctionName,
        source: CodeSource<'_>,
        settings: FunctionSettings,
        cache: &mut SourceCache,
    ) -> Result<Self, CliError> {
        match source {
            CodeSource::Files { runtime, path, bundle } => {
                let needs_bootstrap = settings.command.is_none() && runtime.managed().is_none();
                let adapter = settings.environment.get("NODE_OPTIONS").and_then(|options| Adapter::find_in(options));
                let key = SourceKey { path, runtime, needs_bootstrap, adapter, bundle };
                Self::read_files(context, name, key, settings, cache).await
            }
            CodeSource::Image { name: image_name, directory, uses_runtime_api } => {
                let platform = describe_platform(context, None).await?;
                let tag = format!("onrush/{name}");
                let request =
                    ImageRequest { name: image_name, directory, architecture: &platform.architecture, tag: &tag };
                let image = request.open().await?;
                check_layer_sizes(&image, &platform)?;

                let mut spec = settings.into_spec(RuntimeKind::Process, image.source.image.config);
                spec.process.http |= !uses_runtime_api && !image.source.config.uses_runtime_api();
                spec.process.image = Some(Box::new(image.source.image.clone()));
                Ok(Self { name, spec, is_engine_named: false, files: Vec::new(), image: Some(image), site: None })
            }
        }
    }

    async fn read_files(
        context: &CommandContext,
        name: FunctionName,
        key: SourceKey,
        mut settings: FunctionSettings,
        cache: &mut SourceCache,
    ) -> Result<Self, CliError> {
        let (path, runtime) = (key.path.as_path(), key.runtime);
        let code = match find_cached(&cache.code, &key) {
            Some(code) => code,
            None => {
                let code = pack_code(&key, settings.command.as_deref().unwrap_or_default())?;
                check_size_of_parts(context, &name, code.parts.iter().map(|part| part.id).collect()).await?;
                cache.code.push((key.clone(), code.clone()));
                code
            }
        };
        let is_engine_named = settings.engine.is_some();
        if let Some(why) = &code.why_v8 {
            output::print_note(format_args!("note: {name} runs on the engine v8, because {why}"));
            settings.engine = Some(code.engine);
        }
        let mut function = Self {
            name,
            spec: settings.into_spec(runtime, code.id),
            is_engine_named,
            files: vec![code],
            image: None,
            site: None,
        };
        if runtime.managed().is_none() {
            return Ok(function);
        }

        let platform = describe_platform(context, runtime.managed()).await?;
        if let Ok(ManagedRuntime { language: Language::Node, version: Some(served) }) = platform.runtime.parse() {
            function.check_node_version(path, served, &platform.node_version)?;
        }
        if let Ok(ManagedRuntime { language: Language::Python, version }) = platform.runtime.parse() {
            let project = PythonProject::read(path)?;
            let minor = function.choose_python(context, &project, version).await?;
            let chosen = function.spec.process.managed;
            let platform =
                if chosen == runtime.managed() { platform } else { describe_platform(context, chosen).await? };
            let Platform { architecture, python_version, c_library, .. } = &platform;
            let platform = PythonPlatform { architecture, version: python_version, c_library };
            let mut dependencies = match find_cached(&cache.dependencies, &key) {
                Some(dependencies) => dependencies,
                None => {
                    let installed = python::install_for_platform(&project, minor, platform, &output::print_note)?;
                    cache.dependencies.push((key.clone(), installed.clone()));
                    installed
                }
            };
            if dependencies.is_none() && function.spec.process.command.is_some() {
                dependencies = Some(python::create_launcher(minor)?);
            }
            function.spec.process.dependencies = dependencies.as_ref().map(|zip| zip.id);
            function.files.extend(dependencies);
        }
        Ok(function)
    }

    /// As for Python, a `runtime` with a version takes precedence over the major version in the project's own files.
    fn check_node_version(&self, source: &Path, major: u8, full_version: &str) -> Result<(), CliError> {
        let named = self.spec.process.managed.and_then(|runtime| runtime.version);
        // The node refuses a `runtime` that is newer than its own.
        let served = match named.filter(|named| *named > major) {
            Some(named) => NodeVersion::new(named, ""),
            None => NodeVersion::new(major, full_version),
        };
        for requirement in NodeRequirement::find(source) {
            if let Some(problem) = requirement.check(&served, named.is_some())? {
                output::print_note(format_args!("warning: {}: {problem}", self.name));
            }
        }
        Ok(())
    }

    /// The minor version of Python that will run the function. `served` is what the nodes have for its `runtime`. If
    /// that names no version, the project's pin becomes its version.
    async fn choose_python(
        &mut self,
        context: &CommandContext,
        project: &PythonProject,
        served: Option<u8>,
    ) -> Result<u8, CliError> {
        let unknown =
            || CliError::bad_request("runtime: this node does not know the workers' Python; name its version");
        let Some(pin) = project.pinned_version()?.filter(|pin| served.is_none() || pin.minor != served) else {
            return served.ok_or_else(unknown);
        };
        let default = ManagedRuntime { language: Language::Python, version: served };
        if self.spec.process.managed.is_some_and(|named| named.version.is_some()) {
            let VersionPin { file, text, .. } = pin;
            let name = &self.name;
            output::print_note(format_args!(
                "warning: {name}: {file} asks for Python {text}, but it runs on {default}. For another version, the \
                 nodes need a base image ([tune.api] base-images), and `runtime` must name it"
            ));
            return served.ok_or_else(unknown);
        }

        let pinned = ManagedRuntime { version: pin.minor, ..default };
        let is_served = describe_platform(context, Some(pinned)).await?.runtime == pinned.to_string();
        let minor = pin.minor.filter(|_| is_served).ok_or_else(|| pin.refuse(&default.to_string()))?;
        self.spec.process.managed = Some(pinned);
        Ok(minor)
    }

    /// The bundle, if the function is a script.
    pub(super) fn main_file(&self) -> Option<&LocalArtifact> {
        self.files.first()
    }

    /// Refuses a waiting room of this function whose `page` is not among its static files.
    pub(super) fn check_pages(&self, routes: &[ManifestRoute]) -> Result<(), CliError> {
        let own_routes = routes.iter().filter(|route| route.spec.function == self.name.name);
        for filter in own_routes.flat_map(|route| &route.spec.filters).filter(|used| used.filter == "waiting-room") {
            let Some(page) = filter.parameters.get("page").and_then(|page| page.as_str()) else { continue };
            let mut paths = self.site.iter().flat_map(|site| &site.paths);
            if !paths.any(|path| path.trim_start_matches('/') == page.trim_start_matches('/')) {
                let why = format!("{}: the waiting room's page {page} is not a file of its `assets`", self.name);
                return Err(CliError::bad_request(why));
            }
        }
        Ok(())
    }

    /// None for a component or an image without static files.
    pub(super) fn list_package(&self) -> Option<PackageListing> {
        let files = self.files.first().map(inspection::list_files).unwrap_or_default();
        let dependencies = self.files.iter().skip(1).flat_map(inspection::list_distributions).collect();
        let assets = self.site.as_ref().map(|site| site.paths.clone()).unwrap_or_default();
        let has_files = !files.is_empty() || !assets.is_empty();
        has_files.then(|| PackageListing { function: self.name.name.to_string(), files, dependencies, assets })
    }

    /// Uploads what is not in `uploaded`, and adds it there.
    pub(super) async fn upload(
        &self,
        client: &ApiClient,
        progress: &ProgressReporter,
        uploaded: &mut Vec<ArtifactRef>,
    ) -> Result<(), CliError> {
        let name = self.name.to_string();
        if let Some(site) = &self.site {
            upload_site(client, &name, site, progress, uploaded).await?;
        }

        let parts = self.files.iter().flat_map(|file| &file.parts).map(|part| part.id);
        let artifacts: Vec<_> = self.spec.artifacts().chain(parts).filter(|it| !uploaded.contains(it)).collect();
        uploaded.extend(&artifacts);
        let mut missing = find_missing(client, &artifacts).await?;

        for file in &self.files {
            let mut needed: Vec<_> = file.parts.iter().chain([file]).collect();
            needed.retain(|part| missing.extract_if(.., |artifact| *artifact == part.id).count() > 0);
            if !needed.is_empty() {
                let size = needed.iter().map(|part| part.id.size).sum();
                progress.start_upload(&name, &self.describe_part(file.id), size);
            }
            for part in needed {
                upload_local(client, part, progress.upload_counter()).await?;
            }
        }

        let Some(image) = &self.image else { return Ok(()) };
        for artifact in missing {
            let part = self.describe_part(artifact);
            progress.start_upload(&name, &part, artifact.size);
            let bytes = image.source.read(artifact).await?;
            let about = format!("{}: {}", image.source.image.reference, part.trim_end_matches(", "));
            upload_stream(client, artifact, bytes, progress.upload_counter()).await.map_err(|error| match error {
                CliError::Failed { code, message } => CliError::new(code, format!("{about}: {message}")),
                other => other,
            })?;
        }
        Ok(())
    }

    /// What an artifact is, as the beginning of a list; empty for the function's own code.
    fn describe_part(&self, artifact: ArtifactRef) -> String {
        let process = &self.spec.process;
        let layers = process.image.as_ref().map_or(&[][..], |image| &image.layers);
        match layers.iter().position(|layer| *layer == artifact) {
            Some(index) => format!("layer {} of {}, ", index + 1, layers.len()),
            None if process.dependencies == Some(artifact) => "dependencies, ".to_owned(),
            None if self.spec.is_image() => "configuration, ".to_owned(),
            None => String::new(),
        }
    }
}

async fn describe_platform(context: &CommandContext, runtime: Option<ManagedRuntime>) -> Result<Platform, CliError> {
    let request = DescribePlatformRequest { runtime: runtime.map(String::from).unwrap_or_default() };
    Ok(context.connect().await?.functions().describe_platform(request).await?.into_inner())
}

/// Before the upload, a node knows only the size of their index.
async fn check_size_of_parts(
    context: &CommandContext,
    name: &FunctionName,
    parts: Vec<ArtifactRef>,
) -> Result<(), CliError> {
    if parts.is_empty() {
        return Ok(());
    }
    let size: u64 = parts.iter().map(|part| part.size).sum();
    let limit = describe_platform(context, None).await?.max_artifact_bytes;
    if size <= limit {
        return Ok(());
    }
    let [size, limit] = [size, limit].map(output::format_bytes);
    let why = format!("{name}: its code has {size}; the limit is {limit} ([tune.artifacts] max-artifact)");
    Err(CliError::new(Code::TooLarge, why))
}

/// Refuses before the first layer is uploaded.
fn check_layer_sizes(image: &LocalImage, platform: &Platform) -> Result<(), CliError> {
    let image = &image.source.image;
    let Some(layer) = image.layers.iter().find(|layer| layer.size > platform.max_artifact_bytes) else { return Ok(()) };
    let why = format!(
        "{} has a layer of {}; the limit is {} ([tune.artifacts] max-artifact)",
        image.reference,
        output::format_bytes(layer.size),
        output::format_bytes(platform.max_artifact_bytes)
    );
    Err(CliError::new(Code::TooLarge, why))
}
