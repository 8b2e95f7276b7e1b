//! What functions do below `$ONRUSH_STATE_URL` beside using stores: they call functions, queue calls, start workflows
//! and send signals. The caller's spec replaces a token; after that check, the handlers of REST do the work.
//!
//! | request | |
//! |---|---|
//! | `ANY functions/NAME[/PATH]` | a synchronous call |
//! | `GET assets/PATH` | one of the caller's own static files |
//! | `POST calls?function=NAME` | an asynchronous call |
//! | `GET calls/ID`, `GET calls/ID/result` | its state and its result; also the result of a run |
//! | `POST channels/NAME[/PATH]` | publishes an event |
//! | `POST pictures/OPTIONS`, `POST pictures/info` | a variant of the picture in the body; its format and size |
//! | `POST sql/NAME` | a statement or a transaction |
//! | `POST workflows/NAME/runs` | starts a run |
//! | `GET runs/ID`, `POST runs/ID/signals/NAME` | its state; a signal |

use std::sync::Arc;

use async_trait::async_trait;
use axum::{
    Router,
    body::Body as HttpBody,
    extract::{FromRequestParts as _, Request, State},
    response::{IntoResponse as _, Response},
    routing::{any, post},
};
use http::{Method, StatusCode, Uri, header};
use onrush_assets::{FileRequest, Requester, forwarded_prefix};
use onrush_async_calls::CallOptions;
use onrush_invoke::{Body, ParentCall, headers::depth::raise_depth};
use onrush_sql::Databases;
use onrush_store_api::{CallingFunction, Platform};
use onrush_types::{Code, DEFAULT_NAMESPACE, DatabaseName, EgressRule, FunctionName, FunctionRef, InvocationId, Label};

use crate::{
    Api, ApiError,
    access::as_platform,
    operations::{CallOrigin, CallRequest, acquire_permit},
    parse,
    rest::{
        async_calls::{self, StartQuery},
        calls::{request_body, run_call, run_call_from},
        channels::{self, CHANNELS},
        input::{PathParams, QueryParams},
        workflows,
    },
};

const FUNCTIONS: &str = "/v1/functions/";
const ASSETS: &str = "/v1/assets";
const PICTURES: &str = "/v1/pictures/";

#[async_trait]
impl Platform for Api {
    async fn answer(
        self: Arc<Self>,
        caller: &CallingFunction,
        parent: ParentCall,
        mut request: http::Request<Body>,
    ) -> http::Response<Body> {
        if Databases::owns_path(request.uri().path()) {
            return self.deps.databases.answer_function(&caller.name, &caller.spec, &parent, request).await;
        }
        if let Some(pictures) = &self.deps.pictures
            && let Some(path) = request.uri().path().strip_prefix(PICTURES).map(str::to_owned)
        {
            let response = Box::pin(pictures.answer_function(&caller.name, &caller.spec, &path, request)).await;
            return response.unwrap_or_else(|error| {
                let mut response = ApiError::new(error.code, error.message().to_owned()).into_response();
                let wait = error.retry_after.map(|wait| (header::RETRY_AFTER, wait.as_secs().max(1).into()));
                response.headers_mut().extend(wait);
                response.map(request_body)
            });
        }
        parent.propagate(request.headers_mut());
        let session = FunctionSession { api: self, caller, parent };
        // Boxed, because it would enlarge the future of each SQL request.
        let response = Box::pin(as_platform(session.route(request.map(HttpBody::new)))).await;
        response.unwrap_or_else(ApiError::into_response).map(request_body)
    }
}

/// One request of a function.
struct FunctionSession<'a> {
    api: Arc<Api>,
    caller: &'a CallingFunction,
    parent: ParentCall,
}

