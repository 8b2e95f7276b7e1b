//! Turns the messages of a WebSocket into calls: a `POST` with the URI and the headers of the opening request.

use std::{pin::Pin, sync::Arc, time::Duration};

use http::{
    HeaderValue, Method, Request,
    header::{ACCEPT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE},
    request::Parts,
};
use onrush_catalog::Catalog;
use onrush_channels::{
    MessageHandler, grip,
    websocket::{EVENTS_TYPE, SocketEvent},
};
use onrush_invoke::{Body, Deadline, FunctionPath, Invocation, Invoke, InvokeError};
use onrush_types::{FunctionRef, InvocationId};
use tokio::sync::watch;

use crate::{
    call::{CallTime, FunctionCall, prepare_head},
    call_log::CallLogEntry,
    client_connection::ClientConnection,
    error::id_header,
    gateway::{Gateway, ServedFunctions},
    target::{parse_reference, resolve_target},
};

/// Maximum size of the response to a message.
const MAX_RESPONSE_BYTES: usize = 256 << 10;

/// The calls of one connection.
pub(super) struct MessageCalls {
    invoke: Arc<dyn Invoke>,
    catalog: watch::Receiver<Arc<Catalog>>,
    /// Resolved for each message, so that a connection follows deploys.
    function: FunctionRef,
    /// The route's timeout, if that is shorter than the function's.
    route_timeout: Option<Duration>,
    head: Parts,
}

impl MessageCalls {
    /// `None` without a cluster.
    pub(super) fn new(
        gateway: &Gateway,
        invoke: Arc<dyn Invoke>,
        client: &ClientConnection,
        call: &FunctionCall<'_>,
        time: CallTime,
        log: &CallLogEntry,
    ) -> Result<Option<Self>, InvokeError> {
        let ServedFunctions::Cluster(cluster) = &gateway.functions else { return Ok(None) };
        let function = match (&call.route, FunctionPath::parse(call.parts.uri.path())) {
            (Some(route), _) => {
                let canary = route.admitted.qualifier.map(|canary| route.entry.function_ref(Some(canary)));
                let exists = |canary: &FunctionRef| resolve_target(&cluster.catalog.borrow(), canary).is_ok();
                canary.filter(exists).unwrap_or_else(|| route.entry.function_ref(None))
            }
            (None, Some(path)) => parse_reference(&path.reference, &client.default_namespace)?,
            (None, None) => return Ok(None),
        };

        let mut head = call.parts.clone();
        prepare_head(&mut head, call.function_uri.clone(), client, call.route.as_ref(), log)?;
        head.extensions.clear();
        head.method = Method::POST;
        head.headers.remove(ACCEPT_ENCODING);
        head.headers.insert(CONTENT_TYPE, HeaderValue::from_static(EVENTS_TYPE));
        head.headers.insert(grip::CONNECTION, id_header(log.id()));
        let route_timeout = Some(time.max_timeout).filter(|timeout| *timeout < call.target.timeout);
        Ok(Some(Self { invoke, catalog: cluster.catalog.clone(), function, route_timeout, head }))
    }

    pub(super) fn with_meta(mut self, meta: Option<HeaderValue>) -> Self {
        self.head.headers.extend(meta.map(|meta| (grip::META, meta)));
        self
    }

    fn prepare_call(&self, event: &SocketEvent) -> Result<Invocation, String> {
        let target = resolve_target(&self.catalog.borrow(), &self.function).map_err(|error| error.to_string())?;
        // Such a version also gets the `grip-*` headers of clients, and so cannot trust them.
        if target.with_channels.is_none() {
            return Err("the function lists no channels any more".to_owned());
        }
        let body = event.encode();
        let mut head = self.head.clone();
        head.headers.insert(CONTENT_LENGTH, body.len().into());
        Ok(Invocation {
            id: InvocationId::new(),
            deadline: Deadline::after(self.route_timeout.map_or(target.timeout, |limit| limit.min(target.timeout))),
            target: target.target,
            attempt: 1,
            sharing: None,
            event: None,
            request: Request::from_parts(head, Body::whole(body)),
        })
    }
}

impl MessageHandler for MessageCalls {
    fn handle(&self, event: SocketEvent) -> Pin<Box<dyn Future<Output = Result<Vec<SocketEvent>, String>> + Send>> {
        let call = self.prepare_call(&event);
        let invoke = Arc::clone(&self.invoke);
        Box::pin(async move {
            let call = call?;
            let outcome = call.deadline.bound(run_call(&*invoke, call)).await;
            outcome.map_err(|_| "the function took longer than its timeout".to_owned())?
        })
    }
}

async fn run_call(invoke: &dyn Invoke, call: Invocation) -> Result<Vec<SocketEvent>, String> {
    let (head, body) = invoke.invoke(call).await.map_err(|error| error.to_string())?.response.into_parts();
    if !head.status.is_success() {
        return Err(format!("the function responded with {}", head.status));
    }
    let body = body.collect(MAX_RESPONSE_BYTES).await.map_err(|error| error.message)?;
    SocketEvent::from_response(head.headers.get(CONTENT_TYPE).map_or(&[][..], HeaderValue::as_bytes), body)
}
