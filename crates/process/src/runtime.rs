//! The runtime: unpacks packages and keeps a pool of processes for each version.

use std::{
    path::PathBuf,
    sync::{Arc, OnceLock, Weak, atomic::AtomicBool},
    time::Duration,
};

use async_trait::async_trait;
use onrush_egress::HostConnector;
use onrush_runtime::{
    Artifact, CommandIo, CommandResult, CommandSpec, GuestLog, Inspection, PrepareError, Prepared, PythonPlatform,
    Runtime,
};
use onrush_sandbox::{Confinement, Sandbox, SandboxError, SandboxFiles};
use onrush_seams::WallClock;
use onrush_store_api::ClusterState;
use onrush_system::MemoryLimit;
use onrush_types::{FunctionSpec, ManagedRuntime, RuntimeKind};
use parking_lot::Mutex;
use tempfile::TempDir;
use tokio::task::JoinSet;
use tracing::warn;

use crate::{
    Config,
    egress::ProgramEgress,
    entry_point::EntryPoint,
    frozen_eviction::evict_frozen,
    http_port::ReservedPort,
    instance::{self, ProcessTemplate},
    interpreter,
    orphan_reaper::OrphanReaper,
    package::PackageArchive,
    pool::ProcessPool,
    prepared_program::PreparedProgram,
    scratch::ReadOnlyWatch,
    script::{self, PreparedScript, ScriptProgram, TaggedLog},
    server_ports::ServerPorts,
    stale_packages, state_api,
    version_files::{UnpackFolder, VersionFiles},
};

/// How long unpacked files outlast their last version. A deploy unpacks them for its trial start, and the worker of the
/// same node needs them again after the commit.
const KEEP_UNUSED: Duration = Duration::from_secs(15);

/// How long after the node's start a version may still take the layers that were kept at its stop.
const KEEP_AFTER_START: Duration = Duration::from_mins(10);

/// Runs functions that are programs.
pub struct ProcessRuntime {
    config: Arc<Config>,
    /// Contains the files of the versions in use.
    folder: Arc<UnpackFolder>,
    clock: Arc<dyn WallClock>,
    confinement: Confinement,
    /// For isolated programs.
    connector: HostConnector,
    /// Started with the first program, because most nodes have none.
    reaper: OnceLock<OrphanReaper>,
    /// For functions with `stores`.
    state: OnceLock<ClusterState>,
    pools: Arc<PoolList>,
}

/// The pools of all versions in use.
type PoolList = Mutex<Vec<Weak<ProcessPool>>>;

impl ProcessRuntime {
    /// A runtime without isolation. It unpacks into `folder` and removes what an earlier run has left there. Must be
    /// called in a tokio runtime, because idle processes are evicted in the background.
    ///
    /// # Errors
    /// The folder cannot be cleared or created.
    pub fn new(config: Config, folder: PathBuf, clock: Arc<dyn WallClock>) -> std::io::Result<Arc<Self>> {
        Self::with_confinement(config, folder, clock, Confinement::none())
    }

    /// The same as [`ProcessRuntime::new`], with isolation.
    ///
    /// # Errors
    /// The folder cannot be cleared or created.
    pub fn with_confinement(
        config: Config,
        folder: PathBuf,
        clock: Arc<dyn WallClock>,
        confinement: Confinement,
    ) -> std::io::Result<Arc<Self>> {
        crate::metrics::describe();
        stale_packages::clear_folder(&folder)?;
        let pools = Arc::<PoolList>::default();
        let config = Arc::new(config);
        let folder = Arc::new(UnpackFolder::new(folder, Arc::clone(&config)));
        tokio::spawn(maintain_pools(Arc::downgrade(&pools), Arc::downgrade(&folder), Arc::clone(&config)));
        tokio::spawn(expire_kept_layers(Arc::downgrade(&folder)));
        Ok(Arc::new(Self {
            connector: HostConnector::new(config.egress_addresses.clone()),
            config,
            folder,
            clock,
            confinement,
            reaper: OnceLock::new(),
            state: OnceLock::new(),
            pools,
        }))
    }

    /// Gives functions access to their stores. Applies to versions that are prepared from now on; without it, the
    /// programs of functions with `stores` do not start. Only the first call has an effect.
    pub fn use_state(&self, state: ClusterState) {
        self.state.set(state).ok();
    }

    /// A folder for the files of a script. Blocks.
    ///
    /// # Errors
    /// It cannot be created.
    pub fn create_folder(&self) -> std::io::Result<TempDir> {
        tempfile::Builder::new().prefix("script-").tempdir_in(std::path::absolute(&self.folder.path)?)
    }

