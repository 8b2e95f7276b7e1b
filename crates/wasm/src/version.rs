//! A version that is ready for calls.

use std::{
    future::poll_fn,
    pin::pin,
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use async_trait::async_trait;
use onrush_invoke::{Body, Deadline, Invocation, InvokeError, Reached};
use onrush_runtime::{CallLife, Permit, Prepared, Usage};
use onrush_types::{Code, InvocationId, LogStream};
use tokio::{
    sync::{Semaphore, SemaphorePermit, oneshot},
    time::Instant,
};
use tracing::warn;

use crate::{
    GuestHandles,
    call_driver::{CallDriver, DriveEnd, DrivenReply, ReplySender, content_length},
    cgi::CgiCall,
    guest_failure::{CapacityError, GuestFailure, describe_backtrace, overloaded},
    host::StoreTemplate,
    idle_instances::{IdleInstances, VersionInstances},
    instance::{GuestInstance, LinkedGuest, ReplySlot},
    interpreter::HeapReserve,
    interrupt::{InterruptibleCall, InterruptibleGuest, SharedPermit},
    lenient_http::take_open_bodies,
    offload::{CallTurn, OffloadPolicy},
    prewarm::CallInterval,
    streamed_reply::{AbortIfStopped, ReplyState, StreamedBody},
    tiering::{OptimizedCode, TierState, TierUp},
    yield_timer::YieldingGuest,
};

/// See [`Prepared`].
pub(crate) struct WasmVersion {
    pub(crate) this: Weak<Self>,
    pub(crate) linked: Arc<LinkedGuest>,
    /// Set for snapshots.
    pub(crate) heap_reserve: Option<Arc<HeapReserve>>,
    /// The linear memory of the instance that last finished a call.
    pub(crate) instance_bytes: AtomicU64,
    pub(crate) template: StoreTemplate,
    pub(crate) guest_handles: GuestHandles,
    /// Limits the function's instances, so that no function uses the whole pool. Shared by all its versions.
    pub(crate) concurrency: Arc<Semaphore>,
    /// The instances of this version that are between two calls.
    pub(crate) instances: VersionInstances,
    /// Those of all versions on this node.
    pub(crate) idle_instances: Arc<IdleInstances>,
    pub(crate) call_interval: CallInterval,
    /// Maximum number of calls per instance; 0 and 1 mean the same.
    pub(crate) reuse: u32,
    /// Set for functions with `streaming`.
    pub(crate) stream_idle: Option<Duration>,
    pub(crate) offload: Arc<OffloadPolicy>,
    pub(crate) tier: TierState,
    /// `None` if all calls run on the code with epochs.
    pub(crate) tier_up: Option<TierUp>,
}

/// A call on its way to the thread that it computes on.
struct CallJob {
    id: InvocationId,
    request: http::Request<Body>,
    driver: CallDriver,
    permit: Box<dyn Permit>,
    life: Arc<CallLife>,
    /// `None` for the code with epochs.
    optimized: Option<Arc<OptimizedCode>>,
    /// Whether the call starts on the thread that writes the reply.
    is_quick: bool,
    /// How often its thread offers the core to others; zero for never.
    yield_interval: Duration,
}

/// The request for the guest, and where its reply goes.
struct GuestCall {
    id: InvocationId,
    deadline: Deadline,
    request: http::Request<Body>,
    reply: ReplySlot,
    life: Arc<CallLife>,
}

#[async_trait]
impl Prepared for WasmVersion {
    async fn call(
        &self,
        call: Invocation,
        mut permit: Box<dyn Permit>,
        life: Arc<CallLife>,
    ) -> Result<http::Response<Body>, InvokeError> {
        if call.deadline.instant() <= Instant::now() {
            return Err(InvokeError::deadline(Reached::NotSent, "the call's deadline passed before it could start"));
        }
        let version = self.this.upgrade().ok_or_else(|| InvokeError::refused(Code::Internal, "the version is gone"))?;
        let CallTurn { is_quick, priority } = self.offload.wait_for_turn(&mut *permit).await;
        let optimized = if is_quick { None } else { self.optimized_code() };
        let (caller, reply_receiver) = oneshot::channel();
        let state = ReplyState::new(Instant::now());
        let driver = self.new_driver(&call, caller, state.clone(), Arc::clone(&life));
        let is_yielding = !is_quick && call.is_background();
        let yield_interval = if is_yielding { self.template.config.async_yield } else { Duration::ZERO };
        let request = with_authority(call.request);
        let job = CallJob {
            id: call.id,
            request,
            driver,
            permit,
            life: Arc::clone(&life),
            optimized,
            is_quick,
            yield_interval,
        };
        let task = self.offload.start_call(|| version.run(job), is_quick, self.guest_handles.get(priority)).await;
        if task.is_none() {
            self.offload.yield_if_tiny().await;
        }
        let guest = AbortIfStopped { task, life };
        let reply = reply_receiver.await.map_err(|_| {
            InvokeError::interrupted(
                Code::Internal,
                "the instance was lost, because of a bug or because this node stops",
            )
        })?;
        match reply? {
            DrivenReply::Complete(response) => Ok(response),
            DrivenReply::Streaming { response, first_frames } => {
                // A reader would not poll a body that it knows to be empty, and so miss its failure.
                let remaining = content_length(response.headers()).filter(|length| *length > 0);
                Ok(response
                    .map(|rest| Body::stream(StreamedBody { first_frames, rest, state, _guest: guest, remaining })))
            }
        }
    }

    fn capacity(&self) -> usize {
        self.template.config.function_capacity()
    }

    fn has_calls(&self) -> bool {
        self.offload.running_calls() > 0
    }

    fn take_usage(&self) -> Usage {
        let instances = self.offload.running_calls() + self.instances.idle_count();
        let memory_bytes = self.instance_bytes.load(Relaxed) * instances as u64;
        Usage { computing: self.offload.take_compute_time(), memory_bytes, processes: None }
    }
}

impl WasmVersion {
    fn new_driver(
        &self,
        call: &Invocation,
        caller: ReplySender,
        state: Arc<ReplyState>,
        life: Arc<CallLife>,
    ) -> CallDriver {
        CallDriver {
            reply: ReplySlot::default(),
            caller: Some(caller),
            state,
            life,
            deadline: call.deadline,
            stream_idle: self.stream_idle,
            max_complete: self.template.config.whole_reply,
            refused_reply: None,
        }
    }

    /// Runs one call. The task may be aborted at any point, and then drops everything that it holds.
    async fn run(self: Arc<Self>, job: CallJob) {
        let CallJob { id, request, mut driver, permit, life, optimized, is_quick, yield_interval } = job;
        let (mut permit, interruptible) = self.make_interruptible(permit, optimized.as_deref(), driver.deadline, &life);
        let concurrency_permit = match self.wait_for_start(&mut *permit).await {
            Ok(concurrency_permit) => concurrency_permit,
            Err(error) => return driver.fail(error),
        };
        let call =
            GuestCall { id, deadline: driver.deadline, request, reply: driver.reply.clone(), life: Arc::clone(&life) };
        let mut instance = None;
        let end = {
            let guest = YieldingGuest::new(self.serve(&mut instance, optimized.as_deref(), call), yield_interval);
            driver.run(pin!(InterruptibleGuest::new(guest, interruptible.clone())), &mut *permit).await
        };
        if interruptible.as_ref().is_some_and(|call| call.has_lost_slot()) {
            self.tier.start_probation();
        }
        let failure = match end {
            DriveEnd::Finished(Ok(())) => None,
            // Its caller has gone, so there is nothing to report.
            DriveEnd::Finished(Err(_)) if life.is_stopped() && driver.timeout_reason().is_none() => return,
            DriveEnd::Finished(Err(_)) if interruptible.as_ref().is_some_and(|call| call.was_stopped()) => {
                let Some(reason) = driver.timeout_reason() else { return };
                Some(GuestFailure::Deadline(reason))
            }
            DriveEnd::Finished(Err(error)) => Some(self.explain_failure(id, &error, instance.as_ref())),
            DriveEnd::TimedOut(reason) => Some(GuestFailure::Deadline(reason)),
        };
        if let (None, Some(instance)) = (&failure, &mut instance) {
            driver.state.keep_open_bodies(take_open_bodies(instance.store.data_mut().table()));
        }
        self.report_outcome(id, driver, failure.clone());
        instance.iter().for_each(|instance| self.record_memory(instance));
        if let Some(instance) = instance
            && failure.is_none()
            && let Some(finished) = self.keep_if_reusable(instance)
        {
            if is_quick { self.defer_cleanup(finished) } else { drop(self.keep_if_reset(finished)) }
        }
        // In this order, because the next call with a permit needs the concurrency permit at once.
        drop(concurrency_permit);
        drop(permit);
    }

    /// What new instances are made from.
    pub(crate) fn current_guest(&self) -> &LinkedGuest {
        self.heap_reserve.as_ref().and_then(|reserve| reserve.enlarged()).unwrap_or(&self.linked)
    }

    fn record_memory(&self, instance: &GuestInstance) {
        let limits = instance.store.data().limits();
        // Not written otherwise, so that cores do not contend for the cache line.
        if self.instance_bytes.load(Relaxed) != limits.used_memory() {
            self.instance_bytes.store(limits.used_memory(), Relaxed);
        }
        if let Some(reserve) = self.heap_reserve.as_ref().filter(|_| self.reuse <= 1) {
            reserve.record_growth(limits.grown_memory(), &self.guest_handles.normal);
        }
    }

    /// The optimized code for the next call, if there is any. Starts its compilation when that pays off.
    fn optimized_code(&self) -> Option<Arc<OptimizedCode>> {
        let tier_up = self.tier_up.as_ref()?;
        if self.tier.is_due(self.offload.long_compute_time(), self.template.config.tier_up) {
            let version = self.this.upgrade()?;
            let compiler = Arc::clone(&tier_up.compiler);
            let path = tier_up.artifact_path.clone();
            let digest = tier_up.digest;
            self.guest_handles.normal.spawn(async move {
                match compiler.compile(&path, digest).await {
                    Ok(code) => version.tier.install(code),
                    Err(error) => warn!(%digest, %error, "tier-up failed, staying on the code with epochs"),
                }
            });
        }
        self.tier.code_for_call()
    }

    /// Registers a call on optimized code with the interrupter, and shares its permit with it.
    fn make_interruptible(
        &self,
        permit: Box<dyn Permit>,
        optimized: Option<&OptimizedCode>,
        deadline: Deadline,
        life: &Arc<CallLife>,
    ) -> (Box<dyn Permit>, Option<Arc<InterruptibleCall>>) {
        let (Some(code), Some(tier_up)) = (optimized, &self.tier_up) else { return (permit, None) };
        let permit = SharedPermit::new(permit);
        let call = tier_up.interrupter.begin_call(
            code.functions.clone(),
            deadline.instant(),
            Arc::clone(life),
            permit.clone(),
        );
        (Box::new(permit), Some(call))
    }

    /// Waits for a compute slot, and then reserves one of the function's instances.
    async fn wait_for_start(&self, permit: &mut dyn Permit) -> Result<SemaphorePermit<'_>, InvokeError> {
        poll_fn(|cx| permit.poll_compute(cx)).await?;
        self.concurrency.try_acquire().map_err(|_| {
            overloaded("the function already uses its share of this node's instances ([tune.wasm] function-share)")
        })
    }

    /// Serves the call on an idle or a new instance, which is left in `used` for the next call.
    async fn serve(
        &self,
        used: &mut Option<GuestInstance>,
        optimized: Option<&OptimizedCode>,
        call: GuestCall,
    ) -> wasmtime::Result<()> {
        if matches!(*self.linked, LinkedGuest::Program(_)) {
            // Boxed, because it would enlarge the future of all HTTP handlers.
            return Box::pin(self.run_program(used, call)).await;
        }
        // Idle instances have the code with epochs.
        let idle = if optimized.is_none() { self.instances.take_idle() } else { None };
        let instance = match idle {
            Some(instance) => instance,
            None => self.instantiate(optimized, None).await?,
        };
        let instance = used.insert(instance);
        instance.store.data_mut().set_life(call.life);
        instance.serve_http(call.id, call.deadline, call.request, call.reply).await
    }

    async fn run_program(&self, used: &mut Option<GuestInstance>, call: GuestCall) -> wasmtime::Result<()> {
        let cgi_call = CgiCall::new(call.request, call.deadline, call.reply, &self.template.config);
        let mut instance = self.instantiate(None, Some(&cgi_call)).await?;
        instance.store.data_mut().set_life(call.life);
        used.insert(instance).run_program(call.id, &cgi_call).await
    }

    /// Creates an instance. If the node is out of capacity, idle instances of any version are evicted first.
    async fn instantiate(
        &self,
        optimized: Option<&OptimizedCode>,
        cgi_call: Option<&CgiCall>,
    ) -> wasmtime::Result<GuestInstance> {
        if let Some(code) = optimized {
            match code.linked.instantiate(&self.template, None).await {
                // Continues with the code with epochs, which has its own pool, and evicts instances if that is full
                // too.
                Err(error) if error.is::<CapacityError>() => {}
                result => return result,
            }
        }
        loop {
            match self.current_guest().instantiate(&self.template, cgi_call).await {
                Err(error) if self.evict_for(&error) => {}
                result => return result,
            }
        }
    }

    /// Evicts an idle instance that holds the missing capacity. Returns whether another attempt makes sense.
    fn evict_for(&self, error: &wasmtime::Error) -> bool {
        match error.downcast_ref::<CapacityError>() {
            Some(CapacityError::Pool) => self.idle_instances.evict_one(Some(self.linked.engine())),
            Some(CapacityError::Memory) => self.idle_instances.evict_one(None),
            None => false,
        }
    }

    fn explain_failure(
        &self,
        id: InvocationId,
        error: &wasmtime::Error,
        instance: Option<&GuestInstance>,
    ) -> GuestFailure {
        let reached = instance.and_then(|instance| instance.store.data().limits().last_reached());
        if let Some(backtrace) = describe_backtrace(error) {
            self.template.log.line(Some(id), LogStream::Platform, &format!("in {backtrace}"));
        }
        GuestFailure::from_error(error, reached, self.template.memory_limit)
    }

    /// Reports how the call ended: to the function's log, to the caller if it still waits, and to the reader of the
    /// body.
    fn report_outcome(&self, id: InvocationId, mut driver: CallDriver, failure: Option<GuestFailure>) {
        if let Some(text) = &driver.refused_reply {
            self.template.log.line(Some(id), LogStream::Platform, text);
        }
        let no_reply = || GuestFailure::Function("the function returned without an answer".to_owned());
        let failure = failure.or_else(|| driver.caller.is_some().then(no_reply));
        if let Some(GuestFailure::Function(text) | GuestFailure::Starved(text) | GuestFailure::Deadline(text)) =
            &failure
        {
            self.template.log.line(Some(id), LogStream::Platform, text);
        }
        if let Some(failure) = &failure {
            driver.fail(failure.to_invoke_error());
        }
        driver.state.set_outcome(failure.map_or(Ok(()), Err));
    }

    /// Keeps an instance that may serve another call, and returns any other.
    fn keep_if_reusable(&self, instance: GuestInstance) -> Option<GuestInstance> {
        if instance.served_calls >= self.reuse {
            return Some(instance);
        }
        self.keep_idle(instance);
        None
    }

    /// Keeps an instance that can be reset, unless memory is short. Returns any other.
    pub(crate) fn keep_if_reset(&self, mut instance: GuestInstance) -> Option<GuestInstance> {
        if !(self.template.memory_budget.is_half_free() && instance.reset(&self.template)) {
            return Some(instance);
        }
        self.keep_idle(instance);
        None
    }

    pub(crate) fn keep_idle(&self, instance: GuestInstance) {
        self.idle_instances.register(self);
        self.instances.put_idle(instance);
    }
}

