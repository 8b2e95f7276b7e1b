//! The sandbox of a version: what all its processes have in common, created once when the version is prepared.

use std::{
    ffi::OsString,
    fs, io,
    os::unix::fs::PermissionsExt as _,
    path::Path,
    sync::{Arc, atomic::Ordering},
};

use onrush_types::FunctionSpec;
use tempfile::TempDir;

use crate::{
    Confinement, Isolation, WritableImagePaths, WritablePaths,
    bubblewrap::{self, IMAGE_PATH, SandboxContent, SandboxUser, WRITABLE_PACKAGE_PATH},
    cgroups::CgroupLimits,
    confinement::{Layers, Mode},
    egress_addresses::EgressAddresses,
    etc_files::write_etc,
    protocol::{ImageRequest, InitRequest, ProcessLimits, WritablePackage},
};

/// Where a program sees its package, as on Lambda.
pub const TASK_ROOT: &str = "/var/task";

/// Where a program sees its dependencies.
pub const DEPENDENCIES_ROOT: &str = "/opt/dependencies";

/// Where a script sees its engine.
pub const ENGINE_PATH: &str = "/opt/dependencies/engine";

/// Where that engine keeps compiled code.
pub const ENGINE_CACHE: &str = "/tmp/cache";

/// Without a control group, a process may reserve this much more than its memory, for the stacks of threads and for
/// buffers that it does not touch. The limit only stops allocations that outrun the node's checks of resident memory.
const RESERVED_BYTES: u64 = 2 << 30;

/// Why a version has no sandbox.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SandboxError {
    /// The version can run on no node.
    Unfit(String),
    /// This node cannot isolate it.
    Failed(String),
}

/// Where the processes of a version run.
pub enum Sandbox {
    /// Without isolation: processes may do whatever the node may.
    Unconfined,
    /// Behind the layers of this host.
    Confined(Box<ConfinedSandbox>),
    /// Processes are not started on this node.
    InspectOnly,
}

/// The unpacked files of a version.
#[derive(Debug, Clone, Copy, Default)]
pub struct SandboxFiles<'a> {
    /// The folder with the package.
    pub package: Option<&'a Path>,
    /// What each process can change in the package. Without it, the init process gets no capability to mount.
    pub writable: Option<&'a WritablePaths>,
    /// The folder with the dependencies.
    pub dependencies: Option<&'a Path>,
    /// The root file system, instead of the host's programs and libraries.
    pub image: Option<SandboxImage<'a>>,
    /// The engine of a script.
    pub engine: Option<SandboxEngine<'a>>,
}

/// The files of an engine.
#[derive(Debug, Clone, Copy)]
pub struct SandboxEngine<'a> {
    /// The program.
    pub executable: &'a Path,
    /// A folder that all processes of the version can change.
    pub cache: &'a Path,
}

/// An unpacked image.
#[derive(Debug, Clone, Copy)]
pub struct SandboxImage<'a> {
    /// Its files, with the mount points of [`SandboxFiles::mounts`].
    pub root: &'a Path,
    /// The user that it runs as.
    pub user: u32,
    /// The group of that user.
    pub group: u32,
    /// Whether it is an HTTP server, with which the init process stays.
    pub is_server: bool,
    /// Ports on which it may listen on all addresses. The sandbox does not use them for other hosts.
    pub ports: &'a [u16],
    /// The signal that asks it to end; none for SIGTERM.
    pub stop_signal: Option<i32>,
    /// What calls may change; none for everything.
    pub writable: Option<&'a WritableImagePaths>,
}

/// The parameters with which the processes of a version are isolated.
pub struct ConfinedSandbox {
    pub(crate) layers: Arc<Layers>,
    /// The arguments of bubblewrap.
    pub(crate) arguments: Vec<OsString>,
    /// The request to the init process, without a program.
    pub(crate) request: InitRequest,
    pub(crate) cgroup_limits: CgroupLimits,
    pub(crate) egress: EgressAddresses,
    /// Bubblewrap mounts these files for each process. An image has its own.
    _etc: Option<TempDir>,
}

impl Sandbox {
    /// The path at which a process sees its package, which is unpacked in `package`.
    pub fn task_root<'a>(&self, package: &'a Path) -> &'a Path {
        if matches!(self, Self::Confined(_)) { Path::new(TASK_ROOT) } else { package }
    }

    /// The same for its dependencies.
    pub fn dependencies_root<'a>(&self, dependencies: &'a Path) -> &'a Path {
        if matches!(self, Self::Confined(_)) { Path::new(DEPENDENCIES_ROOT) } else { dependencies }
    }

    /// The limit of resident memory that the node has to enforce, because no control group does.
    pub fn watched_memory(&self) -> Option<u64> {
        match self {
            Self::Confined(sandbox) if sandbox.layers.cgroups.is_none() => Some(sandbox.cgroup_limits.memory),
            Self::Confined(_) | Self::Unconfined | Self::InspectOnly => None,
        }
    }
}

impl<'a> SandboxFiles<'a> {
    /// The folders of the node, each with the path at which programs see it.
    pub(crate) fn folders(&self) -> impl Iterator<Item = (&'a Path, &'static str)> {
        let package = self.package.map(|folder| (folder, TASK_ROOT));
        package.into_iter().chain(self.dependencies.map(|folder| (folder, DEPENDENCIES_ROOT)))
    }

    /// The paths of an image at which something is mounted. `has_scratch` is whether the image will be read-only except
    /// for paths in `scratch`.
    pub fn mounts(&self, has_scratch: bool) -> Vec<&'static str> {
        let writable = self.writable.is_some_and(WritablePaths::is_partial).then_some(WRITABLE_PACKAGE_PATH);
        let writable = writable.into_iter().chain(has_scratch.then_some(IMAGE_PATH));
        ["/proc", "/dev"].into_iter().chain(self.folders().map(|(_, path)| path)).chain(writable).collect()
    }
}

