//! `onrush token reset`: a new admin token for users who can read the data directory of a node with the role
//! `control`.
//!
//! The command writes a request into the directory ([`request_admin_token`]). The node executes it, at once or after
//! its next start.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context as _, bail, ensure};
use onrush_api::{AuditLog, LocalChange};
use onrush_catalog::CatalogStore;
use onrush_catalog_raft::{DataDir, DataDirError};
use onrush_seams::{TokioNetwork, WallClock};
use onrush_trust::{PrivateNetwork, TokenReset};
use onrush_types::{Label, RequestId};
use rustix::process::getuid;
use tokio::{
    task::spawn_blocking,
    time::{Instant, sleep},
};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::{bootstrap_tokens::add_admin_token, owner::act_as_owner};

/// How often the node looks for a request.
const NODE_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How often the command looks for the node's result.
const COMMAND_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A request for a new admin token, as the command leaves it.
#[derive(Debug, Clone)]
pub struct AdminTokenRequest {
    /// The token's name.
    pub name: Label,
    /// The file that has the token, or will have it.
    pub file: PathBuf,
    /// How far the request is.
    pub state: RequestState,
}

/// How far a request is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RequestState {
    /// The cluster accepts the token.
    Done,
    /// The node does not run. It executes the request when it starts.
    NodeStopped,
    /// The node keeps trying. Contains the problem of its last attempt; none if it has not read the request yet.
    Waiting(Option<String>),
}

/// Requests a new admin token from the node with this data directory, and waits for it.
///
/// # Errors
/// The directory does not belong to a private cluster, its node lacks the role `control`, or the user cannot read it.
pub fn request_admin_token(data_dir: &Path, timeout: Duration) -> anyhow::Result<AdminTokenRequest> {
    let uid = getuid().as_raw();
    act_as_owner(data_dir)?;
    let trust = open_network(data_dir)?;
    let is_running = is_in_use(data_dir)?;
    let token = trust.request_admin_token(uid)?.token;
    let file = data_dir.join("admin-token");
    let request = |state| Ok(AdminTokenRequest { name: token.name.clone(), file: file.clone(), state });
    if !is_running {
        return request(RequestState::NodeStopped);
    }
    let started = Instant::now();
    while let Some(pending) = TokenReset::read(data_dir)? {
        if started.elapsed() >= timeout {
            return request(RequestState::Waiting(pending.problem));
        }
        std::thread::sleep(COMMAND_POLL_INTERVAL);
    }
    let written = fs::read_to_string(&file).with_context(|| file.display().to_string())?;
    ensure!(written.trim() == token.to_text(), "{}: another request has replaced this one; try again", file.display());
    request(RequestState::Done)
}

/// Opens the keys of a node that can create tokens.
fn open_network(data_dir: &Path) -> anyhow::Result<Arc<PrivateNetwork>> {
    let shown = data_dir.display();
    match File::open(data_dir.join("trust.json")) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            bail!("{shown}: permission denied. Run this command as root, or as the user of the node")
        }
        Ok(_) | Err(_) => {}
    }
    // Without an identity, since opening changes no files then.
    let trust = PrivateNetwork::open(data_dir, Arc::new(TokioNetwork), false, None)?;
    if !trust.is_member() {
        let is_insecure = DataDir::identity_at(data_dir)?.is_some();
        ensure!(!is_insecure, "{shown}: this node's cluster runs with --insecure and needs no tokens: omit --token");
        bail!("{shown}: there is no member of a cluster here. Expected the directory of `onrush start --data-dir DIR`");
    }
    ensure!(
        trust.authority_key().is_some(),
        "{shown}: this node does not have the role control. Run this command on a node that has it; by default every \
         node does (`onrush start --roles`)"
    );
    Ok(trust)
}

