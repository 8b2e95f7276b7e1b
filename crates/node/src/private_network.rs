//! Opens the node's side of a private cluster: TLS, keys and the join token.

use std::{fs, io, sync::Arc};

use anyhow::{Context as _, bail};
use onrush_consensus::DataDir;
use onrush_seams::{TokioNetwork, WallClock};
use onrush_trust::PrivateNetwork;

use crate::Settings;

/// Opens the private network; none with `--insecure`. A data directory cannot change from one mode to the other.
pub(crate) fn open_private_network(
    settings: &Settings,
    dir: &DataDir,
    clock: Arc<dyn WallClock>,
) -> anyhow::Result<Option<Arc<PrivateNetwork>>> {
    let has_identity = dir.identity()?.is_some();
    let token = if has_identity { None } else { read_join_token(settings, dir)? };
    let network =
        PrivateNetwork::open_with_clock(dir.path(), Arc::new(TokioNetwork), clock, has_identity, token.as_deref())?;
    match (settings.insecure, network.is_member()) {
        (true, true) => bail!(
            "--insecure: this data directory belongs to a private cluster; start the node without --insecure, or with \
             another data directory"
        ),
        (false, false) if has_identity => bail!(
            "this data directory belongs to a cluster that was formed with --insecure; start the node with --insecure, \
             or form a private cluster with new data directories and deploy there"
        ),
        (true, false) => Ok(None),
        (false, _) => Ok(Some(network)),
    }
}

/// The token from `--join-token` or, without it, from the file `join-token` in the data directory.
fn read_join_token(settings: &Settings, dir: &DataDir) -> anyhow::Result<Option<String>> {
    match settings.join_token.as_deref().map(|token| token.strip_prefix('@').ok_or(token)) {
        Some(Ok(file)) => fs::read_to_string(file).map(Some).with_context(|| format!("--join-token @{file}")),
        Some(Err(token)) => Ok(Some(token.to_owned())),
        None if settings.insecure => Ok(None),
        None => read_token_file(dir),
    }
}

fn read_token_file(dir: &DataDir) -> anyhow::Result<Option<String>> {
    let file = dir.path().join("join-token");
    match fs::read_to_string(&file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        read => read.map(Some).with_context(|| format!("{}: the user of the node has to read it", file.display())),
    }
}
