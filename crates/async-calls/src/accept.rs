//! Accepts calls: validates them, and replicates them to a majority before the client gets a response.

use std::time::Duration;

use http::{Request, uri::PathAndQuery};
use onrush_invoke::{Body, EventCall, headers::depth::check_depth};
use onrush_kv::{Change, Conflict, StoreError, Write};
use onrush_types::{Code, CodedError, Digest, FunctionName, FunctionRef, InvocationId, Qualifier, to_millis};
use sha2::{Digest as _, Sha256};

use crate::{
    CallOptions, CallQueue, FlowKey, IdempotencyKey,
    bodies::{BodyName, BodyPart, store_body},
    changes::{PreparedCall, accept_writes},
    metrics,
    options::remove_client_headers,
    record::{CallPolicy, CallRecord, IMMEDIATELY, OrderPosition, StoredBody, StoredRequest, Target, store_headers},
    rows::ticket_key,
};

/// A call that a client submits.
#[derive(Debug)]
pub struct NewCall {
    /// Must be unique.
    pub id: InvocationId,
    /// The qualifier is resolved to a version for each attempt.
    pub function: FunctionRef,
    /// The request as the function sees it. Its URI is absolute.
    pub request: Request<Body>,
    /// Set if the body is an event.
    pub event: Option<Box<EventCall>>,
    /// Per-call options, which override the function's settings.
    pub options: CallOptions,
}

impl CallQueue {
    /// Accepts a call, which then survives the loss of any one node. Returns the call's id or, if its idempotency key
    /// is already in use, the id of the first call.
    ///
    /// # Errors
    /// The call was refused. After `outcome_unknown` it may have been accepted, so retry with an idempotency key.
    pub async fn accept(&self, new: NewCall) -> Result<InvocationId, CodedError> {
        check_depth(new.options.depth)?;
        self.accept_with_key_time(new, self.config.keep_keys).await
    }

    /// Like [`Self::accept`], for a client that may read only its own results. Also returns whether the call is
    /// known to be the client's.
    ///
    /// # Errors
    /// As for [`Self::accept`].
    pub async fn accept_with_ownership(&self, new: NewCall) -> Result<(InvocationId, bool), CodedError> {
        let new_id = new.id;
        let key = new.options.key_of_call(&new.function.function, self.config.keep_keys);
        let id = self.accept(new).await?;
        let is_own = match key {
            Some(key) if id != new_id => self.was_used_by_caller(key).await,
            Some(_) | None => true,
        };
        Ok((id, is_own))
    }

    /// Like [`Self::accept`], but skips the depth check and keeps the idempotency key for `keep`.
    pub(crate) async fn accept_with_key_time(&self, new: NewCall, keep: Duration) -> Result<InvocationId, CodedError> {
        let NewCall { id, function, request, event, options } = new;
        let policy = self.policy_of(&function, &options, event.is_some())?;
        let FunctionRef { function, qualifier } = function;

        let key = options.key_of_call(&function, keep);
        self.admit_call(&function, key.as_ref()).await?;
        if let Some(url) = &options.callback {
            self.deps.callbacks.check(url).await?;
        }

        let accepted_ms = self.deps.clock.now_ms();
        let due_ms = match options.delay.is_zero() {
            true => IMMEDIATELY,
            false => accepted_ms.saturating_add(to_millis(options.delay)),
        };
        let keep_ms = policy.max_age_ms.saturating_add(to_millis(self.config.keep_dead_letters));
        let name = BodyName { namespace: function.namespace.clone(), id, part: BodyPart::Request };

        let (mut head, body) = request.into_parts();
        remove_client_headers(&mut head.headers);
        let expires_ms = accepted_ms.saturating_add(keep_ms);
        let body = store_body(&self.deps.bodies, &name, body, self.config.max_body.0, expires_ms).await;

        let request = StoredRequest {
            method: head.method.to_string(),
            uri: head.uri.to_string(),
            headers: store_headers(&head.headers),
            event_arn: event.map(|event| event.arn),
            body: body.map_err(to_coded_error)?,
        };

        let path = head.uri.path_and_query().map_or("/", PathAndQuery::as_str);
        let keyed = key.map(|key| (key, digest_request(&request, path, &qualifier, &options.cookies)));
        let order = match options.order_key {
            Some(key) => Some(OrderPosition {
                key: hash_text(&["order", &function.to_string(), &key]),
                ticket: self.take_ticket().await.map_err(to_coded_error)?,
            }),
            None => None,
        };

        let call = CallRecord {
            bytes: request.stored_bytes(),
            function,
            target: Target::Function(qualifier),
            policy,
            accepted_ms,
            due_ms,
            lease: None,
            attempts: 0,
            refusals: 0,
            order,
            depth: options.depth,
            history: Vec::new(),
        };
        self.store_new(PreparedCall::new(id, call, request), keyed).await
    }

    /// Refuses a call if its function or namespace is out of space, unless its idempotency key is already in use.
    pub(crate) async fn admit_call(
        &self,
        function: &FunctionName,
        key: Option<&IdempotencyKey>,
    ) -> Result<(), CodedError> {
        self.unless_duplicate(self.usage.check(function), key).await?;
        self.admit(&function.namespace, key).await
    }

