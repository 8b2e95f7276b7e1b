//! Authentication and authorization. A private cluster forbids everything that no token allows.
//!
//! The caller is stored in the request's task, as its tracing span is, so that operations check permissions in the
//! same way for gRPC, REST and the other APIs. Work that continues after the client has gone runs as the platform; it
//! was authorized before it began.

mod authorized_stream; // streams that end when the token does
mod challenge; // how a client can authenticate
mod operation; // the permission of each operation

use std::sync::Arc;

use axum::{
    extract::Request,
    response::{IntoResponse as _, Response},
};
use http::{HeaderMap, Uri, header};
use onrush_catalog::Command;
use onrush_server::Unauthenticated;
use onrush_trust::{Principal, Token, TokenKind, extract_token};
use onrush_types::{ACME_NAMESPACE, Code, DEFAULT_NAMESPACE, Label};

use self::challenge::Challenge;
pub use self::operation::Operation;
pub(crate) use self::operation::Requirement;
use crate::{Api, ApiError, audit};

tokio::task_local! {
    static CALLER: Caller;
    /// The cluster token that has authorized a change which runs as the platform.
    static AUTHOR: Option<Arc<str>>;
}

/// The sender of a request. Not `Debug`, because it contains the client's token.
#[derive(Clone)]
pub(crate) enum Caller {
    /// The node itself, for a request that was authorized before.
    Platform,
    /// An authenticated client and its credentials.
    Client { principal: Principal, credentials: Arc<str> },
    /// A client of a [`SignedApi`](crate::frontend::SignedApi), which checks the signature.
    Signed,
    /// A client without credentials.
    Anonymous,
}

impl Caller {
    fn may(&self, namespace: Option<&Label>, operation: Operation) -> bool {
        let (namespace, permission) = match operation.requirement() {
            Requirement::Public => return true,
            Requirement::AnyToken => return !matches!(self, Self::Anonymous),
            Requirement::InNamespace(permission) => (namespace, permission),
            Requirement::InCluster(permission) => (None, permission),
        };
        match self {
            Self::Platform => true,
            Self::Client { principal, .. } => principal.may(namespace, permission),
            Self::Signed => namespace.is_some_and(|namespace| namespace.as_str() == DEFAULT_NAMESPACE),
            Self::Anonymous => false,
        }
    }
}

/// The namespaces that a caller may read, also after its request was answered.
pub(crate) struct ReadAccess {
    /// `None` in a cluster without tokens.
    caller: Option<Caller>,
}

impl ReadAccess {
    pub(crate) fn includes(&self, namespace: &Label) -> bool {
        self.caller.as_ref().is_none_or(|caller| caller.may(Some(namespace), Operation::ReadFunctions))
    }
}

/// Middleware: authenticates the caller and stores it for the duration of the request.
pub(crate) async fn authenticate<F: Future<Output = Response>>(
    api: &Api,
    is_public: fn(&str) -> bool,
    request: Request,
    next: impl FnOnce(Request) -> F,
) -> Response {
    if api.deps.authority.is_none() {
        return next(request).await;
    }
    let is_grpc = crate::error::is_grpc(request.headers());
    let challenge = Challenge::new(request.headers());
    let mut response = match api.run_authenticated(is_public, request, next).await {
        Ok(response) => response,
        Err(error) if is_grpc => {
            let wait = error.retry_after();
            let mut response = tonic::Status::from(error).into_http();
            if let Some(wait) = wait {
                response.headers_mut().insert(header::RETRY_AFTER, wait.into());
            }
            response
        }
        Err(error) => error.into_response(),
    };
    challenge.add_to(&mut response);
    // When the server is full, it closes connections of unauthenticated clients first.
    if !audit::is_authenticated() {
        response.extensions_mut().insert(Unauthenticated);
    }
    response
}

/// Runs work that continues after the response began, with the permissions of the present caller.
pub(crate) fn as_caller<T>(
    api: Arc<Api>,
    work: impl Future<Output = Result<T, ApiError>>,
) -> impl Future<Output = Result<T, ApiError>> {
    CALLER.scope(CALLER.try_with(Clone::clone).unwrap_or(Caller::Anonymous), audit::continue_after_response(api, work))
}

