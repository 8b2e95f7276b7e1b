//! A version that is ready for calls. This file contains the path of a call over the Runtime API, `http_call.rs` the
//! one to an HTTP server, and `script/engine_call.rs` the one to the engine of a script.

use std::{
    future::poll_fn,
    sync::{Arc, atomic::Ordering},
};

use async_trait::async_trait;
use http::{HeaderValue, header::HOST, request::Parts};
use onrush_invoke::{Body, Deadline, DeadlineExceeded, Invocation, InvokeError, ParentCall, Reached};
use onrush_runtime::{CallLife, CallStopped, Permit, PrepareError, Prepared, Usage};
use onrush_types::{Code, Origin, aws_partition};
use tokio::{
    sync::{OwnedSemaphorePermit, oneshot},
    time::Instant,
};

use crate::{
    call_context::CallContext,
    direct_invocation, http_call, http_event,
    pool::{ProcessLease, ProcessPool},
    runtime_api::{REPLY_OVERHEAD, describe_error},
    runtime_api_session::{CallEvent, ProcessReply},
    script::call_engine,
    streamed_reply::StreamedReply,
};

/// How many processes are tried for a call. Another one is tried only if a process ended before it fetched the call.
const MAX_ATTEMPTS: u32 = 3;

type CallResult = Result<http::Response<Body>, InvokeError>;

/// What a call occupies until its program is done with it.
pub(crate) struct CallPermits {
    _pool: OwnedSemaphorePermit,
    worker: Box<dyn Permit>,
    is_background: bool,
}

impl CallPermits {
    /// Waits for a process, until the call's deadline. A call that has waited for most of its time is refused if the
    /// rest is unlikely to suffice, because it would cost the process its work, or its life.
    pub(crate) async fn acquire_process(
        &mut self,
        pool: &Arc<ProcessPool>,
        deadline: Deadline,
    ) -> Result<ProcessLease, InvokeError> {
        let asked_at = Instant::now();
        let lease = deadline.bound(pool.acquire(&mut *self.worker, self.is_background)).await;
        let lease = lease.map_err(late_before_start)??;
        let time_left = deadline.remaining();
        if time_left < asked_at.elapsed() && time_left < 2 * pool.reply_time() {
            return Err(InvokeError::refused(Code::Overloaded, "the function's processes were busy for too long"));
        }
        Ok(lease)
    }

    /// See [`Permit::set_needs_core`].
    pub(crate) fn set_needs_core(&mut self, needs_core: bool) {
        self.worker.set_needs_core(needs_core);
    }
}

pub(crate) struct PreparedProgram {
    pool: Arc<ProcessPool>,
    arn: Arc<str>,
}

impl PreparedProgram {
    pub(crate) fn new(pool: Arc<ProcessPool>) -> Self {
        let region = pool.template.region();
        let name = pool.template.lambda_name();
        let arn = format!("arn:{}:lambda:{region}:000000000000:function:{name}", aws_partition(region));
        Self { arn: arn.into(), pool }
    }

    /// Converts a call to an event. Reads its whole body.
    async fn read_event(&self, call: Invocation) -> Result<CallEvent, InvokeError> {
        let Invocation { id, deadline, request, event: direct, .. } = call;
        let (mut parts, body) = request.into_parts();
        let template = &self.pool.template;
        let body = deadline.bound(body.collect(template.config.payload_bytes)).await.map_err(late_before_start)?;
        let body = body.map_err(|error| InvokeError::refused(error.code, error.message))?;
        add_host_header(&mut parts);
        let now_ms = template.clock.now_ms();
        let remaining_ms = u64::try_from(deadline.remaining().as_millis()).unwrap_or(u64::MAX);
        Ok(CallEvent {
            id,
            payload: match direct {
                Some(_) => direct_invocation::event_payload(body),
                None => http_event::from_request(&parts, &body, id, &template.function, now_ms),
            },
            deadline_ms: now_ms.saturating_add(remaining_ms),
            arn: direct.map_or_else(|| Arc::clone(&self.arn), |direct| direct.arn.into()),
            context: CallContext::from_headers(id, &parts.headers),
        })
    }
}

/// Events contain the host as a header; an invocation has it in its URI.
fn add_host_header(parts: &mut Parts) {
    let host = parts.uri.authority().and_then(|host| HeaderValue::from_str(host.as_str()).ok());
    if let (Some(host), false) = (host, parts.headers.contains_key(HOST)) {
        parts.headers.insert(HOST, host);
    }
}

