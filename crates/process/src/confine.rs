//! Isolation of programs from their host, in layers.
//!
//! Bubblewrap starts a program in namespaces of its own, with the files that it may see. The init process inside is
//! this executable again ([`run_init`]): it drops the remaining privileges, applies landlock and seccomp, and becomes
//! the program. A control group limits what the program uses. Each layer is probed once, when the node starts,
//! because kernel versions do not tell what works in this container.
//!
//! A program has no network but loopback. Its Runtime API listens inside the sandbox, on a socket that the init process
//! creates there and passes to the node: a socket stays in the network namespace in which it was created, so no process
//! has to forward bytes. The same holds for the addresses that stand for the hosts of `egress`. For HTTP servers it is
//! the other way round: the init process stays and passes connections to the server's port.
//!
//! Reasons and alternatives: `docs/internals/design/programs.md`.
mod bubblewrap; // which files a program sees
mod cgroups; // limits of memory, processes and processor time
mod command_streams; // pipes and terminals of one-off commands; unsafe
mod config;
mod data_limit; // bounds allocations without a control group; unsafe
mod egress_addresses; // how a program sees the hosts of `egress`
mod etc_files; // the files of /etc that a sandbox has for itself
mod first_process; // signals, and programs that are process 1; unsafe
mod image_root; // makes an image the root of a sandbox
mod init; // what runs inside the sandbox before the program and, for a server, beside it
mod init_process; // the node's side of it
mod landlock;
mod launch; // one process, from its sandbox to the running program
mod privileges; // how the init process gives them up
mod probe; // which layers this host supports
mod protocol; // messages between the node and the init process
mod read_only_image; // what calls may write in an image; unsafe
mod sandbox; // what all processes of a version have in common
mod seccomp;
mod writable_layer; // the files that a program changes, in memory

use std::{
    fmt,
    path::{Path, PathBuf},
    str::FromStr,
    sync::{Arc, atomic::AtomicU32},
};

use onrush_types::{IsolationLayer, ProcessSpec};
use tokio::sync::OnceCell;

pub(crate) use self::command_streams::{CommandStreams, NodeStreams};
use self::{bubblewrap::BubblewrapOptions, cgroups::ProgramCgroups, probe::HostSupport};
pub use self::{
    config::Config,
    egress_addresses::EgressDestination,
    init::run_init,
    launch::{EgressListener, Launch, ProgramHandle, RunningProgram},
    read_only_image::WritableImagePaths,
    sandbox::{DEPENDENCIES_ROOT, Sandbox, SandboxEngine, SandboxFiles, SandboxImage, TASK_ROOT},
    writable_layer::{WritablePath, WritablePaths},
};
pub(crate) use self::{
    egress_addresses::PATTERN_ADDRESS,
    etc_files::network_files,
    init::{TEMPORARY_FOLDERS, find_shell_exit_code, to_exit_code},
    sandbox::{ENGINE_CACHE, ENGINE_PATH},
};

/// The argument that makes the node's executable call [`run_init`] and nothing else.
pub const INIT_ARGUMENT: &str = "confine";

/// The executable that only calls [`run_init`]. The node's own executable works too, but takes some milliseconds
/// longer to start.
pub const INIT_EXECUTABLE: &str = "onrush-confine";

/// How much isolation the operator requires for programs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Isolation {
    /// All layers. If the host lacks one, programs are refused.
    #[default]
    Full,
    /// The layers that the host supports, but at least namespaces.
    Available,
    /// No layer: programs may do whatever the node may.
    None,
}

impl FromStr for Isolation {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "full" => Ok(Self::Full),
            "available" => Ok(Self::Available),
            "none" => Ok(Self::None),
            other => Err(format!("must be full, available or none, not {other:?}")),
        }
    }
}

/// A layer that this host does not support.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MissingLayer {
    /// The layer.
    pub layer: IsolationLayer,
    /// The error of the probe.
    pub why: String,
}

impl fmt::Display for MissingLayer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}; {}", self.layer, self.why, self.layer.how_to_enable())
    }
}

/// The layers of a sandbox that this host lacks for the present user. Control groups are not probed: that would change
/// the one of this process. For `init` see [`Confinement::probe`].
pub async fn missing_sandbox_layers(config: &Config, init: &Path) -> Vec<MissingLayer> {
    let bubblewrap = probe::probe_bubblewrap(config).await;
    probe::probe_sandbox(config, bubblewrap, init).await
}

/// How this node isolates programs. Decided once, when the node starts.
#[derive(Clone)]
pub struct Confinement {
    isolation: Isolation,
    missing: Vec<MissingLayer>,
    mode: Mode,
}