impl FunctionSession<'_> {
    async fn route(&self, request: Request) -> Result<Response, ApiError> {
        if request.uri().path().starts_with(FUNCTIONS) {
            return self.call(request).await;
        }
        if request.uri().path().starts_with(CHANNELS) {
            return Box::pin(channels::answer_function(&self.api, self.caller, request)).await;
        }
        if request.uri().path().starts_with(ASSETS) {
            return Box::pin(self.serve_file(request)).await;
        }

        let path = request.uri().path().to_owned();
        let segments: Vec<_> = path.trim_start_matches("/v1/").split('/').collect();
        let api = State(Arc::clone(&self.api));
        match (request.method().clone(), segments.as_slice()) {
            (Method::POST, ["calls"]) => Box::pin(self.queue(request)).await,
            (Method::GET, ["calls", id]) => {
                self.check_id(id).await?;
                Ok(async_calls::describe_call(api, PathParams((*id).to_owned())).await?.into_response())
            }
            (Method::GET, ["calls", id, "result"]) => {
                self.check_id(id).await?;
                let query = QueryParams::from_request_parts(&mut request.into_parts().0, &()).await?;
                Box::pin(async_calls::get_result(api, PathParams((*id).to_owned()), query)).await
            }
            (Method::POST, ["workflows", name, "runs"]) => {
                let workflow = FunctionRef::parse_in(name, self.namespace()).map_err(invalid_name)?.function;
                self.check_listed("workflows", &self.caller.spec.workflows, &workflow)?;
                let name = PathParams((workflow.namespace.to_string(), workflow.name.to_string()));
                Box::pin(workflows::start_run(api, name, request)).await
            }
            (Method::GET, ["runs", id]) => {
                self.check_run(id).await?;
                Ok(workflows::describe_run(api, PathParams((*id).to_owned())).await?.into_response())
            }
            (Method::POST, ["runs", id, "signals", name]) => {
                let id = self.check_run(id).await?;
                Box::pin(self.api.deps.workflows.signal(id, workflows::read_signal(name, request)?)).await?;
                Ok(StatusCode::NO_CONTENT.into_response())
            }
            (method, _) => Err(ApiError::new(
                Code::NotFound,
                format!(
                    "unknown request {method} {path}: expected functions/NAME, POST calls?function=NAME, GET \
                     calls/ID/result, POST workflows/NAME/runs or POST runs/ID/signals/NAME"
                ),
            )),
        }
    }

    const fn namespace(&self) -> &Label {
        &self.caller.name.namespace
    }

    async fn call(&self, request: Request) -> Result<Response, ApiError> {
        let (target, mut call) = read_call(request, self.namespace())?;
        self.check_listed("calls", &self.caller.spec.calls, &target.function)?;
        // A call from outside has the depth 0, which would not count as a chain.
        raise_depth(&mut call.headers, 1);
        // A streamed response may outlast its deadline.
        let deadline = self.parent.deadline.filter(|_| !self.caller.spec.limits.streaming);
        let origin =
            CallOrigin { function: self.caller.name.name.clone(), deadline, is_in_attempt: self.parent.is_in_attempt };
        Ok(run_call_from(Some(origin), &self.api, InvocationId::new(), &target, call).await)
    }

    async fn serve_file(&self, request: Request) -> Result<Response, ApiError> {
        let no_files = || ApiError::new(Code::Forbidden, "the function has no static files: set `assets`");
        let archive = self.caller.spec.assets.ok_or_else(no_files)?;
        let (parts, _) = request.into_parts();
        let path = parts.uri.path().strip_prefix(ASSETS).filter(|path| !path.is_empty()).unwrap_or("/");

        let request = FileRequest {
            function: &self.caller.name,
            archive,
            requester: Requester::Function,
            parts: &parts,
            path,
            prefix: Some(forwarded_prefix(&parts)),
        };
        let response = self.api.deps.assets.respond(request).await;
        let response = response.map_err(|error| ApiError::new(error.code, error.message().to_owned()))?;
        Ok(response.ok_or_else(no_files)?.map(HttpBody::new))
    }

    async fn queue(&self, request: Request) -> Result<Response, ApiError> {
        let (mut head, body) = request.into_parts();
        let QueryParams(mut query) = QueryParams::<StartQuery>::from_request_parts(&mut head, &()).await?;
        let FunctionRef { function, qualifier } =
            FunctionRef::parse_in(&query.function, self.namespace()).map_err(invalid_name)?;
        self.check_listed("calls", &self.caller.spec.calls, &function)?;
        if let Some(url) = CallOptions::from_headers(&head.headers)?.callback {
            self.check_callback(&url)?;
        }

        query.function = format!("{function}@{qualifier}");
        head.extensions.insert(async_calls::SentByFunction);
        let request = Request::from_parts(head, body);
        async_calls::start_call(State(Arc::clone(&self.api)), QueryParams(query), request).await
    }

    /// A callback would otherwise send data to a host that the function may not reach.
    fn check_callback(&self, url: &str) -> Result<(), ApiError> {
        let is_allowed = |uri: Uri| {
            let is_https = uri.scheme_str() == Some("https");
            let port = uri.port_u16().unwrap_or(if is_https { 443 } else { 80 });
            let mut rules = self.caller.spec.egress.iter().filter_map(|entry| EgressRule::parse_http(entry).ok());
            uri.host().is_some_and(|host| rules.any(|rule| rule.allows(is_https, host, port)))
        };
        if url.parse().is_ok_and(is_allowed) {
            return Ok(());
        }
        Err(ApiError::new(Code::Forbidden, "x-callback-url: its host is not in the function's `egress`"))
    }

    /// `key` is the setting with the list `names`.
    fn check_listed(&self, key: &str, names: &[String], target: &FunctionName) -> Result<(), ApiError> {
        if target.namespace != *self.namespace() {
            return Err(ApiError::new(Code::Forbidden, "a function can use only what is in its own namespace"));
        }
        if names.iter().any(|name| name == target.name.as_str()) {
            return Ok(());
        }
        let why = format!("{} may not use {}: add it to the function's `{key}`", self.caller.name.name, target.name);
        Err(ApiError::new(Code::Forbidden, why))
    }

    /// Refuses the id of a call or a run whose function or workflow is not listed.
    async fn check_id(&self, text: &str) -> Result<(), ApiError> {
        let id = parse::call_id(text)?;
        match self.api.deps.calls.find(id).await? {
            Some(call) => self.check_listed("calls", &self.caller.spec.calls, &call.record().function),
            None => self.check_run(text).await.map(drop).map_err(|error| match error.code {
                Code::NotFound => {
                    ApiError::new(Code::NotFound, format!("there is no call or run {id}, or it ended too long ago"))
                }
                _ => error,
            }),
        }
    }

    async fn check_run(&self, text: &str) -> Result<InvocationId, ApiError> {
        let id = parse::call_id(text)?;
        let workflow = self.api.deps.workflows.find(id).await?.workflow;
        self.check_listed(
            "workflows",
            &self.caller.spec.workflows,
            &FunctionName::new(workflow.namespace, workflow.name),
        )?;
        Ok(id)
    }
}

