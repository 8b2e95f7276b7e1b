//! The files of a version on this node: its package, its dependencies and its image.

use std::{
    fs::{self, File},
    io::{self, BufReader},
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use onrush_image::{FileTree, ImageAccount, ImageConfig, ImageError, LayerLimits, UnpackedLayer, host_architecture};
use onrush_runtime::{Artifact, PrepareError};
use onrush_sandbox::{Confinement, SandboxFiles, SandboxImage, WritableImagePaths, WritablePaths, network_files};
use onrush_system::DiskSpace;
use onrush_types::{ArtifactRef, Digest, ImageRef};
use rustix::process::Signal;
use tempfile::TempDir;

use crate::{
    Config,
    package::{PackageAccess, PackageArchive, PackageJoin, UnpackedPackage},
    scratch,
    script::PreparedScript,
    server_ports::ServerPorts,
    stale_packages, stop_signal,
    unpack_cache::UnpackCache,
};

/// The folder of a node in which artifacts are unpacked.
pub(crate) struct UnpackFolder {
    pub(crate) path: PathBuf,
    /// Has the layers from before the last stop, named by their digests.
    kept_layers: PathBuf,
    config: Arc<Config>,
    packages: PackageCaches,
    /// Their files have other permissions.
    writable_packages: PackageCaches,
    layers: UnpackCache<UnpackedLayer>,
}

/// The packages whose files have the same permissions.
#[derive(Default)]
struct PackageCaches {
    zips: UnpackCache<UnpackedPackage>,
    /// By the digests of their indexes. They are apart, because an index does not prove ownership of its parts: an
    /// index that is deployed in the place of a zip must not lead to them.
    joined: UnpackCache<UnpackedPackage>,
}

/// Kept until the last process of the version has ended.
#[derive(Default)]
pub(crate) struct VersionFiles {
    pub(crate) package: Option<Arc<UnpackedPackage>>,
    /// What a program may change in the package. None for a program for Lambda, which expects a read-only one.
    pub(crate) writable: Option<WritablePaths>,
    pub(crate) dependencies: Option<Arc<UnpackedPackage>>,
    pub(crate) image: Option<UnpackedImage>,
    /// Instead of all others.
    pub(crate) script: Option<PreparedScript>,
}

/// The root file system of a version: hard links to the files of its layers.
pub(crate) struct UnpackedImage {
    pub(crate) config: ImageConfig,
    pub(crate) account: ImageAccount,
    pub(crate) ports: ServerPorts,
    pub(crate) has_shell: bool,
    pub(crate) has_java: bool,
    stop_signal: Option<Signal>,
    is_server: bool,
    /// What calls may change; none for everything.
    writable: Option<WritableImagePaths>,
    pub(crate) root: PathBuf,
    folder: Option<TempDir>,
    _layers: Vec<Arc<UnpackedLayer>>,
}

impl Drop for UnpackedImage {
    fn drop(&mut self) {
        delete_in_background(self.folder.take());
    }
}

/// Drops folders on a thread for blocking work, because they may have thousands of files.
pub(crate) fn delete_in_background(folders: impl Send + 'static) {
    if let Ok(runtime) = tokio::runtime::Handle::try_current() {
        drop(runtime.spawn_blocking(move || drop(folders)));
    }
}

impl VersionFiles {
    pub(crate) fn for_sandbox(&self) -> SandboxFiles<'_> {
        SandboxFiles {
            package: self.package.as_deref().map(UnpackedPackage::root),
            engine: None,
            writable: self.writable.as_ref(),
            dependencies: self.dependencies.as_deref().map(UnpackedPackage::root),
            image: self.image.as_ref().map(|image| SandboxImage {
                root: &image.root,
                user: image.account.user,
                group: image.account.group,
                is_server: image.is_server,
                ports: &image.ports.declared,
                stop_signal: image.stop_signal.map(Signal::as_raw),
                writable: image.writable.as_ref(),
            }),
        }
    }

    /// Whether a part of the package or of the image is read-only in a sandbox.
    pub(crate) fn has_read_only_files(&self) -> bool {
        (self.package.is_some() && !matches!(self.writable, Some(WritablePaths::All)))
            || self.image.as_ref().is_some_and(|image| image.writable.is_some())
    }

    /// The names of the package's external extensions.
    pub(crate) fn extensions(&self) -> &[String] {
        self.package.as_ref().map_or(&[], |package| &package.extensions)
    }
}

impl UnpackFolder {
    pub(crate) fn new(path: PathBuf, config: Arc<Config>) -> Self {
        let kept_layers = path.with_extension("kept");
        Self {
            path,
            kept_layers,
            config,
            packages: PackageCaches::default(),
            writable_packages: PackageCaches::default(),
            layers: UnpackCache::default(),
        }
    }

