//! Operations on asynchronous calls and dead letters. `onrush-async-calls` has the rules; this module adds permissions
//! and the audit log.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use http::HeaderMap;
use http_body_util::BodyExt as _;
use onrush_async_calls::{
    Backlog, CallOptions, LetterChange, LetterFilter, NewCall,
    record::{CallEnd, StoredCall, StoredRequest},
};
use onrush_invoke::Body;
use onrush_stats::{DrainEstimate, RefusedRequest, StepKind};
use onrush_store_api::verify_body;
use onrush_types::{Code, FunctionName, FunctionRef, InvocationId, Label};

use super::{CallRequest, call::build_request, idle_limit::limit_idle};
use crate::{
    Api, ApiError, Operation,
    access::idempotency_scope,
    audit::{self, AuditedChange},
};

/// The most calls on a page.
const MAX_PAGE: usize = 100;

/// How much of a body the description of a request has.
const MAX_SHOWN_BODY: usize = 64 << 10;

/// How many dead letters one request changes at most.
const MAX_CHANGED_LETTERS: usize = 10_000;

/// Some calls.
#[derive(Debug)]
pub(crate) struct CallPage {
    pub(crate) calls: Vec<(InvocationId, StoredCall)>,
    /// Where the next page begins; none after the last one.
    pub(crate) next: Option<String>,
}

impl Api {
    /// Accepts a call that runs later. Returns its id once it is on the disks of a majority; with an idempotency key,
    /// that of the first call.
    pub async fn start_call(
        &self,
        id: InvocationId,
        function: FunctionRef,
        call: CallRequest,
        options: CallOptions,
    ) -> Result<InvocationId, ApiError> {
        self.start_call_with(HeaderMap::new(), id, function, call, options).await
    }

    /// The same with reserved headers, which are removed from the request itself.
    pub(crate) async fn start_call_with(
        &self,
        reserved: HeaderMap,
        id: InvocationId,
        function: FunctionRef,
        mut call: CallRequest,
        options: CallOptions,
    ) -> Result<InvocationId, ApiError> {
        self.allow(Some(&function.function.namespace), Operation::CallFunction)?;
        let event = call.event.take();
        if call.body.as_whole().is_none() {
            call.body = limit_idle(call.body, self.config.upload_idle);
        }
        call.body = verify_body(&call.headers, call.body)?;
        let is_encrypted = self.deps.authority.is_some();
        let request = build_request(&function.function, call, audit::client_address(), is_encrypted);
        let mut request = request.map_err(|error| ApiError::new(error.code, error.message()))?;
        request.headers_mut().extend(reserved);
        let options = CallOptions { caller: Some(idempotency_scope()), ..options };
        let name = function.function.clone();
        let accepted = self.deps.calls.accept(NewCall { id, function, request, event, options }).await;
        accepted.map_err(ApiError::from).inspect_err(|ApiError { code, .. }| {
            if code.is_lack_of_capacity() {
                let request = RefusedRequest { invocation: Some(id), kind: StepKind::Queue, detail: "", code: *code };
                self.deps.reports.record_refusal(&name, request);
            }
        })
    }

    /// A call by its id, after waiting for its end for up to `wait`.
    pub async fn find_call(&self, id: InvocationId, wait: Duration) -> Result<StoredCall, ApiError> {
        self.allow_somewhere(Operation::AccessCall)?;
        let Some(call) = self.deps.calls.find(id).await? else {
            return self.find_run_result(id, wait).await?.ok_or_else(|| unknown_call(id));
        };
        // Others do not learn whether the call exists.
        if !self.may(Some(&call.record().function.namespace), Operation::AccessCall) {
            return Err(unknown_call(id));
        }
        if wait.is_zero() || call.ended().is_some() {
            return Ok(call);
        }
        self.deps.calls.wait_for_end(id, wait).await?.ok_or_else(|| unknown_call(id))
    }

