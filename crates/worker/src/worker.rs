//! The path of a call on this node: find its version, admit it, run it.

use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use futures::FutureExt as _;
use http::{Method, Response};
use onrush_catalog::{ArtifactStore, Catalog, Readiness};
use onrush_invoke::{
    Body, CallTarget, EarlierVersion, Invocation, Invoke, InvokeError, InvokeFuture, LoadReport, PermitPeer, Reply,
    UPGRADE, box_future, to_micros_u32,
};
use onrush_runtime::{CallLife, Prepared, Runtime};
use onrush_seams::WallClock;
use onrush_stats::{CallStats, StartFailure, WorkerLoad};
use onrush_trust::Vault;
use onrush_types::{ClusterView, Code, FunctionName, FunctionSpec, NodeId, Origin, VersionNumber};
use tokio::sync::watch;

use crate::{
    admission::{AdmissionController, AdmissionRequest, QueueReservation, is_recursive, nested_depth},
    cap_share::ServingNodes,
    config::Config,
    function_table::FunctionState,
    limits::AdmissionLimits,
    load_meter::LoadMeter,
    logs::{LogDirectory, LogRing},
    metrics::WorkerMetrics,
    open_streams::OpenStreams,
    permit::CallPermit,
    refusal::deadline_error,
    reply_length::check_reply_length,
    secrets::SecretSource,
    upload::{ReadAheadBytes, Upload},
    version_cache::{CachedVersion, PictureComponent, PrepareResources, VersionCache},
    version_fallback::ReadyVersion,
};

mod background;
mod call_progress; // how far a call has got
mod call_report; // describes a call that was slow, has failed or is traced
mod loans; // permits that are borrowed from other workers, or lent to them
mod reports; // what the worker tells about its calls: logs, samples, usage
mod sampled_call; // decides whether and when a call is described
mod shares; // when a call may run on this node's own share of a cap

pub use self::{background::RunError, call_report::StepSink};
use self::{call_progress::CallProgress, call_report::CallReporter, sampled_call::SampledCall};

/// What a [`Worker`] needs from the node.
pub struct WorkerDependencies {
    /// This node's name, for replies and log lines.
    pub node_name: Arc<str>,
    /// This node's id.
    pub me: NodeId,
    /// The runtimes of this node, at most one for each kind of function.
    pub runtimes: Vec<Arc<dyn Runtime>>,
    /// Where artifacts come from.
    pub artifacts: Arc<dyn ArtifactStore>,
    /// Decrypts the secrets of functions.
    pub vault: Vault,
    /// The catalog, which says what may run.
    pub catalog: watch::Receiver<Arc<Catalog>>,
    /// The cluster view: the concurrency caps of functions are divided over the nodes that serve calls.
    pub view: watch::Receiver<Arc<ClusterView>>,
    /// The other workers, whose shares of these caps a call may borrow.
    pub lenders: Arc<dyn PermitPeer>,
    /// Dates log lines.
    pub clock: Arc<dyn WallClock>,
    /// Where log lines are stored; with none, they are only in memory.
    pub log_directory: Option<LogDirectory>,
}

/// Runs calls on this node.
pub struct Worker {
    catalog_wait: Duration,
    /// Versions that are prepared before their first call.
    prefetch_limit: usize,
    memory_share: u8,
    memory_interval: Duration,
    node_name: Arc<str>,
    catalog: watch::Receiver<Arc<Catalog>>,
    view: watch::Receiver<Arc<ClusterView>>,
    serving_nodes: ServingNodes,
    lenders: Arc<dyn PermitPeer>,
    admission: Arc<AdmissionController>,
    load_meter: LoadMeter,
    open_streams: OpenStreams,
    read_ahead: ReadAheadBytes,
    versions: Arc<VersionCache>,
    logs: Arc<LogRing>,
    metrics: Arc<WorkerMetrics>,
    stats: Arc<CallStats>,
    reporter: Arc<CallReporter>,
}

