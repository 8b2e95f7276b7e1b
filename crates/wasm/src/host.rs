//! What a guest can use of the host: environment, output, clocks, random numbers, the cluster's state, and HTTP to the
//! hosts in its `egress`. There are no files and no sockets.

use std::{
    future::{pending, ready},
    sync::{Arc, Weak},
};

use http::HeaderName;
use http_body::Body as _;
use http_body_util::BodyExt as _;
use onrush_cache::{FunctionCache, FunctionCaches};
use onrush_invoke::{ParentCall, headers::depth::raise_depth};
use onrush_kv::StoreError;
use onrush_runtime::{Artifact, CallLife, CallStopped, GuestLog, LineWriter, RunningStep, StepEnd, StepName};
use onrush_store_api::{ClusterState, HeldBodies};
use onrush_types::{InvocationId, LogStream, RuntimeKind};
use wasmtime::{
    Engine, Store,
    component::{Linker, Resource, ResourceTable},
};
use wasmtime_wasi::{
    WasiCtxBuilder, WasiCtxView, WasiView,
    p1::{self, WasiP1Ctx},
};
use wasmtime_wasi_http::{
    DEFAULT_FORBIDDEN_HEADERS, Error as HttpError, RequestOptions, WasiBody, WasiHttpCtx, WasiHttpCtxView,
    WasiHttpHooks, WasiHttpView,
};

use crate::{
    Config,
    cache_api::is_cache_request,
    cgi::CgiCall,
    egress::{EgressClient, EgressError, FunctionEgress},
    engines::World,
    guest_output::GuestOutput,
    guest_state::{self, Bucket, Container, GuestState, is_effect, is_state_request, is_wait_until_request},
    interpreter::{MappedSnapshot, SnapshotCall},
    lenient_http,
    limits::{InstanceLimits, LinearMemoryBudget},
    spin_variables, wasi, wasi_drafts,
    written_pages::PageScanner,
};

/// A static, because a constant is built and dropped with each use.
static FORBIDDEN_HEADERS: [HeaderName; 9] = DEFAULT_FORBIDDEN_HEADERS;

/// The data of one store.
pub(crate) struct Host {
    /// The context of all versions of WASI, with the table of all resources.
    wasi: WasiP1Ctx,
    http: WasiHttpCtx,
    hooks: HttpHooks,
    limits: InstanceLimits,
    stdout: LineWriter,
    stderr: LineWriter,
    /// `None` until the guest writes its first object.
    outgoing_values: Option<Arc<()>>,
    /// Only while the program of an interpreter serves a call.
    pub(crate) snapshot_call: Option<SnapshotCall>,
}

/// What the stores of one version have in common.
pub(crate) struct StoreTemplate {
    pub(crate) config: Arc<Config>,
    pub(crate) memory_budget: Arc<LinearMemoryBudget>,
    environment: Vec<(String, String)>,
    /// The function's own memory limit in bytes.
    pub(crate) memory_limit: u64,
    pub(crate) log: Arc<dyn GuestLog>,
    /// Only for the programs of an interpreter.
    pub(crate) snapshot: Option<Arc<MappedSnapshot>>,
    /// Only for such programs, if their instances may be reset.
    pub(crate) page_scanner: Option<PageScanner>,
    egress: Option<Arc<FunctionEgress>>,
    state: Arc<GuestState>,
    cache: Arc<FunctionCache>,
    is_script: bool,
}

impl StoreTemplate {
    pub(crate) fn new(
        artifact: &Artifact,
        config: Arc<Config>,
        memory_budget: Arc<LinearMemoryBudget>,
        egress_client: &Arc<EgressClient>,
        caches: &Arc<FunctionCaches>,
        cluster_state: Option<&ClusterState>,
    ) -> Self {
        let spec = &artifact.spec;
        let state = GuestState::new(artifact, cluster_state);
        let cache = caches.open(&artifact.function);
        Self {
            config,
            memory_budget,
            environment: environment(artifact, &state),
            memory_limit: spec.limits.memory,
            log: artifact.log.clone(),
            snapshot: None,
            page_scanner: None,
            egress: FunctionEgress::new(spec, egress_client, spec.fetch_cache.then(|| Arc::clone(&cache))),
            state,
            cache,
            is_script: spec.runtime == RuntimeKind::Js,
        }
    }

