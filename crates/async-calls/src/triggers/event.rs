//! External events from any source. Each event becomes one asynchronous call.

use std::{borrow::Cow, collections::BTreeSet, sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, Request, Uri};
use onrush_catalog::{Catalog, Function, Trigger};
use onrush_invoke::Body;
use onrush_types::{
    Code, CodedError, FunctionName, FunctionRef, InvocationId, Label, Revision, TriggerSource, TriggerSpec,
};

use super::triggered_call::{TRIGGER, function_uri};
use crate::{
    CallOptions, CallQueue, IdempotencyKey, NewCall,
    accept::to_coded_error,
    metrics::{self, EventOutcome},
};

/// A source that events are pulled from, such as a message broker. Only the leader of the calls follows it, so the
/// cluster has one consumer. Pushed events, such as webhooks, reach [`EventSink::accept`] on any node.
#[async_trait]
pub trait EventSource: Send + Sync + 'static {
    /// Whether this source handles triggers of this kind.
    fn provides(&self, source: &TriggerSource) -> bool;

    /// Passes events to `events`. Must acknowledge an event only after its call was accepted, and must give a
    /// redelivered event the same id. Returns the error that stopped it, and is called again after a backoff. Must be
    /// cancel-safe.
    async fn follow(&self, events: &EventSink) -> CodedError;
}

/// An event that starts a function.
#[derive(Debug, Clone, Default)]
pub struct Event {
    /// Deduplicates the events of one trigger, for as long as idempotency keys or message ids are kept. `None` if the
    /// source provides no id.
    pub id: Option<String>,
    /// Whether an event with a known id counts as a duplicate even if its request differs. Otherwise it is refused.
    pub ignores_changes: bool,
    /// How many calls have led to the event. An event that exceeds the depth limit becomes a dead letter.
    pub depth: u32,
    /// Appended to the query of the trigger's path.
    pub query: Option<String>,
    /// Passed to the function, with `x-onrush-trigger` added.
    pub headers: HeaderMap,
    /// Passed to the function unchanged. At most [`EventSink::max_body`] bytes.
    pub body: Bytes,
}

/// Turns the events of one trigger into calls.
#[derive(Clone)]
pub struct EventSink {
    pub(super) queue: Arc<CallQueue>,
    pub(super) function: FunctionName,
    pub(super) name: Label,
    pub(super) spec: TriggerSpec,
    /// The catalog revision that last changed the trigger.
    pub(super) definition: Revision,
    /// The depth of the calls for announced events.
    pub(super) depth: u32,
}

impl EventSink {
    /// The sink keeps a copy of the trigger's definition, and does not see later changes.
    pub fn new(queue: &Arc<CallQueue>, function: &Function, name: &Label, trigger: &Trigger) -> Self {
        Self::of_trigger(queue, &function.name, name, trigger)
    }

    pub(super) fn of_trigger(queue: &Arc<CallQueue>, function: &FunctionName, name: &Label, trigger: &Trigger) -> Self {
        Self {
            queue: Arc::clone(queue),
            function: function.clone(),
            name: name.clone(),
            spec: trigger.spec.clone(),
            definition: trigger.changed,
            depth: 0,
        }
    }

    /// The sinks of all triggers in `namespace` whose source matches `is_wanted`.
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

    /// The trigger's name, which is unique within its namespace.
    pub const fn name(&self) -> &Label {
        &self.name
    }

    /// The function that the trigger starts.
    pub const fn function(&self) -> &FunctionName {
        &self.function
    }

    /// The kind of the trigger, with the settings of its source.
    pub const fn source(&self) -> &TriggerSource {
        &self.spec.source
    }

    /// Maximum size of an event's body.
    pub fn max_body(&self) -> usize {
        usize::try_from(self.queue.config.max_body.0).unwrap_or(usize::MAX)
    }

    /// Accepts the call for an event under the id `call`, and returns once a majority has it on disk. For a duplicate
    /// event, returns the id of the first call.
    ///
    /// # Errors
    /// The call was refused or could not be stored. The error is also recorded in the trigger's health.
    pub async fn accept(&self, call: InvocationId, event: Event) -> Result<InvocationId, CodedError> {
        let accepted = self.accept_once(call, &event).await;
        match &accepted {
            Ok(id) => self.record_success(if *id == call { EventOutcome::Accepted } else { EventOutcome::Repeated }),
            Err(error) => self.record_error(error.code, &error.why),
        }
        accepted
    }