impl Worker {
    /// A worker that accepts calls at once. Its background work is [`Worker::run`].
    pub fn new(config: Config, deps: WorkerDependencies) -> Arc<Self> {
        let metrics = Arc::new(WorkerMetrics::new());
        let clock = Arc::clone(&deps.clock);
        let logs = LogRing::new(config.logs.clone(), Arc::clone(&deps.node_name), deps.clock, deps.log_directory);
        let resources = PrepareResources {
            runtimes: deps.runtimes,
            artifacts: deps.artifacts,
            secrets: SecretSource { vault: deps.vault, catalog: deps.catalog.clone() },
            logs: Arc::clone(&logs),
            metrics: Arc::clone(&metrics),
            clock,
        };
        let reporter = CallReporter::new(Arc::clone(&deps.node_name), deps.catalog.clone(), Arc::clone(&logs));
        let worker = Self {
            catalog_wait: config.catalog_wait,
            prefetch_limit: config.prefetch.min(config.prepared_versions),
            memory_share: config.memory_share,
            memory_interval: config.memory_interval,
            node_name: deps.node_name,
            catalog: deps.catalog,
            view: deps.view,
            serving_nodes: ServingNodes::new(deps.me),
            lenders: deps.lenders,
            admission: AdmissionController::new(&config, Arc::clone(&metrics)),
            load_meter: LoadMeter::new(AdmissionLimits::new(&config)),
            open_streams: OpenStreams::new(AdmissionLimits::new(&config)),
            read_ahead: ReadAheadBytes::default(),
            versions: VersionCache::new(config, resources),
            logs,
            metrics,
            // Gateways count by function.
            stats: CallStats::new(0),
            reporter,
        };
        worker.refresh_nodes();
        Arc::new(worker)
    }

    /// Prepares this component with each version that has `pictures`. Only the first call has an effect.
    pub fn use_picture_component(&self, component: PictureComponent) {
        self.versions.picture_component.get_or_init(|| component);
    }

    /// Refuses new calls from now on; calls in flight go on.
    pub fn drain(&self) {
        self.admission.set_draining(true);
    }

    /// Accepts new calls again.
    pub fn undrain(&self) {
        self.admission.set_draining(false);
    }

    /// Whether new calls are refused.
    pub fn is_draining(&self) -> bool {
        self.admission.is_draining()
    }

    /// Calls in flight: queued or running, until the reply and the background work have ended.
    pub fn in_flight(&self) -> usize {
        self.admission.in_flight()
    }

    /// Waits until no call is in flight.
    pub async fn wait_until_idle(&self) {
        self.admission.wait_until_idle().await;
    }

    /// This node's load, as it is in every reply.
    pub fn load(&self) -> LoadReport {
        self.admission.load()
    }

    /// How full the node's cores were in the last seconds, from 0 to 1.
    pub fn current_load(&self) -> f64 {
        self.load_meter.current_load()
    }

    /// The load, and the cores and permits that each function has used, as means for autoscalers.
    pub fn recent_load(&self) -> WorkerLoad {
        self.load_meter.report()
    }

    /// The calls that ran on this node or were refused by it.
    pub const fn stats(&self) -> &Arc<CallStats> {
        &self.stats
    }

    /// Waits until this node can run the version, and retries a few times if it cannot be prepared. Succeeds at once
    /// for a version that the catalog has no longer.
    ///
    /// # Errors
    /// Why the node cannot run it.
    pub async fn await_ready(&self, function: &FunctionName, number: VersionNumber) -> Result<(), String> {
        /// The backoff doubles, so these take a few seconds.
        const MAX_ATTEMPTS: u32 = 4;
        /// Pause before the next attempt if the error does not name one.
        const RETRY_PAUSE: Duration = Duration::from_secs(1);
        let Some(version) = self.version_in_catalog(function, number) else { return Ok(()) };
        for attempt in 1.. {
            match self.versions.prepare(&version).await {
                Ok(_) => break,
                Err(error) if error.origin == Origin::Function || attempt == MAX_ATTEMPTS => {
                    return Err(error.to_string());
                }
                Err(error) => tokio::time::sleep(error.retry_after.unwrap_or(RETRY_PAUSE)).await,
            }
        }
        Ok(())
    }