#[derive(Clone)]
enum Mode {
    /// Programs run without isolation, except for images and those with `container`.
    Unconfined(Option<Arc<ImageConfinement>>),
    /// Programs run in sandboxes.
    Confined(Arc<Layers>),
    /// Programs are refused, because required layers are missing.
    Refused,
    /// Programs are inspected but not started, because this node runs no functions.
    InspectOnly,
}

/// The sandboxes of images on a node without isolation. Probed for the first image, because most such nodes have none.
struct ImageConfinement {
    config: Config,
    init: PathBuf,
    probed: OnceCell<Confinement>,
}

/// The layers of this host, and what is needed to create sandboxes.
struct Layers {
    config: Config,
    bubblewrap: BubblewrapOptions,
    /// The executable that calls [`run_init`] if its argument is [`INIT_ARGUMENT`].
    init: PathBuf,
    /// The node runs as root: each function then gets a user of the host, instead of a user namespace.
    is_root: bool,
    landlock: bool,
    seccomp: bool,
    cgroups: Option<ProgramCgroups>,
    /// The user of the next function, relative to the first one.
    next_user: AtomicU32,
}

impl Confinement {
    /// Runs programs without isolation.
    pub const fn none() -> Self {
        Self { isolation: Isolation::None, missing: Vec::new(), mode: Mode::Unconfined(None) }
    }

    /// Inspects programs but never starts them. Programs that no node can run are still refused.
    pub const fn inspect_only(isolation: Isolation) -> Self {
        Self { isolation, missing: Vec::new(), mode: Mode::InspectOnly }
    }

    /// Probes each layer. `init` is the executable that calls [`run_init`] if its argument is [`INIT_ARGUMENT`].
    pub async fn probe(isolation: Isolation, config: Config, init: PathBuf) -> Self {
        if isolation == Isolation::None {
            let for_images = ImageConfinement { config, init, probed: OnceCell::new() };
            return Self { mode: Mode::Unconfined(Some(Arc::new(for_images))), ..Self::none() };
        }
        Self::with_support(isolation, probe::probe_host(&config, &init).await, config, init)
    }

    /// How a program is isolated. On a node without isolation, an image still needs namespaces, for its root and its
    /// ports, and a program with `container` gets them if the host has them.
    pub(crate) async fn for_program(&self, process: &ProcessSpec) -> Self {
        if process.image.is_none() && !process.container {
            return self.clone();
        }
        let isolated = self.for_images().await;
        if process.image.is_some() || isolated.has_sandbox() { isolated } else { self.clone() }
    }

    async fn for_images(&self) -> Self {
        let Mode::Unconfined(Some(images)) = &self.mode else { return self.clone() };
        let ImageConfinement { config, init, probed } = &**images;
        let probe = async || {
            let bubblewrap = probe::probe_bubblewrap(config).await;
            let missing = probe::probe_sandbox(config, bubblewrap, init).await;
            let support = HostSupport { missing, cgroups: None, bubblewrap };
            let confinement = Self::with_support(Isolation::Available, support, config.clone(), init.clone());
            // A refusal is not kept, so that installing bubblewrap needs no restart.
            if matches!(confinement.mode, Mode::Refused) { Err(confinement) } else { Ok(confinement) }
        };
        probed.get_or_try_init(probe).await.map_or_else(|refused| refused, Self::clone)
    }

    fn with_support(isolation: Isolation, support: HostSupport, config: Config, init: PathBuf) -> Self {
        let HostSupport { missing, cgroups, bubblewrap } = support;
        let has = |layer| !missing.iter().any(|missing| missing.layer == layer);
        let layers = Layers {
            is_root: rustix::process::geteuid().is_root(),
            landlock: has(IsolationLayer::Landlock),
            seccomp: has(IsolationLayer::Seccomp),
            cgroups,
            bubblewrap,
            // Nodes that share a host start with different users.
            next_user: AtomicU32::new(std::process::id().wrapping_mul(61)),
            config,
            init,
        };
        let is_enough = if isolation == Isolation::Full { missing.is_empty() } else { has(IsolationLayer::Namespaces) };
        let mode = if is_enough { Mode::Confined(Arc::new(layers)) } else { Mode::Refused };
        Self { isolation, missing, mode }
    }

    /// The layers that this host does not support. Empty if the operator requires no isolation.
    pub fn missing_layers(&self) -> &[MissingLayer] {
        &self.missing
    }

    /// The missing layers because of which this node refuses programs. Empty if it runs them.
    pub fn refusal_reasons(&self) -> Vec<IsolationLayer> {
        match self.mode {
            Mode::Refused => self.missing.iter().map(|missing| missing.layer).collect(),
            Mode::Unconfined(_) | Mode::Confined(_) | Mode::InspectOnly => Vec::new(),
        }
    }
}
