//! Clients that prefer an answer before their call has ended: `Prefer: respond-async[, wait=SECONDS]`, on routes with
//! the filter `async`. The call is stored before it runs, so that a lost connection loses nothing.

use std::{sync::Arc, time::Duration};

use http::{Method, Request, Response};
use onrush_async_calls::{CallQueue, NewCall, PREFERENCE_APPLIED, accepted_response, async_preference};
use onrush_invoke::{Body, Invocation, InvokeError, LoadReport, Reached, Reply};
use onrush_types::{FunctionRef, InvocationId, Qualifier};

use super::{CallReply, CallReplyBody, CallTime, FunctionCall, RouteContext, finish_reply, stream_limit, take_permit};
use crate::{
    async_function::{status_path, to_refusal},
    call_log::CallLogEntry,
    caller::read_call_options,
    client_connection::ClientConnection,
    gateway::{ClusterContext, Gateway, ServedFunctions},
    headers,
    reply_body::BufferedBody,
    request_body::RequestBody,
    target::{ResolvedTarget, resolve_target},
};

/// What a client prefers and its route allows.
pub(super) struct AsyncRequest<'a> {
    cluster: &'a ClusterContext,
    calls: &'a CallQueue,
    /// How long the client waits for the usual reply.
    wait: Duration,
}

impl<'a> AsyncRequest<'a> {
    /// `None` for calls that are answered as usual.
    pub(super) fn of(gateway: &'a Gateway, call: &FunctionCall<'_>) -> Option<Self> {
        if !call.route.as_ref()?.filters.allows_async_calls() {
            return None;
        }
        let wait = async_preference(&call.parts.headers)?;
        let ServedFunctions::Cluster(cluster) = &gateway.functions else { return None };
        Some(Self { cluster, calls: cluster.calls.as_deref()?, wait })
    }

    pub(super) async fn answer(
        self,
        gateway: &Gateway,
        client: &ClientConnection,
        call: Box<FunctionCall<'_>>,
        time: CallTime,
        log: &mut CallLogEntry,
    ) -> Result<CallReply, InvokeError> {
        let FunctionCall { target, function_uri, mut parts, body, mut route, token, .. } = *call;
        let options = read_call_options(self.cluster, token.as_ref(), route.as_ref(), &parts.headers)?;
        headers::rewrite_request(&mut parts, function_uri, client, log.client_address())?;
        if let Some(route) = &route {
            route.filters.shape(&mut parts);
        }
        let limit = route.as_ref().and_then(|route| route.admitted.body_limit);
        let RequestBody { body, upload } =
            RequestBody::read(body, gateway, limit, time.deadline).await?.verified(&parts.headers)?;
        let is_head = parts.method == Method::HEAD;
        let request = Request::from_parts(parts, body);
        let only_overflow = route.as_ref().is_some_and(|route| route.filters.queues_only_overflow());
        let function = self.requested_function(&target, route.as_ref());
        let streaming = target.streaming;
        let copy = only_overflow.then(|| copy_request(&request)).flatten();
        let direct_reply = match copy {
            Some(copy) => call_unless_busy(gateway, target, time, log, copy).await?,
            None => None,
        };
        // A stored reply is there as a whole, whatever the function's timeout is.
        let limit = stream_limit(gateway, streaming || direct_reply.is_none(), time.deadline);
        let (id, reply) = match direct_reply {
            Some(reply) => (log.id(), Some(reply)),
            None => {
                let new = NewCall { id: log.id(), function, request, event: None, options };
                let accepted = self.calls.accept_with_ownership(new).await;
                upload.check_size()?;
                let (id, is_own) = accepted.map_err(to_refusal)?;
                (id, if is_own { self.wait_for_reply(id).await } else { None })
            }
        };
        let permit = take_permit(&mut route);
        let (head, body) = match reply {
            Some(reply) => finish_reply(gateway, id, reply, is_head, route).await?,
            None => self.accepted(id),
        };
        Ok(CallReply { head, body: CallReplyBody::Http(body, limit), permit })
    }

    /// The function as the route names it. Its version is chosen for each attempt.
    fn requested_function(&self, target: &ResolvedTarget, route: Option<&RouteContext<'_>>) -> FunctionRef {
        let Some(route) = route else {
            return FunctionRef { function: target.target.function.clone(), qualifier: Qualifier::Latest };
        };
        let canary = route.admitted.qualifier.map(|canary| route.entry.function_ref(Some(canary)));
        let exists = |function: &FunctionRef| resolve_target(&self.cluster.catalog.borrow(), function).is_ok();
        canary.filter(exists).unwrap_or_else(|| route.entry.function_ref(None))
    }

    /// The reply of an accepted call, if it ends while the client waits.
    async fn wait_for_reply(&self, id: InvocationId) -> Option<Reply> {
        if self.wait.is_zero() {
            return None;
        }
        // After an error the client still learns the id, with which it can ask again.
        let call = self.calls.wait_for_end(id, self.wait).await.ok().flatten()?;
        let node = call.ended()?.answer.as_ref().map_or("", |answer| answer.node.as_str());
        Some(Reply {
            node: Arc::from(node),
            response: self.calls.respond(id, &call).await,
            load: LoadReport::default(),
        })
    }

    /// The response before the call has ended.
    fn accepted(&self, id: InvocationId) -> (http::response::Parts, BufferedBody) {
        let (mut head, body) = Response::into_parts(accepted_response(id, &status_path(id)));
        let (name, value) = PREFERENCE_APPLIED;
        head.headers.insert(name, value);
        head.headers.insert(headers::NODE, self.cluster.node.clone());
        (head, BufferedBody::Complete(body.as_whole().unwrap_or_default()))
    }
}

/// `None` for a streamed body, which can be sent only once.
fn copy_request(request: &Request<Body>) -> Option<Request<Body>> {
    let mut copy = Request::new(Body::whole(request.body().as_whole()?));
    *copy.method_mut() = request.method().clone();
    *copy.uri_mut() = request.uri().clone();
    *copy.headers_mut() = request.headers().clone();
    Some(copy)
}

/// Runs a call at once; `None` if the cluster has refused it with 503, so that it has not run.
async fn call_unless_busy(
    gateway: &Gateway,
    target: ResolvedTarget,
    time: CallTime,
    log: &mut CallLogEntry,
    mut request: Request<Body>,
) -> Result<Option<Reply>, InvokeError> {
    time.mark_request(request.headers_mut());
    let deadline = time.call_deadline;
    let invocation =
        Invocation { id: log.id(), target: target.target, deadline, attempt: 1, sharing: None, event: None, request };
    match time.check_outcome(time.deadline.bound(gateway.invoke.invoke(invocation)).await) {
        Ok(reply) => {
            log.set_node(&reply.node);
            Ok(Some(reply))
        }
        Err(error) if error.reached == Reached::NotSent && error.code.properties().http == 503 => Ok(None),
        Err(error) => Err(error),
    }
}
