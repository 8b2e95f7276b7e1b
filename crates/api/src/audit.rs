//! Records who changed what, or tried to. The audit log is written before the client gets its response.
//!
//! A change has two records, one before it begins and one when it has ended, so that no change takes effect unlogged,
//! whatever happens to the client, the node or its disk. A request that is refused before it begins has one record.
//! The contents come from two places: [`record_refusals`] knows the request, and the operations add what they change.

use std::{
    net::IpAddr,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use axum::{extract::Request, response::Response};
use onrush_server::PeerAddress;
use onrush_types::{Code, RequestId, Revision};
use tracing::error;

pub(crate) use crate::audit_log::{change::AuditedChange, record::AuditRecord};
use crate::{
    Api, ApiError,
    audit_log::{
        AuditContext, AuditDetails, WriteError, change,
        record::{self, BEGUN, DONE},
    },
};

tokio::task_local! {
    static CONTEXT: Arc<AuditContext>;
}

impl AuditContext {
    fn new(request: &Request) -> Arc<Self> {
        let from = request.extensions().get().map(|PeerAddress(address)| address.ip().to_canonical());
        let request_line = change::request_line(request.method(), request.uri().path());
        Arc::new(Self { from, request_line, details: Mutex::default() })
    }

    /// The context of the request that this task handles.
    fn current() -> Arc<Self> {
        CONTEXT.try_with(Arc::clone).unwrap_or_default()
    }

    fn details(&self) -> MutexGuard<'_, AuditDetails> {
        self.details.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The address of the client that sent the current request.
pub(crate) fn client_address() -> Option<IpAddr> {
    AuditContext::current().from
}

/// Records the authenticated caller of the current request in the audit log.
pub fn set_principal(principal: String) {
    AuditContext::current().details().principal = Some(principal);
}

/// The authenticated caller of the current request.
pub(crate) fn principal() -> Option<String> {
    AuditContext::current().details().principal.clone()
}

/// Whether the caller is authenticated.
pub(crate) fn is_authenticated() -> bool {
    AuditContext::current().details().principal.is_some()
}

/// Records the identity that the caller claims without proof.
pub(crate) fn set_claimed_identity(identity: String) {
    AuditContext::current().details().claimed_identity = Some(identity);
}

/// Records what the request is about to change. Called before the permission check, so that refusals contain it too.
pub(crate) fn about(change: AuditedChange) {
    AuditContext::current().details().change = Some(change);
}

/// Records the revision of the completed change.
pub(crate) fn set_revision(revision: Revision) {
    AuditContext::current().details().revision = Some(revision);
}

/// Records that the change was refused, for an operation that returns the response to the client instead of an error.
pub(crate) fn set_refusal(code: Code) {
    AuditContext::current().details().refusal = Some(code);
}

/// Middleware: records requests that wanted to change something and were refused before the change began.
pub(crate) async fn record_refusals<F: Future<Output = Response>>(
    api: &Api,
    request: Request,
    next: impl FnOnce(Request) -> F,
) -> Response {
    let context = AuditContext::new(&request);
    let is_change = change::is_change(request.method(), request.uri().path(), api.deps.frontends.is_call);
    let response = CONTEXT.scope(Arc::clone(&context), next(request)).await;
    if is_change && !context.details().is_recorded {
        api.record_refusal(&context, record::outcome(&response)).await;
    }
    response
}

/// Runs work that continues after the response began; its outcome is recorded when it has ended.
pub(crate) fn continue_after_response<T>(
    api: Arc<Api>,
    work: impl Future<Output = Result<T, ApiError>>,
) -> impl Future<Output = Result<T, ApiError>> {
    let context = AuditContext::current();
    context.details().is_recorded = true;
    CONTEXT.scope(Arc::clone(&context), async move {
        context.details().is_recorded = false;
        let outcome = work.await;
        if !context.details().is_recorded {
            api.record_refusal(&context, outcome.as_ref().map_or_else(|error| error.code.name(), |_| DONE)).await;
        }
        outcome
    })
}

impl Api {
    /// Runs a change between its two records. If the first one cannot be written, the change does not begin.
    pub(crate) fn run_recorded<T, W: Future<Output = Result<T, ApiError>>>(
        self: &Arc<Self>,
        work: W,
    ) -> impl Future<Output = Result<T, ApiError>> + use<T, W> {
        let api = Arc::clone(self);
        let context = AuditContext::current();
        CONTEXT.scope(Arc::clone(&context), async move {
            let id = RequestId::new().to_string();
            context.details().is_recorded = true;
            context.details().revision = None;
            let begun = api.write_record(&context, Some(&id), BEGUN).await;
            begun.or_else(|error| api.check_unlogged_allowed(&error))?;
            if api.deps.audit.has_failed_flush()
                && let Err(error) = api.flush_audit_log().await
                && let Err(refused) = api.check_unlogged_allowed(&error)
            {
                drop(api.write_record(&context, Some(&id), refused.code.name()).await);
                return Err(refused);
            }
            // A flush takes as long as the change, so they run concurrently. If the flush fails, the next change does
            // not begin before one succeeds.
            let (outcome, _) = tokio::join!(work, api.flush_audit_log());
            let refusal = outcome.as_ref().err().map(|error| error.code).or(context.details().refusal);
            let name = refusal.map_or(DONE, Code::name);
            // The first record is in the log already, so a failure here does not matter to the client.
            drop(api.write_record(&context, Some(&id), name).await);
            outcome
        })
    }

    /// Records the outcome of the current request, unless a change has been recorded for it.
    pub(crate) fn record_response(&self, response: &Response) -> impl Future<Output = ()> + use<'_> {
        let context = AuditContext::current();
        let outcome = record::outcome(response);
        async move {
            if !context.details().is_recorded {
                self.record_refusal(&context, outcome).await;
            }
        }
    }

    /// Runs a part of the current change between two records of its own.
    pub(crate) async fn record_part<T>(
        &self,
        change: AuditedChange,
        work: impl Future<Output = Result<T, ApiError>>,
    ) -> Result<T, ApiError> {
        let whole = AuditContext::current();
        let details = Mutex::new(AuditDetails { change: Some(change), ..whole.details().clone() });
        let context = AuditContext { from: whole.from, request_line: whole.request_line.clone(), details };
        let id = RequestId::new().to_string();
        self.write_record(&context, Some(&id), BEGUN).await.or_else(|error| self.check_unlogged_allowed(&error))?;

        let outcome = work.await;
        let name = outcome.as_ref().map_or_else(|error| error.code.name(), |_| DONE);
        drop(self.write_record(&context, Some(&id), name).await);
        outcome
    }

    /// Records an operation that changes nothing but must not go unlogged, before it begins.
    pub(crate) async fn record_before(&self) -> Result<(), ApiError> {
        let context = AuditContext::current();
        context.details().is_recorded = true;
        let mut written = self.write_record(&context, None, DONE).await;
        if written.is_ok() {
            written = self.flush_audit_log().await;
        }
        written.or_else(|error| self.check_unlogged_allowed(&error))
    }

    /// Refuses if the settings require the audit log, which could not be written.
    fn check_unlogged_allowed(&self, error: &WriteError) -> Result<(), ApiError> {
        if !self.config.audit.required {
            return Ok(());
        }
        let why = format!(
            "node {} cannot write its audit log and refuses changes without it: {error}. Free disk space there, or use \
             another node",
            self.deps.node
        );
        Err(ApiError::new(Code::Unavailable, why))
    }

    async fn flush_audit_log(&self) -> Result<(), WriteError> {
        self.deps.audit.flush().await.inspect_err(|error| error!(%error, "cannot flush the audit log"))
    }

    /// A request stays refused even if that cannot be recorded.
    async fn record_refusal(&self, context: &AuditContext, outcome: &str) {
        context.details().is_recorded = true;
        drop(self.write_record(context, None, outcome).await);
    }

    async fn write_record(&self, context: &AuditContext, id: Option<&str>, outcome: &str) -> Result<(), WriteError> {
        let details = context.details().clone();
        let at_ms = self.deps.clock.now_ms();
        let record = AuditRecord::new(at_ms, self.deps.node.as_str(), context, &details, id, outcome);
        let written = self.deps.audit.write(&record).await;
        written.inspect_err(|error| error!(%error, ?record, "cannot write the audit log"))
    }
}

#[cfg(test)]
mod tests;