    /// The request of a call that waits or runs, or of a dead letter, with its body.
    pub(crate) async fn find_call_request(&self, id: InvocationId) -> Result<(StoredRequest, Body), ApiError> {
        self.find_call(id, Duration::ZERO).await?;
        let why = || format!("the request of {id} is not kept: only unfinished calls and dead letters have theirs");
        let request = self.deps.calls.find_request(id).await?.ok_or_else(|| ApiError::new(Code::NotFound, why()))?;
        let body = self.deps.calls.read_body(&request.body).await?;
        Ok((request, body))
    }

    /// The same with the beginning of the body, for people.
    pub(crate) async fn describe_call_request(&self, id: InvocationId) -> Result<(StoredRequest, Bytes), ApiError> {
        let (request, mut body) = self.find_call_request(id).await?;
        let mut shown = Vec::new();
        while shown.len() < MAX_SHOWN_BODY
            && let Some(frame) = body.frame().await
        {
            let frame = frame.map_err(|error| ApiError::new(error.code, error.message))?;
            shown.extend(frame.into_data().unwrap_or_default());
        }
        shown.truncate(MAX_SHOWN_BODY);
        Ok((request, shown.into()))
    }

    /// Ends a call that has not ended.
    pub async fn cancel_call(self: &Arc<Self>, id: InvocationId) -> Result<StoredCall, ApiError> {
        audit::about(AuditedChange::new("call cancel", id, None));
        self.find_call(id, Duration::ZERO).await?;
        let calls = Arc::clone(&self.deps.calls);
        let cancel = async move {
            let call = calls.cancel(id).await?.ok_or_else(|| unknown_call(id))?;
            if call.ended().is_some_and(|ended| ended.end != CallEnd::Cancelled) {
                return Err(ApiError::new(Code::Conflict, format!("the call {id} has ended already")));
            }
            Ok(call)
        };
        self.owned(cancel).await
    }

    /// Calls that have not ended, of one namespace or of all that the caller may read. A page may be empty although
    /// there are more.
    pub(crate) async fn list_calls(
        &self,
        namespace: Option<&Label>,
        after: Option<InvocationId>,
        limit: usize,
    ) -> Result<CallPage, ApiError> {
        self.allow_list(namespace, Operation::ListCalls)?;
        let limit = if limit == 0 { MAX_PAGE } else { limit.min(MAX_PAGE) };
        let (calls, has_more) = self.deps.calls.list(after, limit).await?;
        let next = calls.last().map(|(id, _)| id.to_string()).filter(|_| has_more);
        let calls = calls.into_iter().map(|(id, call)| (id, StoredCall::Live(Box::new(call)))).collect();
        Ok(CallPage { calls: self.readable(calls, namespace), next })
    }

    /// Dead letters, in the same way.
    pub(crate) async fn dead_letters(&self, filter: &LetterFilter) -> Result<CallPage, ApiError> {
        self.allow_list(filter.namespace.as_ref(), Operation::ListCalls)?;
        let page = self.deps.calls.dead_letters(filter).await?;
        let letters = page.letters.into_iter().map(|(id, letter)| (id, StoredCall::Ended(Box::new(letter)))).collect();
        Ok(CallPage { calls: self.readable(letters, filter.namespace.as_ref()), next: page.next })
    }

    /// Sends dead letters again.
    pub(crate) async fn redrive(
        self: &Arc<Self>,
        filter: LetterFilter,
        per_second: Option<u32>,
    ) -> Result<LetterChange, ApiError> {
        let filter = self.find_owner(filter).await?;
        self.allow_letter_change("dead letters redrive", &filter)?;
        let calls = Arc::clone(&self.deps.calls);
        self.owned(async move { Ok(calls.redrive(&filter, per_second, MAX_CHANGED_LETTERS).await?) }).await
    }