#[async_trait]
impl Prepared for PreparedProgram {
    async fn call(&self, call: Invocation, mut permit: Box<dyn Permit>, life: Arc<CallLife>) -> CallResult {
        poll_fn(|cx| permit.poll_compute(cx)).await?;
        // The permit to compute is for guests inside the node's process. The kernel shares the cores among processes.
        permit.pause();
        let is_background = call.is_background();
        let mut permits = CallPermits { _pool: self.pool.acquire_permit()?, worker: permit, is_background };
        if let Some(script) = &self.pool.template.files.script {
            return call_engine(&self.pool, script, call, permits, life).await;
        }
        if self.pool.template.spec.process.http {
            return http_call::send(&self.pool, call, permits).await;
        }
        let deadline = call.deadline;
        if call.request.body().whole_len().is_none() && !self.pool.can_start() {
            // While the body is unread, the call can go to another node.
            drop(permits.acquire_process(&self.pool, deadline).await?);
        }
        let is_direct = call.event.is_some();
        let parent = ParentCall::new(call.request.headers(), deadline);
        let event = self.read_event(call).await?;
        let (sender, response) = oneshot::channel();
        let call = RuntimeApiCall { pool: Arc::clone(&self.pool), event, parent, deadline, life, permits, is_direct };
        // In a task of its own, because a handler that has its event finishes without its caller.
        tokio::spawn(call.run(sender));
        response.await.unwrap_or_else(|_| Err(InvokeError::interrupted(Code::Internal, "the call was lost")))
    }

    fn capacity(&self) -> usize {
        self.pool.capacity()
    }

    fn max_capacity(&self) -> usize {
        self.pool.max_capacity()
    }

    fn take_usage(&self) -> Usage {
        self.pool.take_usage()
    }

    async fn start_one(&self) -> Result<(), PrepareError> {
        // Its processes may all be busy for a long time.
        if self.pool.has_calls() && self.pool.can_start() {
            return Ok(());
        }
        let is_trial = &self.pool.template.is_trial;
        is_trial.store(true, Ordering::Relaxed);
        let lease = self.pool.acquire(&mut (), false).await;
        is_trial.store(false, Ordering::Relaxed);
        // Dropping the lease keeps the process for the first call.
        lease.map(drop).map_err(|error| to_prepare_error(&error))
    }

    async fn check_start(&self) -> Result<(), PrepareError> {
        if self.pool.can_start() {
            return Ok(());
        }
        let lease = self.pool.acquire(&mut (), false).await.map_err(|error| to_prepare_error(&error))?;
        // Otherwise each function would have a process on each node.
        if self.pool.template.spec.process.warm == 0 {
            lease.discard();
        }
        Ok(())
    }

    fn has_calls(&self) -> bool {
        self.pool.has_calls()
    }

    fn set_replaced(&self, is_replaced: bool) {
        self.pool.is_replaced.store(is_replaced, Ordering::Relaxed);
    }

    fn start_failure(&self) -> Option<String> {
        self.pool.start_failure().map(|error| error.to_string())
    }
}

fn to_prepare_error(error: &InvokeError) -> PrepareError {
    match error.origin {
        Origin::Function => PrepareError::Unfit(error.to_string()),
        Origin::Platform => PrepareError::Failed(error.to_string()),
    }
}

/// The error if the deadline passes before the program got the call.
fn late_before_start(_: DeadlineExceeded) -> InvokeError {
    InvokeError::deadline(Reached::NotSent, "the call's time was over before it could start")
}

/// The error if the deadline passes afterwards.
pub(crate) fn late_after_start(_: DeadlineExceeded) -> InvokeError {
    InvokeError::deadline(Reached::MaybeRan, "the function took longer than its timeout")
}

/// A call of a process that fetches its calls.
struct RuntimeApiCall {
    pool: Arc<ProcessPool>,
    event: CallEvent,
    parent: ParentCall,
    deadline: Deadline,
    life: Arc<CallLife>,
    permits: CallPermits,
    is_direct: bool,
}