    /// Keeps the unpacked layers for the next start of the node. Blocks.
    pub(crate) fn keep_layers(&self) -> io::Result<()> {
        let layers = self.layers.list();
        if layers.is_empty() {
            return Ok(());
        }
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.kept_layers)?;
        // The machine may lose power before that start.
        rustix::fs::syncfs(File::open(&self.path)?)?;
        let kept = layers.iter().map(|(digest, layer)| layer.keep_at(&self.kept_layers.join(digest.to_string())));
        kept.fold(Ok(()), Result::and)
    }

    /// Deletes the kept layers that no version has taken. Blocks.
    pub(crate) fn delete_kept_layers(&self) -> io::Result<()> {
        stale_packages::remove(&self.kept_layers)
    }

    /// Deletes what no version has used for this long.
    pub(crate) fn delete_unused(&self, unused_for: Duration) {
        for packages in [&self.packages, &self.writable_packages] {
            // A joined copy uses its parts, which must not wait as long again after it has gone.
            let has_freed_parts = !packages.joined.take_unused(unused_for).is_empty();
            drop(packages.zips.take_unused(if has_freed_parts { Duration::ZERO } else { unused_for }));
        }
        let layers = self.layers.take_unused(unused_for);
        if !layers.is_empty() {
            delete_in_background(layers);
        }
    }

    /// Unpacks what is not there yet. Blocks.
    pub(crate) fn unpack(&self, artifact: &Artifact, confinement: &Confinement) -> Result<VersionFiles, PrepareError> {
        let process = &artifact.spec.process;
        let owner = confinement.shared_owner();
        let has_scratch = process.scratch.as_ref().is_some_and(|paths| !paths.is_empty());
        let may_write = process.http || process.container || has_scratch;
        let is_writable = may_write && confinement.has_sandbox();
        let access = if is_writable { PackageAccess::Writable { owner } } else { PackageAccess::ReadOnly };
        let package = (!artifact.spec.is_image()).then(|| self.unpack_package(artifact, access));
        let package = package.transpose()?;
        let writable = package.as_ref().filter(|_| may_write).map(|package| match &process.scratch {
            Some(paths) => scratch::find_writable(paths, package.root(), process.image.is_some()),
            None => Ok(WritablePaths::All),
        });
        let writable = writable.transpose().map_err(PrepareError::Unfit)?;
        let dependencies = process
            .dependencies
            .map(|zip| self.unpack_zip(zip.digest, local_copy(artifact, zip)?, false, PackageAccess::ReadOnly));
        let mut files =
            VersionFiles { package, writable, dependencies: dependencies.transpose()?, ..VersionFiles::default() };

        if let Some(image) = &process.image {
            let has_scratch = scratch::list_for_image(&artifact.spec).is_some_and(|paths| !paths.is_empty());
            let unpacked = self.unpack_image(artifact, image, &files.for_sandbox().mounts(has_scratch), owner);
            let mut unpacked = unpacked.map_err(|error| match error {
                PrepareError::Unfit(why) => PrepareError::Unfit(format!("{} is refused: {why}", image.reference)),
                PrepareError::Failed(_) => error,
            })?;
            unpacked.writable = scratch::find_writable_in_image(&artifact.spec, &unpacked);
            files.image = Some(unpacked);
        }
        scratch::lost_data::check_deployed(&artifact.spec, &files).map_err(PrepareError::Unfit)?;
        Ok(files)
    }

    const fn caches(&self, access: PackageAccess) -> &PackageCaches {
        if matches!(access, PackageAccess::ReadOnly) { &self.packages } else { &self.writable_packages }
    }

    /// Of a package in parts, it unpacks only those that no other version has, or whose files have changed.
    fn unpack_package(&self, artifact: &Artifact, access: PackageAccess) -> Result<Arc<UnpackedPackage>, PrepareError> {
        let process = &artifact.spec.process;
        let needs_bootstrap = process.command.is_none() && process.handler.is_none();
        let Some(parts) = artifact.list_parts()? else {
            return self.unpack_zip(artifact.digest, &artifact.path, needs_bootstrap, access);
        };

        let caches = self.caches(access);
        let parts = parts.iter().map(|part| {
            caches.zips.discard_if(part.digest, UnpackedPackage::is_modified);
            self.unpack_zip(part.digest, &part.path, false, access)
        });
        let join = PackageJoin { config: &self.config, access, needs_bootstrap, parent: &self.path };
        caches.joined.get_or_unpack(artifact.digest, || join.run(parts))
    }

    fn unpack_zip(
        &self,
        digest: Digest,
        path: &Path,
        needs_bootstrap: bool,
        access: PackageAccess,
    ) -> Result<Arc<UnpackedPackage>, PrepareError> {
        self.caches(access).zips.get_or_unpack(digest, || {
            let archive = PackageArchive::open(path, &self.config)?;
            archive.needing_bootstrap(needs_bootstrap).with_access(access).unpack(&self.path)
        })
    }

    fn unpack_image(
        &self,
        artifact: &Artifact,
        image: &ImageRef,
        mounts: &[&str],
        owner: Option<u32>,
    ) -> Result<UnpackedImage, PrepareError> {
        let config = read_config(artifact, image)?;
        let limits = LayerLimits {
            bytes: self.config.unpacked_bytes,
            entries: self.config.unpacked_files,
            free_bytes: u64::MAX,
            free_files: u64::MAX,
            owner,
        };
        let layers = self.unpack_layers(artifact, image, &config, limits)?;
        let mut tree = FileTree::new(limits);
        layers.iter().try_for_each(|layer| tree.apply(layer)).map_err(to_prepare_error)?;

        let process = &artifact.spec.process;
        let account =
            ImageAccount::set_up(&mut tree, &config.user, process.user.as_deref()).map_err(to_prepare_error)?;
        for (path, text) in network_files(&artifact.spec.egress).map_err(PrepareError::Unfit)? {
            tree.set_text(&path, text);
        }
        tree.ensure_directory("/tmp", 0o1777);
        if !config.working_directory.is_empty() {
            tree.ensure_directory(&config.working_directory, 0o755);
        }
        config.volumes.iter().for_each(|path| tree.ensure_directory(path, 0o755));
        mounts.iter().for_each(|path| tree.add_mount_point(path));

        self.within_disk(limits).check_files(tree.entry_count()).map_err(to_prepare_error)?;

        // Only the node may enter the outer folder.
        let folder = tempfile::Builder::new().prefix("image-").tempdir_in(&self.path).map_err(cannot_unpack)?;
        let root = folder.path().join("root");
        tree.write(&root).map_err(to_prepare_error)?;
        let has_shell = tree.has_file(Path::new("/bin/sh"));
        let ports = ServerPorts::from_image(&config, &artifact.spec);
        let stop_signal = stop_signal::parse(&config.stop_signal).filter(|_| artifact.spec.is_image());
        Ok(UnpackedImage {
            config,
            account,
            ports,
            has_shell,
            has_java: layers.iter().any(|layer| layer.has_entry_named("libjvm.so")),
            stop_signal,
            is_server: process.http,
            writable: None,
            root,
            folder: Some(folder),
            _layers: layers,
        })
    }

    /// Adds what the disk can spare now.
    fn within_disk(&self, limits: LayerLimits) -> LayerLimits {
        let reserve = self.config.disk_reserve;
        let space = DiskSpace::of(&self.path);
        LayerLimits { free_bytes: reserve.spare_bytes(space), free_files: reserve.spare_files(space), ..limits }
    }

    fn unpack_layers(
        &self,
        artifact: &Artifact,
        image: &ImageRef,
        config: &ImageConfig,
        limits: LayerLimits,
    ) -> Result<Vec<Arc<UnpackedLayer>>, PrepareError> {
        let mut layers = Vec::new();
        let mut bytes = 0;
        for ((layer, expected), number) in image.layers.iter().zip(&config.layer_digests).zip(1..) {
            let unpacked = self.layers.get_or_unpack(layer.digest, || {
                let kept_path = self.kept_layers.join(layer.digest.to_string());
                if let Some(kept) = UnpackedLayer::take_kept(&kept_path, &self.path, limits.owner) {
                    return Ok(kept);
                }
                let file = File::open(local_copy(artifact, *layer)?).map_err(cannot_unpack)?;
                let limits = self.within_disk(limits);
                UnpackedLayer::unpack(BufReader::with_capacity(256 << 10, file), &self.path, limits)
                    .map_err(|error| to_prepare_error(error.about(format_args!("layer {number}"))))
            })?;
            if unpacked.digest != *expected {
                let why = format!("layer {number} is damaged: expected sha256 {expected}, got {}", unpacked.digest);
                return Err(PrepareError::Unfit(why));
            }
            bytes += unpacked.bytes;
            limits.check_bytes(bytes).map_err(to_prepare_error)?;
            layers.push(unpacked);
        }
        Ok(layers)
    }
}

