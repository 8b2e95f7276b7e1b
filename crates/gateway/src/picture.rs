//! Requests for `/cdn-cgi/image/OPTIONS/SOURCE`. The gateway sends itself a request for the source, with the client's
//! address and headers, so a variant has all the guards of its source.

use std::{
    pin::Pin,
    sync::{Arc, OnceLock},
};

use async_trait::async_trait;
use http::{
    HeaderValue, Method, Request, Response, Uri,
    header::{self, ACCEPT},
    request::Parts,
};
use onrush_catalog::FunctionVersion;
use onrush_channels::grip;
use onrush_invoke::{Body, Deadline, InvokeError, LoadReport, Reached, Reply};
use onrush_pictures::{PictureService, PictureUrl, Site, UrlRequest};
use onrush_route_table::{FunctionUri, RouteEntry, choose_route, request_authority};
use onrush_server::IncomingBody;
use onrush_store_api::SignedObjects;

use crate::{
    client_connection::ClientConnection,
    gateway::{ClusterContext, Gateway},
    headers::ERROR_ORIGIN,
    reply_body::ReplyBody,
    stack::{NamedFunction, RequestKind, answer_by_name, answer_request},
    target::{ResolvedTarget, resolve_target},
};

/// Marks a request that is not to be examined again.
#[derive(Clone)]
struct Examined;

/// Marks a request that is answered with a variant once its filters have admitted it.
pub(crate) struct PictureCall {
    service: Arc<PictureService>,
    version: Arc<FunctionVersion>,
    /// As the client has sent it, with the credentials that filters remove.
    parts: Parts,
    /// `/function/NAME` for a call by name.
    prefix: String,
    node: HeaderValue,
    /// Replies lose the platform's headers, but the refusals here are the platform's.
    error_origin: OnceLock<HeaderValue>,
}

/// Whether a request may be for a variant. That also depends on its function.
pub(crate) fn is_picture_url(parts: &Parts) -> bool {
    PictureUrl::find(&parts.uri).is_some()
        && matches!(parts.method, Method::GET | Method::HEAD)
        && parts.extensions.get::<Examined>().is_none()
}

/// Without a function that has `pictures`, the path is one like any other.
pub(crate) async fn answer_picture_url(
    gateway: &Gateway,
    cluster: &ClusterContext,
    service: &Arc<PictureService>,
    client: &ClientConnection,
    request: Request<IncomingBody>,
) -> Response<ReplyBody> {
    let (mut parts, body) = request.into_parts();
    parts.extensions.insert(Examined);
    let mut original = parts.clone();
    original.extensions.clear();

    let (version, prefix, named) = match RequestKind::choose(gateway, client, &mut parts) {
        RequestKind::Named(function) => {
            let version = function.as_ref().ok().and_then(|function| with_pictures(cluster, &function.target));
            let prefix =
                function.as_ref().ok().and_then(|function| function.uri.removed_prefix.as_ref()?.to_str().ok());
            (version, prefix.unwrap_or_default().to_owned(), Some(function))
        }
        RequestKind::Route(_) => {
            let (version, named) = find_route(cluster, &original).await.unzip();
            (version, String::new(), named.flatten().map(Ok))
        }
        _ => (None, String::new(), None),
    };
    let call = version.map(|version| {
        let service = Arc::clone(service);
        let node = cluster.node.clone();
        Arc::new(PictureCall { service, version, parts: original, prefix, node, error_origin: OnceLock::new() })
    });
    if let Some(call) = &call {
        parts.extensions.insert(Arc::clone(call));
    }

    let mut response = match named {
        Some(function) => Box::pin(answer_by_name(gateway, client, function, parts, body)).await,
        None => Dispatch { gateway, client }.answer(Request::from_parts(parts, body)).await,
    };
    if let Some(origin) = call.as_ref().and_then(|call| call.error_origin.get()) {
        response.headers_mut().insert(ERROR_ORIGIN, origin.clone());
    }
    response
}

