//! A call in the engine of a script. The engine knows when the call's work has ended, and the node asks for that. The
//! engine's side is `library/v8/work.js` in `onrush-js`.
//!
//! | message | meaning |
//! |---|---|
//! | a response without `x-onrush-pending` | the call ends with this response |
//! | `x-onrush-command: leave` | the caller has gone; answered once the engine has the request's body |
//! | `x-onrush-command: wait` | answered once the handler, its stream and the work of `waitUntil` have ended |
//! | `x-onrush-answer` | in the response to `wait`: the status of the handler's response, or `failed` |
//! | `x-onrush-command: stop` | the call has timed out or was cancelled, and the engine forgets it |

use std::{future::pending, pin::Pin, sync::Arc, time::Duration};

use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, StatusCode};
use onrush_invoke::{Body, CallStart, Deadline, GuardedBody, Invocation, InvokeError, ParentCall};
use onrush_runtime::CallLife;
use onrush_types::{Code, InvocationId};
use tokio::{runtime::Handle, time::Instant};

use super::{PreparedScript, call_token::CALL, headers::find_failure};
use crate::{
    http_call::{DEADLINE_TOLERANCE, explain_failure, pass_on},
    http_client::{ResponseBody, SendError},
    http_port::INVOCATION_ID,
    instance::{ProcessInstance, ProcessTemplate},
    pool::{ProcessLease, ProcessPool},
    prepared_program::{CallPermits, late_after_start},
};

const PENDING: HeaderName = HeaderName::from_static("x-onrush-pending");
const ANSWER: HeaderName = HeaderName::from_static("x-onrush-answer");
const COMMAND: HeaderName = HeaderName::from_static("x-onrush-command");

/// A request on its way to the engine, until the head of its response.
type Exchange = Pin<Box<dyn Future<Output = Result<Response<ResponseBody>, SendError>> + Send>>;

/// Sends a call to a process of the script, and returns its response.
pub(crate) async fn call_engine(
    pool: &Arc<ProcessPool>,
    script: &PreparedScript,
    call: Invocation,
    mut permits: CallPermits,
    life: Arc<CallLife>,
) -> Result<Response<Body>, InvokeError> {
    let Invocation { id, deadline, mut request, .. } = call;
    let lease = permits.acquire_process(pool, deadline).await?;
    // The engine shares its variables between calls, and has sockets that the node does not see.
    life.begin_effect()?;
    let parent = ParentCall::new(request.headers(), deadline);
    let started = parent.started.map_or_else(Instant::now, CallStart::instant);
    let depth = parent.depth;
    let (lease, key) = lease.running_script(parent, Arc::clone(&life));
    let token = script.tokens.issue(id, key, started, depth);
    request.headers_mut().insert(CALL, token.clone());
    if let Ok(id) = HeaderValue::try_from(id.to_string()) {
        request.headers_mut().insert(INVOCATION_ID, id);
    }

    permits.set_needs_core(pool.is_computing());
    let instance = Arc::clone(lease.instance());
    let exchange: Exchange = Box::pin(async move { instance.send_request(request).await });
    let template = Arc::clone(&pool.template);
    let phase = Phase::Sending(exchange);
    let call = EngineCall { template, lease, permits, life, id, token, started, deadline, phase };
    let mut guard = CallGuard(Some(call));
    let response = deadline.bound(guard.receive_head()).await.map_err(late_after_start)??;
    guard.pass_on(response)
}

/// What a call holds until the engine has finished it.
struct EngineCall {
    template: Arc<ProcessTemplate>,
    lease: ProcessLease,
    permits: CallPermits,
    life: Arc<CallLife>,
    id: InvocationId,
    token: HeaderValue,
    started: Instant,
    deadline: Deadline,
    phase: Phase,
}

enum Phase {
    Sending(Exchange),
    /// The connection has ended without a response, perhaps after the handler has started.
    Failed,
    Answered,
}

/// Held by the caller. When it is dropped, a task takes over the rest of the call.
struct CallGuard(Option<EngineCall>);

impl CallGuard {
    async fn receive_head(&mut self) -> Result<Response<ResponseBody>, InvokeError> {
        let lost = || InvokeError::interrupted(Code::Internal, "the call was lost");
        let call = self.0.as_mut().ok_or_else(lost)?;
        let Phase::Sending(exchange) = &mut call.phase else { return Err(lost()) };
        let sent = exchange.await;
        call.permits.set_needs_core(false);
        match sent {
            Ok(response) => {
                call.phase = Phase::Answered;
                call.lease.record_reply();
                Ok(response)
            }
            Err(error) => {
                call.phase = Phase::Failed;
                let failure = Box::pin(explain_failure(&mut call.lease, &error)).await;
                if matches!(error, SendError::Connect(_)) {
                    self.0 = None;
                }
                Err(failure)
            }
        }
    }