impl Confinement {
    /// Creates the sandbox of a version. Other files of the sandbox are written to `folder`. Blocks.
    ///
    /// # Errors
    /// The function has an entry in `egress` that is of no use in a sandbox, or this node cannot isolate programs.
    pub fn create_sandbox(
        &self,
        spec: &FunctionSpec,
        files: SandboxFiles<'_>,
        folder: &Path,
    ) -> Result<Sandbox, SandboxError> {
        // Without isolation, programs use the network of the host.
        let egress: &[String] = if self.isolation == Isolation::None { &[] } else { &spec.egress };
        let mut egress = EgressAddresses::new(egress).map_err(SandboxError::Unfit)?;
        if let Some(image) = files.image {
            egress.leave_ports_to_image(image.ports);
        } else if let Some(port) = spec.process.port {
            egress.leave_port_to_package(port);
        }
        match &self.mode {
            Mode::Unconfined(_) if files.image.is_some() => Err(SandboxError::Failed(self.refusal())),
            Mode::Unconfined(_) => Ok(Sandbox::Unconfined),
            Mode::InspectOnly => Ok(Sandbox::InspectOnly),
            Mode::Refused => Err(SandboxError::Failed(self.refusal())),
            Mode::Confined(layers) => {
                let confined = ConfinedSandbox::new(layers, spec, egress, files, folder);
                let confined = confined
                    .map_err(|error| SandboxError::Failed(format!("cannot create the function's sandbox: {error}")))?;
                Ok(Sandbox::Confined(Box::new(confined)))
            }
        }
    }

    /// The user and group of the files of images and of writable packages; none for the node's own.
    pub fn shared_owner(&self) -> Option<u32> {
        let Mode::Confined(layers) = &self.mode else { return None };
        layers.shared_owner()
    }

    /// Whether programs run in sandboxes.
    pub const fn has_sandbox(&self) -> bool {
        matches!(self.mode, Mode::Confined(_))
    }

    fn refusal(&self) -> String {
        let all: Vec<_> = self.missing.iter().map(ToString::to_string).collect();
        format!("this node cannot isolate programs from its host. {}", all.join(". "))
    }
}

impl ConfinedSandbox {
    fn new(
        layers: &Arc<Layers>,
        spec: &FunctionSpec,
        egress: EgressAddresses,
        files: SandboxFiles<'_>,
        folder: &Path,
    ) -> io::Result<Self> {
        let memory = spec.limits.memory;
        let is_image = files.image.is_some();
        let user = if is_image { layers.image_user() } else { layers.allocate_user() };
        // The program may run as another user. The folders above these keep other users of the host out.
        files.folders().try_for_each(|(folder, _)| fs::set_permissions(folder, fs::Permissions::from_mode(0o755)))?;
        let group = layers.shared_owner().filter(|_| files.writable.is_some());
        let etc = if is_image { None } else { Some(write_etc(folder, user, group, &egress)?) };

        let config = &layers.config;
        let tmp_bytes = config.tmp_bytes.min(memory);
        let content = SandboxContent { files, etc: etc.as_ref().map(TempDir::path), egress: &egress };
        let arguments = bubblewrap::arguments(config, layers.bubblewrap, &layers.init, user, tmp_bytes, Some(&content));

        let has_cgroups = layers.cgroups.is_some();
        let request = InitRequest {
            landlock: layers.landlock,
            seccomp: layers.seccomp,
            limits: ProcessLimits {
                open_files: config.open_files,
                file_bytes: config.tmp_bytes,
                // For a user of the host this limit would count the processes of all instances together; a control
                // group counts those of one.
                processes: (!user.is_host_user || !has_cgroups).then_some(config.processes.into()),
                data_bytes: (!has_cgroups).then_some(memory + RESERVED_BYTES),
            },
            image: files.image.map(|image| ImageRequest {
                user: image.user,
                group: image.group,
                writable_bytes: tmp_bytes,
                mounts: files
                    .mounts(image.writable.is_some_and(|it| !it.scratch.is_empty()))
                    .into_iter()
                    .map(str::to_owned)
                    .collect(),
                is_first_process: !spec.process.init,
                writable: image.writable.cloned(),
            }),
            package: files.writable.cloned().map(|paths| WritablePackage { paths, writable_bytes: tmp_bytes, group }),
            stop_signal: files.image.and_then(|image| image.stop_signal),
            ..InitRequest::probe(bubblewrap::readable_paths(config), user)
        };
        let cgroup_limits = CgroupLimits { memory, processes: config.processes, cpu_percent: config.cpu_percent };
        Ok(Self { layers: Arc::clone(layers), arguments, request, cgroup_limits, egress, _etc: etc })
    }
}

impl Layers {
    fn shared_owner(&self) -> Option<u32> {
        self.is_root.then(|| self.image_user().id)
    }

    /// The user for one more function.
    fn allocate_user(&self) -> SandboxUser {
        let offset = self.next_user.fetch_add(1, Ordering::Relaxed) % self.config.users.max(1);
        SandboxUser { id: self.config.first_user.saturating_add(offset), is_host_user: self.is_root }
    }

    /// All images have the same user on the host, because they share the files of their layers. In a user namespace the
    /// init process is root, which may mount.
    fn image_user(&self) -> SandboxUser {
        let id = if self.is_root { self.config.first_user.saturating_add(self.config.users.max(1)) } else { 0 };
        SandboxUser { id, is_host_user: self.is_root }
    }
}
