//! The path of a call to a program that is an HTTP server. Both bodies are streamed.

use std::{
    error::Error,
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use http::{
    HeaderMap, HeaderValue, StatusCode,
    header::{CONTENT_LENGTH, TRANSFER_ENCODING},
};
use http_body::{Frame, SizeHint};
use onrush_invoke::{
    Body, BodyError, Deadline, GuardedBody, Invocation, InvokeError, ParentCall, ProcessRoute, Reached,
    SessionAffinity, SessionRoute, UPGRADE,
};
use onrush_types::{Code, InvocationId};

use crate::{
    http_client::{ResponseBody, SendError},
    http_port::{HttpPort, INVOCATION_ID},
    instance::{Liveness, ProcessInstance, ProcessTemplate},
    pool::{ProcessLease, ProcessPool},
    prepared_program::{CallPermits, late_after_start},
};

mod upgrade; // connections that change their protocol

/// How long a failed request waits for the end of the process, whose exit status explains more than the connection's
/// error.
const EXIT_TIMEOUT: Duration = Duration::from_millis(100);

/// The deadline of a call from another node passes there first, by as much as the nodes' timers differ.
pub(crate) const DEADLINE_TOLERANCE: Duration = Duration::from_millis(50);

/// Sends a request to a server and returns its response. If the client disconnects, or the deadline passes, the
/// connection to the server is closed. The server itself goes on, because it may have other calls, unless its
/// watchdog finds that it answers none.
pub(crate) async fn send(
    pool: &Arc<ProcessPool>,
    call: Invocation,
    mut permits: CallPermits,
) -> Result<http::Response<Body>, InvokeError> {
    let Invocation { id, deadline, mut request, .. } = call;
    let affinity = pool.template.spec.process.affinity.as_ref();
    let affinity = affinity.map(|affinity| SessionAffinity { affinity, function: &pool.function });
    let session = affinity.map(|affinity| affinity.untag_request(request.headers_mut()));
    let route = session.as_ref().and_then(|session| session.route);
    let lease = acquire_lease(pool, route, &mut permits, deadline).await?;
    let own_route = ProcessRoute { node: pool.template.config.node, process: lease.instance().id };
    let tag_response = |headers: &mut HeaderMap| {
        if let Some((affinity, session)) = affinity.zip(session.as_ref()) {
            affinity.tag_response(session, own_route, headers);
        }
    };

    let mut parent = ParentCall::new(request.headers(), deadline);
    if request.headers().contains_key(UPGRADE) {
        // The connection outlives the deadline, and so do the queries and calls that its messages cause.
        parent.deadline = None;
    }
    let mut lease = lease.running(parent);
    if let Ok(id) = HeaderValue::try_from(id.to_string()) {
        request.headers_mut().insert(INVOCATION_ID, id);
    }
    let Some(port) = lease.instance().http_port.as_ref() else {
        return Err(InvokeError::refused(Code::Internal, "the program has no port"));
    };
    permits.set_needs_core(pool.is_computing());
    let reply_watch = ReplyWatch { template: &pool.template, lease: &lease, call: id, deadline };
    let sent = match request.headers_mut().remove(UPGRADE) {
        None => deadline.bound(port.send(request)).await.map_err(late_after_start)?,
        Some(protocol) => {
            let (upgrade_request, from_client) = upgrade::to_upgrade_request(request, protocol);
            match Box::pin(deadline.bound(port.send(upgrade_request))).await.map_err(late_after_start)? {
                Ok(mut reply) if reply.status() == StatusCode::SWITCHING_PROTOCOLS => {
                    tag_response(reply.headers_mut());
                    reply_watch.finish(true);
                    permits.set_needs_core(false);
                    lease.continue_after_head();
                    return upgrade::connect(reply, from_client, (lease, permits)).await;
                }
                declined => declined,
            }
        }
    };
    reply_watch.finish(sent.is_ok());
    permits.set_needs_core(false);
    match sent {
        Ok(mut response) => {
            tag_response(response.headers_mut());
            let instance = Arc::clone(lease.instance());
            Ok(pass_on(response, &instance, || {
                lease.continue_after_head();
                (lease, permits)
            }))
        }
        Err(error) => Err(Box::pin(explain_failure(&mut lease, &error)).await),
    }
}

/// The response for the caller. A body that has not arrived with the head keeps the result of `into_guard` to its end.
pub(crate) fn pass_on<G: Send + 'static>(
    mut response: http::Response<ResponseBody>,
    instance: &ProcessInstance,
    into_guard: impl FnOnce() -> G,
) -> http::Response<Body> {
    remove_ignored_length(response.headers_mut());
    if let Some(bytes) = response.body().as_whole() {
        return response.map(|_| Body::whole(bytes));
    }
    if http_body::Body::is_end_stream(response.body()) {
        return response.map(|_| Body::empty());
    }
    let liveness = Arc::clone(&instance.liveness);
    let response = response.map(|body| Body::stream(ServerBody { body, liveness }));
    response.map(|body| Body::stream(GuardedBody::new(body, into_guard())))
}

