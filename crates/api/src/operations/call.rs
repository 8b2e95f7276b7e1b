//! Calls through the API, for clients that use it already. Production traffic belongs on the gateway.

use std::{net::IpAddr, sync::Arc};

use http::{HeaderMap, HeaderValue, Request, Response, Uri, header::HOST, uri::Authority};
use onrush_catalog::FunctionVersion;
use onrush_invoke::{
    Body, CallPhases, CallTarget, Deadline, EventCall, Invocation, InvokeError,
    headers::{
        CALLER, ForwardedRequest, IN_ATTEMPT,
        depth::{DEPTH, next_depth},
        remove_reply_headers, rewrite_request_headers,
    },
    to_micros_u32,
};
use onrush_seams::{Entropy as _, OsEntropy};
use onrush_types::{Code, FunctionName, FunctionRef, InvocationId, Label};
use tokio::time::Instant;

use crate::{Api, Operation, audit};

/// A call, before its target is resolved.
pub struct CallRequest {
    /// The method of the request to the function.
    pub method: http::Method,
    /// Its path and query.
    pub path: String,
    /// Its headers.
    pub headers: HeaderMap,
    /// Its body.
    pub body: Body,
    /// Set if the function gets the body as an event instead of an HTTP request.
    pub event: Option<Box<EventCall>>,
}

/// The function that makes a synchronous call.
pub(crate) struct CallOrigin {
    pub(crate) function: Label,
    /// The call ends then at the latest.
    pub(crate) deadline: Option<Deadline>,
    /// The function runs for an asynchronous attempt.
    pub(crate) is_in_attempt: bool,
}

/// The version that one call gets.
pub struct ResolvedVersion {
    /// The version.
    pub version: Arc<FunctionVersion>,
    /// The call did not name it, but asked for the newest one.
    pub(crate) is_newest: bool,
}

/// The reply to a call, and the node that ran it.
pub struct CallReply {
    /// The function's response.
    pub response: Response<Body>,
    /// The name of the node.
    pub node: Arc<str>,
    /// How long its phases took.
    pub phases: CallPhases,
}

impl Api {
    /// Runs a call. The caller chooses the id, so that it can report the id of a failed call too.
    pub(crate) async fn call(
        &self,
        id: InvocationId,
        target: &FunctionRef,
        call: CallRequest,
        origin: Option<CallOrigin>,
    ) -> Result<CallReply, InvokeError> {
        let started = Instant::now();
        let resolved = self.resolve(target)?;
        let mut reply = self.run_from(origin, id, &resolved, call).await?;
        let headers = reply.response.headers_mut();
        remove_reply_headers(headers);
        reply.phases.write_to(headers, started.elapsed());
        Ok(reply)
    }

    /// Chooses the version for one call.
    pub fn resolve(&self, target: &FunctionRef) -> Result<ResolvedVersion, InvokeError> {
        let FunctionRef { function, qualifier } = target;
        self.allow(Some(&function.namespace), Operation::CallFunction)
            .map_err(|error| InvokeError::refused(error.code, error.message))?;
        let catalog = self.deps.store.watch().borrow().clone();
        let known = catalog.functions.get(function);
        if let Some(refusal) = known.and_then(|known| known.paused()) {
            return Err(InvokeError::refused(refusal.code, refusal.why));
        }
        let version = known.and_then(|known| known.resolve(qualifier, || OsEntropy.next_u64()));
        let version = version.cloned().ok_or_else(|| {
            let why = format!("there is no function {function} with version or alias {qualifier}");
            InvokeError::refused(Code::NotFound, why)
        })?;
        Ok(ResolvedVersion { version, is_newest: known.is_some_and(|known| known.follows_newest(qualifier)) })
    }

    /// Runs a call on a version. The reply still has the platform's headers, which tell the outcome of an event.
    pub async fn run(
        &self,
        id: InvocationId,
        resolved: &ResolvedVersion,
        call: CallRequest,
    ) -> Result<CallReply, InvokeError> {
        self.run_from(None, id, resolved, call).await
    }

    async fn run_from(
        &self,
        origin: Option<CallOrigin>,
        id: InvocationId,
        resolved: &ResolvedVersion,
        mut call: CallRequest,
    ) -> Result<CallReply, InvokeError> {
        let version = &resolved.version;
        let mut target = CallTarget::new(version.function.clone(), version.number, version.revision);
        target.fallback.earlier_version = resolved.is_newest;
        let mut deadline = Deadline::after(version.spec.limits.timeout);
        let event = call.event.take();
        let is_encrypted = self.deps.authority.is_some();
        let mut request = build_request(&target.function, call, audit::client_address(), is_encrypted)?;
        if let Some(origin) = origin {
            deadline = deadline.min(origin.deadline.unwrap_or(deadline));
            let headers = request.headers_mut();
            headers.extend(HeaderValue::from_str(origin.function.as_str()).ok().map(|name| (CALLER, name)));
            if origin.is_in_attempt {
                headers.insert(IN_ATTEMPT, HeaderValue::from_static("1"));
            }
        }
        let call = Invocation { id, target, deadline, attempt: 1, sharing: None, event, request };
        let sent_at = Instant::now();
        let outcome = self.deps.invoke.invoke(call).await;
        let limit = version.spec.limits.timeout;
        let reply = outcome.map_err(|error| error.with_time_limit(limit, "`onrush deploy --timeout`"))?;
        let answered_us = to_micros_u32(sent_at.elapsed());
        let phases = CallPhases { answered_us, worker: reply.load.timing, ..CallPhases::default() };
        Ok(CallReply { response: reply.response, node: reply.node, phases })
    }
}

/// The request as the function sees it: an absolute URI, with the caller's `Host` or the function's name.
pub(super) fn build_request(
    function: &FunctionName,
    call: CallRequest,
    client: Option<IpAddr>,
    is_encrypted: bool,
) -> Result<Request<Body>, InvokeError> {
    let invalid = |why: String| InvokeError::refused(Code::BadRequest, why);
    let mut headers = call.headers;
    let host = headers.get(HOST).and_then(|host| host.to_str().ok()).map(str::to_owned);
    let host = host.unwrap_or_else(|| function.to_string());
    let authority: Authority = host.parse().map_err(|error| invalid(format!("host: {error}")))?;
    let path = match call.path.as_str() {
        "" => "/",
        path if path.starts_with('/') => path,
        path => return Err(invalid(format!("path: must start with '/', not {path:?}"))),
    };
    let peer = client.and_then(|address| HeaderValue::from_str(&address.to_string()).ok());
    let forwarded = ForwardedRequest {
        peer: peer.as_ref(),
        reported_client: None,
        is_encrypted,
        authority: &authority,
        removed_prefix: None,
    };
    let depth = next_depth(&headers)?;
    let scheme = rewrite_request_headers(&mut headers, &forwarded);
    headers.extend(depth.map(|depth| (DEPTH, depth)));
    if let Ok(host) = HeaderValue::from_str(authority.as_str()) {
        headers.insert(HOST, host);
    }
    let uri = Uri::builder().scheme(scheme).authority(authority).path_and_query(path).build();
    let uri = uri.map_err(|error| invalid(format!("path: {error}")))?;
    let mut request = Request::new(call.body);
    *request.method_mut() = call.method;
    *request.uri_mut() = uri;
    *request.headers_mut() = headers;
    Ok(request)
}