    /// Prepares a script, whose engine then runs as the server of a program does.
    ///
    /// # Errors
    /// This node cannot isolate programs, or write their files.
    pub async fn prepare_script(
        self: Arc<Self>,
        mut artifact: Artifact,
        program: ScriptProgram,
    ) -> Result<Arc<dyn Prepared>, PrepareError> {
        let prepare = move || {
            let script = self.create_folder().and_then(|cache| PreparedScript::new(program, cache, &artifact.spec));
            let script = script.map_err(|error| PrepareError::Failed(format!("cannot create its cache: {error}")))?;
            let spec = Arc::new(script::server_spec(&artifact.spec));
            let folder = Some(script.program.folder.path());
            let files = SandboxFiles { package: folder, engine: Some(script.for_sandbox()), ..SandboxFiles::default() };
            let sandbox = self.confinement.create_sandbox(&spec, files, &self.folder.path).map_err(to_prepare_error)?;
            let entry = script.entry_point(&sandbox);

            // The program's variables have them.
            artifact.secrets.clear();
            artifact.log = Arc::new(TaggedLog(artifact.log));
            self.create_pool(
                artifact,
                spec,
                VersionFiles { script: Some(script), ..VersionFiles::default() },
                sandbox,
                entry,
            )
        };
        tokio::task::spawn_blocking(prepare).await.map_err(|error| PrepareError::Failed(error.to_string()))?
    }

    /// `spec` describes the processes. What the function may use is in that of `artifact`.
    fn create_pool(
        &self,
        artifact: Artifact,
        spec: Arc<FunctionSpec>,
        files: VersionFiles,
        sandbox: Sandbox,
        entry: EntryPoint,
    ) -> Result<Arc<dyn Prepared>, PrepareError> {
        let function = artifact.function.clone();
        let pool = ProcessPool::new(self.create_template(artifact, spec, files, sandbox, entry)?, function);
        self.pools.lock().push(Arc::downgrade(&pool));
        Ok(Arc::new(PreparedProgram::new(pool)))
    }

    fn create_template(
        &self,
        artifact: Artifact,
        spec: Arc<FunctionSpec>,
        files: VersionFiles,
        sandbox: Sandbox,
        entry: EntryPoint,
    ) -> Result<ProcessTemplate, PrepareError> {
        let state = self.state.get();
        let egress_log = Arc::clone(&artifact.log);
        let is_read_only = matches!(sandbox, Sandbox::Confined(_)) && files.has_read_only_files();
        let has_scratch = artifact.spec.process.scratch.is_some();
        let watched = artifact.spec.process.scratch.clone().filter(|_| is_read_only);
        let read_only_watch = watched.map(|scratch| ReadOnlyWatch::new(Arc::clone(&artifact.log), scratch));
        Ok(ProcessTemplate {
            package_ports: find_package_ports(&spec, &sandbox)?,
            is_trial: AtomicBool::new(false),
            // Without a sandbox, the package also has the files that calls have written.
            needs_file_check: AtomicBool::new(has_scratch && matches!(sandbox, Sandbox::Confined(_))),
            options_tolerance: Arc::default(),
            config: Arc::clone(&self.config),
            files,
            entry,
            sandbox,
            function: artifact.function.name.to_string(),
            version: artifact.version.to_string(),
            state: state.map(|state| state_api::function_access(state, &artifact)),
            egress: ProgramEgress::new(&artifact.spec, self.connector.clone(), Arc::clone(&self.config), egress_log),
            spec,
            secrets: artifact.secrets,
            log: read_only_watch.clone().map_or(artifact.log, |watch| watch as Arc<dyn GuestLog>),
            read_only_watch,
            clock: Arc::clone(&self.clock),
            reaper: self.reaper.get_or_init(|| OrphanReaper::start(&self.folder.path)).clone(),
        })
    }

    async fn unpack(&self, artifact: &Artifact) -> Result<(VersionFiles, Sandbox, EntryPoint), PrepareError> {
        let confinement = self.confinement.for_program(&artifact.spec.process).await;
        let folder = Arc::clone(&self.folder);
        let owned = artifact.clone();
        let unpacked = tokio::task::spawn_blocking(move || {
            let files = folder.unpack(&owned, &confinement)?;
            let sandbox =
                confinement.create_sandbox(&owned.spec, files.for_sandbox(), &folder.path).map_err(to_prepare_error)?;
            let entry = EntryPoint::new(&owned.spec, &files, &sandbox)?;
            Ok::<_, PrepareError>((files, sandbox, entry))
        });
        let unpacked = unpacked.await.map_err(|error| PrepareError::Failed(error.to_string()))?;
        unpacked.inspect_err(|_| self.folder.delete_unused(Duration::ZERO))
    }
}