    /// A store with all limits set. A CGI program gets its call here, because it starts with it.
    pub(crate) fn new_store(&self, engine: &Engine, cgi_call: Option<&CgiCall>) -> Store<Host> {
        let config = &self.config;
        let mut store = Store::new(engine, self.new_host(cgi_call));
        store.limiter(|host| &mut host.limits);
        store.set_hostcall_fuel(config.host_call_bytes);
        store.set_max_component_handles(config.handles);
        if let Some(table) = store.concurrent_resource_table() {
            table.set_max_capacity(config.handles);
        }
        // At each tick the guest yields to other tasks of its thread, and `CallDriver` checks the deadline.
        store.set_epoch_deadline(1);
        store.epoch_deadline_async_yield_and_update(1);
        store
    }

    /// Gives an instance the host's state that a new one has. Only the account of its memory stays.
    pub(crate) fn renew_host(&self, host: &mut Host) {
        let mut used = std::mem::replace(host, self.new_host(None));
        std::mem::swap(&mut host.limits, &mut used.limits);
    }

    fn new_host(&self, cgi_call: Option<&CgiCall>) -> Host {
        let config = &self.config;
        let line_writer = |stream| LineWriter::new(self.log.clone(), stream, config.log_line);
        let stdout = line_writer(LogStream::Stdout);
        let stderr = line_writer(LogStream::Stderr);
        let mut wasi = WasiCtxBuilder::new();
        wasi.envs(&self.environment)
            .stdout(GuestOutput(stdout.clone()))
            .stderr(GuestOutput(stderr.clone()))
            .max_random_size(config.random_bytes)
            .allow_tcp(false)
            .allow_udp(false)
            .allow_ip_name_lookup(false);
        if let Some(call) = cgi_call {
            call.configure_wasi(&mut wasi);
        }
        let mut wasi = wasi.build_p1();
        wasi.ctx().table.set_max_capacity(config.handles);
        let mut http = WasiHttpCtx::new();
        http.set_field_size_limit(config.header_bytes);
        let hooks = HttpHooks {
            log: self.log.clone(),
            invocation: None,
            call: ParentCall::default(),
            chunk_size: config.reply_chunk,
            egress: self.egress.clone(),
            state: self.state.clone(),
            sent_requests: 0,
            liveness: None,
            held_bodies: None,
            life: None,
            cache: Arc::clone(&self.cache),
            is_script: self.is_script,
        };
        let limits = InstanceLimits::new(self.memory_limit, config, self.memory_budget.clone());
        Host { wasi, http, hooks, limits, stdout, stderr, outgoing_values: None, snapshot_call: None }
    }
}

/// The variables of the function's spec, its secrets, and the address of the cluster's state.
fn environment(artifact: &Artifact, state: &GuestState) -> Vec<(String, String)> {
    let plain = artifact.spec.environment.iter().map(|(name, value)| (name.clone(), value.clone()));
    let secrets = artifact.secrets.iter().map(|(name, value)| (name.clone(), value.expose().to_owned()));
    let mut environment: Vec<_> = plain.chain(secrets).collect();
    state.add_variable(&mut environment);
    environment
}

impl Host {
    /// Whether guests neither see nor set this header.
    pub(crate) fn is_hidden_header(name: &HeaderName) -> bool {
        FORBIDDEN_HEADERS.contains(name)
    }

    /// Attributes output and outgoing requests to this call. The work that it starts inherits from `call`.
    pub(crate) fn begin_call(&mut self, invocation: InvocationId, call: ParentCall) {
        self.hooks.call = call;
        self.hooks.invocation = Some(invocation);
        self.hooks.sent_requests = 0;
        self.stdout.begin(invocation);
        self.stderr.begin(invocation);
    }

    /// Attributes effects to the call with this life.
    pub(crate) fn set_life(&mut self, life: Arc<CallLife>) {
        self.hooks.life = Some(life);
    }

    /// Begins a step of the current call.
    pub(crate) fn start_step(&self, name: StepName) -> GuestStep {
        self.hooks.start_step(name)
    }

    pub(crate) fn guest_state(&self) -> &GuestState {
        &self.hooks.state
    }

    /// See [`CallLife::begin_effect`].
    pub(crate) fn begin_effect(&self) -> Result<(), CallStopped> {
        self.hooks.begin_effect()
    }

    /// Writes unfinished lines to the log.
    pub(crate) fn end_call(&self) {
        self.stdout.end();
        self.stderr.end();
    }

    /// The bodies that the current call of a script has not read.
    pub(crate) const fn held_bodies(&mut self) -> &mut Option<Arc<HeldBodies>> {
        &mut self.hooks.held_bodies
    }

    pub(crate) const fn limits(&self) -> &InstanceLimits {
        &self.limits
    }

    /// Writes a line to the function's log, as if the guest had printed it.
    pub(crate) fn log_line(&self, text: &str) {
        self.hooks.log.line(self.hooks.invocation, LogStream::Stderr, text);
    }