    /// Tries whether an instance of a version that is ready starts on this node.
    ///
    /// # Errors
    /// Why it does not.
    pub async fn check_start(
        &self,
        function: &FunctionName,
        number: VersionNumber,
        readiness: Readiness,
    ) -> Result<(), String> {
        let Some(version) = self.versions.get(function, number) else { return Ok(()) };
        let Some(prepared) = version.prepared() else { return Ok(()) };
        let started = match readiness {
            Readiness::Startable => prepared.check_start(),
            Readiness::Started => prepared.start_one(),
        };
        started.await.map_err(|error| error.to_string())
    }

    /// Starts a program that a release is about to commit with this number. Its first calls get that process.
    ///
    /// # Errors
    /// Why it does not start.
    pub async fn start_upcoming(
        &self,
        function: FunctionName,
        number: VersionNumber,
        spec: FunctionSpec,
    ) -> Result<(), String> {
        self.versions.start_upcoming(function, number, spec).await.map_err(|error| error.to_string())
    }

    /// Some of the versions that this node has tried and cannot run.
    pub fn start_failures(&self) -> Vec<StartFailure> {
        self.versions.start_failures()
    }

    /// Serves a call within its deadline, and counts it.
    async fn run_call(&self, call: Invocation) -> Result<Reply, InvokeError> {
        let progress = CallProgress::start();
        let outcome = call.deadline.bound(self.serve(call, &progress)).await;
        let mut outcome = outcome.unwrap_or_else(|_| Err(deadline_error(progress.reached())));
        let elapsed = progress.started.elapsed();
        self.metrics.count_call(outcome.as_ref().err().map(|error| error.code));
        let ending = outcome.as_ref().map_or_else(InvokeError::outcome, Reply::outcome);
        self.stats.record(None, ending, elapsed);
        let load = match &mut outcome {
            Ok(reply) => &mut reply.load,
            Err(error) => error.load.get_or_insert_with(|| Box::new(self.admission.load())),
        };
        load.timing = progress.timing(to_micros_u32(elapsed));
        outcome.map_err(|error| {
            let is_start_failure = error.origin == Origin::Function && error.is_start_failure();
            if is_start_failure {
                error.on_node(&self.node_name)
            } else {
                error.with_worker(|| Arc::clone(&self.node_name))
            }
        })
    }

