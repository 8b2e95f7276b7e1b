//! Images that a node fetches itself: base images of managed runtimes, and those that clients of the Lambda and
//! OpenFaaS APIs name. Other nodes get the layers from their peers.

mod base_images; // fetches them, and remembers what it has found

use std::collections::{HashMap, HashSet, hash_map::Entry};

use onrush_catalog::Catalog;
use onrush_image::{ImageError, ImageReference, SourceImage, host_architecture};
use onrush_runtime::PythonPlatform;
use onrush_types::{
    Code, Digest, Feature, FunctionName, FunctionSpec, ImageRef, Language, ManagedRuntime, RuntimeKind,
};

use self::base_images::may_be_from;
use super::{AnnouncedArtifact, DeployRequest, Progress, WARNING_STEP, deploy::file_rules::gets_new_rules};
use crate::{Api, ApiError};

impl From<ImageError> for ApiError {
    fn from(error: ImageError) -> Self {
        Self::new(error.code(), error.to_string())
    }
}

impl Api {
    /// Pulls an image from a registry that the operator permits, and stores its parts on this node. The caller has
    /// checked the permission to deploy, and has an upload permit.
    pub async fn pull_image(&self, name: &str) -> Result<ImageRef, ApiError> {
        let reference: ImageReference = name.parse()?;
        let full_name = reference.to_string();
        let Some(reference) = reference.restrict_to(&self.config.registries) else {
            return Err(ApiError::bad_request(format!(
                "nodes may not pull {full_name}. An operator can add its registry to [tune.api] registries; or deploy \
                 it with `onrush deploy NAME --image {name}`, which pulls on your machine"
            )));
        };
        let source = SourceImage::pull(reference, host_architecture()).await?;
        // A manifest can name any digest.
        let foreign = self.find_foreign(source.image.artifacts().map(|artifact| artifact.digest).collect()).await?;
        self.store_parts(source, &foreign).await
    }

    async fn store_image(&self, source: SourceImage) -> Result<ImageRef, ApiError> {
        self.store_parts(source, &HashSet::new()).await
    }

    /// Reads the parts that this node lacks, and those in `foreign`.
    async fn store_parts(&self, source: SourceImage, foreign: &HashSet<Digest>) -> Result<ImageRef, ApiError> {
        let stored = async {
            for artifact in source.image.artifacts().collect::<Vec<_>>() {
                let is_present = self.deps.artifacts.local_size(artifact.digest).await == Some(artifact.size);
                if is_present && !foreign.contains(&artifact.digest) {
                    continue;
                }
                let announced =
                    AnnouncedArtifact { digest: Some(artifact.digest), size: Some(artifact.size), sends_all: false };
                self.store_artifact(announced, source.read(artifact).await?).await?;
            }
            Ok::<_, ApiError>(())
        };
        let limit = self.config.prepare_timeout;
        let late = |_| {
            let why = format!("pulling {} took longer than {limit:?}; try again to continue", source.image.reference);
            ApiError::new(Code::DeadlineExceeded, why)
        };
        tokio::time::timeout(limit, stored).await.map_err(late)??;
        Ok(source.image)
    }

    /// The version that serves a managed runtime.
    pub(crate) async fn resolve_runtime(&self, wanted: ManagedRuntime) -> Result<ManagedRuntime, ApiError> {
        match self.base_image_of(wanted) {
            Some((runtime, _)) => Ok(runtime),
            None => self.find_interpreter(wanted).await,
        }
    }

    /// The setting for a runtime; without a version, that for the newest one of its language.
    fn base_image_of(&self, wanted: ManagedRuntime) -> Option<(ManagedRuntime, &str)> {
        let fits = |known: &ManagedRuntime| {
            *known == wanted || (known.language == wanted.language && wanted.version.is_none())
        };
        let (runtime, image) = self.config.base_images.iter().rfind(|(known, _)| fits(known))?;
        Some((*runtime, image))
    }

    async fn find_interpreter(&self, wanted: ManagedRuntime) -> Result<ManagedRuntime, ApiError> {
        match self.runtime(RuntimeKind::Process)?.find_interpreter(wanted).await {
            Some(found) => Ok(found),
            // Only the workers need one.
            None if !self.is_worker() => Ok(wanted),
            None => Err(ApiError::bad_request(format!(
                "runtime: {wanted} has no base image, and node {} has no interpreter for it. Name an image in \
                 [tune.api] base-images, or install the interpreter on all nodes",
                self.deps.node
            ))),
        }
    }

    /// Gives a version the base image of the function's newest one, as a prediction that fetches nothing.
    pub(super) fn assume_base_image(&self, catalog: &Catalog, name: &FunctionName, spec: &mut FunctionSpec) {
        let process = &mut spec.process;
        if process.image.is_none() && process.managed.is_some_and(|wanted| self.base_image_of(wanted).is_some()) {
            let newest = catalog.functions.get(name).map(|function| &function.latest.spec.process);
            process.image = newest.filter(|it| it.managed == process.managed).and_then(|newest| newest.image.clone());
        }
    }