/// The version with `pictures` of the variant's route, or else of the source's.
///
/// The variant's own route is skipped if the source passes the same one, whose limits would otherwise count one request
/// twice. Then the function is also returned, to be called without a route.
async fn find_route(cluster: &ClusterContext, parts: &Parts) -> Option<(Arc<FunctionVersion>, Option<NamedFunction>)> {
    let table = cluster.routes.current_table().await;
    let source = PictureUrl::find(&parts.uri)?.local_source(&request_authority(parts).ok()?);
    let source = source.filter(|source| !SignedObjects::is_signed(source));
    let source_route = source.and_then(|source| choose_route(&table, &source_head(parts, &source)).ok());
    let own_route = choose_route(&table, parts).ok();

    let resolve = |entry: &RouteEntry| {
        let target = resolve_target(&cluster.catalog.borrow(), &entry.function_ref(None)).ok()?;
        Some((with_pictures(cluster, &target)?, target))
    };
    let (version, target) = own_route.iter().chain(&source_route).find_map(|route| resolve(&route.entry))?;
    let is_skipped = match (&own_route, &source_route) {
        (Some(own), Some(source)) => Arc::ptr_eq(&own.entry, &source.entry) && own.covering.is_empty(),
        (Some(_), None) => false,
        (None, _) => true,
    };
    let uri = FunctionUri::new(parts.uri.path_and_query()?.clone());
    Some((version, is_skipped.then_some(NamedFunction { target, uri, token: None })))
}

fn with_pictures(cluster: &ClusterContext, resolved: &ResolvedTarget) -> Option<Arc<FunctionVersion>> {
    let catalog = cluster.catalog.borrow();
    let version = catalog.functions.get(&resolved.target.function)?.versions.get(&resolved.target.version)?;
    version.spec.pictures.is_some().then(|| Arc::clone(version))
}

impl PictureCall {
    pub(crate) async fn answer(
        &self,
        gateway: &Gateway,
        client: &ClientConnection,
        deadline: Deadline,
    ) -> Result<Reply, InvokeError> {
        let Self { version, parts, prefix, .. } = self;
        let authority = &request_authority(parts)?;
        let site = &ClientSite { dispatch: Dispatch { gateway, client }, parts };
        let request = UrlRequest { function: &version.function, spec: &version.spec, parts, authority, prefix, site };

        let late = |_| InvokeError::deadline(Reached::MaybeRan, "the picture took longer than the function's timeout");
        let response = deadline.bound(Box::pin(self.service.answer_url(request))).await.map_err(late)??;
        if let Some(origin) = response.headers().get(ERROR_ORIGIN) {
            self.error_origin.get_or_init(|| origin.clone());
        }
        Ok(Reply { response, node: self.node.to_str().unwrap_or_default().into(), load: LoadReport::default() })
    }
}

/// The start of the gateway's stack.
#[derive(Clone, Copy)]
struct Dispatch<'g> {
    gateway: &'g Gateway,
    client: &'g ClientConnection,
}

impl<'g> Dispatch<'g> {
    /// Behind `dyn`, because the stack leads here again.
    fn answer(self, request: Request<IncomingBody>) -> Pin<Box<dyn Future<Output = Response<ReplyBody>> + Send + 'g>> {
        Box::pin(answer_request(self.gateway, self.client, request))
    }
}

struct ClientSite<'r> {
    dispatch: Dispatch<'r>,
    parts: &'r Parts,
}

#[async_trait]
impl Site for ClientSite<'_> {
    async fn get(&self, target: Uri) -> Response<Body> {
        let request = Request::from_parts(source_head(self.parts, &target), IncomingBody::empty());
        let mut response = self.dispatch.answer(request).await;
        // The body of a known source is not read, which is not a cancellation.
        response.body_mut().count_as_complete();
        // Its headers become those of the variant, whose function may have other channels.
        grip::remove_headers(response.headers_mut());
        response.map(ReplyBody::into_body)
    }
}

/// The client's request, for all of another path's content.
fn source_head(parts: &Parts, target: &Uri) -> Parts {
    let mut head = parts.clone();
    let mut uri = parts.uri.clone().into_parts();
    uri.path_and_query = target.path_and_query().cloned();
    head.uri = Uri::from_parts(uri).unwrap_or_else(|_| target.clone());
    head.method = Method::GET;
    head.extensions.insert(Examined);

    for name in [
        header::RANGE,
        header::IF_RANGE,
        header::IF_MATCH,
        header::IF_NONE_MATCH,
        header::IF_MODIFIED_SINCE,
        header::IF_UNMODIFIED_SINCE,
        header::ACCEPT_ENCODING,
        header::CONTENT_LENGTH,
        header::TRANSFER_ENCODING,
        header::UPGRADE,
    ] {
        head.headers.remove(name);
    }
    // A browser that opens a variant must not get the fallback page of a single-page application for its source.
    head.headers.remove("sec-fetch-mode");
    head.headers.insert(ACCEPT, HeaderValue::from_static("image/*"));
    head
}