fn invalid_name(error: impl std::fmt::Display) -> ApiError {
    ApiError::bad_request(format!("invalid name: {error}"))
}

/// Reads a request to `/v1/functions/NAME[/PATH]`.
fn read_call(request: Request, namespace: &Label) -> Result<(FunctionRef, CallRequest), ApiError> {
    let (mut head, body) = request.into_parts();
    let rest = head.uri.path().strip_prefix(FUNCTIONS).unwrap_or_default();
    let (name, path) = rest.split_once('/').unwrap_or((rest, ""));
    let target = FunctionRef::parse_in(&name.replace("%40", "@"), namespace).map_err(invalid_name)?;
    let path = head.uri.query().map_or_else(|| format!("/{path}"), |query| format!("/{path}?{query}"));

    // The host of this API, not of the function.
    head.headers.remove(header::HOST);
    Ok((
        target,
        CallRequest { method: head.method, path, headers: head.headers, body: request_body(body), event: None },
    ))
}

/// The paths of `$ONRUSH_STATE_URL` that REST lacks, with the usual permissions. With them, a function's code also runs
/// outside of the cluster, against `http://NODE:7070/v1`.
pub(crate) fn router() -> Router<Arc<Api>> {
    let call = |State(api): State<Arc<Api>>, request: Request| async move {
        let (target, call) = read_call(request, &Label::default_namespace())?;
        Ok::<_, ApiError>(run_call(&api, InvocationId::new(), &target, call).await)
    };
    let start_run = |api: State<Arc<Api>>, PathParams(name): PathParams<String>, request: Request| async move {
        let (name, namespace) = name.split_once('.').unwrap_or((&name, DEFAULT_NAMESPACE));
        workflows::start_run(api, PathParams((namespace.to_owned(), name.to_owned())), request).await
    };
    Router::new()
        .route("/v1/functions/{*target}", any(call))
        .route("/v1/workflows/{name}/runs", post(start_run))
        .route("/v1/sql/{name}", post(run_sql))
}

async fn run_sql(
    State(api): State<Arc<Api>>,
    PathParams(name): PathParams<String>,
    request: Request,
) -> Result<Response, ApiError> {
    let name = DatabaseName::parse_in(&name, &Label::default_namespace()).map_err(invalid_name)?;
    api.allow_database_change("db query", &name)?;
    let _permit = acquire_permit(&api.queries, "queries")?;
    let answer = api.deps.databases.answer_operator(&name, request.map(request_body));
    Ok(Box::pin(answer).await.map(HttpBody::new))
}