    /// The platform of the Python that serves a runtime; empty for other languages, and as far as it is not known.
    pub(crate) async fn describe_python(&self, wanted: ManagedRuntime) -> Result<PythonPlatform, ApiError> {
        if wanted.language != Language::Python {
            return Ok(PythonPlatform::default());
        }
        match self.base_image_of(wanted) {
            Some((runtime, name)) => Box::pin(self.describe_base_image(name, runtime)).await,
            None => Ok(self.runtime(RuntimeKind::Process)?.describe_python(wanted).await.unwrap_or_default()),
        }
    }

    /// The full version of the Node.js that serves a runtime; none for other languages, and if it is not known.
    pub(crate) async fn find_node_version(&self, wanted: ManagedRuntime) -> Result<Option<String>, ApiError> {
        if wanted.language != Language::Node {
            return Ok(None);
        }
        match self.base_image_of(wanted) {
            Some((_, name)) => Ok(Box::pin(self.read_node_version(name)).await),
            None => Ok(self.runtime(RuntimeKind::Process)?.node_version().await),
        }
    }

    /// Adds the base image to a version with a managed runtime. If there is none, the nodes' interpreter serves it.
    pub(super) async fn add_base_image(&self, deploy: &mut DeployRequest, progress: &Progress) -> Result<(), ApiError> {
        self.add_base_image_of_release(deploy, &mut HashMap::new(), progress).await
    }

    /// Refuses the nodes' own interpreter if it is older than a new version names, since its code may not run there.
    async fn check_interpreter(
        &self,
        deploy: &DeployRequest,
        wanted: ManagedRuntime,
        progress: &Progress,
    ) -> Result<(), ApiError> {
        let found = self.find_interpreter(wanted).await?;
        if wanted.version.is_none() || found == wanted {
            progress.report("using", format!("the nodes' own {found}"));
            return Ok(());
        }

        let catalog = self.catalog(false).await?;
        if found.version < wanted.version
            && catalog.level().supports(Feature::NoOlderInterpreters)
            && gets_new_rules(&catalog, &deploy.name, &deploy.spec)
        {
            return Err(ApiError::bad_request(format!(
                "runtime: the nodes have {found}, which is older than {wanted}. Give them a base image for {wanted} \
                 ([tune.api] base-images), or set runtime = \"{found}\" to use theirs"
            )));
        }
        let why = format!("{wanted} has no base image ([tune.api] base-images), so the nodes' own {found} serves");
        tracing::warn!(function = %deploy.name, %wanted, %found, "another version of the interpreter serves");
        progress.report(WARNING_STEP, why);
        Ok(())
    }

    /// The same as [`Self::add_base_image`] for one of several functions.
    /// `fetched` has the outcomes so far by name, so that all get the same one.
    pub(super) async fn add_base_image_of_release(
        &self,
        deploy: &mut DeployRequest,
        fetched: &mut HashMap<String, Result<ImageRef, ApiError>>,
        progress: &Progress,
    ) -> Result<(), ApiError> {
        let Some(wanted) = deploy.spec.process.managed.filter(|_| deploy.spec.process.image.is_none()) else {
            return Ok(());
        };
        let Some((_, name)) = self.base_image_of(wanted) else {
            return self.check_interpreter(deploy, wanted, progress).await;
        };

        let process = &mut deploy.spec.process;
        let outcome = match fetched.entry(name.to_owned()) {
            Entry::Occupied(known) => known.get().clone(),
            Entry::Vacant(unknown) => {
                progress.report("fetching", format!("the base image {name}"));
                unknown.insert(Box::pin(self.take_base_image(name)).await).clone()
            }
        };
        let error = match outcome {
            Ok(image) => {
                process.image = Some(Box::new(image));
                return Ok(());
            }
            Err(error) => error,
        };

        // Another function's image is not used, because its deployer may have chosen it.
        let catalog = self.catalog(false).await?;
        let previous = catalog.functions.get(&deploy.name).map(|function| &function.latest.spec.process);
        let previous = previous.filter(|it| it.managed == Some(wanted)).and_then(|previous| previous.image.clone());
        process.image = previous.filter(|image| may_be_from(image, name));
        if process.image.is_none() {
            let why = format!("cannot fetch the base image of {wanted} ([tune.api] base-images): {error}");
            return Err(ApiError::new(error.code, why));
        }
        tracing::warn!(function = %deploy.name, %error, "cannot fetch the base image, keeping the previous one");
        let why = format!("cannot fetch the base image ({error}), so the previous version's image is kept");
        progress.report(WARNING_STEP, why);
        Ok(())
    }
}
