//! The cluster's state for the programs of one function: the HTTP interface of `onrush_store_api` below `/v1`.

use std::{pin::pin, sync::Arc, time::Duration};

use http::{Request, Response, StatusCode};
use http_body_util::BodyExt as _;
use onrush_invoke::{Body, BodyError, Deadline, ParentCall, headers::depth::raise_depth};
use onrush_runtime::{Artifact, CallLife, GuestLog, RunningStep, StepEnd, StepName};
use onrush_server::IncomingBody;
use onrush_store_api::{ClusterState, HeldBodies, PlatformAccess, StateAccess, StoreScope};
use onrush_types::Code;

use crate::{
    pool::RequestOwner,
    runtime_api_session::RuntimeApiSession,
    script::{self, CallTokens},
};

/// How long a held body outlasts the deadline of its call. It is left over if the caller has gone before the reply.
const HELD_BODY_GRACE: Duration = Duration::from_secs(30);

/// What the programs of a function may use: the stores, functions and workflows that it lists, in its own namespace.
#[derive(Clone)]
pub(crate) struct ProgramAccess {
    stores: StateAccess,
    platform: PlatformAccess,
    log: Arc<dyn GuestLog>,
}

/// Answers the requests of one process.
pub(crate) struct StateApi {
    pub(crate) access: ProgramAccess,
    pub(crate) session: Arc<RuntimeApiSession>,
    /// Only for the engine of a script, which sends all its requests here.
    pub(crate) tokens: Option<CallTokens>,
}

pub(crate) fn function_access(state: &ClusterState, artifact: &Artifact) -> ProgramAccess {
    let Artifact { function, spec, log, .. } = artifact;
    // Invalid names were refused when the version was deployed.
    let scope = StoreScope::Listed(spec.stores.iter().filter_map(|name| name.parse().ok()).collect());
    ProgramAccess {
        stores: StateAccess { state: state.clone(), namespace: function.namespace.clone(), scope },
        platform: PlatformAccess::new(state.platform.clone(), function.clone(), Arc::clone(spec)),
        log: Arc::clone(log),
    }
}

impl ProgramAccess {
    /// Records an answer as a step of its call, if that is known, and counts it if it is a refusal.
    async fn record_step(
        &self,
        name: Option<StepName>,
        life: Option<&Arc<CallLife>>,
        answer: impl Future<Output = Response<Body>>,
    ) -> Response<Body> {
        let step = name.map(|name| RunningStep::start(life, name));
        let response = answer.await;
        let Some(step) = step else { return response };
        let is_timed = life.is_some() && response.body().whole_len().is_none();
        let response = response.map(|body| if is_timed { Body::stream(step.time_body(body)) } else { body });
        step.finish(StepEnd::of_response(&response), &*self.log, None);
        response
    }

    async fn answer_script(
        &self,
        parent: ParentCall,
        held: &HeldBodies,
        mut request: Request<Body>,
        is_outgoing: bool,
    ) -> Response<Body> {
        if let Some(response) = held.answer(&request) {
            return response;
        }
        if let Err(error) = script::restore_length(&mut request).await {
            return script::fail_fetch(StatusCode::BAD_REQUEST, error.message);
        }
        if !is_outgoing {
            raise_depth(request.headers_mut(), parent.depth);
        }
        let holds_body = !is_outgoing && HeldBodies::is_wanted(request.headers_mut());
        let expiry = parent.deadline.map(|deadline| Deadline::at(deadline.instant() + HELD_BODY_GRACE));
        let mut response = if PlatformAccess::owns_path(request.uri().path()) {
            self.platform.answer(parent, request).await
        } else {
            Box::pin(onrush_store_api::answer(&self.stores, request)).await
        };
        if holds_body {
            held.hold(&mut response, expiry);
        }
        if is_outgoing {
            script::encode_location(&mut response);
        }
        script::hide_coding(response.headers_mut());
        response
    }
}

impl StateApi {
    pub(crate) fn owns_path(&self, path: &str) -> bool {
        self.tokens.is_some() || path.starts_with("/v1/")
    }

    pub(crate) async fn answer(&self, request: Request<IncomingBody>) -> Response<Body> {
        let Self { access, session, tokens } = self;
        let broken = |error| BodyError::new(Code::BadRequest, format!("the request's body broke off: {error}"));
        let mut request = request.map(|body| Body::stream(body.map_err(broken)));
        if let Some(tokens) = tokens {
            let owner = tokens.redeem(request.headers_mut(), &session.running);
            let uri = request.uri().clone();
            let is_outgoing = script::restore_request(&mut request);
            let Ok(RequestOwner { parent, life }) = owner else { return script::refuse_stopped(is_outgoing) };
            let name = match is_outgoing {
                true => Some(StepName::of_fetch(request.method(), &uri)),
                false => StepName::of_binding(request.method(), uri.path()),
            };
            let answer = pin!(access.answer_script(parent, &session.held_bodies, request, is_outgoing));
            let answer = pin!(access.record_step(name, life.as_ref(), answer));
            return match &life {
                Some(life) => life.unless_stopped(answer).await.unwrap_or_else(|_| script::refuse_stopped(is_outgoing)),
                None => answer.await,
            };
        }

        let name = StepName::of_binding(request.method(), request.uri().path());
        if PlatformAccess::owns_path(request.uri().path()) {
            let attributed = session.running.attribute_request();
            return access.record_step(name, None, access.platform.answer(attributed.parent.clone(), request)).await;
        }
        raise_depth(request.headers_mut(), session.running.lowest_depth());
        access.record_step(name, None, Box::pin(onrush_store_api::answer(&access.stores, request))).await
    }
}
