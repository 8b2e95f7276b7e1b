//! The isolation of programs on this node: what the operator requires, and which layers the host supports.

use std::{
    fmt,
    path::{Path, PathBuf},
    str::FromStr,
    sync::{Arc, atomic::AtomicU32},
};

use onrush_types::{IsolationLayer, ProcessSpec};
use tokio::sync::OnceCell;

use crate::{
    Config,
    bubblewrap::BubblewrapOptions,
    cgroups::ProgramCgroups,
    probe::{self, HostSupport},
};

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
    pub(crate) isolation: Isolation,
    pub(crate) missing: Vec<MissingLayer>,
    pub(crate) mode: Mode,
}

#[derive(Clone)]
pub(crate) enum Mode {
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
pub(crate) struct ImageConfinement {
    config: Config,
    init: PathBuf,
    probed: OnceCell<Confinement>,
}

/// The layers of this host, and what is needed to create sandboxes.
pub(crate) struct Layers {
    pub(crate) config: Config,
    pub(crate) bubblewrap: BubblewrapOptions,
    /// The executable that calls [`run_init`](crate::run_init) if its argument is
    /// [`INIT_ARGUMENT`](crate::INIT_ARGUMENT).
    pub(crate) init: PathBuf,
    /// The node runs as root: each function then gets a user of the host, instead of a user namespace.
    pub(crate) is_root: bool,
    pub(crate) landlock: bool,
    pub(crate) seccomp: bool,
    pub(crate) cgroups: Option<ProgramCgroups>,
    /// The user of the next function, relative to the first one.
    pub(crate) next_user: AtomicU32,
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

    /// Probes each layer. `init` is the executable that calls [`run_init`](crate::run_init) if its argument is
    /// [`INIT_ARGUMENT`](crate::INIT_ARGUMENT).
    pub async fn probe(isolation: Isolation, config: Config, init: PathBuf) -> Self {
        if isolation == Isolation::None {
            let for_images = ImageConfinement { config, init, probed: OnceCell::new() };
            return Self { mode: Mode::Unconfined(Some(Arc::new(for_images))), ..Self::none() };
        }
        Self::with_support(isolation, probe::probe_host(&config, &init).await, config, init)
    }

    /// How a program is isolated. On a node without isolation, an image still needs namespaces, for its root and its
    /// ports, and a program with `container` gets them if the host has them.
    pub async fn for_program(&self, process: &ProcessSpec) -> Self {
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