    async fn serve(&self, mut call: Invocation, progress: &CallProgress) -> Result<Reply, InvokeError> {
        let known = self.find_version(&call.target);
        let ready = known.as_ref().and_then(|version| Some((version, version.prepared()?)));
        let ready = ready.filter(|(version, _)| self.is_share_ready(&call.target, version));
        // References where possible, because all cores share the reference count.
        let selected;
        // The waits are boxed, because they would enlarge the future of all calls.
        let (version, prepared, permit) = match ready {
            Some((version, prepared)) => {
                let request = self.admission_request(&call, version, prepared, false);
                let permit = match nested_depth(&call).filter(|_| self.admission.lacks_permit(&request)) {
                    Some(depth) => {
                        let reservation = self.admission.reserve(&call.target.function, request.body_bytes)?;
                        Box::pin(self.admit_nested(&call.target.function, &request, depth, reservation)).await?
                    }
                    None => self.admission.admit(&request)?,
                };
                (version, prepared, permit)
            }
            None => {
                let permit;
                (selected, permit) = Box::pin(self.admit_when_ready(&mut call, known)).await?;
                (&selected.version, &selected.prepared, permit)
            }
        };
        let number = version.definition.number;
        let earlier_version = (number != call.target.version).then_some(EarlierVersion(number));
        let has_loan = permit.has_loan();
        let max_calls = || self.max_calls(version, prepared.max_capacity(), has_loan);
        let streams = self.open_streams.check_request(&call, permit.function(), max_calls)?;
        progress.set_admitted(permit.ticket());
        permit.function().unsampled_calls.fetch_add(1, Relaxed);
        // A queued call waits for its permit inside the runtime, so that a slot goes from one guest to the next
        // without a detour over the threads that serve sockets.
        let life = CallLife::new();
        let mut sampled = SampledCall::start(&self.reporter, &version.definition, progress, &life, &mut call);
        let permit = permit.with_life(&life);
        let outcome = match Upload::attach(&mut call.request, &self.read_ahead) {
            None => run_guest(life, &**prepared, call, permit).await,
            Some(upload) => Box::pin(run_with_upload(life, &**prepared, call, permit, upload)).await,
        };
        sampled.set_outcome(&outcome);
        let mut response = self.open_streams.count_response(streams, outcome?)?;
        if let Some(earlier_version) = earlier_version {
            response.extensions_mut().insert(earlier_version);
        }
        Ok(Reply { response, node: Arc::clone(&self.node_name), load: self.admission.load() })
    }

    /// Admits a call that has to wait for the catalog, its version, or other workers. `call` is exclusive only because
    /// its body cannot be shared between threads.
    async fn admit_when_ready(
        &self,
        call: &mut Invocation,
        known: Option<Arc<CachedVersion>>,
    ) -> Result<(ReadyVersion, CallPermit), InvokeError> {
        // Reserved first, so that the calls which wait are bounded as well.
        let name = call.target.function.clone();
        let reservation = self.admission.reserve(&name, call.request.body().whole_len().unwrap_or(0))?;
        let requested = match known {
            Some(version) => version,
            None => self.await_version(&call.target).await?,
        };
        let ready = self.versions.select_ready(&requested, call.target.fallback).await?;
        self.refuse_if_hanging(&call.target, &ready.version)?;
        let permit_request = Self::permit_request(call, &ready.version);
        let loan = self.borrow_permit(permit_request).await?;
        if let Some(cap) = ready.version.concurrency_cap().filter(|_| loan.is_none()) {
            self.claim_share(&name, self.function_of(&ready.version), cap).await;
        }

        let request = self.admission_request(call, &ready.version, &ready.prepared, loan.is_some());
        let depth = nested_depth(call).filter(|_| self.admission.lacks_permit(&request));
        let permit = match depth {
            Some(depth) => self.admit_nested(&name, &request, depth, reservation).await?,
            None => reservation.admit(&request)?,
        };
        Ok((ready, permit.with_loan(loan)))
    }

    async fn admit_nested(
        &self,
        function: &FunctionName,
        request: &AdmissionRequest<'_>,
        depth: u32,
        reservation: QueueReservation,
    ) -> Result<CallPermit, InvokeError> {
        self.admission
            .admit_nested(request, depth, reservation, || is_recursive(&self.catalog.borrow(), function))
            .await
    }