impl RuntimeApiCall {
    /// `sender` takes the response as soon as there is one.
    async fn run(mut self, sender: oneshot::Sender<CallResult>) {
        let max_reply = self.pool.template.config.payload_bytes + REPLY_OVERHEAD;
        let outcome = match self.send_event().await {
            Ok((lease, ProcessReply::Streamed(reply))) => {
                let reply = if self.is_direct { reply.for_event() } else { reply };
                return self.forward(lease, reply, sender).await;
            }
            Ok((lease, reply)) => {
                drop(lease);
                Ok(reply)
            }
            Err(error) => Err(error),
        };
        let response = if self.is_direct {
            direct_invocation::to_response(self.event.id, max_reply, outcome)
        } else {
            outcome.and_then(|reply| to_response(reply, max_reply))
        };
        self.life.end.record_answer(response.as_ref().map(http::Response::status));
        // The permits are released before the response is sent, because the caller's next call may follow at once.
        drop(self);
        drop(sender.send(response));
    }

    /// Sends the event to a free process. Returns the reply, and the process while it is still occupied.
    async fn send_event(&mut self) -> Result<(ProcessLease, ProcessReply), InvokeError> {
        let Self { pool, event, parent, deadline, life, permits, .. } = self;
        for attempt in 1.. {
            let lease = life.unless_stopped(permits.acquire_process(pool, *deadline)).await??;
            // The node cannot see what the handler does with its event.
            life.begin_effect()?;
            let lease = lease.running(parent.clone());
            let instance = lease.instance();
            instance.assign_output(event.id);
            permits.set_needs_core(pool.is_computing());
            let reply = life.unless_stopped(deadline.bound(instance.session.send_call(event.clone()))).await;
            permits.set_needs_core(false);
            instance.log_waiting_output();
            match reply {
                Ok(Ok(Ok(reply))) => {
                    lease.record_reply();
                    return Ok((lease, reply));
                }
                // The process ended before it fetched the call, so another one may run it.
                Ok(Ok(Err(_))) if instance.session.is_unfetched(event.id) && attempt < MAX_ATTEMPTS => {}
                Ok(Ok(Err(_))) => {
                    let why = format!("the function did not reply: {}", instance.session.wait_until_ended().await);
                    return Err(InvokeError::function(Code::FunctionFailed, why));
                }
                Ok(Err(DeadlineExceeded)) | Err(CallStopped) => {
                    lease.discard_unfinished(event.id, life, *deadline);
                    return Err(late_after_start(DeadlineExceeded));
                }
            }
        }
        Err(InvokeError::refused(Code::Internal, "the call was not sent to a process"))
    }

    /// Forwards a streamed reply, and keeps the process until it has sent the last byte. If the function may stream
    /// beyond its deadline, the gateway limits the time after the head.
    async fn forward(self, mut lease: ProcessLease, reply: StreamedReply, sender: oneshot::Sender<CallResult>) {
        let Self { event, deadline, life, permits: _permits, .. } = self;
        let Ok(Ok((response, written))) = life.unless_stopped(deadline.bound(reply.into_response())).await else {
            lease.discard_unfinished(event.id, &life, deadline);
            return drop(sender.send(Err(late_after_start(DeadlineExceeded))));
        };
        lease.continue_after_head();
        life.end.record_answer(response.as_ref().map(http::Response::status));
        drop(sender.send(response));

        let is_streaming = lease.instance().is_streaming();
        let written = async { if is_streaming { Ok(written.await) } else { deadline.bound(written).await } };
        let written = life.unless_stopped(written).await;
        lease.instance().log_waiting_output();
        // The innermost error means that the process has ended, which the pool notices itself.
        if !matches!(written, Ok(Ok(Ok(true) | Err(_)))) {
            lease.discard_unfinished(event.id, &life, deadline);
        }
    }
}

/// The response for a reply that is not streamed.
fn to_response(reply: ProcessReply, max_reply: usize) -> CallResult {
    let failed = |why: String| Err(InvokeError::function(Code::FunctionFailed, why));
    match reply {
        ProcessReply::Complete(payload) => {
            http_event::to_response(payload).or_else(|why| failed(format!("the function's reply {why}")))
        }
        ProcessReply::HandlerError(payload) => failed(describe_error(&payload)),
        ProcessReply::TooLarge => failed(format!("the function's reply is larger than {max_reply} bytes")),
        ProcessReply::Truncated | ProcessReply::Streamed(_) => {
            failed("the function's process did not complete its reply".to_owned())
        }
    }
}