/// The process of the call's session, or else any process.
async fn acquire_lease(
    pool: &Arc<ProcessPool>,
    route: Option<SessionRoute>,
    permits: &mut CallPermits,
    deadline: Deadline,
) -> Result<ProcessLease, InvokeError> {
    let lease = match route.and_then(|route| pool.acquire_for_session(route)) {
        Some(lease) => lease,
        None => permits.acquire_process(pool, deadline).await?,
    };
    Ok(if let Some(SessionRoute::Key(key)) = route { pool.assign_session(key, lease) } else { lease })
}

/// Waits for the head of a reply. If the call's time passes first, the function's log says so, also if the caller
/// cancels the call at that moment.
struct ReplyWatch<'a> {
    template: &'a ProcessTemplate,
    lease: &'a ProcessLease,
    call: InvocationId,
    deadline: Deadline,
}

impl ReplyWatch<'_> {
    /// The request has ended in time, with a response or with an error.
    fn finish(self, has_response: bool) {
        if has_response {
            self.lease.record_reply();
        }
        std::mem::forget(self);
    }
}

impl Drop for ReplyWatch<'_> {
    fn drop(&mut self) {
        self.lease.instance().watch(self.deadline);
        if self.deadline.remaining() < DEADLINE_TOLERANCE {
            self.template.log_call(self.call, "the call took longer than its timeout");
        }
    }
}

/// `Transfer-Encoding` overrides `Content-Length`, which is then usually wrong (RFC 9112, section 6.3).
fn remove_ignored_length(headers: &mut HeaderMap) {
    if headers.contains_key(TRANSFER_ENCODING) {
        headers.remove(CONTENT_LENGTH);
    }
}

/// Whether the server does not listen any more. Other errors do not end a process: a busy server lets clients wait,
/// and the node itself may lack resources, such as open files.
fn is_connection_refused(error: &SendError) -> bool {
    matches!(error, SendError::Connect(error) if error.kind() == io::ErrorKind::ConnectionRefused)
}

/// Also discards a server that does not listen any more.
pub(crate) async fn explain_failure(lease: &mut ProcessLease, error: &SendError) -> InvokeError {
    if is_connection_refused(error) {
        // Without this the server would get every call, because it fails faster than others reply.
        lease.discard_when_dropped();
    }
    let port = lease.instance().http_port.as_ref().map_or(0, HttpPort::number);
    // The body from the client may have failed.
    if let Some(body) = causes(error).find_map(|cause| cause.downcast_ref::<BodyError>()) {
        return body.clone().into();
    }
    let why = match tokio::time::timeout(EXIT_TIMEOUT, lease.instance().session.wait_until_ended()).await {
        Ok(why) => why.to_string(),
        Err(_) => causes(error).last().map(ToString::to_string).unwrap_or_default(),
    };
    let mut failure = InvokeError::function(
        Code::FunctionFailed,
        format!("the function's server did not answer: {why} (port {port})"),
    );
    if matches!(error, SendError::Connect(_)) {
        failure.reached = Reached::NotSent;
    }
    failure
}

/// An error and its sources.
fn causes(error: &SendError) -> impl Iterator<Item = &(dyn Error + 'static)> {
    let error: &(dyn Error + 'static) = match error {
        SendError::Connect(error) => error,
        SendError::Exchange(error) => error,
    };
    std::iter::successors(Some(error), |error| (**error).source())
}

/// The body of a server's response.
struct ServerBody {
    body: ResponseBody,
    liveness: Arc<Liveness>,
}

impl http_body::Body for ServerBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let frame = Pin::new(&mut self.body).poll_frame(cx);
        if matches!(frame, Poll::Ready(Some(Ok(_)))) {
            self.liveness.record_output();
        }
        let failed = |error| BodyError::new(Code::FunctionFailed, format!("the function's reply broke off: {error}"));
        frame.map(|frame| frame.map(|frame| frame.map_err(failed)))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