    fn pass_on(mut self, mut response: Response<ResponseBody>) -> Result<Response<Body>, InvokeError> {
        let Some(call) = &mut self.0 else { return Err(InvokeError::interrupted(Code::Internal, "the call was lost")) };
        let is_pending = response.headers_mut().remove(PENDING).is_some();
        if is_pending {
            call.lease.continue_after_head();
        }
        let instance = Arc::clone(call.lease.instance());
        // Without pending work, the call only has to outlast its body.
        let guard = (self.0.take_if(|_| !is_pending), self);

        if let Some(failure) = find_failure(response.headers()) {
            instance.log_waiting_output();
            return Err(failure);
        }
        let held = instance.session.held_bodies.take_for_reply(response.headers_mut());
        match held.map_err(|error| InvokeError::function(Code::FunctionFailed, error.to_string()))? {
            Some(body) => Ok(response.map(|_| Body::stream(GuardedBody::new(body, guard)))),
            None => Ok(pass_on(response, &instance, || guard)),
        }
    }
}

impl Drop for CallGuard {
    fn drop(&mut self) {
        let Some(mut call) = self.0.take() else { return };
        // The last calls may be dropped together with the runtime.
        let Ok(runtime) = Handle::try_current() else { return };
        if let (Phase::Answered, Some(idle)) = (&call.phase, call.stream_idle()) {
            call.deadline = Deadline::after(idle);
        }
        // Not in the task, because the caller's next call may follow immediately.
        if call.deadline.has_passed() {
            call.life.stop();
        }
        if matches!(call.phase, Phase::Sending(_)) && call.deadline.remaining() < DEADLINE_TOLERANCE {
            call.lease.instance().liveness.set_blocked();
        }
        runtime.spawn(call.finish());
    }
}

impl EngineCall {
    /// With `streaming`, the time that replaces the deadline after the response.
    fn stream_idle(&self) -> Option<Duration> {
        let script = self.template.files.script.as_ref()?;
        self.template.spec.limits.streaming.then_some(script.program.stream_idle)
    }

    async fn finish(self) {
        let Self { template, lease, permits, life, id, token, started, deadline, phase } = self;
        let instance = lease.instance();
        let send = |command: &'static str| {
            let headers = HeaderMap::from_iter([(CALL, token.clone()), (COMMAND, HeaderValue::from_static(command))]);
            instance.ask_engine(headers)
        };
        let until_idle = async {
            match phase {
                // Closing the connection aborts `request.signal`, but would also cut the request's body.
                Phase::Sending(exchange) => run_beside(send("leave"), record_response(&life, exchange)).await,
                Phase::Failed => drop(send("leave").await),
                Phase::Answered => {}
            }
            record_answer(&life, send("wait").await);
        };
        if life.unless_stopped(deadline.bound(until_idle)).await == Ok(Ok(())) {
            return;
        }

        life.stop();
        instance.session.running.remember_stopped(started);
        let is_late = deadline.remaining() < DEADLINE_TOLERANCE;
        template.log_call(id, if is_late { "the call took longer than its timeout" } else { "the call was cancelled" });
        drop(permits);
        instance.replace_if_blocked(send("stop"), deadline).await;
    }
}

/// Records a response that has crossed the command `leave`.
async fn record_response(life: &CallLife, exchange: Exchange) {
    let Ok(response) = exchange.await else { return };
    life.end.record_answer(find_failure(response.headers()).as_ref().map_or(Ok(response.status()), Err));
}

/// `headers` are those of the response to `wait`, or `None` if the engine has ended.
fn record_answer(life: &CallLife, headers: Option<HeaderMap>) {
    let answer = headers.as_ref().map_or(Some(&b"failed"[..]), |headers| Some(headers.get(ANSWER)?.as_bytes()));
    if let Some(answer) = answer.filter(|answer| !answer.is_empty()) {
        let failure = InvokeError::function(Code::FunctionFailed, "the handler has failed");
        life.end.record_answer(StatusCode::from_bytes(answer).ok().ok_or(&failure));
    }
}

/// Runs `other` for as long as `main` runs.
async fn run_beside(main: impl Future, other: impl Future) {
    let other = async {
        other.await;
        pending::<()>().await;
    };
    tokio::select! {
        _ = main => {}
        () = other => {}
    }
}

impl ProcessInstance {
    /// Sends a request to the server of the process.
    pub(crate) async fn send_request(&self, request: Request<Body>) -> Result<Response<ResponseBody>, SendError> {
        let no_port = || SendError::Connect(std::io::Error::other("the program has no port"));
        self.http_port.as_ref().ok_or_else(no_port)?.send(request).await
    }
}