fn read_config(artifact: &Artifact, image: &ImageRef) -> Result<ImageConfig, PrepareError> {
    let path = local_copy(artifact, image.config)?;
    if fs::metadata(path).map_err(cannot_unpack)?.len() > ImageConfig::MAX_BYTES {
        return Err(PrepareError::Unfit("its configuration is larger than 4 MiB".to_owned()));
    }
    let config = ImageConfig::parse(&fs::read(path).map_err(cannot_unpack)?).map_err(to_prepare_error)?;
    config.check_platform(host_architecture()).map_err(to_prepare_error)?;
    let listed = config.layer_digests.len();
    if listed != image.layers.len() {
        return Err(PrepareError::Unfit(format!(
            "its configuration lists {listed} layers, not {}",
            image.layers.len()
        )));
    }
    Ok(config)
}

fn local_copy(artifact: &Artifact, part: ArtifactRef) -> Result<&Path, PrepareError> {
    let missing = || PrepareError::Failed(format!("this node has no copy of artifact {}", part.digest));
    artifact.files.get(&part.digest).map(PathBuf::as_path).ok_or_else(missing)
}

fn to_prepare_error(error: ImageError) -> PrepareError {
    match error {
        ImageError::Invalid(why) => PrepareError::Unfit(why),
        ImageError::Unavailable(why) => PrepareError::Failed(why),
    }
}

#[allow(clippy::needless_pass_by_value, reason = "for map_err")]
fn cannot_unpack(error: io::Error) -> PrepareError {
    PrepareError::Failed(format!("cannot unpack the image on this node: {error}"))
}