    pub(super) fn record_success(&self, outcome: EventOutcome) {
        metrics::count_event(self.source().kind(), outcome);
        self.report_working();
    }

    pub(super) fn record_error(&self, code: Code, why: &str) {
        metrics::count_event(self.source().kind(), EventOutcome::Refused);
        match code {
            Code::BadRequest | Code::TooLarge | Code::Conflict => self.report_refusal(why),
            _ => self.report_failure(why),
        }
    }

    async fn accept_once(&self, call: InvocationId, event: &Event) -> Result<InvocationId, CodedError> {
        match (self.accept_call(call, event, event.id.as_deref()).await, &event.id) {
            (Err(error), Some(id)) if error.code == Code::Conflict => {
                let first = if event.ignores_changes { self.find_call(id).await? } else { None };
                let why =
                    "an earlier delivery had the same id and another body or query; send each with an id of its own";
                first.ok_or_else(|| CodedError { code: Code::Conflict, why: why.to_owned() })
            }
            (accepted, _) => accepted,
        }
    }

    /// The call that was accepted for this event id, if any.
    async fn find_call(&self, event_id: &str) -> Result<Option<InvocationId>, CodedError> {
        let key = IdempotencyKey::of_call(&self.function, &self.idempotency_key(event_id), self.keep_ids());
        Ok(self.queue.read_key(&key).await.map_err(to_coded_error)?.map(|first| first.id))
    }

    async fn accept_call(
        &self,
        id: InvocationId,
        event: &Event,
        event_id: Option<&str>,
    ) -> Result<InvocationId, CodedError> {
        let uri = add_query(function_uri(&self.function, &self.spec), event.query.as_deref()).parse::<Uri>();
        let uri = uri.map_err(|error| CodedError { code: Code::BadRequest, why: format!("path: {error}") })?;

        let mut request = Request::new(Body::whole(event.body.clone()));
        *request.method_mut() = Method::POST;
        *request.uri_mut() = uri;
        *request.headers_mut() = event.headers.clone();
        if let Ok(name) = HeaderValue::from_str(self.name.as_str()) {
            request.headers_mut().insert(TRIGGER, name);
        }

        let function = FunctionRef { function: self.function.clone(), qualifier: self.spec.qualifier.clone() };
        let idempotency_key = event_id.map(|event_id| self.idempotency_key(event_id));
        let options = CallOptions { idempotency_key, depth: event.depth, ..CallOptions::default() };
        self.queue.accept_with_key_time(NewCall { id, function, request, event: None, options }, self.keep_ids()).await
    }

    /// The prefix separates event ids from the idempotency keys of the function's clients.
    fn idempotency_key(&self, event_id: &str) -> String {
        format!("trigger {} {event_id}", self.name)
    }

    fn keep_ids(&self) -> Duration {
        let config = &self.queue.config;
        let is_message = matches!(self.spec.source, TriggerSource::Nats(_));
        if is_message { config.keep_message_ids.min(config.keep_keys) } else { config.keep_keys }
    }
}

/// Appends a sender's parameters. No signature covers them, so they cannot repeat a parameter of the trigger.
fn add_query(mut uri: String, query: Option<&str>) -> String {
    fn decode_name(pair: &str) -> Cow<'_, str> {
        form_urlencoded::parse(pair.as_bytes()).next().map(|(name, _)| name).unwrap_or_default()
    }
    let own = uri.split_once('?').map(|(_, own)| own.split('&').map(|pair| decode_name(pair).into_owned()));
    let own: BTreeSet<_> = own.into_iter().flatten().collect();
    let added =
        query.unwrap_or_default().split('&').filter(|pair| !pair.is_empty() && !own.contains(&*decode_name(pair)));
    for pair in added {
        uri.push(if uri.contains('?') { '&' } else { '?' });
        uri.push_str(pair);
    }
    uri
}

#[cfg(test)]
mod tests;
