//! ACME challenges on the gateway's port. Authorities follow the redirect of a balancer that keeps port 80 to itself.

use std::sync::Arc;

use http::{
    HeaderValue, Method, Response,
    header::{CACHE_CONTROL, CONTENT_TYPE},
    request::Parts,
};

use crate::{
    Gateway,
    gateway::{ClusterContext, ServedFunctions},
    reply_body::ReplyBody,
};

/// Returns the key authorization for a host and a path; `None` if the request is left to the routes.
pub(crate) type ChallengeResponder = Arc<dyn Fn(&str, &str) -> Option<String> + Send + Sync>;

impl Gateway {
    /// Also answers HTTP-01 challenges, before any route. `respond` returns the body for a host and a path.
    #[must_use]
    pub fn with_challenges(mut self, respond: impl Fn(&str, &str) -> Option<String> + Send + Sync + 'static) -> Self {
        if let ServedFunctions::Cluster(cluster) = &mut self.functions {
            cluster.routes.challenges = Some(Arc::new(respond));
        }
        self
    }
}

/// `None` for other requests.
pub(crate) fn answer_challenge(cluster: &ClusterContext, parts: &Parts) -> Option<Response<ReplyBody>> {
    let respond = cluster.routes.challenges.as_ref().filter(|_| parts.method == Method::GET)?;
    let path = Some(parts.uri.path()).filter(|path| path.starts_with("/.well-known/"))?;
    let authority = onrush_route_table::request_authority(parts).ok()?;
    let mut response = Response::new(ReplyBody::complete(respond(authority.host(), path)?.into()));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    Some(response)
}
