//! The API as a whole: its dependencies and its limits.

use std::{ops::Deref, sync::Arc};

use axum::{Router, routing::MethodRouter};
use http::{HeaderMap, Method, Uri};
use onrush_assets::Assets;
use onrush_async_calls::CallQueue;
use onrush_cache::Purges;
use onrush_catalog::{ArtifactStore, CatalogStore, NodeControl};
use onrush_channels::Channels;
use onrush_invoke::Invoke;
use onrush_pictures::PictureService;
use onrush_runtime::Runtime;
use onrush_seams::WallClock;
use onrush_sql::Databases;
use onrush_stats::ReportSource;
use onrush_store_api::ClusterState;
use onrush_trust::{Authenticator, Fingerprint, TokenCatchUp, Vault};
use onrush_types::Label;
use onrush_workflows::Workflows;
use tokio::sync::Semaphore;
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use crate::{
    AuditLog, BackupSource, Config,
    command_peers::CommandPeers,
    state::{AnonymousRequests, ArchivedImages, CommandSlots, ReportCache, UploadReceipts},
};

/// The components of the node that the API uses.
#[derive(Clone)]
pub struct ApiDependencies {
    /// The replicated catalog.
    pub store: Arc<dyn CatalogStore>,
    /// The store of functions' code.
    pub artifacts: Arc<dyn ArtifactStore>,
    /// The static files of functions.
    pub assets: Arc<Assets>,
    /// Serves `env.IMAGES`; with none, the node has no picture service.
    pub pictures: Option<Arc<PictureService>>,
    /// The stores where functions keep keys and objects.
    pub state: ClusterState,
    /// Reads everything for a backup.
    pub state_backup: Arc<dyn BackupSource>,
    /// Controls nodes and the cluster.
    pub control: Arc<dyn NodeControl>,
    /// Reports the recent calls of all nodes.
    pub reports: Arc<dyn ReportSource>,
    /// The runtimes of this node, which inspect and compile code during a deploy.
    pub runtimes: Vec<Arc<dyn Runtime>>,
    /// Runs one-off commands on other nodes; with none, all run on this one.
    pub command_peers: Option<Arc<dyn CommandPeers>>,
    /// Executes calls.
    pub invoke: Arc<dyn Invoke>,
    /// Accepts asynchronous calls.
    pub calls: Arc<CallQueue>,
    /// Workflows over them.
    pub workflows: Arc<Workflows>,
    /// Publishes events to subscribers.
    pub channels: Arc<Channels>,
    /// Runs SQL.
    pub databases: Arc<Databases>,
    /// Drops cached responses.
    pub purges: Arc<Purges>,
    /// Renders the metrics in Prometheus' text format.
    pub metrics: Arc<dyn Fn() -> String + Send + Sync>,
    /// Whether the node is ready; the error says what it is waiting for.
    pub ready: Arc<dyn Fn() -> Result<(), String> + Send + Sync>,
    /// The time for catalog entries.
    pub clock: Arc<dyn WallClock>,
    /// This node's name.
    pub node: Label,
    /// APIs of other products on the same listener.
    pub frontends: Frontends,
    /// The audit log.
    pub audit: Arc<AuditLog>,
    /// Authenticates clients.
    pub authenticator: Arc<Authenticator>,
    /// Encrypts secrets before they are stored in the catalog.
    pub vault: Vault,
    /// The authority of a private cluster, whose tokens clients need; with none, clients are not authenticated.
    pub authority: Option<Fingerprint>,
}

/// The frontends of a node. Their requests pass the same layers as those of REST: audit log, authentication, and
/// protection against cross-site requests.
#[derive(Clone)]
pub struct Frontends {
    /// Routes beside those of REST. Clients authenticate with a token, as for REST.
    pub routes: Router<Arc<Api>>,
    /// An API whose clients sign their requests instead.
    pub signed_api: Option<SignedApi>,
    /// Whether a request calls a function. The audit log contains all other requests, except those that only read.
    pub is_call: fn(&Method, &str) -> bool,
}

/// An API whose clients sign their requests instead of sending a token.
#[derive(Clone)]
pub struct SignedApi {
    /// Handles the requests for paths of this API. It has to check their signatures.
    pub handler: MethodRouter<Arc<Api>>,
    /// Whether a path belongs to this API. Other routes take precedence.
    pub owns_path: fn(&str) -> bool,
    /// Whether a request has a signature, in its headers or in its URL.
    pub is_signed: fn(&Uri, &HeaderMap) -> bool,
    /// Why the cluster accepts no signatures, and what to do about it. None if it accepts them.
    pub refusal: Option<&'static str>,
}