/// Runs work that was authorized before it began.
pub(crate) fn as_platform<F: Future>(work: F) -> impl Future<Output = F::Output> {
    CALLER.scope(Caller::Platform, work)
}

/// Remembers the present caller's cluster token for [`Api::confirm_author`].
pub(crate) fn with_author<F: Future>(work: F) -> impl Future<Output = F::Output> {
    let author = CALLER.try_with(|caller| match caller {
        Caller::Client { principal, credentials } if !principal.is_oidc_user() => Some(Arc::clone(credentials)),
        Caller::Client { .. } | Caller::Platform | Caller::Signed | Caller::Anonymous => None,
    });
    AUTHOR.scope(author.ok().flatten(), work)
}

impl Api {
    /// Verifies the token of a change again, by the catalog of the majority. A node that was paused or cut off may not
    /// know yet that it is revoked.
    pub(crate) async fn confirm_author(&self) -> Result<(), ApiError> {
        let Ok(Some(token)) = AUTHOR.try_with(Clone::clone) else { return Ok(()) };
        let catalog = self.deps.store.fresh(self.config.commit_timeout).await?;
        self.deps.authenticator.authenticate(&catalog, &token, self.deps.clock.latest_ms())?;
        Ok(())
    }

    async fn run_authenticated<F: Future<Output = Response>>(
        &self,
        is_public: fn(&str) -> bool,
        request: Request,
        next: impl FnOnce(Request) -> F,
    ) -> Result<Response, ApiError> {
        let caller = self.find_caller(request.headers(), request.uri()).await?;
        match caller {
            // Refused before the body is read.
            Caller::Anonymous if !is_public(request.uri().path()) => Err(token_required()),
            Caller::Anonymous => self.anonymous_requests.run(CALLER.scope(Caller::Anonymous, next(request))).await,
            caller => Ok(CALLER.scope(caller, next(request)).await),
        }
    }

    async fn find_caller(&self, headers: &HeaderMap, uri: &Uri) -> Result<Caller, ApiError> {
        let unknown = |why: String| ApiError::new(Code::Unauthenticated, why);
        if let Some(api) = &self.deps.frontends.signed_api
            && (api.owns_path)(uri.path())
            && (api.is_signed)(uri, headers)
        {
            return api.refusal.map_or(Ok(Caller::Signed), |why| Err(unknown(why.to_owned())));
        }
        let Some(credentials) = headers.get(header::AUTHORIZATION) else { return Ok(Caller::Anonymous) };
        let credentials = credentials.to_str().map_err(|_| unknown("authorization: is not text".to_owned()))?;
        let text =
            extract_token(credentials).ok_or_else(|| unknown("authorization: expected `Bearer TOKEN`".to_owned()))?;
        if let Ok(token) = Token::parse(&text, TokenKind::Access) {
            self.token_catch_up.wait_for(&*self.deps.store, &token.name, token.secret.hash()).await;
        }
        let catalog = self.deps.store.watch().borrow().clone();
        let received = self.deps.authenticator.authenticate(&catalog, &text, self.deps.clock.latest_ms());
        let principal = received.inspect_err(|error| {
            if let Some(claims) = &error.claimed_identity {
                audit::set_claimed_identity(claims.clone());
            }
        })?;
        audit::set_principal(principal.to_string());
        self.deps.authenticator.check_rate(&principal)?;
        Ok(Caller::Client { principal, credentials: text.into() })
    }

    /// Refuses if the caller may not perform an operation in a namespace; none stands for the cluster, and for all
    /// namespaces.
    pub fn allow(&self, namespace: Option<&Label>, operation: Operation) -> Result<(), ApiError> {
        if self.may(namespace, operation) {
            return Ok(());
        }
        if is_reserved(namespace) {
            return Err(ApiError::new(
                Code::Forbidden,
                format!("the namespace {ACME_NAMESPACE} is reserved; use another"),
            ));
        }
        let (namespace, permission) = match operation.requirement() {
            Requirement::InNamespace(permission) if !is_anonymous() => (namespace, permission),
            Requirement::InCluster(permission) if !is_anonymous() => (None, permission),
            _ => return Err(token_required()),
        };
        let rule = format!("{}:{}", namespace.map_or("*", Label::as_str), permission.name());
        Err(ApiError::new(Code::Forbidden, format!("the token does not allow {rule}")))
    }

