//! Answers a request with a static file of its function. It needs no permit and no worker, so files are served while
//! the function is overloaded.

use std::{sync::Arc, time::Duration};

use http::{
    HeaderValue, Response, StatusCode,
    header::{LOCATION, UPGRADE},
    request::Parts,
};
use onrush_assets::FileRequest;
use onrush_channels::grip;
use onrush_invoke::{Body, InvokeError, LoadReport, Reached, Reply, box_future, headers::is_navigation};
use onrush_route_table::FunctionUri;

use super::{CallTime, FunctionCall};
use crate::{gateway::Gateway, reply_body::StreamLimit, target::ResolvedTarget};

/// A download shows progress here only once for each block of 1 MiB. The server ends those that stall, by their bytes.
pub(super) const DOWNLOAD_LIMIT: StreamLimit = StreamLimit::Idle(Duration::from_secs(3_600));

/// `None` if the request is for the function's code.
pub(super) async fn find_file(
    gateway: &Gateway,
    call: &mut FunctionCall<'_>,
    time: CallTime,
) -> Result<Option<Reply>, InvokeError> {
    let Some(assets) = &gateway.assets else { return Ok(None) };
    // The code gets upgrades, but an offer such as `h2c` is none.
    if call.target.assets.is_some() && call.upgrade.is_none() {
        call.parts.headers.remove(UPGRADE);
    }
    let Some(request) = file_request(&call.target, &call.parts, &call.function_uri) else { return Ok(None) };
    // The request for a WebSocket, which has become an ordinary one for a function with channels.
    if call.target.with_channels.is_some() && call.parts.headers.contains_key(grip::TRANSPORT) {
        return Ok(None);
    }

    let found = time.deadline.bound(box_future(|| assets.respond(request))).await;
    let late = |_| InvokeError::deadline(Reached::NotSent, "this node is still downloading the function's files");
    let Some(mut response) = found.map_err(late)?? else { return Ok(None) };
    if response.status() == StatusCode::OK
        && let Some(redirect) = add_final_slash(request)
    {
        response = redirect;
    }

    // Files are written in a row, like stored replies, which saves a seventh of a small one under load.
    gateway.ready_replies.yield_in_turn().await;
    Ok(Some(Reply { response, node: Arc::clone(assets.node()), load: LoadReport::default() }))
}

/// `None` if the version has no files.
pub(crate) fn file_request<'r>(
    target: &'r ResolvedTarget,
    parts: &'r Parts,
    uri: &'r FunctionUri,
) -> Option<FileRequest<'r>> {
    let (archive, requester) = target.assets?;
    let path = uri.path_and_query.path();
    let prefix = match &uri.removed_prefix {
        Some(prefix) => prefix.to_str().ok(),
        None => (parts.uri.path() == path).then_some(""),
    };
    // It would turn a redirect into one to another host.
    let prefix = prefix.filter(|prefix| !prefix.starts_with("//") && !prefix.contains('\\'));
    Some(FileRequest { function: &target.target.function, archive, requester, parts, path, prefix })
}

/// Sends a browser from `/PREFIX` to `/PREFIX/`, where the relative links of the site's first page work.
fn add_final_slash(request: FileRequest<'_>) -> Option<Response<Body>> {
    let prefix = request.prefix.filter(|prefix| *prefix == request.parts.uri.path())?;
    if prefix.ends_with('/') || !is_navigation(&request.parts.headers) {
        return None;
    }
    let query = request.parts.uri.query().map(|query| format!("?{query}")).unwrap_or_default();
    let location = HeaderValue::from_bytes(format!("{prefix}/{query}").as_bytes()).ok()?;
    let mut response = Response::new(Body::empty());
    *response.status_mut() = StatusCode::TEMPORARY_REDIRECT;
    response.headers_mut().insert(LOCATION, location);
    Some(response)
}