/// Whether a process uses the data directory.
fn is_in_use(data_dir: &Path) -> anyhow::Result<bool> {
    match DataDir::open(data_dir) {
        Ok(_) => Ok(false),
        Err(DataDirError::InUse { .. }) => Ok(true),
        Err(error) => Err(error.into()),
    }
}

/// Executes the requests in this node's data directory.
pub(crate) struct TokenResets {
    pub(crate) dir: PathBuf,
    pub(crate) node: Label,
    pub(crate) trust: Arc<PrivateNetwork>,
    pub(crate) store: Arc<dyn CatalogStore>,
    pub(crate) clock: Arc<dyn WallClock>,
    pub(crate) audit: Arc<AuditLog>,
    /// Whether changes are refused while the audit log cannot be written.
    pub(crate) audit_required: bool,
}

/// What has been logged already. The node tries every second, but logs once.
#[derive(Default)]
struct LoggedState {
    /// The change whose begin is in the audit log.
    begun: Option<LocalChange>,
    /// Why the request cannot be read.
    read_error: Option<String>,
}

impl TokenResets {
    /// Runs until `stop` is cancelled.
    pub(crate) async fn run(self, stop: CancellationToken) -> anyhow::Result<()> {
        let mut logged = LoggedState::default();
        let mut check = async || {
            self.execute_pending(&mut logged).await;
            sleep(NODE_POLL_INTERVAL).await;
        };
        while stop.run_until_cancelled(check()).await.is_some() {}
        Ok(())
    }

    /// Executes the request, if there is one. After a failure, the request stays and says why.
    async fn execute_pending(&self, logged: &mut LoggedState) {
        let dir = self.dir.clone();
        let pending = spawn_blocking(move || TokenReset::read(&dir)).await;
        let request = match pending {
            Ok(Ok(Some(request))) => request,
            Ok(Ok(None)) | Err(_) => return,
            Ok(Err(error)) => {
                let error = Some(error.to_string());
                if logged.read_error != error {
                    warn!(error, "request for a new admin token ignored");
                    logged.read_error = error;
                }
                return;
            }
        };
        let Err(problem) = self.execute(&request, &mut logged.begun).await else { return };
        if request.problem.as_ref() == Some(&problem) {
            return;
        }
        warn!(token = %request.token.name, problem, "new admin token cannot be created yet, trying again");
        let dir = self.dir.clone();
        let request = TokenReset { problem: Some(problem), ..request };
        if let Ok(Err(error)) = spawn_blocking(move || request.write(&dir)).await {
            warn!(%error, "problem cannot be written into the request for a new admin token");
        }
    }

    async fn execute(&self, request: &TokenReset, begun: &mut Option<LocalChange>) -> Result<(), String> {
        let change = match begun {
            Some(change) if change.on == request.token.name.as_str() => change,
            _ => begun.insert(self.begin_change(request).await?),
        };
        let revision = add_admin_token(&self.store, &self.clock, &request.token).await?;
        if let Err(error) = self.audit.end_local(change, revision, self.clock.now_ms()).await {
            warn!(error, "end of a change missing in the audit log");
        }
        let trust = Arc::clone(&self.trust);
        let done = request.clone();
        let file = spawn_blocking(move || trust.publish_admin_token(&done)).await;
        let file = file.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
        info!(token = %request.token.name, uid = request.uid, file = %file.display(), "new admin token created");
        Ok(())
    }

    /// Records in the audit log that the token is about to be created.
    async fn begin_change(&self, request: &TokenReset) -> Result<LocalChange, String> {
        let change = LocalChange {
            node: self.node.to_string(),
            uid: request.uid,
            command: "onrush token reset",
            change: "token reset",
            on: request.token.name.to_string(),
            request: RequestId::new(),
        };
        match self.audit.begin_local(&change, self.clock.now_ms()).await {
            Err(error) if self.audit_required => {
                Err(format!("the audit log cannot be written, and changes are refused without it: {error}"))
            }
            Ok(()) | Err(_) => Ok(change),
        }
    }
}