    /// With `has_loan`, the call counts against the share of its lender instead of this node's.
    fn admission_request<'a>(
        &self,
        call: &Invocation,
        version: &'a CachedVersion,
        prepared: &Arc<dyn Prepared>,
        has_loan: bool,
    ) -> AdmissionRequest<'a> {
        let buffered_bytes = call.request.body().whole_len();
        let limits = &version.definition.spec.limits;
        let function = self.function_of(version);
        let (function, concurrency_cap) = if has_loan {
            (function.borrowing(), prepared.capacity())
        } else {
            (function, self.concurrency_cap(version, prepared.capacity()))
        };
        AdmissionRequest {
            function: if call.is_background() { function.background() } else { function },
            concurrency_cap,
            body_bytes: buffered_bytes.unwrap_or_else(|| count_stream_bytes(call)),
            has_body: buffered_bytes != Some(0),
            deadline: call.deadline.instant(),
            timeout: limits.timeout,
            is_streaming: limits.streaming || call.request.headers().contains_key(UPGRADE),
            attempt: call.attempt,
        }
    }

    fn function_of<'a>(&self, version: &'a CachedVersion) -> &'a Arc<FunctionState> {
        version.function_state.get_or_init(|| self.admission.function(&version.definition.function))
    }

    /// The requested version, if this node's catalog is recent enough and contains it.
    fn find_version(&self, target: &CallTarget) -> Option<Arc<CachedVersion>> {
        if self.catalog.borrow().revision < target.revision {
            return None;
        }
        let cached = self.versions.get(&target.function, target.version);
        let version = cached.or_else(|| self.version_in_catalog(&target.function, target.version));
        version.or_else(|| self.versions.find_built_in(&target.function, target.version))
    }

    /// Adds the version to the cache, if the catalog contains it.
    fn version_in_catalog(&self, function: &FunctionName, number: VersionNumber) -> Option<Arc<CachedVersion>> {
        let catalog = self.catalog.borrow();
        let function = catalog.functions.get(function)?;
        Some(self.versions.get_or_insert(&catalog, function, function.versions.get(&number)?))
    }

    /// Like [`Worker::find_version`], but waits for a short time if the catalog is behind.
    async fn await_version(&self, target: &CallTarget) -> Result<Arc<CachedVersion>, InvokeError> {
        let mut catalog = self.catalog.clone();
        let caught_up = catalog.wait_for(|catalog| catalog.revision >= target.revision);
        // Only a boolean is kept of the result, which would lock the catalog.
        let caught_up = tokio::time::timeout(self.catalog_wait, caught_up).await.is_ok_and(|found| found.is_ok());
        if !caught_up {
            let revision = self.catalog.borrow().revision;
            let needed = target.revision;
            let message = format!("the catalog of this node is at revision {revision}, but the call needs {needed}");
            return Err(InvokeError::refused(Code::Behind, message).retry_after(Duration::from_secs(1)));
        }
        self.find_version(target).ok_or_else(|| {
            let message = format!("version {} of {} does not exist any more", target.version, target.function);
            InvokeError::refused(Code::NotFound, message)
        })
    }
}

/// Not an `async fn`, which would keep copies of the call and its permit in the future of each call.
fn run_guest(
    life: Arc<CallLife>,
    prepared: &dyn Prepared,
    call: Invocation,
    permit: CallPermit,
) -> impl Future<Output = Result<Response<Body>, InvokeError>> {
    let is_head = call.request.method() == Method::HEAD;
    life.run(prepared, call, Box::new(permit)).map(move |outcome| check_reply_length(outcome?, is_head))
}

async fn run_with_upload(
    life: Arc<CallLife>,
    prepared: &dyn Prepared,
    call: Invocation,
    permit: CallPermit,
    upload: Arc<Upload>,
) -> Result<Response<Body>, InvokeError> {
    let reply = run_guest(Arc::clone(&life), prepared, call, permit.with_upload(upload.guard()));
    upload.hold_reply(&life, reply).await
}

/// What the connection of a streamed body holds of it while the call waits.
fn count_stream_bytes(call: &Invocation) -> usize {
    const BUFFER_BYTES: u64 = 64 << 10;
    onrush_invoke::announced_length(call.request.headers()).unwrap_or(0).min(BUFFER_BYTES) as usize
}

impl Invoke for Worker {
    fn invoke<'a: 'b, 'b>(&'a self, call: Invocation) -> InvokeFuture<'b>
    where
        Self: 'b,
    {
        box_future(|| self.run_call(call))
    }
}

#[cfg(test)]
mod tests;
