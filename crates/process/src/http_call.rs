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
use hyper::body::Incoming;
use hyper_util::client::legacy::Error as ClientError;
use onrush_invoke::{
    Body, BodyError, Deadline, GuardedBody, Invocation, InvokeError, ParentCall, ProcessRoute, Reached,
    SessionAffinity, SessionRoute, UPGRADE,
};
use onrush_types::{Code, InvocationId};

use crate::{
    http_port::INVOCATION_ID,
    instance::ProcessTemplate,
    pool::{ProcessLease, ProcessPool},
    prepared_program::{CallPermits, late_after_start},
};

mod upgrade; // connections that change their protocol

/// How long a failed request waits for the end of the process, whose exit status explains more than the connection's
/// error.
const EXIT_TIMEOUT: Duration = Duration::from_millis(100);

/// The deadline of a call from another node passes there first, by as much as the nodes' timers differ.
const DEADLINE_TOLERANCE: Duration = Duration::from_millis(50);

/// Sends a request to a server and returns its response. If the client disconnects, or the deadline passes, the
/// connection to the server is closed. The server itself goes on, because it may have other calls.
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
    let lease = match route.and_then(|route| pool.acquire_for_session(route)) {
        Some(lease) => lease,
        None => permits.acquire_process(pool, deadline).await?,
    };
    let lease = if let Some(SessionRoute::Key(key)) = route { pool.assign_session(key, lease) } else { lease };
    let own_route = ProcessRoute { node: pool.template.config.node, process: lease.instance().id };
    let tag_response = |headers: &mut HeaderMap| {
        if let Some((affinity, session)) = affinity.zip(session.as_ref()) {
            affinity.tag_response(session, own_route, headers);
        }
    };

    let lease = lease.running(ParentCall::new(request.headers(), deadline));
    if let Ok(id) = HeaderValue::from_str(&id.to_string()) {
        request.headers_mut().insert(INVOCATION_ID, id);
    }
    let Some(port) = lease.instance().http_port.as_ref() else {
        return Err(InvokeError::refused(Code::Internal, "the program has no port"));
    };
    let mut reply_watch = ReplyWatch { template: &pool.template, call: id, deadline, has_ended: false };
    let sent = match request.headers_mut().remove(UPGRADE) {
        None => deadline.bound(port.send(request)).await.map_err(late_after_start)?,
        Some(protocol) => {
            let (upgrade_request, from_client) = upgrade::to_upgrade_request(request, protocol);
            match deadline.bound(port.send(upgrade_request)).await.map_err(late_after_start)? {
                Ok(mut reply) if reply.status() == StatusCode::SWITCHING_PROTOCOLS => {
                    tag_response(reply.headers_mut());
                    reply_watch.has_ended = true;
                    return upgrade::connect(reply, from_client, (lease, permits)).await;
                }
                declined => declined,
            }
        }
    };
    reply_watch.has_ended = true;
    match sent {
        Ok(mut response) => {
            remove_ignored_length(response.headers_mut());
            tag_response(response.headers_mut());
            Ok(response.map(|body| Body::stream(GuardedBody::new(Body::stream(ServerBody(body)), (lease, permits)))))
        }
        Err(error) => {
            let failure = explain_failure(&lease, port.number(), &error).await;
            if is_connection_refused(&error) {
                // Without this the server would get every call, because it fails faster than others reply.
                lease.discard();
            }
            Err(failure)
        }
    }
}

/// Waits for the head of a reply. If the call's time passes first, the function's log says so, also if the caller
/// cancels the call at that moment.
struct ReplyWatch<'a> {
    template: &'a ProcessTemplate,
    call: InvocationId,
    deadline: Deadline,
    has_ended: bool,
}

impl Drop for ReplyWatch<'_> {
    fn drop(&mut self) {
        if !self.has_ended && self.deadline.remaining() < DEADLINE_TOLERANCE {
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
fn is_connection_refused(error: &ClientError) -> bool {
    let mut io_errors = causes(error).filter_map(|cause| cause.downcast_ref::<io::Error>());
    error.is_connect() && io_errors.any(|error| error.kind() == io::ErrorKind::ConnectionRefused)
}

async fn explain_failure(lease: &ProcessLease, port: u16, error: &ClientError) -> InvokeError {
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
    if error.is_connect() {
        failure.reached = Reached::NotSent;
    }
    failure
}

/// An error and its sources.
fn causes<'e>(error: &'e (dyn Error + 'static)) -> impl Iterator<Item = &'e (dyn Error + 'static)> {
    std::iter::successors(Some(error), |error| (**error).source())
}

/// The body of a server's response.
struct ServerBody(Incoming);

impl http_body::Body for ServerBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let frame = Pin::new(&mut self.0).poll_frame(cx);
        let failed = |error| BodyError::new(Code::FunctionFailed, format!("the function's reply broke off: {error}"));
        frame.map(|frame| frame.map(|frame| frame.map_err(failed)))
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.0.size_hint()
    }
}
