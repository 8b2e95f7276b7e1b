//! Answers with a static file that is in memory, on a route that has nothing to check or change.
//!
//! The steps of a call would be most of the work for a small file. Any request that might depend on one of them gets
//! `None` here, and takes that path, which serves files too.

use http::{Method, Response, header::UPGRADE, request::Parts};
use onrush_assets::FileRequest;
use onrush_route_table::RouteChoice;
use onrush_stats::AnswerSource;

use crate::{
    client_connection::ClientConnection,
    error::id_header,
    gateway::{ClusterContext, Gateway},
    headers,
    reply_body::{ReplyBody, track_response},
    stack::start_request,
    target::resolve_files,
};

pub(crate) fn answer_hot_file(
    gateway: &Gateway,
    cluster: &ClusterContext,
    client: &ClientConnection,
    route: &RouteChoice,
    parts: &Parts,
) -> Option<Response<ReplyBody>> {
    let entry = &*route.entry;
    let is_unchecked = entry.is_transparent && route.covering.is_empty() && !route.has_other_guards;
    if !is_unchecked || parts.method != Method::GET || gateway.trace_one_in.is_some() {
        return None;
    }

    let files = resolve_files(&cluster.catalog.borrow(), &entry.function, entry.qualifier());
    let (version, archive, requester) = files?;
    if parts.headers.keys().any(|name| name == UPGRADE || name == headers::TIMEOUT) {
        return None;
    }
    let assets = gateway.assets.as_ref()?;
    let path = parts.uri.path();
    let request = FileRequest { function: &entry.function, archive, requester, parts, path, prefix: Some("") };
    let mut response = assets.respond_from_memory(request)?;

    let (in_flight, mut log) = start_request(gateway, client, parts);
    log.set_function(&entry.function);
    log.set_version(version);
    log.source = AnswerSource::File;
    log.set_node(assets.node());
    log.set_route(entry, &parts.headers);
    response.headers_mut().insert(headers::INVOCATION, id_header(log.id()));
    response.headers_mut().insert(headers::NODE, cluster.node.clone());
    Some(track_response(response.map(ReplyBody::complete), in_flight, Some(log)))
}
