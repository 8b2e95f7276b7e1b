//! Events from outside, whatever their source is. Each becomes one asynchronous call.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, Request, Uri};
use onrush_catalog::{Catalog, Function, Trigger};
use onrush_invoke::Body;
use onrush_types::{Code, CodedError, FunctionName, FunctionRef, InvocationId, Label, TriggerSource, TriggerSpec};

use super::triggered_call::{TRIGGER, function_uri};
use crate::{CallOptions, CallQueue, NewCall, metrics};

/// Where events have to be fetched, such as a message broker. Only the leader of the calls follows it, so that this
/// happens once in the cluster. Events that are pushed, such as webhooks, go to [`EventSink::accept`] as well, but on
/// any node.
#[async_trait]
pub trait EventSource: Send + Sync + 'static {
    /// Whether the events of such a trigger come from here.
    fn provides(&self, source: &TriggerSource) -> bool;

    /// Passes events to `events`, and acknowledges each one only after its call was accepted. So none is lost, and a
    /// repeated one has the same id. Returns why it cannot go on, and is called again after a pause. The future can be
    /// dropped at any time.
    async fn follow(&self, events: &EventSink) -> CodedError;
}

/// An event that starts a function.
#[derive(Debug, Clone, Default)]
pub struct Event {
    /// Identifies the event among those of its trigger. A second one with the same id starts no call, for as long as
    /// idempotency keys or the ids of messages are kept. None if the source does not tell it.
    pub id: Option<String>,
    /// The headers that the function gets.
    pub headers: HeaderMap,
    /// The body that the function gets.
    pub body: Bytes,
}

/// A trigger that gets events.
#[derive(Clone)]
pub struct EventSink {
    pub(super) queue: Arc<CallQueue>,
    pub(super) function: FunctionName,
    pub(super) name: Label,
    pub(super) spec: TriggerSpec,
}

impl EventSink {
    /// A trigger of this function.
    pub fn new(queue: &Arc<CallQueue>, function: &Function, name: &Label, trigger: &Trigger) -> Self {
        Self {
            queue: Arc::clone(queue),
            function: function.name.clone(),
            name: name.clone(),
            spec: trigger.spec.clone(),
        }
    }

    /// The triggers in a namespace with such a source.
    pub fn find_all(
        queue: &Arc<CallQueue>,
        catalog: &Catalog,
        namespace: &Label,
        is_wanted: impl Fn(&TriggerSource) -> bool,
    ) -> Vec<Self> {
        let mut found = Vec::new();
        for function in catalog.functions_in(namespace) {
            let wanted = function.triggers.iter().filter(|(_, trigger)| is_wanted(&trigger.spec.source));
            found.extend(wanted.map(|(name, trigger)| Self::new(queue, function, name, trigger)));
        }
        found
    }

    /// The name of the trigger.
    pub const fn name(&self) -> &Label {
        &self.name
    }

    /// The function that it starts.
    pub const fn function(&self) -> &FunctionName {
        &self.function
    }

    /// What it is about.
    pub const fn source(&self) -> &TriggerSource {
        &self.spec.source
    }

    /// Accepts the call for an event, under this id. It is on the disks of a majority when this returns. For a repeated
    /// event, returns the id of the first call.
    ///
    /// # Errors
    /// Why the call was not accepted.
    pub async fn accept(&self, call: InvocationId, event: Event) -> Result<InvocationId, CodedError> {
        let accepted = self.accept_call(call, event).await;
        metrics::count_event(accepted.is_ok());
        accepted
    }

    async fn accept_call(&self, id: InvocationId, event: Event) -> Result<InvocationId, CodedError> {
        let uri = function_uri(&self.function, &self.spec).parse::<Uri>();
        let uri = uri.map_err(|error| CodedError { code: Code::BadRequest, why: format!("path: {error}") })?;
        let mut request = Request::new(Body::whole(event.body));
        *request.method_mut() = Method::POST;
        *request.uri_mut() = uri;
        *request.headers_mut() = event.headers;
        if let Ok(name) = HeaderValue::from_str(self.name.as_str()) {
            request.headers_mut().insert(TRIGGER, name);
        }
        let function = FunctionRef { function: self.function.clone(), qualifier: self.spec.qualifier.clone() };
        // Clients of the function have other keys.
        let idempotency_key = event.id.map(|event| format!("trigger {} {event}", self.name));
        let options = CallOptions { idempotency_key, ..CallOptions::default() };
        let config = &self.queue.config;
        let is_message = matches!(self.spec.source, TriggerSource::Nats(_));
        let keep = if is_message { config.keep_message_ids.min(config.keep_keys) } else { config.keep_keys };
        self.queue.accept_with_key_time(NewCall { id, function, request, event: None, options }, keep).await
    }
}
