//! Probes which isolation layers this host supports.

use std::{ffi::OsString, path::Path, process::Stdio};

use onrush_types::IsolationLayer;
use tokio::{process::Command, time::timeout};

use crate::{
    Config, INIT_ARGUMENT, MissingLayer,
    bubblewrap::{self, BubblewrapOptions, SandboxUser},
    cgroups::ProgramCgroups,
    init_process::{InitProcess, spawn_program},
    protocol::{InitRequest, ProbeResult},
};

/// The result of all probes.
pub(crate) struct HostSupport {
    pub(crate) missing: Vec<MissingLayer>,
    pub(crate) cgroups: Option<ProgramCgroups>,
    pub(crate) bubblewrap: BubblewrapOptions,
}

/// Size of `/tmp` during a probe. Small, but enough for bubblewrap to mount it.
const TMP_BYTES: u64 = 1 << 20;

/// Probes all layers, one after the other.
pub(crate) async fn probe_host(config: &Config, init: &Path) -> HostSupport {
    // First, so that no process is started in a control group that another node wants to leave.
    let cgroups = tokio::task::spawn_blocking(ProgramCgroups::claim).await;
    let bubblewrap = probe_bubblewrap(config).await;
    let mut missing = probe_sandbox(config, bubblewrap, init).await;
    let cgroups = cgroups.map_err(|error| error.to_string()).and_then(|claimed| claimed);
    let cgroups = cgroups.map_err(|why| missing.push(MissingLayer { layer: IsolationLayer::Cgroups, why })).ok();
    HostSupport { missing, cgroups, bubblewrap }
}

/// Probes the layers of a sandbox: all except cgroups, which a process can probe only by changing them.
pub(crate) async fn probe_sandbox(config: &Config, options: BubblewrapOptions, init: &Path) -> Vec<MissingLayer> {
    let mut missing = Vec::new();
    let mut add_missing = |layer, why| missing.push(MissingLayer { layer, why });
    let user = SandboxUser { id: config.first_user, is_host_user: rustix::process::geteuid().is_root() };
    let arguments = bubblewrap::arguments(config, options, init, user, TMP_BYTES, None);
    let result = match probe_with_init(config, &config.bubblewrap, &arguments, user).await {
        Ok(result) => Ok(result),
        Err(why) => {
            add_missing(IsolationLayer::Namespaces, why);
            // The other layers are probed without namespaces, so that the operator learns of all missing layers at
            // once.
            let user = SandboxUser { is_host_user: false, ..user };
            probe_with_init(config, init, &[OsString::from(INIT_ARGUMENT)], user).await
        }
    };
    let result = result.unwrap_or_else(|why| ProbeResult { landlock: Some(why.clone()), seccomp: Some(why) });
    for (layer, why) in [(IsolationLayer::Seccomp, result.seccomp), (IsolationLayer::Landlock, result.landlock)] {
        if let Some(why) = why {
            add_missing(layer, why);
        }
    }
    missing
}

pub(crate) async fn probe_bubblewrap(config: &Config) -> BubblewrapOptions {
    let mut command = Command::new(&config.bubblewrap);
    command.arg("--version").env_clear().stdin(Stdio::null()).stdout(Stdio::piped()).kill_on_drop(true);
    let output = timeout(config.start_timeout, async { spawn_program(&mut command)?.wait_with_output().await }).await;
    let version = output.ok().and_then(Result::ok).map(|output| output.stdout).unwrap_or_default();
    BubblewrapOptions::of_version(&String::from_utf8_lossy(&version))
}

/// Starts an init process that applies landlock and seccomp to itself.
async fn probe_with_init(
    config: &Config,
    program: &Path,
    arguments: &[OsString],
    user: SandboxUser,
) -> Result<ProbeResult, String> {
    let probe = async {
        let mut init = InitProcess::start(program, arguments).await?;
        let request = InitRequest::probe(bubblewrap::readable_paths(config), user);
        let response = init.send_request(&request).await.map_err(|error| error.to_string())?;
        serde_json::from_str(&response).map_err(|_| response)
    };
    let late = |_| format!("{} did not answer within {:?}", program.display(), config.start_timeout);
    timeout(config.start_timeout, probe).await.map_err(late)?
}