    /// All resources that the guest holds.
    pub(crate) fn table(&mut self) -> &mut ResourceTable {
        self.wasi.ctx().table
    }

    /// Opens a key-value store. The function's log says why it may not use one.
    pub(crate) fn open_bucket(&mut self, name: &str) -> wasmtime::Result<Result<Resource<Bucket>, StoreError>> {
        match self.hooks.state.open(name).inspect_err(|error| self.log_refusal(error)) {
            Ok(bucket) => Ok(Ok(self.table().push(bucket)?)),
            Err(error) => Ok(Err(error)),
        }
    }

    /// Opens an object store. The function's log says why it may not use one.
    pub(crate) fn open_container(&self, name: &str) -> Result<Container, StoreError> {
        self.hooks.state.open_container(name, self.hooks.call.depth).inspect_err(|error| self.log_refusal(error))
    }

    fn log_refusal(&self, error: &StoreError) {
        self.hooks.log.line(self.hooks.invocation, LogStream::Platform, &error.to_string());
    }

    /// An open key-value store.
    pub(crate) fn bucket(&mut self, handle: &Resource<Bucket>) -> wasmtime::Result<Bucket> {
        Ok(self.table().get(handle)?.clone())
    }

    /// An open object store.
    pub(crate) fn container(&mut self, handle: &Resource<Container>) -> wasmtime::Result<Container> {
        Ok(self.table().get(handle)?.clone())
    }

    /// Each object that the guest writes holds a reference.
    pub(crate) fn outgoing_values(&mut self) -> Arc<()> {
        Arc::clone(self.outgoing_values.get_or_insert_default())
    }
}

impl Drop for Host {
    /// A call that was aborted may have an unfinished line too.
    fn drop(&mut self) {
        // Before the resources are dropped, which ends the bodies of unfinished requests.
        self.hooks.liveness = None;
        self.end_call();
    }
}

impl WasiView for Host {
    fn ctx(&mut self) -> WasiCtxView<'_> {
        self.wasi.ctx()
    }
}

impl WasiHttpView for Host {
    fn http(&mut self) -> WasiHttpCtxView<'_> {
        WasiHttpCtxView { hooks: &mut self.hooks, table: self.wasi.ctx().table, ctx: &mut self.http }
    }
}

struct HttpHooks {
    log: Arc<dyn GuestLog>,
    invocation: Option<InvocationId>,
    /// What the current call passes on.
    call: ParentCall,
    chunk_size: usize,
    /// `None` for a function without `egress`.
    egress: Option<Arc<FunctionEgress>>,
    state: Arc<GuestState>,
    /// Requests of the current call to other hosts.
    sent_requests: u32,
    /// Tells requests to the cluster's state that the guest still exists. `None` until the first one.
    liveness: Option<Arc<()>>,
    /// Of the current call of a script. `None` until its first request to the cluster's state.
    held_bodies: Option<Arc<HeldBodies>>,
    /// `None` before the first call.
    life: Option<Arc<CallLife>>,
    cache: Arc<FunctionCache>,
    is_script: bool,
}

/// A reply, and the work that drives its connection.
type SentRequest = Result<(http::Response<WasiBody>, ConnectionTask), HttpError>;
type ConnectionTask = Box<dyn Future<Output = Result<(), HttpError>> + Send>;

/// A connection has its own task, which lives as long as the reply's body.
fn without_task(response: http::Response<WasiBody>) -> (http::Response<WasiBody>, ConnectionTask) {
    (response, Box::new(ready(Ok(()))))
}

/// Scripts show errors as text, so they get the reason. Components match on the code.
fn to_guest_error(error: EgressError, is_script: bool) -> HttpError {
    match error.error {
        HttpError::HttpRequestDenied | HttpError::ConnectionLimitReached if is_script => {
            HttpError::InternalError(Some(error.reason))
        }
        code => code,
    }
}

/// A step of a guest's call, with the log that learns of its refusal.
pub(crate) struct GuestStep {
    step: RunningStep,
    log: Arc<dyn GuestLog>,
    invocation: Option<InvocationId>,
}

impl GuestStep {
    pub(crate) fn finish(self, end: StepEnd) {
        self.step.finish(end, &*self.log, self.invocation);
    }

    /// The step goes on while the guest waits for the body. A binding's body of known size is as good as there.
    fn finish_with(self, response: http::Response<WasiBody>, is_for_state: bool) -> http::Response<WasiBody> {
        let response = match is_for_state && response.body().size_hint().exact().is_some() {
            true => response,
            false => response.map(|body| self.step.time_body(body).boxed_unsync()),
        };
        self.finish(StepEnd::of_response(&response));
        response
    }
}