    /// Whether the caller may perform an operation; see [`Api::allow`].
    pub(crate) fn may(&self, namespace: Option<&Label>, operation: Operation) -> bool {
        let has_permission = || CALLER.try_with(|caller| caller.may(namespace, operation)).unwrap_or(false);
        !is_reserved(namespace) && (self.deps.authority.is_none() || has_permission())
    }

    /// Refuses if the caller may perform an operation in no namespace: for objects without one, such as uploads.
    pub(crate) fn allow_somewhere(&self, operation: Operation) -> Result<(), ApiError> {
        let Requirement::InNamespace(permission) = operation.requirement() else { return self.allow(None, operation) };
        let somewhere = CALLER.try_with(|caller| match caller {
            Caller::Client { principal, .. } => principal.may_somewhere(permission),
            Caller::Platform | Caller::Signed => true,
            Caller::Anonymous => false,
        });
        if self.deps.authority.is_none() || somewhere.unwrap_or(false) {
            return Ok(());
        }
        if is_anonymous() {
            return Err(token_required());
        }
        Err(ApiError::new(Code::Forbidden, format!("the token allows {} in no namespace", permission.name())))
    }

    /// Refuses a list of one namespace or, without one, of all namespaces in which the caller may see something.
    pub(crate) fn allow_list(&self, namespace: Option<&Label>, operation: Operation) -> Result<(), ApiError> {
        if namespace.is_some() { self.allow(namespace, operation) } else { self.allow_somewhere(operation) }
    }

    /// What the present caller may read.
    pub(crate) fn read_access(&self) -> ReadAccess {
        let caller = || CALLER.try_with(Clone::clone).unwrap_or(Caller::Anonymous);
        ReadAccess { caller: self.deps.authority.is_some().then(caller) }
    }

    /// Refuses if the caller may not execute a command.
    pub(crate) fn allow_change(&self, command: &Command) -> Result<(), ApiError> {
        let (operation, namespace) = Operation::of_command(command);
        self.allow(namespace, operation)
    }
}

/// A function in that namespace could read the private keys of certificates.
fn is_reserved(namespace: Option<&Label>) -> bool {
    namespace.is_some_and(|namespace| namespace.as_str() == ACME_NAMESPACE)
}

/// Whether an identity provider has authenticated the caller.
pub(crate) fn is_oidc_user() -> bool {
    let is_person = |caller: &Caller| matches!(caller, Caller::Client { principal, .. } if principal.is_oidc_user());
    CALLER.try_with(is_person).unwrap_or(false)
}

/// A name for the present client, the same in all its requests. None for the platform, and without tokens.
pub(crate) fn caller_identity() -> Option<String> {
    let identity = CALLER.try_with(|caller| match caller {
        Caller::Client { principal, .. } => Some(principal.to_string()),
        Caller::Signed => Some("signed".to_owned()),
        Caller::Platform | Caller::Anonymous => None,
    });
    identity.ok().flatten()
}

/// Who the idempotency keys of the present request belong to. The functions that may call a target share theirs.
pub(crate) fn idempotency_scope() -> String {
    let is_function = CALLER.try_with(|caller| matches!(caller, Caller::Platform)).unwrap_or(false);
    if is_function { "functions".to_owned() } else { caller_identity().unwrap_or_default() }
}

fn is_anonymous() -> bool {
    CALLER.try_with(|caller| matches!(caller, Caller::Anonymous)).unwrap_or(true)
}

fn token_required() -> ApiError {
    let why = "this cluster requires a token: --token or ONRUSH_TOKEN for `onrush`, `Authorization: Bearer TOKEN` for \
               other clients. The first token is in the file admin-token in the data directory of the first node, and \
               `onrush token reset` makes another on a node itself";
    ApiError::new(Code::Unauthenticated, why)
}

#[cfg(test)]
mod tests;