    /// Deletes dead letters.
    pub(crate) async fn purge(self: &Arc<Self>, filter: LetterFilter) -> Result<LetterChange, ApiError> {
        let filter = self.find_owner(filter).await?;
        self.allow_letter_change("dead letters purge", &filter)?;
        let calls = Arc::clone(&self.deps.calls);
        self.owned(async move { Ok(calls.purge(&filter, MAX_CHANGED_LETTERS).await?) }).await
    }

    /// Stops the asynchronous calls of a function from beginning, or lets them begin again.
    pub(crate) async fn set_calls_paused(
        self: &Arc<Self>,
        function: FunctionName,
        is_paused: bool,
    ) -> Result<(), ApiError> {
        let change = if is_paused { "calls pause" } else { "calls resume" };
        let FunctionName { namespace, name } = &function;
        audit::about(AuditedChange::new(change, format_args!("{namespace}/{name}"), None));
        self.allow(Some(namespace), Operation::ChangeQueue)?;
        self.find(&function, false).await?;
        let calls = Arc::clone(&self.deps.calls);
        self.set_while_awaited(async move { Ok(calls.set_paused(&function, is_paused).await?) }).await
    }

    /// Whether the asynchronous calls of a function are paused.
    pub(crate) async fn are_calls_paused(&self, function: &FunctionName) -> Result<bool, ApiError> {
        self.allow(Some(&function.namespace), Operation::ListCalls)?;
        self.find(function, false).await?;
        Ok(self.deps.calls.is_paused(function).await?)
    }

    /// The calls of a function that wait or run, in all and per key, and how long they will take.
    pub(crate) async fn backlog(&self, function: &FunctionName) -> Result<(Backlog, Option<DrainEstimate>), ApiError> {
        self.allow(Some(&function.namespace), Operation::ListCalls)?;
        self.find(function, false).await?;
        let backlog = self.deps.calls.backlog(function).await?;
        let drain = if backlog.calls > 0 { self.drain_estimate(function).await } else { None };
        Ok((backlog, drain))
    }

    /// The keys with which receivers check the callbacks of a namespace.
    pub(crate) fn callback_keys(&self, namespace: &Label) -> Result<Vec<String>, ApiError> {
        self.allow(Some(namespace), Operation::ReadCallbackKeys)?;
        Ok(self.deps.calls.verification_keys(namespace))
    }

    fn readable(
        &self,
        mut calls: Vec<(InvocationId, StoredCall)>,
        namespace: Option<&Label>,
    ) -> Vec<(InvocationId, StoredCall)> {
        calls.retain(|(_, call)| {
            let owner = &call.record().function.namespace;
            namespace.is_none_or(|wanted| wanted == owner) && self.may(Some(owner), Operation::ListCalls)
        });
        calls
    }

    /// Adds the function of a single dead letter, so that the permission for its namespace is enough.
    async fn find_owner(&self, filter: LetterFilter) -> Result<LetterFilter, ApiError> {
        self.allow_somewhere(Operation::ChangeQueue)?;
        let Some(id) = filter.id.filter(|_| filter.namespace.is_none()) else { return Ok(filter) };
        let call = self.deps.calls.find(id).await?.ok_or_else(|| unknown_call(id))?;
        let FunctionName { namespace, name } = call.record().function.clone();
        Ok(LetterFilter { namespace: Some(namespace), function: Some(name), ..filter })
    }

    /// Refuses if the caller may not change these dead letters. Without a namespace, all of them are meant.
    fn allow_letter_change(&self, change: &'static str, filter: &LetterFilter) -> Result<(), ApiError> {
        let text = |label: &Option<Label>| label.as_ref().map_or("*", Label::as_str).to_owned();
        let on = format!("{}/{}", text(&filter.namespace), text(&filter.function));
        audit::about(AuditedChange::new(change, on, None));
        self.allow(filter.namespace.as_ref(), Operation::ChangeQueue)
    }
}

fn unknown_call(id: InvocationId) -> ApiError {
    ApiError::new(Code::NotFound, format!("there is no asynchronous call {id}, or it ended too long ago"))
}
