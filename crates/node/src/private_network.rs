//! Opens the node's side of a private cluster: TLS, keys and the join token.

use std::{fs, io, sync::Arc};

use anyhow::{Context as _, bail};
use onrush_catalog_raft::DataDir;
use onrush_seams::{TokioNetwork, WallClock};
use onrush_trust::{KeyStorage, PrivateNetwork, Token};
use onrush_types::decode_text;

use crate::Settings;

/// Opens the private network; none with `--insecure`. A data directory cannot change from one mode to the other.
pub(crate) fn open_private_network(
    settings: &Settings,
    dir: &DataDir,
    clock: Arc<dyn WallClock>,
) -> anyhow::Result<Option<Arc<PrivateNetwork>>> {
    let has_identity = dir.identity()?.is_some();
    let token = match settings.join_token.as_ref().map(Token::to_text) {
        None if !has_identity && !settings.insecure => read_token_file(dir)?,
        token => token,
    };
    let storage = if settings.roles.ephemeral { KeyStorage::Memory } else { KeyStorage::Disk };
    let network = PrivateNetwork::open_with_clock(
        dir.path(),
        Arc::new(TokioNetwork),
        clock,
        has_identity,
        token.as_deref(),
        storage,
    )?;
    network.set_authority_scope(settings.authority_scope.clone());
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

/// The file `join-token` in the data directory, which replaces `--join-token`.
fn read_token_file(dir: &DataDir) -> anyhow::Result<Option<String>> {
    let file = dir.path().join("join-token");
    match fs::read(&file) {
        Ok(bytes) => decode_text(bytes).map(Some).with_context(|| file.display().to_string()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error).with_context(|| format!("{}: the user of the node has to read it", file.display())),
    }
}