/// Adds a scheme and an authority to a URI that has none, because guests ask for them.
fn with_authority(mut request: http::Request<Body>) -> http::Request<Body> {
    let uri = request.uri();
    if uri.authority().is_some() && uri.scheme().is_some() && uri.path_and_query().is_some() {
        return request;
    }
    let host = request.headers().get(http::header::HOST).and_then(|host| host.to_str().ok());
    let authority = uri.authority().map(http::uri::Authority::as_str).or(host).unwrap_or("localhost");
    let scheme = uri.scheme_str().unwrap_or("http");
    let path = uri.path_and_query().map_or("/", http::uri::PathAndQuery::as_str);
    let absolute = http::Uri::builder().scheme(scheme).authority(authority).path_and_query(path).build();
    if let Ok(absolute) = absolute {
        *request.uri_mut() = absolute;
    }
    request
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_request_has_an_authority() {
        let absolute_uri = |uri: &str, host: Option<&str>| {
            let mut request = http::Request::builder().uri(uri);
            if let Some(host) = host {
                request = request.header("host", host);
            }
            with_authority(request.body(Body::empty()).unwrap()).uri().to_string()
        };
        assert_eq!(absolute_uri("https://a.example/x?y", Some("b.example")), "https://a.example/x?y");
        assert_eq!(absolute_uri("/x?y", Some("b.example:81")), "http://b.example:81/x?y");
        assert_eq!(absolute_uri("/x", None), "http://localhost/x");
    }
}