/// Evicts idle processes and starts warm ones, until the runtime is dropped.
async fn maintain_pools(pools: Weak<PoolList>, folder: Weak<UnpackFolder>, config: Arc<Config>) {
    let memory = MemoryLimit::new();
    let mut ticks = tokio::time::interval(config.housekeeping.max(Duration::from_millis(1)));
    loop {
        ticks.tick().await;
        let Some((pools, folder)) = pools.upgrade().zip(folder.upgrade()) else { return };
        folder.delete_unused(KEEP_UNUSED);
        let in_use = pools_in_use(&pools);
        in_use.iter().for_each(ProcessPool::maintain);
        evict_frozen(&in_use, &config, &memory);
    }
}

async fn expire_kept_layers(folder: Weak<UnpackFolder>) {
    tokio::time::sleep(KEEP_AFTER_START).await;
    let Some(folder) = folder.upgrade() else { return };
    if let Ok(Err(error)) = tokio::task::spawn_blocking(move || folder.delete_kept_layers()).await {
        warn!(%error, "cannot delete the unused layers in the folder programs.kept");
    }
}

fn pools_in_use(pools: &PoolList) -> Vec<Arc<ProcessPool>> {
    let mut pools = pools.lock();
    pools.retain(|pool| pool.strong_count() > 0);
    pools.iter().filter_map(Weak::upgrade).collect()
}

/// None unless the version is a server in a sandbox without an image.
fn find_package_ports(spec: &FunctionSpec, sandbox: &Sandbox) -> Result<Option<ServerPorts>, PrepareError> {
    match sandbox {
        Sandbox::Unconfined if spec.process.port.is_some() => {
            let why = "`port` needs a sandbox, which this machine cannot create (see `onrush doctor`); without one, \
                       the server must listen on $PORT";
            Err(PrepareError::Failed(why.to_owned()))
        }
        Sandbox::Confined(_) if spec.process.http && spec.process.image.is_none() => {
            let free = ReservedPort::find().map_err(PrepareError::Failed)?;
            Ok(Some(ServerPorts::from_package(spec, free.number)))
        }
        Sandbox::Unconfined | Sandbox::Confined(_) | Sandbox::InspectOnly => Ok(None),
    }
}

#[async_trait]
impl Runtime for ProcessRuntime {
    fn kind(&self) -> RuntimeKind {
        RuntimeKind::Process
    }

    async fn inspect(&self, path: PathBuf) -> Result<Inspection, PrepareError> {
        let config = Arc::clone(&self.config);
        let checked = tokio::task::spawn_blocking(move || PackageArchive::open(&path, &config)?.check());
        checked.await.map_err(|error| PrepareError::Failed(error.to_string()))??;
        Ok(Inspection { world: "aws-lambda-runtime-api@2018-06-01".to_owned(), exports: vec!["bootstrap".to_owned()] })
    }

    async fn prepare(&self, artifact: Artifact) -> Result<Arc<dyn Prepared>, PrepareError> {
        let (files, sandbox, entry) = self.unpack(&artifact).await?;
        let spec = Arc::clone(&artifact.spec);
        self.create_pool(artifact, spec, files, sandbox, entry)
    }

    /// Creates no pool, which would start the warm processes of a version that is not live.
    async fn run_command(&self, artifact: Artifact, command: &CommandSpec, io: &mut CommandIo) -> CommandResult {
        let (files, sandbox, mut entry) = self.unpack(&artifact).await?;
        entry.use_command(&command.line, &files)?;
        let spec = Arc::clone(&artifact.spec);
        let template = self.create_template(artifact, spec, files, sandbox, entry)?;
        instance::run_command(Arc::new(template), command, io).await
    }

    async fn find_interpreter(&self, wanted: ManagedRuntime) -> Option<ManagedRuntime> {
        interpreter::find_version(wanted).await
    }

    async fn describe_python(&self, wanted: ManagedRuntime) -> Option<PythonPlatform> {
        interpreter::describe_python(wanted).await
    }

    async fn node_version(&self) -> Option<String> {
        interpreter::find_node_version().await
    }

    async fn shut_down(&self) {
        let mut stopping = JoinSet::new();
        for instance in pools_in_use(&self.pools).iter().flat_map(|pool| pool.close()) {
            stopping.spawn(instance.stop());
        }
        stopping.join_all().await;

        let folder = Arc::clone(&self.folder);
        if let Ok(Err(error)) = tokio::task::spawn_blocking(move || folder.keep_layers()).await {
            warn!(%error, "cannot keep all layers, the next start unpacks them again");
        }
    }
}

fn to_prepare_error(error: SandboxError) -> PrepareError {
    match error {
        SandboxError::Unfit(why) => PrepareError::Unfit(why),
        SandboxError::Failed(why) => PrepareError::Failed(why),
    }
}