/// No frontends.
impl Default for Frontends {
    fn default() -> Self {
        Self { routes: Router::new(), signed_api: None, is_call: |_, _| false }
    }
}

/// The operations and their limits. `operations.rs` has the rules; `grpc` and `rest` translate.
pub struct Api {
    pub(crate) config: Config,
    /// Behind `dyn`, or the compiler visits every type in it again for each handler that must be `Send`.
    pub(crate) deps: Box<dyn Deref<Target = ApiDependencies> + Send + Sync>,
    pub(crate) uploads: Arc<Semaphore>,
    pub(crate) changes: Arc<Semaphore>,
    /// Apart from `changes`, because an operator's statement may run for minutes.
    pub(crate) queries: Arc<Semaphore>,
    /// Apart from `changes`, so that many writes of keys refuse no deploy.
    pub(crate) store_writes: Arc<Semaphore>,
    /// Apart from `store_writes`, because an upload keeps its permit for as long as its client sends.
    pub(crate) object_uploads: Arc<Semaphore>,
    /// Apart from `store_writes`, because a publication may wait for a new owner of its channel.
    pub(crate) publications: Arc<Semaphore>,
    /// Apart from the others, because a purge waits for nodes that hang.
    pub(crate) purges: Arc<Semaphore>,
    /// The one-off commands that clients have started through this node, including those that wait.
    pub(crate) admitted_commands: CommandSlots,
    /// The one-off commands whose processes are on this node.
    pub(crate) running_commands: CommandSlots,
    pub(crate) log_readers: Arc<Semaphore>,
    pub(crate) stats_readers: Arc<Semaphore>,
    pub(crate) reports: ReportCache,
    pub(crate) archived_images: ArchivedImages,
    pub(crate) upload_receipts: UploadReceipts,
    pub(crate) anonymous_requests: AnonymousRequests,
    pub(crate) token_catch_up: TokenCatchUp,
    pub(crate) tasks: TaskTracker,
    /// Ends the streams that would otherwise never end.
    pub(crate) stopping: CancellationToken,
}

impl Api {
    /// An API over these components. It also serves the requests of functions that share `parts.state`.
    pub fn new(config: Config, deps: ApiDependencies) -> Arc<Self> {
        let platform = deps.state.platform.clone();
        let api = Arc::new(Self {
            uploads: Arc::new(Semaphore::new(config.max_uploads)),
            changes: Arc::new(Semaphore::new(config.max_changes)),
            queries: Arc::new(Semaphore::new(config.max_store_writes)),
            store_writes: Arc::new(Semaphore::new(config.max_store_writes)),
            object_uploads: Arc::new(Semaphore::new(config.max_store_writes)),
            publications: Arc::new(Semaphore::new(config.max_store_writes)),
            purges: Arc::new(Semaphore::new(config.max_store_writes)),
            admitted_commands: CommandSlots::default(),
            running_commands: CommandSlots::default(),
            log_readers: Arc::new(Semaphore::new(config.max_log_readers)),
            stats_readers: Arc::new(Semaphore::new(config.max_stats_readers)),
            reports: ReportCache::new(Arc::clone(&deps.reports)),
            archived_images: ArchivedImages::default(),
            upload_receipts: UploadReceipts::default(),
            anonymous_requests: AnonymousRequests::default(),
            token_catch_up: TokenCatchUp::default(),
            tasks: TaskTracker::new(),
            stopping: CancellationToken::new(),
            config,
            deps: Box::new(Box::new(deps)),
        });
        platform.connect(Arc::<Self>::downgrade(&api));
        api
    }

    /// The limits and timeouts.
    pub const fn config(&self) -> &Config {
        &self.config
    }

    /// The current time, in milliseconds since the epoch.
    pub fn now_ms(&self) -> u64 {
        self.deps.clock.now_ms()
    }

    /// The URL scheme of this cluster's listeners.
    pub fn scheme(&self) -> &'static str {
        if self.deps.authority.is_some() { "https" } else { "http" }
    }

    /// Ends the streams that watch the node's health or follow a log; call it when the listener starts to close.
    pub fn end_watches(&self) {
        self.stopping.cancel();
    }

    /// Waits until all accepted changes have an outcome; call it after the listener is closed.
    pub async fn drained(&self) {
        self.tasks.close();
        self.tasks.wait().await;
    }
}