impl HttpHooks {
    fn start_step(&self, name: StepName) -> GuestStep {
        let step = RunningStep::start(self.life.as_ref(), name);
        GuestStep { step, log: Arc::clone(&self.log), invocation: self.invocation }
    }

    fn begin_effect(&self) -> Result<(), CallStopped> {
        self.life.as_deref().map_or(Ok(()), CallLife::begin_effect)
    }
}

impl WasiHttpHooks for HttpHooks {
    fn send_request(
        &mut self,
        mut request: http::Request<WasiBody>,
        options: Option<RequestOptions>,
        _: ConnectionTask,
    ) -> Box<dyn Future<Output = SentRequest> + Send> {
        if is_effect(request.method(), request.uri()) && self.begin_effect().is_err() {
            // The guest is terminated when it yields. An error would only make it log a failure.
            return Box::new(pending::<SentRequest>());
        }
        let is_script = self.is_script;
        if is_script && is_wait_until_request(request.uri()) {
            // The script closes the request without waiting for a response.
            return Box::new(ready(Err(HttpError::ConnectionTerminated)));
        }
        let is_for_state = is_state_request(request.uri());
        let name = match is_for_state {
            true => StepName::of_binding(request.method(), request.uri().path()),
            false => Some(StepName::of_fetch(request.method(), request.uri())),
        };
        let step = name.map(|name| self.start_step(name));
        if is_cache_request(request.uri()) {
            let cache = Arc::clone(&self.cache);
            let started = self.call.started;
            return Box::new(async move {
                let response = cache.answer(request, started).await;
                step.into_iter().for_each(|step| step.finish(StepEnd::of_response(&response)));
                Ok(without_task(response))
            });
        }

        let log = self.log.clone();
        let invocation = self.invocation;
        let egress = self.egress.clone();
        let state = self.state.clone();
        let instance = if is_for_state { Arc::downgrade(self.liveness.get_or_insert_default()) } else { Weak::new() };
        let held = (is_for_state && is_script).then(|| Arc::clone(self.held_bodies.get_or_insert_default()));
        let parent = self.call.clone();
        let sent_before = self.sent_requests;
        if is_for_state {
            raise_depth(request.headers_mut(), self.call.depth);
        } else {
            self.sent_requests = sent_before.saturating_add(1);
        }
        Box::new(async move {
            let host = request.uri().authority().map(ToString::to_string).unwrap_or_default();
            let sent = match egress {
                _ if is_for_state => state.answer(request, instance, parent, held).await,
                Some(egress) => egress.send(request, options.unwrap_or_default(), sent_before).await,
                None => Err(EgressError::without_egress()),
            };
            let sent = match (step, sent) {
                (Some(step), Ok(response)) => Ok(step.finish_with(response, is_for_state)),
                (step, sent) => sent.inspect_err(|_| step.into_iter().for_each(|step| step.finish(StepEnd::Failed))),
            };
            sent.map(without_task).map_err(|error| {
                let outcome = if error.is_refusal() { "is denied" } else { "failed" };
                let text = format!("outbound HTTP to '{host}' {outcome}: {}", error.reason);
                log.line(invocation, LogStream::Platform, &text);
                to_guest_error(error, is_script)
            })
        })
    }

    fn p2_outgoing_body_chunk_size(&mut self) -> usize {
        self.chunk_size
    }

    fn p3_outgoing_body_chunk_size(&mut self) -> usize {
        self.chunk_size
    }
}

/// Everything that a component may import: the whole command world, HTTP, and a few drafts, so that components of all
/// toolchains can be linked.
pub(crate) fn component_linker(engine: &Engine, world: World) -> wasmtime::Result<Linker<Host>> {
    let mut linker = Linker::new(engine);
    wasi::add_p2_to_linker(&mut linker)?;
    wasmtime_wasi_http::p2::add_only_http_to_linker_async(&mut linker)?;
    lenient_http::add_to_linker(&mut linker)?;
    wasi_drafts::add_to_linker(&mut linker)?;
    spin_variables::add_to_linker(&mut linker, world)?;
    guest_state::add_to_linker(&mut linker, world)?;
    if world == World::P3 {
        wasi::add_p3_to_linker(&mut linker)?;
        wasmtime_wasi_http::p3::add_to_linker(&mut linker)?;
    }
    Ok(linker)
}

/// Everything that a module for WASI preview 1 may import.
pub(crate) fn module_linker(engine: &Engine) -> wasmtime::Result<wasmtime::Linker<Host>> {
    let mut linker = wasmtime::Linker::new(engine);
    p1::add_to_linker_async(&mut linker, |host: &mut Host| &mut host.wasi)?;
    Ok(linker)
}