    /// `keyed` is the idempotency key with the digest of the request.
    async fn store_new(
        &self,
        mut prepared: PreparedCall,
        keyed: Option<(IdempotencyKey, Digest)>,
    ) -> Result<InvocationId, CodedError> {
        let id = prepared.id;
        if let Some((key, digest)) = &keyed {
            prepared.key_claim = self.claim_key(key, id, digest);
        }

        let accepted = self.write_new(&prepared, keyed.as_ref()).await;
        match &accepted {
            Ok(accepted) if *accepted == id => metrics::count_accepted(),
            // The call may have been accepted. A client that retries with its key gets this call.
            Err(error) if may_have_written(error.code) => {}
            Ok(_) | Err(_) => self.delete_request_body(&prepared.call.function, id, &prepared.request.body).await,
        }
        accepted
    }

    /// The function's settings with the client's overrides. Fails if the function or version does not exist.
    fn policy_of(
        &self,
        function: &FunctionRef,
        options: &CallOptions,
        is_event: bool,
    ) -> Result<CallPolicy, CodedError> {
        let catalog = self.deps.catalog.borrow();
        let known = catalog.functions.get(&function.function);
        let version = known.and_then(|known| known.reachable(&function.qualifier).into_iter().next_back());
        let version = version.ok_or_else(|| CodedError {
            code: Code::NotFound,
            why: format!("there is no function {} with version or alias {}", function.function, function.qualifier),
        })?;

        let mut policy = self.config.call_policy(&version.spec.async_policy, &options.policy);
        policy.max_age_ms = policy.max_age_ms.saturating_add(to_millis(options.delay));
        policy.flow = options.key.clone().map(FlowKey::Client);

        Ok(CallPolicy { is_event, callback: options.callback.clone(), ..policy })
    }

    /// Returns a ticket that is higher than the ticket of every call acknowledged so far.
    pub(crate) async fn take_ticket(&self) -> Result<u64, StoreError> {
        let next = Write::new(ticket_key(), Change::Add { amount: 1, expires_ms: None });
        let counters = self.writer.write(vec![next]).await?;
        Ok(counters.first().and_then(|ticket| u64::try_from(*ticket).ok()).unwrap_or_default())
    }

    async fn write_new(
        &self,
        prepared: &PreparedCall,
        keyed: Option<&(IdempotencyKey, Digest)>,
    ) -> Result<InvocationId, CodedError> {
        let writes = || accept_writes(prepared, &self.config.retention());
        match self.write_admitted(&prepared.call.function.namespace, writes).await {
            Ok(counters) => {
                self.usage.record(&prepared.call.function, &counters);
                Ok(prepared.id)
            }
            Err(StoreError::Conflict(Conflict { key: row, .. })) => match keyed {
                Some((key, digest)) if key.has_row(&row) => self.find_first(key, digest).await,
                // This write, or a schedule's write, was applied before.
                Some(_) | None => Ok(prepared.id),
            },
            Err(error) if error.code() == Code::TooLarge => {
                let why = "the queue for asynchronous calls is full; try again later ([tune.calls] total-bytes)";
                Err(CodedError { code: Code::Overloaded, why: why.to_owned() })
            }
            Err(error) => Err(to_coded_error(error)),
        }
    }

    /// Deletes the large body of a request that is no longer needed. If that fails, it expires.
    pub(crate) async fn delete_request_body(&self, function: &FunctionName, id: InvocationId, body: &StoredBody) {
        if matches!(body, StoredBody::Object(_)) {
            self.delete_bodies(&[BodyName { namespace: function.namespace.clone(), id, part: BodyPart::Request }])
                .await;
        }
    }
}

/// Whether a write that failed with this code may have taken effect.
pub(crate) const fn may_have_written(code: Code) -> bool {
    matches!(code, Code::OutcomeUnknown | Code::DeadlineExceeded | Code::Internal)
}

pub(crate) fn to_coded_error(error: StoreError) -> CodedError {
    CodedError { code: error.code(), why: error.to_string() }
}

/// The first 16 bytes of a SHA-256 over `parts`, in hexadecimal.
pub(crate) fn hash_text(parts: &[&str]) -> String {
    let mut hash = Sha256::new();
    for part in parts {
        hash.update(part.as_bytes());
        hash.update([0_u8]);
    }
    let digest: [u8; 32] = hash.finalize().into();
    digest.iter().take(16).map(|byte| format!("{byte:02x}")).collect()
}

/// Identifies a request. Ignores other headers, which proxies change, and the host, which differs between nodes.
fn digest_request(request: &StoredRequest, path: &str, qualifier: &Qualifier, cookies: &str) -> Digest {
    let mut hash = Sha256::new();
    if !cookies.is_empty() {
        hash.update(hash_text(&["cookies", cookies]));
    }
    for part in [request.method.as_str(), path, qualifier.to_string().as_str()] {
        hash.update(part.as_bytes());
        hash.update([0_u8]);
    }
    match &request.body {
        StoredBody::Inline(bytes) => hash.update(bytes),
        StoredBody::Object(large) => hash.update(large.digest.0),
        StoredBody::TooLarge => {}
    }
    Digest(hash.finalize().into())
}
